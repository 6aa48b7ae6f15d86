//! Decides whether `forcefulFallback` lets a node be drained without a replacement. Its Pods then wait for a node, as they would
//! at its expiration.

use crate::{
    api::{karpenter::NodeClaim, time::format_duration},
    rotation::{
        blockers::replacement,
        context::PoolContext,
        deadline,
        surge::size::{self, Sizing},
    },
    view::Missing,
};

/// Returns why this node may be drained without a replacement; `None` if it may not.
pub(super) fn reason(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<String>, Missing> {
    if context.may_fall_back(claim) {
        let bound = format_duration(context.rules().derivation(claim).t_rot);
        return Ok(Some(format!("less time is left than a rotation can take ({bound})")));
    }
    let applies = context.falls_back_when_full() && deadline::is_last_chance(context, claim) && needs_own_room(context, claim)?;
    Ok(applies.then(|| "this is its last window, spec.limits has no room for a replacement node".into()))
}

/// Whether a replacement only fits in the limits once this node is gone, and no existing node can take its place.
fn needs_own_room(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    let destination = &context.destination;
    if destination.spare_in(&[destination.pool]).holds(claim) || is_beside_other_rotations(context, claim) {
        return Ok(false);
    }
    let Sizing::Done(surge) = size::surge(context, claim)? else { return Ok(false) };
    let has_room = destination.spare_in(&destination.open_to(&[&surge.pod], claim)).holds(claim);
    let is_room_coming = destination.claims_for(&surge.pod, claim).into_iter().any(NodeClaim::is_leaving);
    Ok(!has_room && !is_room_coming && surge.obstacle.is_none() && !replacement::fits_empty_node(context, &surge.pod)?)
}

/// Whether another rotation is in flight here or in a neighbor. Its launch may have filled the limits, and its drain makes room.
fn is_beside_other_rotations(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let own = context.anchors[..context.taken_slots()].iter().map(|anchor| anchor.claim.as_str());
    own.chain(context.rivals()).any(|other| other != claim.metadata.name)
}
