//! Decides what happens to a held node if its hold remains. The rules, Events and estimates all read that.
//!
//! A last chance can be a week before the deadline. That justifies a brief outage, but no loss, so some holds let their
//! nodes expire.

use chrono::TimeDelta;

use crate::{
    api::{karpenter::NodeClaim, time::Time},
    rotation::{
        blocker::Blocker,
        blocker_table::{Then, Urgency},
    },
};

/// What happens to a held node in the end, from best to worst. Unless a variant says otherwise, it applies from the node's
/// last chance on, or when a user requests the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LastResort {
    /// It is cordoned, and replaced when its Jobs have finished. A drain could kill them until this time.
    AfterJobs(Option<Time>),
    Drained,
    /// Its drain waits until its Pods have finished.
    AwaitsPods,
    /// It never expires, and is drained once it has been due for two windows.
    AfterTwoWindows,
    AtLastMoment,
    /// It is drained at its last moment, and a request doesn't make that sooner.
    OnlyBeforeExpiration,
    /// It is drained, and Karpenter deletes the Pods that are left after this grace period.
    Forced(TimeDelta),
    /// The same, but only a request lets the drain begin before this time, because it could kill Jobs.
    SparesJobs(Time, TimeDelta),
    /// It is drained if a user requests it, and otherwise left to expire.
    OnRequest,
    /// The same, and the drain is forced after this grace period. Without one, it is only cordoned.
    ForcedOnRequest(Option<TimeDelta>),
    /// It is only cordoned, because nothing would end its drain.
    OnlyCordoned,
    /// It is left to expire, even if a user requests it.
    Never,
}

impl LastResort {
    /// Returns the last resort of a node with this hold, if no cordon ends it.
    pub(crate) fn of(claim: &NodeClaim, hold: &Blocker) -> Self {
        let urgencies = hold.kind.overridden_by();
        match (hold.kind.override_effect(), claim.spec.grace()) {
            (None, _) => Self::Never,
            (Some(Then::NeedsGrace), grace) if urgencies == [Urgency::Requested] => Self::ForcedOnRequest(grace),
            (Some(Then::NeedsGrace), None) => Self::OnlyCordoned,
            (Some(Then::AwaitsPods), None) => Self::AwaitsPods,
            (Some(Then::AwaitsPods), Some(grace)) if let Some(until) = hold.until => Self::SparesJobs(until, grace),
            (Some(Then::AwaitsPods | Then::NeedsGrace), Some(grace)) => Self::Forced(grace),
            _ if urgencies == [Urgency::Requested] => Self::OnRequest,
            _ if !urgencies.contains(&Urgency::Requested) => Self::OnlyBeforeExpiration,
            _ if urgencies.contains(&Urgency::LastChance) => Self::Drained,
            _ if urgencies.contains(&Urgency::TwoWindows) && claim.deadline().is_none() => Self::AfterTwoWindows,
            _ => Self::AtLastMoment,
        }
    }

    /// Whether the node can be drained while the hold remains.
    pub fn can_drain(self) -> bool {
        !matches!(self, Self::ForcedOnRequest(None) | Self::OnlyCordoned | Self::Never)
    }

    /// Whether no deadline leads to a drain.
    pub(crate) fn lets_expire(self) -> bool {
        self >= Self::OnRequest
    }

    /// Returns how long the drain waits until Karpenter deletes the Pods that hold the node, if it does.
    pub fn forced_after(self) -> Option<TimeDelta> {
        match self {
            Self::Forced(grace) | Self::SparesJobs(_, grace) | Self::ForcedOnRequest(Some(grace)) => Some(grace),
            _ => None,
        }
    }

    /// Returns until when only a request drains the node, because that could kill its Jobs.
    pub(crate) fn spares_jobs_until(self) -> Option<Time> {
        match self {
            Self::SparesJobs(until, _) | Self::AfterJobs(Some(until)) => Some(until),
            _ => None,
        }
    }
}
