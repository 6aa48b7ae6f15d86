//! Lists every Event reason, with its object, type and meaning. A test compares `docs/events.md` with [`REASONS`].

/// The type of an Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Normal,
    Warning,
}

/// Whether an Event reports a one-time change or a lasting condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lasting {
    /// Reported once, by the pass whose write succeeded.
    Transition,
    /// Reported again only after the API server has dropped the last Event (its TTL, 1h by default).
    Condition,
}

/// The description of one Event reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct About {
    pub name: &'static str,
    /// The kind of object that the Event is recorded on.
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
        },)*];
    };
}

reasons! {
    RotationStarted, "NodePool", Normal, Transition, "A rotation started.";
    RotationCompleted, "NodePool", Normal, Transition, "A rotation finished: the old NodeClaim is gone.";
    ForcefulFallback, "NodePool", Warning, Transition, "A node that was about to expire was drained without launching a replacement first.";
    GovernanceLost, "NodePool", Warning, Transition, "The NodePool has no policy, an invalid one or conflicting ones, so its rotation was rolled back. A drain that has started continues.";
    RotationReleased, "NodePool", Warning, Transition, "A rotation ended without counting as a success or failure: a write was rejected, the node remained held, passes were missed, or only annotations requested the deletion.";
    RotationFailed, "NodeClaim", Warning, Transition, "An attempt was rolled back.";
    RotationExpired, "NodeClaim", Warning, Transition, "Something other than noderotation deleted the NodeClaim during its rotation.";
    NodeExpired, "NodeClaim", Warning, Transition, "The node reached its expireAfter, and Karpenter terminated it.";
    RotationSwept, "NodeClaim", Warning, Transition, "The NodeClaim has rotation state that its NodePool doesn't list, so it was set to failed.";
    DriftStalled, "NodePool", Warning, Condition, "A whole window passed without any drifted node being replaced.";
    EndlessDrift, "NodePool", Warning, Condition, "New nodes also drift, so drifted nodes are no longer replaced.";
    WindowOpened, "NodePool", Normal, Condition, "A user opened a one-off window.";
    RestartPending, "NodePool", Normal, Condition, "A requested restart of the NodePool still has nodes to replace.";
    RestartCompleted, "NodePool", Normal, Transition, "All nodes that existed when the restart was requested are gone.";
    PolicyConflict, "NodePool", Warning, Condition, "Several policies with equally specific selectors match the NodePool. No rotation starts.";
    PolicyInvalid, "NodePool", Warning, Condition, "The policy has an invalid field. No rotation starts.";
    InsufficientHeadroom, "NodePool", Warning, Condition, "spec.limits has no room for the replacement node. Smaller nodes are replaced first.";
    SurgeRefused, "NodePool", Warning, Condition, "The API server rejects a write that the rotation needs.";
    DeleteRefused, "NodePool", Warning, Condition, "The API server rejects the deletion of the NodeClaim.";
    HeadroomDoubtful, "NodePool", Warning, Condition, "spec.limits has room for the Pods' requests, but possibly not for a whole node. The rotation starts anyway.";
    SurgeMutated, "NodePool", Warning, Condition, "An admission controller changes the placeholder's requests or placement.";
    RequirementDropped, "NodePool", Warning, Condition, "A label of the old Node can't be required of the replacement node.";
    NodeHeld, "NodePool", Warning, Condition, "A due node can't be drained now.";
    AwaitingJobs, "NodePool", Normal, Condition, "A due node waits for protected Jobs.";
    NodeNeedsRepair, "NodePool", Warning, Condition, "A due node can't be replaced without manual action, or two attempts in a row have failed. This is never an Event: only `status` and `plan POOL` show it.";
    NodeTooOld, "NodePool", Warning, Condition, "A node is older than maxAge.";
    WorkloadNotBack, "NodePool", Warning, Condition, "A moved workload is broken: a new Pod is unready after settleTimeout, keeps restarting, or is missing. Its other nodes are held.";
    NewNodesBad, "NodePool", Warning, Condition, "A moved workload has broken while another is broken, or a DaemonSet fails on a new node. This suggests a bad node image (AMI), so the NodePool halts.";
    WorkloadUnwatched, "NodePool", Warning, Condition, "A workload has too many Pods, or the NodePool's record of moved workloads is full, so passes don't wait for it to recover.";
    NodeUnjudged, "NodePool", Warning, Condition, "A node's Pods or PDBs can't be read, or exceed noderotation's size limits. The node is skipped.";
    PodFitsNoNewNode, "NodePool", Warning, Condition, "Because of a taint, a label or the zone of its volume, a Pod couldn't be scheduled on any new node of the NodePool. Its node is not replaced.";
    PodNotRecreated, "NodePool", Warning, Condition, "A drain will evict a Pod that has no owner, so nothing will recreate it.";
    GapExpected, "NodePool", Normal, Condition, "A drain will evict all Ready Pods of a workload, which causes downtime. This is never an Event: only `plan POOL` shows it.";
    ForceExpected, "NodePool", Warning, Condition, "A drain will probably be forced: a PDB allows no disruption, or evicts Pods too slowly for the node's terminationGracePeriod.";
    DrainForced, "NodePool", Warning, Transition, "terminationGracePeriod ended during a rotation's drain, so Karpenter deletes Pods that it could not evict.";
    ProtectionRemoved, "NodePool", Normal, Transition, "karpenter.sh/do-not-disrupt was removed from a Pod on a draining node, because the Pod has opted in.";
    EvictedByRotation, "workload", Normal, Transition, "A drain began, and evicts Pods of this workload.";
    RolloutStarted, "Deployment", Normal, Transition, "noderotation started a rollout to move the Deployment's Pods off a node that is being replaced.";
    RolloutSkipped, "Deployment", Warning, Condition, "The Deployment has opted in to rollouts, but its Pod is evicted instead.";
    RolloutAbandoned, "Deployment", Normal, Condition, "The Namespace label opts the Deployment in, but the rollout isn't possible, so its Pod is evicted.";
    RolloutFailed, "Deployment", Warning, Transition, "The Deployment's new Pod wasn't Ready in time. The old Pod keeps running.";
    RolloutRefused, "NodePool", Warning, Condition, "The API server rejects the patch that starts or reverts a Deployment's rollout.";
    PodGraceTooLong, "NodePool", Warning, Condition, "A Pod's grace period is at least as long as its node's terminationGracePeriod, so Karpenter will delete it despite its PDB.";
    PodStranded, "NodePool", Warning, Condition, "A Pod from the last drain has been unscheduled for 5 minutes, and noderotation lacks permission to read its volume. No rotation starts.";
    PausedByQuery, "NodePool", Normal, Condition, "The pauseWhile query returns a result. No rotation starts.";
    QueryFailed, "NodePool", Warning, Condition, "The pauseWhile query can't be evaluated. No rotation starts.";
    PauseOverridden, "NodePool", Warning, Condition, "The pauseWhile query returns a result or fails, but a node would otherwise expire. Only that node is replaced.";
    SafeguardYielded, "NodePool", Warning, Condition, "A safeguard is overridden for a node that is out of time or was requested by name.";
    NoLaunches, "NodePool", Warning, Condition, "Launches failed in several NodePools. Only one of them keeps retrying until a launch succeeds.";
    StartupTaintUnlisted, "NodePool", Warning, Condition, "A new Node has a taint that the NodePool lists in neither taints nor startupTaints.";
    NodePoolRefused, "NodePool", Warning, Condition, "The API server rejects annotations on the NodePool. No rotation starts.";
    CleanupRefused, "NodePool", Warning, Condition, "The API server rejects a cleanup write. Rotations continue without it.";
    WindowMissed, "NodePool", Warning, Transition, "A window closed while a NodeClaim was due, and no node was replaced.";
    DrainBlocked, "NodePool", Warning, Condition, "A drain is taking longer than drainEstimate.";
    DrainStuck, "NodePool", Warning, Condition, "A drain has exceeded terminationGracePeriod or drainTimeout.";
    StateUnreadable, "NodePool", Warning, Condition, "A noderotation.io annotation can't be parsed. A safe value is used instead.";
    FreezeUnreadable, "NodePool", Warning, Condition, "The freeze annotation can't be parsed. The NodePool is treated as frozen.";
    FreezeRemoved, "NodePool", Warning, Transition, "A freeze was removed before its end, by something other than `unfreeze`.";
    SurgeNodeNotReady, "NodePool", Warning, Condition, "A new node never became Ready.";
    ShortLead, "NodeClaim", Warning, Condition, "The NodeClaim's expireAfter is no longer than the lead time for minRotationChances windows, so it is due immediately.";
    CapacityShortage, "NodePool", Warning, Condition, "With `maxSurge`: no replacement is launched for some nodes, usually for lack of capacity.";
    SurgeUnschedulable, "NodeClaim", Warning, Condition, "Karpenter can't launch a node for the placeholder, or that node doesn't register.";
    RequirementRelaxed, "NodeClaim", Warning, Condition, "After a capacity shortage, the replacement node may have a different zone or capacity type.";
    SurgeIgnored, "NodeClaim", Warning, Condition, "Karpenter has not reported anything about the placeholder for 2 minutes.";
    SurgeClamped, "NodeClaim", Normal, Condition, "The placeholder's requests were lowered to the allocatable resources that Karpenter expects of such a node.";
    SurgeClampBandExceeded, "NodeClaim", Warning, Condition, "The placeholder's requests were lowered so far that the replacement node may be too small.";
    SurgeClampRefused, "NodeClaim", Warning, Condition, "DaemonSets leave no room to fit the placeholder's requests. They are not lowered, and the attempt will time out.";
    SurgeUnreserved, "NodePool", Warning, Condition, "During rollouts, the smaller placeholder can't be created or scheduled, so other Pods may fill the replacement node. The rotation continues.";
}

impl Reason {
    /// Returns the reason's entry in [`REASONS`]: its name, object kind, type and meaning.
    pub fn about(self) -> &'static About {
        // REASONS is generated from the variants in their order.
        &REASONS[self as usize]
    }
}
