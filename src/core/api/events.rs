//! Every reason of an Event, with its object, type and meaning. A test compares `docs/events.md` with [`REASONS`].

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Normal,
    Warning,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lasting {
    /// Told once, by the pass whose write landed.
    Transition,
    /// Told again only once the API server has forgotten the last one (its TTL, 1h by default).
    Condition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct About {
    pub name: &'static str,
    pub on: &'static str,
    pub kind: Kind,
    pub lasting: Lasting,
    pub meaning: &'static str,
}

macro_rules! reasons {
    ($($name:ident, $on:literal, $kind:ident, $lasting:ident, $meaning:literal;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Reason { $(#[doc = $meaning] $name,)* }

        /// All reasons, in the order of the docs' table.
        pub const REASONS: &[About] = &[$(About {
            name: stringify!($name),
            on: $on,
            kind: Kind::$kind,
            lasting: Lasting::$lasting,
            meaning: $meaning,
        }),*];
    };
}

reasons! {
    RotationStarted, "NodePool", Normal, Transition, "A rotation has begun.";
    RotationCompleted, "NodePool", Normal, Transition, "The old NodeClaim is gone.";
    ForcefulFallback, "NodePool", Warning, Transition, "A node near its deadline was drained without a replacement.";
    GovernanceLost, "NodePool", Warning, Transition, "The NodePool has no policy, an invalid one or several that tie, so its rotation was rolled back. A drain continues.";
    RotationReleased, "NodePool", Warning, Transition, "A rotation ended uncounted: a write was refused, the node stayed held, or only annotations asked for the deletion.";
    RotationFailed, "NodeClaim", Warning, Transition, "An attempt was rolled back, or Karpenter gave it up.";
    RotationExpired, "NodeClaim", Warning, Transition, "Somebody else deleted the NodeClaim first.";
    NodeExpired, "NodeClaim", Warning, Transition, "Karpenter ended the node at its deadline.";
    RotationSwept, "NodeClaim", Warning, Transition, "The NodePool doesn't name this rotation, so it was marked as failed.";
    MarkRemoved, "NodePool", Normal, Transition, "A mark was taken back, or its NodeClaim went for another reason. No outcome is counted.";
    MarkIgnored, "NodePool", Warning, Condition, "A marked NodeClaim did not become Drifted. The pool goes on by placeholder.";
    DisruptionBlocked, "NodePool", Warning, Condition, "Karpenter doesn't begin to replace a node; the message quotes it.";
    DriftNotHeld, "NodePool", Warning, Condition, "driftInWindows can't write the NodePool's budgets, or a tool keeps putting our entries back.";
    BudgetKept, "NodePool", Normal, Condition, "Budgets look like those of an earlier version, but no record names them. They stay.";
    DriftStalled, "NodePool", Warning, Condition, "A drifted node has stayed through a whole window, and no other has gone. The message has the cause.";
    EndlessDrift, "NodePool", Warning, Condition, "New nodes drift, too, so drifted nodes are not replaced.";
    WindowOpened, "NodePool", Normal, Condition, "An operator has opened a window for once.";
    RestartPending, "NodePool", Normal, Condition, "A restart of the pool has nodes left.";
    RestartCompleted, "NodePool", Normal, Transition, "The last node from before a restart is gone.";
    PolicyConflict, "NodePool", Warning, Condition, "Several policies match equally well. Nothing starts.";
    PolicyInvalid, "NodePool", Warning, Condition, "The policy has a wrong field. Nothing starts.";
    InsufficientHeadroom, "NodePool", Warning, Condition, "spec.limits has no room for the replacement. Smaller nodes go first.";
    SurgeRefused, "NodePool", Warning, Condition, "The API server refuses a write of the rotation.";
    DeleteRefused, "NodePool", Warning, Condition, "The API server refuses to delete the NodeClaim.";
    HeadroomDoubtful, "NodePool", Warning, Condition, "spec.limits has room for the Pods, but perhaps not for their node. The rotation starts.";
    SurgeMutated, "NodePool", Warning, Condition, "An admission controller changes the placeholder's size or placement.";
    RequirementDropped, "NodePool", Warning, Condition, "A label of the old Node can't be asked of its replacement.";
    NodeHeld, "NodePool", Warning, Condition, "A due node can't be drained now.";
    NodeNeedsRepair, "NodePool", Warning, Condition, "A due node can't be replaced until somebody acts, or two attempts in a row have failed. Only `status` and `plan POOL` report it.";
    NodeTooOld, "NodePool", Warning, Condition, "A node is older than maxAge.";
    WorkloadNotBack, "NodePool", Warning, Condition, "A workload has fewer Ready Pods than before a drain, after settleTimeout. Its other nodes are held.";
    NewNodesBad, "NodePool", Warning, Condition, "Two drains in a row have lost workloads, or a DaemonSet fails on a new node. The NodePool halts.";
    WorkloadUnwatched, "NodePool", Warning, Condition, "The Pods of a workload exceed a limit, so no pass waits until they are back.";
    NodeUnjudged, "NodePool", Warning, Condition, "A node's Pods or PodDisruptionBudgets can't be read, or exceed a limit.";
    PodFitsNoNewNode, "NodePool", Warning, Condition, "A taint or label keeps a Pod off every new node. Its node is left alone.";
    PodNotRecreated, "NodePool", Warning, Condition, "A drain will end a Pod that has no owner.";
    GapExpected, "NodePool", Normal, Condition, "A drain will evict all Ready Pods of a workload. Only `plan POOL` tells it.";
    ForceExpected, "NodePool", Warning, Condition, "A PodDisruptionBudget allows no disruption; or the Pods of a node leave one by one under it, and its grace period is too short for that.";
    DrainForced, "NodePool", Warning, Transition, "Karpenter ends Pods of our drain by force, past their PodDisruptionBudget or their protection.";
    ProtectionRemoved, "NodePool", Normal, Transition, "A Pod on a draining node has opted in, so its do-not-disrupt was removed.";
    RolloutStarted, "Deployment", Normal, Transition, "A rollout moves its Pod away from a node that is replaced.";
    RolloutSkipped, "Deployment", Warning, Condition, "It has opted in, but its Pod is evicted. The message says why.";
    RolloutAbandoned, "Deployment", Normal, Condition, "The label of its Namespace opts it in, but the rollout can't happen, so its Pod is evicted. The message says why.";
    RolloutFailed, "Deployment", Warning, Transition, "Its new Pod wasn't Ready in time. The old one stays, and holds its node until the next try.";
    RolloutRefused, "NodePool", Warning, Condition, "The API server refuses the write on a Deployment.";
    PodGraceTooLong, "NodePool", Warning, Condition, "A Pod may take as long to stop as its node, so Karpenter will delete it past its PodDisruptionBudget.";
    PodStranded, "NodePool", Warning, Condition, "A Pod of the last drain has had no node for 5 minutes, and passes may not read its volume: no start.";
    PausedByQuery, "NodePool", Normal, Condition, "pauseWhile has a result. Nothing starts.";
    QueryFailed, "NodePool", Warning, Condition, "pauseWhile can't be evaluated. Nothing starts.";
    PauseOverridden, "NodePool", Warning, Condition, "pauseWhile has a result or fails, but a node would expire. Only that node goes.";
    SafeguardYielded, "NodePool", Warning, Condition, "A node goes in spite of a safeguard: it is out of time, or was asked for. The message names both.";
    NoLaunches, "NodePool", Warning, Condition, "Attempts in several pools got no node. One pool tries for all.";
    StartupTaintUnlisted, "NodePool", Warning, Condition, "A new Node has a taint that the NodePool doesn't list.";
    NodePoolRefused, "NodePool", Warning, Condition, "The NodePool can't be annotated. Nothing starts.";
    CleanupRefused, "NodePool", Warning, Condition, "The API server refuses a write. The pool goes on without it.";
    WindowMissed, "NodePool", Warning, Transition, "Windows closed with a NodeClaim due and none rotated.";
    DrainBlocked, "NodePool", Warning, Condition, "The drain takes longer than drainEstimate.";
    DrainStuck, "NodePool", Warning, Condition, "The drain is past its time limit. By placeholder, it keeps its slot unless other nodes would expire.";
    StateUnreadable, "NodePool", Warning, Condition, "An annotation of ours can't be read; a safe value is used.";
    FreezeUnreadable, "NodePool", Warning, Condition, "The freeze annotation can't be read; the pool counts as frozen.";
    FreezeRemoved, "NodePool", Warning, Transition, "A freeze was removed early, and not by `unfreeze`.";
    SurgeNodeNotReady, "NodePool", Warning, Condition, "A new node never became Ready.";
    ShortLead, "NodeClaim", Warning, Condition, "The NodeClaim lives no longer than the lead time, so it is due at once.";
    CapacityShortage, "NodePool", Warning, Condition, "With `maxSurge`: no replacement is launched for some nodes, usually for lack of capacity. One of them at a time retries, and the others continue.";
    SurgeUnschedulable, "NodeClaim", Warning, Condition, "Karpenter can't launch a node for the placeholder, or that node doesn't register.";
    RequirementRelaxed, "NodeClaim", Warning, Condition, "After a lack of capacity, the replacement may have another zone or capacity type.";
    SurgeIgnored, "NodeClaim", Warning, Condition, "Karpenter has said nothing about the placeholder for 2 minutes.";
    SurgeClamped, "NodeClaim", Normal, Condition, "The placeholder's request was lowered to what Karpenter plans for such a node.";
    SurgeClampBandExceeded, "NodeClaim", Warning, Condition, "The request was lowered so far that the replacement may be too small.";
    SurgeClampRefused, "NodeClaim", Warning, Condition, "DaemonSets leave no room for the request: it stays whole and will time out.";
}

impl Reason {
    pub fn about(self) -> &'static About {
        // REASONS is generated from the variants in their order.
        &REASONS[self as usize]
    }
}
