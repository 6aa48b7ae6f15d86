//! Defines every kind of blocker in one table. The rules, `status`, the metrics and the runbook all read it.

/// An action that a blocker can prevent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Act {
    /// Starting a rotation.
    Start,
    /// Making another attempt at a rotation.
    Retry,
    /// Tainting the nodes that the open window will replace.
    Taint,
    /// Deleting the old NodeClaim in a pass.
    Drain,
    /// Any node launch by Karpenter.
    Launch,
    /// Keeping a rotation that isn't draining yet. If this is prevented, the rotation is rolled back at
    /// once.
    KeepRotation,
}

/// A reason why a node can't wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// A user has requested the node by name.
    Requested,
    /// No later window is in time for its deadline.
    LastChance,
    /// The node is at its last moment: the remaining window time is only just enough for it and the competing nodes.
    LastMoment,
    /// If the current attempt fails, no retry is in time.
    LastAttempt,
    /// It has no deadline, and has been due for two windows.
    TwoWindows,
    /// A user has requested the node since the NodePool's last failure.
    RequestedSinceFailure,
    /// A user has requested the node, and it runs unready Pods of a late or broken workload.
    RequestedForRepair,
    /// The workloads of a halt fail on it, and the halt is from an earlier window.
    Failing,
    /// It is at its last chance, and it is the one node that may pass the halt now.
    LastChanceInHalt,
}

/// Whether a blocker can be overridden.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Override {
    Never,
    /// Any of these urgencies overrides it, with this effect.
    To(&'static [Urgency], Then),
}

/// What happens to a node when its blocker is overridden.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Then {
    /// The node is treated as not blocked.
    Lifted,
    /// The node is replaced in the turn of a held node.
    GoesLast,
    /// The node is replaced in the turn of a held node. The drain waits for its Pods, which end by themselves.
    AwaitsPods,
    /// The node is replaced, but only a `terminationGracePeriod` ends the drain. Without
    /// one, the node is only cordoned.
    NeedsGrace,
}

/// How a blocker ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ends {
    /// It ends at a known time, as part of every window.
    Routinely,
    /// It ends at a known time. If the blocker has none, it needs a fix.
    AtItsTime,
    /// It ends when a rotation in flight makes progress.
    Soon,
    /// It ends at an unknown time, possibly without intervention.
    ByItself,
    /// It ends when a user reverts a deliberate setting.
    ByChoice,
    /// It ends when a user fixes the cause.
    ByRepair,
}

/// How a blocker is reported. If all candidates of a NodePool are blocked, the earliest variant is reported for the
/// NodePool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shown {
    /// The pass fails.
    Error,
    /// The pass fails, and the node counts as held.
    Unread,
    /// It is reported as a gate, with the blocker's name as its code.
    Gate,
    /// The node counts as held.
    Held,
    /// It is reported only by its own Event, if it has one.
    Quiet,
}

/// A check of one node that can find holds. Starts, retries and drains each run the checks whose holds can stop
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// Rollouts that have failed, are in progress, or would be rejected.
    Rollouts,
    /// Pods that can't be evicted.
    Pods,
    /// Moved workloads that have not recovered, or aren't available yet.
    Workloads,
    /// Workloads that the drain would leave with too few Ready Pods.
    Replicas,
    /// Pods that no new node would take.
    Placement,
}

/// The properties of one kind of blocker.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The identifier in JSON output and stored state. It must not change, even where it reads like a sentence.
    pub name: &'static str,
    pub shown: Shown,
    /// The actions that the blocker prevents.
    pub stops: &'static [Act],
    /// What overrides the blocker.
    pub overridden: Override,
    pub ends: Ends,
    /// The check that finds the blocker, or `None` if it isn't a hold.
    pub check: Option<Check>,
    /// The advice in the runbook. `tests/docs.rs` selects the rows to show by how this text begins.
    pub remedy: &'static str,
}

macro_rules! blockers {
    ($($kind:ident, $name:literal, $shown:ident, [$($act:ident),*], $overridden:expr, $ends:ident, $check:expr, $remedy:expr;)*) => {
        /// The kind of a blocker. If different gates block the candidates of a NodePool, the earliest variant is reported.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum BlockerKind { $(#[doc = $name] $kind,)* }

        impl BlockerKind {
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Returns the properties of this kind of blocker.
            pub fn row(self) -> &'static Row {
                use {Check::*, Then::*, Urgency::*, Override::*};
                match self {
                    $(Self::$kind => &Row {
                        name: $name,
                        shown: Shown::$shown,
                        stops: &[$(Act::$act),*],
                        overridden: $overridden,
                        ends: Ends::$ends,
                        check: $check,
                        remedy: $remedy,
                    },)*
                }
            }
        }
    };
}

const CORRECT_POLICY: &str = "Fix the policy. `kubectl describe rotationpolicies` and the Events show what is wrong";
const SEE_POOL: &str = "Check the NodePool: Karpenter can't launch nodes for pending Pods in it";
const READ_EVENT: &str = "Read the last [Event](events.md) of the NodePool";
const OTHER_POOLS: &str = "Wait: [other NodePools](rules.md#the-order-of-nodes) are rotated first";
const SEE_HELD: &str = "See [NodesHeld](#noderotationnodesheld)";
const SEE_STUCK: &str = "See [DrainStuck](#noderotationdrainstuck)";
const NOT_BACK: &str = "Wait: the Pods moved by the last drain have not [recovered](rules.md#the-wait-for-moved-pods) yet";
const SEE_NOT_BACK: &str = "See [WorkloadNotBack](#noderotationworkloadnotback)";
const READ_LOG: &str = "Fix the object that the pass reports in its log";
const NOTHING: &str = "Nothing";

// Columns: kind, name, how it is reported, what it stops, what overrides it, how it ends, check, remedy.
blockers! {
    Conflict, "conflict", Gate, [Start, Retry, Taint, Drain, KeepRotation], Never, ByRepair, None,
        CORRECT_POLICY;
    InvalidPolicy, "invalid-policy", Gate, [Start, Retry, Taint, Drain, KeepRotation], Never, ByRepair, None,
        CORRECT_POLICY;
    Finding, "finding", Gate, [Start, Retry, Taint], Never, ByRepair, None, CORRECT_POLICY;
    Suspended, "suspended", Gate, [Start, Retry, Taint, Drain], Never, ByChoice, None,
        "Set `spec.suspend: false` in the policy";
    Deleting, "deleting", Gate, [Start, Retry, Taint, Launch], Never, ByChoice, None, SEE_POOL;
    PoolNotReady, "pool-not-ready", Gate, [Start, Retry, Taint, Launch], Never, ByRepair, None, SEE_POOL;
    StaticPool, "static-pool", Gate, [Start, Retry, Taint], Never, ByChoice, None, SEE_POOL;
    StillDraining, "still-draining", Gate, [Start], Never, Soon, None, SEE_STUCK;
    StuckDrains, "stuck-drains", Gate, [Start], Never, ByItself, None, SEE_STUCK;
    MaxInFlight, "max-in-flight", Gate, [Start], Never, Soon, None, OTHER_POOLS;
    WindowClosed, "window-closed", Gate, [Start, Retry, Taint], Never, Routinely, None,
        "Wait, add a maintenance window, or run `open POOL --for 2h`";
    Blackout, "blackout", Gate, [Start, Retry, Taint], Never, AtItsTime, None,
        "Wait, or shorten the [blackout](policies.md#blackouts) in the policy";
    Frozen, "frozen", Gate, [Start, Retry, Taint, Drain], Never, AtItsTime, None,
        "Resume rotations with `unfreeze POOL` or `unfreeze --all`. `status` shows which freeze applies";
    Cooldown, "cooldown", Gate, [Start, Retry], To(&[RequestedForRepair], Lifted), Routinely, None,
        "Wait, or lower `surge.cooldownAfter`";
    FailurePause, "failure-pause", Gate, [Start, Retry], To(&[RequestedSinceFailure, RequestedForRepair], Lifted),
        AtItsTime, None, READ_EVENT;
    Staggered, "staggered", Gate, [Start, Retry], Never, Routinely, None, OTHER_POOLS;
    Settling, "settling", Gate, [Start, Retry], To(&[RequestedForRepair], Lifted), Soon, None, NOT_BACK;
    Paused, "paused", Gate, [Start, Retry, Taint, Drain], To(&[LastMoment], Lifted), ByItself, None,
        "Wait until the [`pauseWhile`](policies.md#pause-during-an-incident) query returns no result";
    QueryFailed, "query-failed", Gate, [Start, Retry, Taint, Drain], To(&[LastMoment], Lifted), ByRepair, None,
        "Fix the `pauseWhile` query, the `--prometheus` flag or Prometheus itself. `status` shows the error";
    // A last chance alone doesn't override this. One window would move the Pods of a whole week's expirations onto bad nodes.
    NewNodesBad, "new-nodes-bad", Gate, [Start, Taint, Drain], To(&[Requested, Failing, LastChanceInHalt], Lifted),
        ByItself, None, "[Fix or roll back the AMI](#noderotationworkloadnotback)";
    Headroom, "headroom", Gate, [Start, Retry, Taint], Never, ByRepair, None, "Raise `spec.limits` of the NodePool by one node";
    Refused, "refused", Gate, [Start, Drain], Never, ByRepair, None, "See [rejected writes](#refused-writes)";
    Unsatisfiable, "refused", Gate, [Start, Retry], Never, ByRepair, None,
        "If there is a `RequirementDropped` Event, lower `minValues` to 1";
    PodStranded, "pod-stranded", Gate, [Start], Never, ByRepair, None,
        "A Pod with a volume has had no node since the last drain. Check its PersistentVolume";
    NoLaunches, "no-launches", Gate, [Start], Never, ByItself, None,
        "Launches have failed in several NodePools, so only one keeps trying. Check [Karpenter's log](#karpenters-log)";
    NoCapacity, "no-capacity", Gate, [Start], To(&[Requested, LastChance], Lifted), AtItsTime, None, READ_EVENT;
    SharedBudget, "shared-budget", Gate, [Start], To(&[Requested, LastChance], Lifted), Soon, None, OTHER_POOLS;

    // The last chance only overrides this from the hold's `until` on, because the forced drain would kill Jobs.
    Work, "Protected Pods that end by themselves", Held, [Start, Retry, Drain],
        To(&[Requested, LastChance], AwaitsPods), ByItself, Some(Pods), SEE_HELD;
    Protection, "A PodDisruptionBudget, a protected Pod or a local volume", Held, [Start, Retry, Drain],
        To(&[Requested, LastChance], NeedsGrace), ByChoice, Some(Pods), SEE_HELD;
    WorkloadLate, "A moved workload is late", Quiet, [Start, Retry, Drain],
        To(&[Requested], Lifted), Soon, Some(Workloads), NOT_BACK;
    WorkloadNotBack, "A moved workload isn't back after `settleTimeout`", Held, [Start, Retry, Drain],
        To(&[Requested, LastMoment], GoesLast), ByItself, Some(Workloads), SEE_NOT_BACK;
    NotAvailable, "A moved Pod has not been Ready for `minReadySeconds` yet", Quiet, [Start, Retry, Drain],
        To(&[Requested, LastMoment], Lifted), Soon, Some(Workloads), NOTHING;
    // While the moved Pods are healthy, a request only overrides this from the hold's `until` on.
    WorkloadMoving, "Our own drains move other Pods of a small workload", Quiet, [Start, Retry, Drain],
        To(&[Requested], Lifted), Soon, Some(Replicas), NOTHING;
    WorkloadStarting, "Other Pods of a small workload are starting", Quiet, [Start, Retry, Drain],
        To(&[Requested, LastMoment], Lifted), Soon, Some(Replicas), NOTHING;
    WorkloadDown, "A workload misses a Pod, and half or fewer would be left", Held, [Start, Retry, Drain],
        To(&[Requested, LastMoment], GoesLast), ByItself, Some(Replicas), "Contact the owner of the Pod in the `NodeHeld` Event";
    WorkloadUnknown, "A workload has too many Pods to be read, and few are known to be Ready elsewhere", Held, [Start, Retry, Drain],
        To(&[Requested, LastMoment, TwoWindows], GoesLast), ByRepair, Some(Replicas), READ_EVENT;
    // No deadline overrides this. The drain would cause an outage or cost a majority, and the expiration would also happen
    // without noderotation.
    LastPods, "The last Ready Pods of a workload that was whole before our drain", Held, [Start, Retry, Drain],
        To(&[Requested], GoesLast), ByItself, Some(Replicas), SEE_NOT_BACK;
    CanaryPending, "Another node is the canary, and has not passed yet", Quiet, [Start, Drain],
        To(&[Requested, LastMoment], Lifted), Soon, None, NOTHING;
    DaemonSetNotReady, "A DaemonSet isn't Ready on the new node", Quiet, [Drain],
        To(&[Requested, LastMoment, LastAttempt], Lifted), ByItself, None, READ_EVENT;
    Gathering, "The placeholder's node would have all Ready Pods of a workload", Quiet, [Drain],
        To(&[LastMoment, LastAttempt], Lifted), Soon, None, NOTHING;
    // A request doesn't override this, because it asks for no outage. The name also lists `FailedRollout`, and is stored.
    NoRollout, "A rollout has failed in this window, is under way, or would be refused", Held, [Start, Retry, Drain],
        To(&[LastMoment, LastAttempt], Lifted), ByRepair, Some(Rollouts), "[Fix the Deployment](workloads.md#move-by-a-rollout)";
    OwnerDeploys, "A Deployment that would move by a rollout is being deployed", Quiet, [Start, Retry, Drain],
        To(&[LastMoment, LastAttempt], Lifted), Soon, Some(Rollouts), NOTHING;
    OverLimit, "The node's Pods or PodDisruptionBudgets are too large to be judged", Held, [Start, Retry, Drain],
        Never, ByRepair, Some(Pods), READ_EVENT;
    Unreadable, "The node's Pods or PodDisruptionBudgets can't be read", Unread, [Start, Retry, Drain],
        Never, ByRepair, Some(Pods), READ_LOG;
    FitsNoNewNode, "A Pod fits no new node", Held, [Start, Retry], Never, ByRepair, Some(Placement), SEE_HELD;
    InvalidObject, "An object has a value that can't be used", Error, [Start, Retry], Never, ByRepair, None, READ_LOG;
    Disrupting, "Karpenter is replacing the node", Quiet, [Start, Drain], Never, Soon, None, NOTHING;
    OwnDrains, "Nodes in flight use up a PodDisruptionBudget", Quiet, [Start], To(&[Requested, LastChance], Lifted), Soon, None, NOTHING;
    ShortageRetry, "Another node is trying to get the same scarce capacity", Quiet, [Start], Never, Soon, None, NOTHING;
    // Many drains behind one PodDisruptionBudget would outlast their grace periods.
    OtherSlots, "Rotations in other slots use up a PodDisruptionBudget", Quiet, [Start], To(&[LastMoment], Lifted), Soon, None, NOTHING;
    EndlessDrift, "New nodes drift, too", Quiet, [Taint], Never, ByItself, None,
        "See [EndlessDrift](#noderotationendlessdrift)";

    TimeToAct, "time-to-act", Gate, [Start, Retry], To(&[LastMoment, RequestedForRepair], Lifted), AtItsTime, None,
        "[Check the AMI](#noderotationworkloadnotback) before rotations resume";
    // The stop takes the rest of the window and wakes nobody, so a node in its last window would only lose time by it.
    TwoFailedRollouts, "Two rollouts in a row have failed", Quiet, [Start, Drain],
        To(&[Requested, LastMoment, LastChance], Lifted), Soon, None, NOTHING;
    TwoOutages, "Two drains have left workloads without a Ready Pod", Quiet, [Start, Drain],
        To(&[Requested, LastMoment], Lifted), Soon, None, NOTHING;
    NewNodesUnchecked, "The new nodes or moved workloads can't be checked", Quiet, [Start, Drain],
        To(&[Requested, LastMoment], Lifted), Soon, None, NOTHING;
    NewNodeUnhealthy, "EKS reports a fault on the new node", Quiet, [Drain],
        To(&[Requested, LastMoment, LastAttempt], Lifted), ByItself, None, READ_EVENT;
    // No deadline overrides the following holds. A last chance can be a week before the deadline, and one window would then
    // lose several Pods or volumes for good.
    PodPinned, "A Pod selects its node by name", Held, [Start, Retry, Drain],
        To(&[Requested], GoesLast), ByChoice, Some(Replicas), SEE_HELD;
    LocalVolume, "A local volume", Held, [Start, Retry, Drain],
        To(&[Requested], NeedsGrace), ByChoice, Some(Pods), SEE_HELD;
    NoOwner, "A protected Pod has no owner", Held, [Start, Retry, Drain],
        To(&[Requested], NeedsGrace), ByChoice, Some(Pods), SEE_HELD;
    UnusedVolume, "A local volume has no Pod on its node", Held, [Start, Retry, Drain],
        To(&[Requested], GoesLast), ByChoice, Some(Pods), SEE_HELD;
    PodSkewed, "A Pod's spread by zone forbids the zone of its volume", Held, [Start, Retry, Drain],
        To(&[Requested], GoesLast), ByChoice, Some(Replicas), SEE_HELD;
    // A request retries the rollout instead. An eviction would remove a Pod whose successor is known to fail.
    FailedRollout, "A rollout from the node has failed", Held, [Start, Retry, Drain],
        Never, ByRepair, Some(Rollouts), "[Fix the Deployment](workloads.md#move-by-a-rollout)";
    Successor, "successor", Gate, [Start, Retry, Taint, Drain, Launch], Never, ByRepair, None,
        "Correct the NodePool's [successor](guides/move.md), as the message says";
    // Otherwise a false halt of the successor would let these nodes expire. The NodePool's own canary applies to them.
    SuccessorHalted, "successor-halted", Gate, [Start, Taint, Drain], To(&[Requested, LastMoment, LastChance], Lifted), ByRepair, None,
        "[Repair the successor](#noderotationworkloadnotback)";
}

impl BlockerKind {
    /// Whether this kind of blocker prevents the action.
    pub fn stops(self, act: Act) -> bool {
        self.row().stops.contains(&act)
    }

    /// Returns the urgencies that override this kind of blocker. The first one that applies is given as the reason.
    pub fn overridden_by(self) -> &'static [Urgency] {
        match self.row().overridden {
            Override::Never => &[],
            Override::To(urgencies, _) => urgencies,
        }
    }

    /// Whether this blocker is a safeguard against outages, whose override is reported. A row that lists the last moment
    /// always is. Others are if they can be overridden, but not merely because a node's last window has opened, or a user
    /// asks for another attempt or a repair.
    pub fn is_safeguard(self) -> bool {
        let urgencies = self.overridden_by();
        if urgencies.contains(&Urgency::LastMoment) {
            return true;
        }
        let is_routine = |urgency: &Urgency| matches!(urgency, Urgency::RequestedSinceFailure | Urgency::RequestedForRepair);
        !urgencies.contains(&Urgency::LastChance) && !urgencies.iter().all(is_routine)
    }

    /// Returns what happens when this blocker is overridden, or `None` if it never is.
    pub fn override_effect(self) -> Option<Then> {
        match self.row().overridden {
            Override::Never => None,
            Override::To(_, then) => Some(then),
        }
    }

    /// Returns what to show for a stored name. Earlier versions stored three of them for several kinds each.
    pub fn label(self) -> &'static str {
        match self {
            Self::CanaryPending => "the wait for the outcome of earlier drains",
            Self::DaemonSetNotReady => "the wait for a healthy new node",
            Self::WorkloadDown => "the check for workloads that a drain would take down",
            _ => self.row().name,
        }
    }
}

impl Check {
    /// Whether this check can find a hold that prevents the action.
    pub fn may_stop(self, act: Act) -> bool {
        BlockerKind::ALL.iter().any(|kind| kind.row().check == Some(self) && kind.stops(act))
    }

    /// Whether this check can find a hold that users see, and that a node's last moment doesn't override.
    pub(crate) fn may_outlast_last_moment(self) -> bool {
        let mut kinds = BlockerKind::ALL.iter().filter(|kind| kind.row().check == Some(self) && kind.row().shown == Shown::Held);
        kinds.any(|kind| !kind.overridden_by().contains(&Urgency::LastMoment))
    }
}
