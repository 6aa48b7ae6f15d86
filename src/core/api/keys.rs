//! The annotations, labels and names that noderotation uses. A test compares the docs with [`ANNOTATIONS`].

pub const PREFIX: &str = "noderotation.io/";
/// A value of [`MOVE`].
pub const BY_ROLLOUT: &str = "rollout";
/// A value of [`MOVE`].
pub const BY_DRAIN: &str = "drain";
/// A value of [`MOVE`].
pub const BY_EVICTION: &str = "evict";

/// One of noderotation's annotations or labels: its key, the kinds that carry it, its value's format, and its purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key {
    pub key: &'static str,
    pub on: &'static str,
    /// The shape of the value.
    pub value: &'static str,
    pub purpose: &'static str,
}

macro_rules! keys {
    ($($(#[$attribute:meta])? $name:ident = $key:literal, $on:literal, $value:literal, $purpose:literal;)*) => {
        $(#[doc = $purpose] $(#[$attribute])? pub const $name: &str = $key;)*
        /// All of noderotation's annotations and labels, in the order of the docs' table.
        pub const ANNOTATIONS: &[Key] = &[$(Key { key: $key, on: $on, value: $value, purpose: $purpose }),*];
    };
}

keys! {
    ACTIVE_ROTATION = "noderotation.io/active-rotation", "NodePool", "NodeClaim name", "The rotation in flight, or the oldest of several. It is written first and removed last.";
    ACTIVE_ROTATION_STATE = "noderotation.io/active-rotation-state", "NodePool", "`draining`", "Distinguishes a deletion by noderotation from an expiration.";
    DRAINING_AT = "noderotation.io/draining-at", "NodePool", "RFC 3339", "When the drain began.";
    SURGE_WAIT = "noderotation.io/surge-wait", "NodePool", "Go duration", "How long the rotation waited for its replacement node.";
    ROTATION_MODE = "noderotation.io/rotation-mode", "NodePool", "`forceful-fallback`", "The rotation drains its node without launching a replacement first.";
    SURGE_PATH = "noderotation.io/surge-path", "NodePool", "`provisioned`, `absorbed`", "Whether the placeholder got a new node (`provisioned`) or room on an existing one (`absorbed`).";
    FAILURES_COUNTED_AT = "noderotation.io/failures-counted-at", "NodePool", "RFC 3339", "The time of the last counted failure before a parallel rotation failed. A later failure of this rotation has not been counted yet.";
    FURTHER_ROTATIONS = "noderotation.io/further-rotations", "NodePool", "JSON", "With `maxSurge`: the other rotations in flight, each with the same fields as the oldest.";
    LAST_FAILURE_AT = "noderotation.io/last-failure-at", "NodePool", "RFC 3339", "The start of `failurePause`.";
    LAST_SHORTAGE_AT = "noderotation.io/last-shortage-at", "NodePool", "RFC 3339", "With `maxSurge`: when an attempt last failed for lack of capacity. This doesn't pause the NodePool.";
    LAST_FAILURE = "noderotation.io/last-failure", "NodePool", "JSON", "Why the last attempt failed, for `status`.";
    REJECTIONS = "noderotation.io/rejections", "NodePool", "JSON", "Due NodeClaims for which the API server rejects a dry run, with the first errors, for `status`, `plan` and `nodes`. At most 16 KiB.";
    ALERTED_AT = "noderotation.io/alerted-at", "NodePool", "RFC 3339", "When a previously healthy workload first went down in this window. The gate `time-to-act` counts from here.";
    POSTPONED_SINCE = "noderotation.io/postponed-since", "NodePool", "RFC 3339", "Since when every pass has reached one of its limits before it was done with this NodePool.";
    NO_NODE_AT = "noderotation.io/no-node-at", "NodePool", "RFC 3339", "When an attempt last failed without any new node. The next success removes it.";
    LAST_ROTATION_AT = "noderotation.io/last-rotation-at", "NodePool", "RFC 3339", "When the last rotation succeeded. `cooldownAfter` counts from here.";
    COOLDOWNS = "noderotation.io/cooldowns", "NodePool", "JSON", "With `maxSurge`: the start of the cooldown for each slot.";
    TOTALS = "noderotation.io/totals", "NodePool", "JSON", "The counters for metrics.";
    WINDOW_SETTLED_AT = "noderotation.io/window-settled-at", "NodePool", "RFC 3339, policy UID/generation", "The time up to which missed windows have been counted, and under which policy.";
    HISTORY = "noderotation.io/history", "NodePool", "JSON", "Recent windows, replaced nodes, restarts, drift replacements and missed passes, the next expiration times, and unsolved problems. At most 32 KiB.";
    FREEZE = "noderotation.io/freeze", "NodePool, Lease", "RFC 3339", "Set by a user: no rotation starts before this time. On the Lease, it pauses all NodePools.";
    FREEZE_REASON = "noderotation.io/freeze-reason", "NodePool, Lease", "RFC 3339, a space, text", "Set by `freeze --reason`: why the freeze that ends at this time was set. Only `status` reads it.";
    OPEN = "noderotation.io/open", "NodePool", "RFC 3339/RFC 3339", "Set by a user: a one-off window of at most 24 hours. A pass removes it after it ends.";
    ABORT = "noderotation.io/abort", "NodePool", "NodeClaim name, …", "Set by a user: the rotations of these NodeClaims are rolled back, unless their drains have started.";
    RESTART_REQUESTED = "noderotation.io/restart-requested", "NodePool", "RFC 3339", "Set by a user: every NodeClaim created before this time is due. It is removed when the last of them is gone.";
    SUCCESSOR = "noderotation.io/successor", "NodePool", "NodePool name", "Set by a user: the replacements of its nodes launch in that NodePool.";
    MARKS = "noderotation.io/marks", "NodePool", "JSON", "The slow drains that have released their slot, and whether Nodes have noderotation's taint.";
    MOVED = "noderotation.io/moved-workloads", "NodePool", "JSON", "The workloads on rotated nodes and their previous number of Ready Pods, until they have recovered. Also the state of the canary.";
    DRIFT_BUDGETS = "noderotation.io/drift-budgets", "NodePool", "JSON", "A copy of the entries that an earlier version wrote in `spec.disruption.budgets`. A pass removes it once they are gone.";
    BUDGETS_PUT_BACK = "noderotation.io/budgets-put-back", "NodePool", "JSON", "An earlier version wrote it beside `drift-budgets`, and a pass removes both together.";
    DRIFT_PROGRESS = "noderotation.io/drift-progress", "NodePool", "JSON", "The number of drifted nodes, and when it last decreased.";
    DRIFT_WATCH = "noderotation.io/drift-watch", "NodePool", "JSON", "New nodes that also drifted. It is used to detect endless drift.";
    STATE = "noderotation.io/state", "NodeClaim", "`pending`, `draining`, `failed`, `expired`", "The state of the rotation. `expired` means that something other than noderotation deleted the NodeClaim.";
    STARTED_AT = "noderotation.io/started-at", "NodeClaim", "RFC 3339", "`readyTimeout` counts from here.";
    AWAITING_JOBS = "noderotation.io/awaiting-jobs", "NodeClaim", "RFC 3339", "While this equals `started-at`, the node is cordoned until its Jobs have finished, and `readyTimeout` doesn't apply.";
    FAILED_AT = "noderotation.io/failed-at", "NodeClaim", "RFC 3339", "`retryBackoff` counts from here.";
    BACKED_OFF_AT = "noderotation.io/backed-off-at", "NodeClaim", "RFC 3339", "While this equals `failed-at`, the last rotation was canceled, and doesn't count as a failure. While it equals `started-at`, the node is cordoned for a switchover. No further one is tried.";
    RETRY_COUNT = "noderotation.io/retry-count", "NodeClaim", "integer", "The number of failed attempts.";
    DRIFTED_REPLACEMENT = "noderotation.io/drifted-replacement", "NodeClaim", "NodeClaim name", "The replacement whose drift canceled an attempt. That happens only once.";
    FAILED_ATTEMPT = "noderotation.io/failed-attempt", "NodeClaim", "JSON", "After a failed rollout, and from the second failed attempt on: why the last attempt failed. Or that a timeout was excused, so that the next one fails.";
    SURGE_CLAIM = "noderotation.io/surge-claim", "NodeClaim", "NodeClaim name", "The replacement NodeClaim.";
    ROLLOUTS = "noderotation.io/rollouts", "NodeClaim", "JSON", "The Deployments that move by a rollout in this attempt, and since when.";
    ROLLOUTS_FAILED = "noderotation.io/rollouts-failed", "NodeClaim", "namespace/name, …", "Deployments whose new Pods weren't Ready in time. They hold the node until the next window.";
    ROLLOUTS_ABANDONED = "noderotation.io/rollouts-abandoned", "NodeClaim", "JSON", "Deployments, opted in by Namespace label, whose rollout was not possible. Until the next window, their Pods are evicted instead.";
    MOVE = "noderotation.io/move", "Pod template", "`rollout`, `drain`, `evict`", "Set by the workload's owner. `rollout`: the Deployment moves by a rollout. `drain`: a rotation may evict the Pod despite its protection. `evict`: the Pod is evicted as usual. It may be lost, or lose a local volume. As a Namespace label, `rollout` applies to all Pods without the annotation.";
    STANDBY = "noderotation.io/standby", "Pod template", "`true`", "Set by the workload's owner: a running Pod counts as Ready.";
    MOVED_AT = "noderotation.io/moved-at", "Pod template", "RFC 3339, digest", "Triggers a rollout. The digest shows whether the template has changed since.";
    SHORTAGE = "noderotation.io/shortage", "NodeClaim", "`true`", "An attempt failed for lack of capacity.";
    SHORTAGE_OF = "noderotation.io/shortage-of", "NodeClaim", "JSON", "With `maxSurge`: the time of the capacity shortage, and the node labels that had no capacity.";
    ORIGINAL_CAPACITY_TYPE = "noderotation.io/original-capacity-type", "NodeClaim", "`spot`, `on-demand`", "The capacity type of the node that this one replaced. The next rotation tries that type first.";
    ROTATE_REQUESTED = "noderotation.io/rotate-requested", "NodeClaim", "RFC 3339", "Set by a user: the node is due from this time on, regardless of its age.";
    SURGE_FOR = "noderotation.io/surge-for", "Pod, Node", "NodeClaim name", "The rotation that the placeholder or Node belongs to.";
    RESERVATION = "noderotation.io/reservation", "Pod", "`whole-node`", "The placeholder is as large as a whole node.";
    DO_NOT_DISRUPT_OWNED = "noderotation.io/do-not-disrupt-owned", "Node", "`true`", "noderotation set `karpenter.sh/do-not-disrupt` on this Node.";
    DO_NOT_DISRUPT_WAS = "noderotation.io/do-not-disrupt-was", "Node", "any", "The previous value of `karpenter.sh/do-not-disrupt`, which is restored afterwards.";
    CORDONED = "noderotation.io/cordoned", "Node", "`true`", "noderotation cordoned this Node.";
    MARKED = "noderotation.io/marked", "Node (label)", "`true`, `due`", "The Node has noderotation's annotations (`true`), or only its taint (`due`). If the API server rejects the label, the Node is cordoned without it.";
    DUE = "noderotation.io/due", "Node (label, taint)", "`true`", "`PreferNoSchedule`: Pods are moving, and this node is replaced later in the open window.";
    WRITTEN_BY = "noderotation.io/written-by", "NodePool, NodeClaim", "pass id", "The pass that last wrote the object during a rotation.";
    LAST_PASS = "noderotation.io/last-pass", "Lease", "JSON", "The result of the last pass, and the CronJob's flags that other commands need.";
    FREEZES_SEEN = "noderotation.io/freezes-seen", "Lease", "JSON", "Lets the next pass notice a removed freeze.";
}

/// Indicates that the NodePool's [`FREEZE`] was copied from the Lease. It only exists in a View, and is never stored.
pub const FROZEN_BY_LEASE: &str = "noderotation.io/frozen-by-lease";

/// Karpenter's own annotation that blocks voluntary disruption of a Node or Pod.
pub const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";
/// Karpenter's hash of a NodePool's template, on the NodePool and on its NodeClaims.
pub const HASH: &str = "karpenter.sh/nodepool-hash";
/// Karpenter compares only hashes of the same version.
pub const HASH_VERSION: &str = "karpenter.sh/nodepool-hash-version";
/// Set by the kubelet on the copy of a static Pod.
pub const MIRROR: &str = "kubernetes.io/config.mirror";
/// Karpenter's label that names the NodePool of a NodeClaim or Node. Placeholders use it too.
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
/// The prefix of a placeholder's name. The NodeClaim's name follows.
pub const PLACEHOLDER_PREFIX: &str = "noderotation-surge-";
pub const REPORTING_CONTROLLER: &str = "noderotation.io/noderotation";
/// The default namespace of the program, its Lease and its placeholders.
pub const DEFAULT_NAMESPACE: &str = "node-rotation-system";

/// The value of [`RESERVATION`].
pub const WHOLE_NODE: &str = "whole-node";
/// The value of [`ROTATION_MODE`] for a rotation without a surge.
pub const MODE_FORCEFUL_FALLBACK: &str = "forceful-fallback";
/// The NodePool annotations that belong to rotations in flight. They are removed when the last rotation ends.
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
