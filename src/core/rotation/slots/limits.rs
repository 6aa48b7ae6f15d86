//! Computes the headroom in `spec.limits` that remains after the replacements in flight.

use crate::{
    api::{karpenter::NodeClaim, keys},
    headroom::Spare,
    pods::node_of,
    rotation::{
        context::PoolContext,
        surge::{pod::placeholder_of, size::pools_for},
    },
};

/// Returns the headroom in `spec.limits` that remains once each placeholder has its new node.
/// Karpenter alone would not enforce this, because it counts the nodes of one batch only once.
pub(crate) fn headroom_after_placeholders(context: &PoolContext<'_>) -> Spare {
    let has_host = |claim: &NodeClaim| {
        let is_bound = placeholder_of(context.view, &claim.metadata.name).and_then(node_of).is_some();
        is_bound || claim.metadata.is_deleting() || claim.metadata.annotation(keys::ROLLOUTS).is_some()
    };
    let waiting = Vec::from_iter(context.replacing().filter(|claim| !has_host(claim)));
    let first = waiting.iter().filter_map(|claim| claim.metadata.stamp(keys::STARTED_AT).time()).min().unwrap_or(context.now);
    let new = context.destination.claims.iter().filter(|new| new.is_for_placeholder() && new.metadata.creation_timestamp >= Some(first));
    let mut starting = Vec::from_iter(new.filter(|new| !new.is("Initialized") && !new.metadata.is_deleting()));
    let mut spare = context.destination.spare();
    for claim in waiting {
        let pools = pools_for(context, claim);
        match starting.iter().position(|new| pools.iter().any(|pool| new.pool() == Some(&pool.metadata.name))) {
            Some(index) => drop(starting.remove(index)),
            None => spare.take_in(&pools, claim),
        }
    }
    spare
}

/// Whether `spare` has room for this node's replacement, in a NodePool that its placeholder can use.
pub(crate) fn has_room(context: &PoolContext<'_>, spare: &Spare, claim: &NodeClaim) -> bool {
    // Most nodes need no sibling, which saves building their placeholder.
    spare.holds_in(&[context.destination.pool], claim) || spare.holds_in(&pools_for(context, claim), claim)
}
