//! Finds the reasons why no replacement node can be launched for a node.

use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, pod::Pod},
    headroom,
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        surge::{
            hosts,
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
            let message = format!("Rotations are blocked: {detail}. {}.", headroom::remedy(context.pool, &context.view.all_pools()));
            let event = context.notice(Reason::InsufficientHeadroom, message).explaining(BlockerKind::Headroom);
            Err(Blocker::new(BlockerKind::Headroom, detail).with_event(event))
        }
        Sizing::Done(surge) => Ok(surge),
    })
}

/// Whether the node's placeholder is expected to fit on a node that exists.
fn may_need_no_launch(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<bool, Missing> {
    Ok(has_displaced_jobs(context, claim) || hosts::spare_node(context)?.is_some_and(|spare| hosts::may_fit(spare, placeholder)))
}

/// Whether a node was launched while this one waited for its Jobs. That one has taken over its work, and may have room for
/// the remaining Pods.
fn has_displaced_jobs(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let cordoned_at = claim.metadata.stamp(keys::AWAITING_JOBS).time();
    claim.awaits_jobs() && context.claims.iter().any(|new| new.metadata.creation_timestamp >= cordoned_at && !new.is_leaving())
}

/// Returns the blocker for a node that Karpenter is already replacing.
pub(crate) fn already_disrupting(claim: &NodeClaim) -> Blocker {
    Blocker::new(BlockerKind::Disrupting, format!("Karpenter is replacing NodeClaim {}", claim.metadata.name))
}
