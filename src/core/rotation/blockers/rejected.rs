//! Converts between a blocker that a dry run has found and its stored form, so that commands see what a pass saw.

use crate::{
    api::{events::Reason, karpenter::NodeClaim},
    rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext, rollouts},
    stored::rejections::{Rejection, RejectionKind},
};

/// The message for a node whose rejection was stored without one.
const SAME_CAUSE: &str = "the API server rejects a dry run for this node, as it does for other nodes";

/// Returns the stored form of a blocker of this node; `None` if it doesn't come from a rejected dry run.
pub(crate) fn to_stored(context: &PoolContext<'_>, claim: &NodeClaim, blocker: &Blocker) -> Option<Rejection> {
    let kind = match blocker.kind {
        BlockerKind::Refused => RejectionKind::Rotation,
        BlockerKind::NoRollout if rollouts::is_any_rejected(context, claim) => RejectionKind::Rollout,
        BlockerKind::Protection if rollouts::is_any_rejected(context, claim) => RejectionKind::Eviction,
        _ => return None,
    };
    Some(Rejection { kind, why: Some(blocker.detail.clone()), remedy: blocker.remedy.clone() })
}

/// Returns the hold for a rollout or an eviction whose dry run was rejected in an earlier pass. Returns `None` if the
/// current run does its own dry runs.
pub(crate) fn stored_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Blocker> {
    if context.config.rehearse {
        return None;
    }
    stored(context, claim).filter(|blocker| blocker.kind != BlockerKind::Refused)
}

/// Returns the blocker and Event for a rotation whose dry run was rejected in an earlier pass.
pub(crate) fn stored_refusal(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Blocker> {
    let refusal = stored(context, claim).filter(|blocker| blocker.kind == BlockerKind::Refused)?;
    let event = context.notice(Reason::SurgeRefused, refusal.detail.clone()).on(&claim.metadata.name);
    Some(refusal.with_event(event.explaining(BlockerKind::Refused)))
}

/// Returns the blocker for the rejected dry run that an earlier pass stored for this node. Returns `None` if the node
/// is in flight.
fn stored(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Blocker> {
    if context.is_in_flight(&claim.metadata.name) {
        return None;
    }
    let Rejection { kind, why, remedy } = context.records.rejections.get(context.name())?.0.get(&claim.metadata.name)?.clone();
    let kind = match kind {
        RejectionKind::Rotation => BlockerKind::Refused,
        RejectionKind::Rollout => BlockerKind::NoRollout,
        RejectionKind::Eviction => BlockerKind::Protection,
    };
    Some(Blocker { remedy, ..Blocker::new(kind, why.unwrap_or(SAME_CAUSE.into())) })
}
