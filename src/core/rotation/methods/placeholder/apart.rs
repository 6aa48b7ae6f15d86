//! Replicas that stood apart stay apart. A placeholder as large as a whole node finds no room beside the other ones.

use crate::{
    api::{karpenter::NodeClaim, keys},
    headroom::Spare,
    rotation::{
        blockers::{services, yielding},
        context::PoolContext,
        notice::Notice,
    },
    view::Missing,
};

/// The reason to ask for another node than this host.
pub fn objection(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<String>, Missing> {
    let Some(gathering) = services::gathering(context, claim, host)? else { return Ok(None) };
    let is_to_be_had = claim.metadata.annotation(keys::SHORTAGE).is_none() && Spare::of(context.pool, context.claims).holds(claim);
    Ok((is_to_be_had && yielding::to(context, claim, gathering.code)?.is_none()).then_some(gathering.detail))
}

/// The Event about a drain onto a host that gathers a workload.
pub fn given_up(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<Notice>, Missing> {
    let Some(gathering) = services::gathering(context, claim, host)? else { return Ok(None) };
    Ok(Some(match yielding::to(context, claim, gathering.code)? {
        Some(urgency) => yielding::event(context, claim, &gathering, urgency),
        None => yielding::event_because(context, claim, &gathering, "no other node is available"),
    }))
}
