//! Decides what happens to a held node if its hold remains. Events and estimates both report that.

use chrono::TimeDelta;

use crate::{
    api::{karpenter::NodeClaim, time::Time},
    rotation::{
        blocker::Blocker,
        blocker_table::{BlockerKind, Then, Urgency},
    },
};

/// What happens to a held node at its last chance, or when a user requests it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastResort {
    /// It is drained, and Karpenter deletes the Pods that are left after this grace period.
    Forced(TimeDelta),
    /// It is drained normally.
    Drained,
    /// It is drained if a user requests it by name, and otherwise left to expire.
    OnRequest,
    /// It is not drained.
    None,
    /// It is cordoned earlier, and replaced when its Jobs have finished.
    AfterJobs,
    /// It is drained before it expires, and a request doesn't make that sooner.
    OnlyBeforeExpiration,
}

/// What a drain before the node's deadline would destroy. A last chance is no reason for that, but a request is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The data on its local volumes.
    Data,
    /// The work of its Jobs, if the drain began before this time.
    Jobs { until: Time },
}

impl Loss {
    pub(crate) fn of(hold: &Blocker) -> Option<Self> {
        match hold.kind {
            BlockerKind::LocalVolume => Some(Self::Data),
            BlockerKind::Work => hold.until.map(|until| Self::Jobs { until }),
            _ => None,
        }
    }
}

impl LastResort {
    /// Returns the last resort of a node with this kind of hold, if no cordon ends it.
    pub(crate) fn of(claim: &NodeClaim, hold: BlockerKind) -> Self {
        match (hold.override_effect(), claim.spec.grace()) {
            (Some(Then::GoesLast | Then::Lifted), _) if hold.overridden_by() == [Urgency::Requested] => Self::OnRequest,
            (None, _) | (Some(Then::NeedsGrace), None) => Self::None,
            _ if !hold.overridden_by().contains(&Urgency::Requested) => Self::OnlyBeforeExpiration,
            (Some(Then::AwaitsPods | Then::NeedsGrace), Some(grace)) => Self::Forced(grace),
            (Some(Then::AwaitsPods | Then::GoesLast | Then::Lifted), _) => Self::Drained,
        }
    }
}
