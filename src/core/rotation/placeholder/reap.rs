//! Removes what a failed attempt has left. To *reap* is to delete a NodeClaim that was launched for it, and that nothing uses.

use super::{ending::cleanup_writes, launches, phase::Rotation, unscheduled};
use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys},
    rotation::{context::PoolContext, notice::Notice, step::Command},
    view::{Missing, NOMINATED},
};

/// Adds the writes of a rollback to `next` that delete the placeholder, restore the Nodes, and delete the attempt's unused
/// NodeClaims. One that can't be evaluated is kept.
pub(super) fn clean_up_and_reap(context: &PoolContext<'_>, rotation: &Rotation<'_>, next: &mut Command) -> Result<(), Missing> {
    let claim = rotation.claim;
    let unused = launches::unused(context, claim)?;
    let new = context
        .destination
        .claims
        .iter()
        .filter(|new_claim| launches::is_new(context, claim, new_claim) && !new_claim.metadata.is_deleting());
    let of_unknown_use = new.filter(|new_claim| !unused.contains(new_claim));

    // Only the placeholder can show that one of these belongs to the attempt. They come first, in case the pass dies.
    for new_claim in of_unknown_use {
        if context.view.or_default_if_failed(is_own_and_empty(context, rotation, new_claim))? {
            next.effects.push(launches::delete_unused(context, claim, new_claim));
        } else {
            next.events.extend(not_ready_event(context, new_claim));
        }
    }
    next.effects.extend(cleanup_writes(context, &claim.metadata.name));
    // These come after the placeholder, or Karpenter would launch another node for it.
    next.effects.extend(unused.iter().map(|new_claim| launches::delete_unused(context, claim, new_claim)));
    Ok(())
}

/// Returns whether `new_claim` runs no workload and was launched for the rotation's placeholder: that was scheduled on
/// it, or Karpenter's Event nominates it. A nomination only counts for a node that is late, because other Pods may be
/// waiting for one that still starts.
fn is_own_and_empty(context: &PoolContext<'_>, rotation: &Rotation<'_>, new_claim: &NodeClaim) -> Result<bool, Missing> {
    let Some(node) = new_claim.node() else { return Ok(false) };
    let was_host = rotation.claim.metadata.annotation(keys::SURGE_CLAIM) == Some(&new_claim.metadata.name);
    let is_host = rotation.placeholder_state.node() == Some(node);
    let is_own = was_host || is_host || (is_late(context, new_claim) && is_nominated(context, rotation, new_claim)?);
    Ok(is_own && launches::is_empty(context, rotation.claim, new_claim)?)
}

/// Returns whether Karpenter has planned the unscheduled placeholder for `new_claim`.
fn is_nominated(context: &PoolContext<'_>, rotation: &Rotation<'_>, new_claim: &NodeClaim) -> Result<bool, Missing> {
    let Some(placeholder) = rotation.unscheduled_placeholder() else { return Ok(false) };
    let mut events = context.view.events_about(&placeholder.metadata.name)?.values();
    Ok(events.any(|event| event.reason == NOMINATED && unscheduled::nominates_claim(event, new_claim)))
}

/// Whether a new node has had half of `readyTimeout` to start. Every healthy node is NotReady for a while.
fn is_late(context: &PoolContext<'_>, new_claim: &NodeClaim) -> bool {
    new_claim.metadata.creation_timestamp.is_some_and(|created| context.now - created > context.settings().ready_timeout / 2)
}

/// Returns an Event about a registered node that is late, and has not become Ready.
fn not_ready_event(context: &PoolContext<'_>, new_claim: &NodeClaim) -> Option<Notice> {
    let (claim, node) = (&new_claim.metadata.name, new_claim.node()?);
    let message = format!(
        "NodeClaim {claim} (Node {node}) registered but never became Ready. It was not deleted, because other Pods may need it. \
         Karpenter only removes it if its NodeRepair feature gate is enabled: inspect the Node, and delete the NodeClaim if it is \
         unused."
    );
    (is_late(context, new_claim) && new_claim.is("Registered") && !new_claim.is("Initialized"))
        .then(|| context.notice(Reason::SurgeNodeNotReady, message).on(claim))
}
