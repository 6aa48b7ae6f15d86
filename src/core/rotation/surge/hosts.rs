//! Finds out whether a placeholder can use a node that has been launched already.

use crate::{
    api::{karpenter::NodeClaim, pod::Pod, quantity::Resources},
    headroom::{self, Shortfall},
    pods::{fit::holds, leaves_node_empty, requests::effective_requests, required_terms},
    rotation::context::PoolContext,
    view::Missing,
};

/// Returns whether a new node could run this placeholder. That is assumed until it is launched, when its labels and
/// capacity become known.
pub(crate) fn may_fit(new_claim: &NodeClaim, placeholder: &Pod) -> bool {
    let room = Resources::from_raw(&new_claim.status.allocatable).unwrap_or_default();
    let request = effective_requests(placeholder).unwrap_or_default();
    let has_room = room.0.iter().all(|(resource, room)| request.get(resource) <= *room);
    !new_claim.is("Launched") || (has_room && has_labels(new_claim, placeholder))
}

/// Returns whether a NodeClaim has the labels that this placeholder requires.
pub(crate) fn has_labels(claim: &NodeClaim, placeholder: &Pod) -> bool {
    let mut requirements = required_terms(placeholder).iter().flat_map(|term| term.match_expressions.iter().flatten());
    requirements.all(|requirement| holds(requirement, &claim.metadata.labels))
}

/// Returns the empty node that an earlier attempt has left behind, unless a rotation in flight may use it.
pub(crate) fn spare_node<'a>(context: &PoolContext<'a>) -> Result<Option<&'a NodeClaim>, Missing> {
    let Some(spare) = headroom::possible_spare_node(context.claims.iter().copied()).filter(|_| context.taken_slots() == 0) else {
        return Ok(None);
    };
    let is_empty = context
        .view
        .pods_of_claim(spare)
        .map(|pods| pods.excess().is_none() && pods.iter().all(|pod| leaves_node_empty(pod, &context.config.placeholder.namespace)));
    Ok(context.view.or_default_if_failed(is_empty)?.then_some(spare))
}

/// Returns a limit that leaves no room for another node, unless the NodePool has a spare one.
pub(crate) fn full(context: &PoolContext<'_>) -> Result<Option<Shortfall>, Missing> {
    let Some(shortfall) = headroom::full(context.pool, context.claims.len()) else { return Ok(None) };
    Ok(spare_node(context)?.is_none().then_some(shortfall))
}
