//! Defines the order in which due nodes start. The search and the estimate both read it.

use crate::{
    api::{karpenter::NodeClaim, keys, state::Due, time::Time},
    candidates::Candidate,
    rotation::{
        blocker_table::Urgency,
        blockers::{Hold, Holds, overrides},
        context::PoolContext,
        deadline, rollouts,
    },
};

/// The place of a due node in the order of starts, earliest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Turn {
    /// It was cordoned for its Jobs, and they have finished.
    AfterJobs,
    /// It is requested, runs only the Pods of broken workloads, or has no later window.
    Urgent,
    /// It is held, and can't wait for the nodes with a later window. They may fill this one, as after a new AMI.
    Overridden,
    Free,
    /// Only its last window has ended its backoff, or a rollout from it has failed and nodes are short of time. With an earlier
    /// turn, two nodes that always fail would take every slot.
    EarlyRetry,
    /// It is held. A large NodePool always has free nodes in flight, so it only waits until a slot is left over.
    Held,
    /// It can't be drained, so it is only cordoned. Such attempts may be canceled again, so they go by the time of the last one.
    Cordon(Option<Time>),
    /// Only primaries hold it, and it has later windows. By now their replicas run on new nodes, so most switch over only once.
    Switchover,
}

impl Turn {
    /// Returns the turn of a node without holds. It reads no Pods, so the search asks this first. `is_urgent` adds a reason
    /// that the NodeClaim doesn't show now.
    pub(crate) fn of_free(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim, is_urgent: bool) -> Self {
        match candidate.due {
            _ if claim.awaits_jobs() => Self::AfterJobs,
            Due::Asked => Self::Urgent,
            _ if context.rules().is_early_retry(claim) => Self::EarlyRetry,
            _ if context.backlog.nodes > 0 && !rollouts::failed(claim).is_empty() => Self::EarlyRetry,
            _ if is_urgent || deadline::is_last_chance(context, claim) => Self::Urgent,
            _ => Self::Free,
        }
    }

    /// Returns the turn of a held node, for when its holds are overridden. An estimate can assume an urgency that is to come.
    pub(crate) fn of_held(context: &PoolContext<'_>, claim: &NodeClaim, holds: &Holds, assumed: Option<Urgency>) -> Self {
        let has = |urgency| assumed == Some(urgency) || holds.all.iter().any(|hold| hold.overridden_by == Some(urgency));
        let is_last_chance = has(Urgency::LastChance) || overrides::has_urgency(context, claim, Urgency::LastChance) == Ok(true);
        let is_out_of_time = has(Urgency::LastMoment) || (is_last_chance && holds.all.iter().all(moves_up_at_last_chance));
        if holds.may_switch_over() && assumed.is_none() {
            Self::Switchover
        } else if holds.all.iter().any(|hold| !hold.last_resort.can_drain()) {
            Self::Cordon(claim.metadata.stamp(keys::FAILED_AT).time())
        } else if claim.awaits_jobs() {
            Self::AfterJobs
        } else if has(Urgency::Requested) || (is_out_of_time && !context.rules().is_early_retry(claim)) {
            Self::Overridden
        } else {
            Self::Held
        }
    }
}

/// Whether the hold is brief, or one of the node's own Pods. A missing or broken workload gets the time until the last
/// moment to recover.
fn moves_up_at_last_chance(Hold { blocker, .. }: &Hold) -> bool {
    blocker.is_quiet() || blocker.kind.overridden_by().contains(&Urgency::LastChance)
}
