//! Finds the reasons why no replacement node can be launched for a node.

use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, pod::Pod},
    headroom,
    pods::{fit, leaves_node_empty},
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        destination::accepts,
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
            let message = format!("Rotations are blocked: {detail}. {}.", headroom_remedy(context, claim));
            let event = context.notice(Reason::InsufficientHeadroom, message).explaining(BlockerKind::Headroom);
            Err(Blocker::new(BlockerKind::Headroom, detail).with_event(event))
        }
        Sizing::Done(surge) => Ok(surge),
    })
}

/// Returns advice for a node whose replacement would exceed the limits. It names no NodePool that rejects the node's Pods, or
/// that only lacks room too.
pub(crate) fn headroom_remedy(context: &PoolContext<'_>, claim: &NodeClaim) -> String {
    let node = claim.node().and_then(|name| context.view.node(name).ok()?);
    let pods = node.zip(context.view.pods_of_claim(claim).ok()).map(|(node, pods)| fit::moving(pods, claim, node)).unwrap_or_default();
    let usable = size::pools_for(context, claim);
    let mut unusable = context.view.all_pools();
    unusable.retain(|pool| !usable.iter().any(|usable| usable.metadata.name == pool.metadata.name) && accepts(pool, &pods, claim));
    let remedy = headroom::remedy(context.destination.pool, &unusable);
    if context.falls_back_when_full() { format!("{remedy}. {}", headroom::UNTIL_THEN) } else { remedy }
}

/// Whether the node's placeholder is expected to fit on a node that exists.
fn may_need_no_launch(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<bool, Missing> {
    // A node that was launched during a wait for Jobs has taken over their work, and may have room for the remaining Pods.
    let is_new = |new: &NodeClaim| new.metadata.creation_timestamp >= claim.metadata.stamp(keys::AWAITING_JOBS).time() && !new.is_leaving();
    let has_displaced_jobs = claim.awaits_jobs() && context.destination.claims_for(placeholder, claim).into_iter().any(is_new);
    Ok(has_displaced_jobs || (is_idle(context) && fits_empty_node(context, placeholder)?))
}

/// Whether an earlier attempt has left an empty node behind, and no rotation in flight may use it.
pub(crate) fn has_spare_node(context: &PoolContext<'_>) -> Result<bool, Missing> {
    Ok(is_idle(context) && !empty_nodes(context)?.is_empty())
}

/// Whether this placeholder fits on an empty node that an earlier attempt has left behind.
pub(crate) fn fits_empty_node(context: &PoolContext<'_>, placeholder: &Pod) -> Result<bool, Missing> {
    Ok(empty_nodes(context)?.into_iter().any(|empty| may_fit(empty, placeholder)))
}

/// Whether neither this NodePool nor a neighbor has a rotation that may use a new node.
fn is_idle(context: &PoolContext<'_>) -> bool {
    context.taken_slots() == 0 && context.rivals().next().is_none()
}

/// Returns the newest node of each NodePool of the destination, if it was launched for a placeholder and is empty.
fn empty_nodes<'a>(context: &PoolContext<'a>) -> Result<Vec<&'a NodeClaim>, Missing> {
    let destination = &context.destination;
    let newest = destination.pools.iter().filter_map(|pool| headroom::possible_spare_node(destination.claims_in(pool).iter().copied()));
    let is_negligible = |pod: &Pod| leaves_node_empty(pod, &context.config.placeholder.namespace);
    let is_empty = |claim| context.view.pods_of_claim(claim).map(|pods| pods.excess().is_none() && pods.iter().all(is_negligible));
    let empty = Missing::all(newest.map(|claim| Ok(context.view.or_default_if_failed(is_empty(claim))?.then_some(claim))))?;
    Ok(empty.into_iter().flatten().collect())
}

/// Returns the blocker for a node that Karpenter is already replacing.
pub(crate) fn already_disrupting(claim: &NodeClaim) -> Blocker {
    Blocker::new(BlockerKind::Disrupting, format!("Karpenter is replacing NodeClaim {}", claim.metadata.name))
}
