//! Finds the reasons why no replacement node can be launched for a node.

use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, pod::Pod},
    headroom,
    pods::leaves_node_empty,
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        surge::{
            pod::may_fit,
            size::{self, Sizing, Surge},
        },
    },
    view::Missing,
};

/// Sizes the placeholder Pod for this node's rotation, or returns the blocker that explains why it would not get a
/// replacement node.
pub(crate) fn plan_surge(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Result<Surge, Blocker>, Missing> {
    let name = &claim.metadata.name;
    Ok(match size::surge(context, claim)? {
        Sizing::Failed(why) => Err(Blocker::new(BlockerKind::InvalidObject, why)),
        Sizing::Done(Surge { obstacle: Some(obstacle), .. }) => {
            let message = format!("NodeClaim {name} can't be replaced: {obstacle}. Lower minValues to 1, or remove it.");
            Err(Blocker::of_event(BlockerKind::Unsatisfiable, context.notice(Reason::RequirementDropped, message).on(name)))
        }
        Sizing::Done(Surge { shortfall: Some(shortfall), pod, .. }) if !may_need_no_launch(context, claim, &pod)? => {
            let detail = format!("the replacement node for {name} would exceed spec.limits: {shortfall}");
            let message =
                format!("Rotations are blocked: {detail}. {}.", headroom::remedy(context.destination.pool, &context.view.all_pools()));
            let event = context.notice(Reason::InsufficientHeadroom, message).explaining(BlockerKind::Headroom);
            Err(Blocker::new(BlockerKind::Headroom, detail).with_event(event))
        }
        Sizing::Done(surge) => Ok(surge),
    })
}

/// Whether the node's placeholder is expected to fit on a node that exists.
fn may_need_no_launch(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<bool, Missing> {
    // A node that was launched during a wait for Jobs has taken over their work, and may have room for the remaining Pods.
    let is_new =
        |new: &&NodeClaim| new.metadata.creation_timestamp >= claim.metadata.stamp(keys::AWAITING_JOBS).time() && !new.is_leaving();
    let has_displaced_jobs = claim.awaits_jobs() && context.destination.claims.iter().any(is_new);
    Ok(has_displaced_jobs || spare_node(context)?.is_some_and(|spare| may_fit(spare, placeholder)))
}

/// Returns the empty node that an earlier attempt has left behind, unless a rotation in flight may use it.
pub(crate) fn spare_node<'a>(context: &PoolContext<'a>) -> Result<Option<&'a NodeClaim>, Missing> {
    let spare = headroom::possible_spare_node(context.destination.claims.iter().copied())
        .filter(|_| context.taken_slots() == 0 && context.rivals().next().is_none());
    let Some(spare) = spare else { return Ok(None) };
    let is_negligible = |pod: &Pod| leaves_node_empty(pod, &context.config.placeholder.namespace);
    let is_empty = context.view.pods_of_claim(spare).map(|pods| pods.excess().is_none() && pods.iter().all(is_negligible));
    Ok(context.view.or_default_if_failed(is_empty)?.then_some(spare))
}

/// Returns the blocker for a node that Karpenter is already replacing.
pub(crate) fn already_disrupting(claim: &NodeClaim) -> Blocker {
    Blocker::new(BlockerKind::Disrupting, format!("Karpenter is replacing NodeClaim {}", claim.metadata.name))
}
