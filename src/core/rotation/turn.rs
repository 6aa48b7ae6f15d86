//! Defines the order in which due nodes start. The search and the estimate both read it.

use crate::{
    api::{karpenter::NodeClaim, keys, state::Due, time::Time},
    candidates::Candidate,
    rotation::{
        blocker_table::{Check, Urgency},
        blockers::{
            holds::{Hold, Holds},
            overrides,
        },
        context::PoolContext,
        deadline,
    },
};

/// The place of a due node in the order of starts, earliest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Turn {
    /// It was cordoned for its Jobs, and they have finished.
    AfterJobs,
    /// It is requested, runs only the Pods of broken workloads, or has no later window.
    Urgent,
    /// Its Pods move by a rollout, but placeholders can't replace all such nodes in time.
    Crowded,
    /// It is held, and would expire if nodes with a later window filled this one, as after a new AMI.
    HeldAtLastChance,
    Free,
    /// Only its last window has ended its backoff. With an earlier turn, two nodes that always fail would take every slot.
    EarlyRetry,
    /// It is held. A large NodePool always has free nodes in flight, so it only waits until a slot is left over.
    Held,
    /// It can't be drained, so it is only cordoned. Such attempts may be canceled again, so they alternate.
    Cordon {
        failed_at: Option<Time>,
    },
}

/// The stage of a node's life for which its turn is asked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Moment {
    Now,
    LastChance,
}

impl Turn {
    /// Returns the turn of a node without holds. It reads no Pods, so the search asks this first.
    pub(crate) fn of_free(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim, is_broken: bool, at: Moment) -> Self {
        match candidate.due {
            _ if claim.awaits_jobs() => Self::AfterJobs,
            Due::Asked => Self::Urgent,
            _ if context.rules().is_early_retry(claim) => Self::EarlyRetry,
            _ if is_broken || at >= Moment::LastChance || deadline::is_last_chance(context, claim) => Self::Urgent,
            _ => Self::Free,
        }
    }

    /// Returns the turn of a held node, for when its holds are overridden.
    pub(crate) fn of_held(context: &PoolContext<'_>, claim: &NodeClaim, holds: &Holds, at: Moment) -> Self {
        let is_last_chance = at >= Moment::LastChance || overrides::has_urgency(context, claim, Urgency::LastChance) == Ok(true);
        if is_last_chance && holds.all.iter().all(moves_up_at_last_chance) {
            Self::HeldAtLastChance
        } else if holds.decisive().is_none_or(|hold| hold.last_resort.can_drain()) {
            Self::Held
        } else {
            Self::Cordon { failed_at: claim.metadata.stamp(keys::FAILED_AT).time() }
        }
    }
}

/// Whether the hold is one of the node's own Pods, and its drain will end. A missing or broken workload gets all the time
/// that is left to recover.
fn moves_up_at_last_chance(Hold { blocker, last_resort, .. }: &Hold) -> bool {
    let is_of_pods = blocker.kind.row().check == Some(Check::Pods) || blocker.kind.overridden_by().contains(&Urgency::LastChance);
    (is_of_pods && last_resort.can_drain()) || blocker.is_quiet()
}
