//! Our annotations, labels and names. A test compares `docs/state.md` with [`ANNOTATIONS`].

pub const PREFIX: &str = "noderotation.io/";
/// A value of [`MOVE`].
pub const BY_ROLLOUT: &str = "rollout";
/// A value of [`MOVE`].
pub const BY_DRAIN: &str = "drain";
/// A value of [`MOVE`].
pub const BY_EVICTION: &str = "evict";

/// An annotation or label of ours: its key, the kinds that carry it, the form of its value, and its purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key {
    pub key: &'static str,
    pub on: &'static str,
    /// The shape of the value.
    pub value: &'static str,
    pub purpose: &'static str,
}

macro_rules! keys {
    ($($name:ident = $key:literal, $on:literal, $value:literal, $purpose:literal;)*) => {
        $(#[doc = $purpose] pub const $name: &str = $key;)*
        /// All annotations and labels of ours, in the order of the docs' table.
        pub const ANNOTATIONS: &[Key] = &[$(Key { key: $key, on: $on, value: $value, purpose: $purpose }),*];
    };
}

keys! {
    ACTIVE_ROTATION = "noderotation.io/active-rotation", "NodePool", "NodeClaim name", "The rotation in flight; of several, the oldest. This anchor is written first and removed last.";
    ACTIVE_ROTATION_STATE = "noderotation.io/active-rotation-state", "NodePool", "`draining`", "Tells our deletion from an expiry.";
    DRAINING_AT = "noderotation.io/draining-at", "NodePool", "RFC 3339", "When the drain began.";
    SURGE_WAIT = "noderotation.io/surge-wait", "NodePool", "Go duration", "How long the surge took.";
    ROTATION_MODE = "noderotation.io/rotation-mode", "NodePool", "`forceful-fallback`", "Marks a rotation without a surge.";
    SURGE_PATH = "noderotation.io/surge-path", "NodePool", "`provisioned`, `absorbed`", "Whether a new node came.";
    FAILURES_COUNTED_AT = "noderotation.io/failures-counted-at", "NodePool", "RFC 3339", "`last-failure-at` before another rotation in flight failed. A later failure of this one is not counted yet.";
    FURTHER_ROTATIONS = "noderotation.io/further-rotations", "NodePool", "JSON", "With `maxSurge`: the anchors of the other rotations in flight, each with the same notes.";
    LAST_FAILURE_AT = "noderotation.io/last-failure-at", "NodePool", "RFC 3339", "Start of the pause after a failure.";
    LAST_SHORTAGE_AT = "noderotation.io/last-shortage-at", "NodePool", "RFC 3339", "With `maxSurge`: when an attempt last failed for lack of capacity. That starts no pause.";
    LAST_FAILURE = "noderotation.io/last-failure", "NodePool", "JSON", "Why the last attempt by placeholder failed, for `status`.";
    REJECTIONS = "noderotation.io/rejections", "NodePool", "JSON", "Due NodeClaims for which the API server rejects a dry run, with the first errors, for `status`, `plan` and `nodes`. At most 16 KiB.";
    NO_NODE_AT = "noderotation.io/no-node-at", "NodePool", "RFC 3339", "When an attempt last failed without any new node. The next success removes it.";
    LAST_ROTATION_AT = "noderotation.io/last-rotation-at", "NodePool", "RFC 3339", "Start of the cooldown after a success.";
    COOLDOWNS = "noderotation.io/cooldowns", "NodePool", "JSON", "With `maxSurge`: the same for each slot.";
    TOTALS = "noderotation.io/totals", "NodePool", "JSON", "The counters for metrics.";
    WINDOW_SETTLED_AT = "noderotation.io/window-settled-at", "NodePool", "RFC 3339, policy UID/generation", "Up to when closed windows have been judged, and under which policy.";
    HISTORY = "noderotation.io/history", "NodePool", "JSON", "The last windows, restarts, drifts and gaps, and the nearest deadlines. At most 32 KiB.";
    FREEZE = "noderotation.io/freeze", "NodePool, Lease", "RFC 3339", "Set by the operator: no start before this time. On the Lease it applies to all pools.";
    OPEN = "noderotation.io/open", "NodePool", "RFC 3339/RFC 3339", "Set by the operator: a window for once, of 24 hours at most. A pass removes it after its end.";
    ABORT = "noderotation.io/abort", "NodePool", "NodeClaim name, …", "Set by the operator: the rotation of each NodeClaim is undone, unless its node drains already.";
    RESTART_REQUESTED = "noderotation.io/restart-requested", "NodePool", "RFC 3339", "Set by the operator: every older NodeClaim is due. It goes with the last of them.";
    MARKS = "noderotation.io/marks", "NodePool", "JSON", "The NodeClaims that Karpenter is to replace, and its progress. Also drains that have given up the pool's turn.";
    MOVED = "noderotation.io/moved-workloads", "NodePool", "JSON", "The workloads that drains move, with their Ready Pods before, until they have recovered. It also has the state of the canary.";
    DRIFT_BUDGETS = "noderotation.io/drift-budgets", "NodePool", "JSON", "A copy of our entries in `spec.disruption.budgets`.";
    BUDGETS_PUT_BACK = "noderotation.io/budgets-put-back", "NodePool", "JSON", "How often a tool has put the same entries of ours back.";
    DRIFT_PROGRESS = "noderotation.io/drift-progress", "NodePool", "JSON", "How many nodes are drifted, and when they last became fewer.";
    DRIFT_WATCH = "noderotation.io/drift-watch", "NodePool", "JSON", "New nodes that drifted, too.";
    HASH_WAS = "noderotation.io/hash-was", "NodeClaim", "version/hash", "`karpenter.sh/nodepool-hash` before the mark.";
    STATE = "noderotation.io/state", "NodeClaim", "`pending`, `draining`, `failed`, `expired`", "`expired` means that somebody else deleted it first.";
    STARTED_AT = "noderotation.io/started-at", "NodeClaim", "RFC 3339", "`readyTimeout` counts from here.";
    FAILED_AT = "noderotation.io/failed-at", "NodeClaim", "RFC 3339", "`retryBackoff` counts from here.";
    RETRY_COUNT = "noderotation.io/retry-count", "NodeClaim", "integer", "Failed attempts.";
    FAILED_ATTEMPT = "noderotation.io/failed-attempt", "NodeClaim", "JSON", "From the second failed attempt on: why the last one failed.";
    SURGE_CLAIM = "noderotation.io/surge-claim", "NodeClaim", "NodeClaim name", "The replacement.";
    ROLLOUTS = "noderotation.io/rollouts", "NodeClaim", "JSON", "The Deployments that leave by a rollout in this attempt, and since when.";
    ROLLOUTS_FAILED = "noderotation.io/rollouts-failed", "NodeClaim", "namespace/name, …", "Deployments whose new Pods weren't Ready in time. They hold the node until the next window.";
    ROLLOUTS_ABANDONED = "noderotation.io/rollouts-abandoned", "NodeClaim", "JSON", "Deployments whose rollout by Namespace label could not happen. Until the next window, their Pods count as Pods to evict.";
    MOVE = "noderotation.io/move", "Pod template", "`rollout`, `drain`, `evict`", "Set by the owner: the Deployment moves by a rollout, a rotation may evict the Pod although it is protected, or the Pod is evicted as usual. As a label of a Namespace, `rollout` applies to all its Pods that have no value.";
    STANDBY = "noderotation.io/standby", "Pod template", "`true`", "Set by the owner: a running Pod counts as Ready.";
    MOVED_AT = "noderotation.io/moved-at", "Pod template", "RFC 3339, digest", "Starts that rollout. The digest shows whether the owner has deployed since.";
    SHORTAGE = "noderotation.io/shortage", "NodeClaim", "`true`", "An attempt failed for lack of capacity.";
    SHORTAGE_OF = "noderotation.io/shortage-of", "NodeClaim", "JSON", "With `maxSurge`: when that was, and the node labels that had no capacity.";
    ORIGINAL_CAPACITY_TYPE = "noderotation.io/original-capacity-type", "NodeClaim", "`spot`, `on-demand`", "It replaced a node of this type, which its own rotation tries first.";
    ROTATE_REQUESTED = "noderotation.io/rotate-requested", "NodeClaim", "RFC 3339", "Set by the operator: due from this time on, whatever its age.";
    SURGE_FOR = "noderotation.io/surge-for", "Pod, Node", "NodeClaim name", "The rotation that it belongs to.";
    RESERVATION = "noderotation.io/reservation", "Pod", "`whole-node`", "The placeholder is as large as a whole node.";
    DO_NOT_DISRUPT_OWNED = "noderotation.io/do-not-disrupt-owned", "Node", "`true`", "We set `karpenter.sh/do-not-disrupt` here.";
    DO_NOT_DISRUPT_WAS = "noderotation.io/do-not-disrupt-was", "Node", "any", "Your own value, which is put back.";
    CORDONED = "noderotation.io/cordoned", "Node", "`true`", "We cordoned this Node.";
    MARKED = "noderotation.io/marked", "Node (label)", "`true`, `due`", "The Node has our annotations, or only our taint. A cordon goes without it if the API server refuses it.";
    DUE = "noderotation.io/due", "Node (label, taint)", "`true`", "`PreferNoSchedule`: this node is replaced in the open window, by Karpenter or with `maxSurge`.";
    WRITTEN_BY = "noderotation.io/written-by", "NodePool, NodeClaim", "pass id", "The last writer during a rotation.";
    LAST_PASS = "noderotation.io/last-pass", "Lease", "JSON", "How the last pass ended, and the flags of scheduled passes that other commands need.";
    FREEZES_SEEN = "noderotation.io/freezes-seen", "Lease", "JSON", "Lets the next pass notice a removed freeze.";
}

/// Only in a View, never stored: this pool's [`FREEZE`] is that of the Lease.
pub const FROZEN_BY_LEASE: &str = "noderotation.io/frozen-by-lease";

/// Karpenter's own annotation that blocks voluntary disruption of a Node or Pod.
pub const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";
/// Karpenter's hash of a NodePool's template, on the NodePool and on its NodeClaims.
pub const HASH: &str = "karpenter.sh/nodepool-hash";
/// Karpenter compares only hashes of the same version.
pub const HASH_VERSION: &str = "karpenter.sh/nodepool-hash-version";
/// Set by the kubelet on the copy of a static Pod.
pub const MIRROR: &str = "kubernetes.io/config.mirror";
/// Karpenter's label that names the NodePool of a claim, Node or (ours) placeholder.
pub const NODEPOOL_LABEL: &str = "karpenter.sh/nodepool";
/// Karpenter's taint on a Node that is being drained.
pub const DISRUPTED_TAINT: &str = "karpenter.sh/disrupted";
/// The well-known label with a Node's hostname, which need not be the Node's name.
pub const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// Karpenter's label with `spot`, `on-demand` or `reserved`.
pub const CAPACITY_TYPE_LABEL: &str = "karpenter.sh/capacity-type";
pub const SPOT: &str = "spot";
pub const ON_DEMAND: &str = "on-demand";
pub const RESERVED: &str = "reserved";
pub const INSTANCE_TYPE_LABEL: &str = "node.kubernetes.io/instance-type";
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
pub const SURGE_PRIORITY_CLASS: &str = "noderotation-surge";
/// The name of the Lease, the field manager and the reporting controller.
pub const PROGRAM: &str = "noderotation";
/// The beginning of a placeholder's name; the claim's name follows.
pub const PLACEHOLDER_PREFIX: &str = "noderotation-surge-";
pub const REPORTING_CONTROLLER: &str = "noderotation.io/noderotation";
/// The default namespace of the program, its Lease and its placeholders.
pub const DEFAULT_NAMESPACE: &str = "node-rotation-system";

/// The value of [`RESERVATION`].
pub const WHOLE_NODE: &str = "whole-node";
/// The value of [`ROTATION_MODE`] for a rotation without a surge.
pub const MODE_FORCEFUL_FALLBACK: &str = "forceful-fallback";
/// The rotation-scoped keys of a NodePool, which go together when the last anchor is released.
pub const ROTATION_SCOPED: [&str; 9] = [
    ACTIVE_ROTATION,
    ACTIVE_ROTATION_STATE,
    DRAINING_AT,
    SURGE_WAIT,
    SURGE_PATH,
    ROTATION_MODE,
    FAILURES_COUNTED_AT,
    FURTHER_ROTATIONS,
    ABORT,
];
