//! Answers questions about the other rotations with the same destination. Karpenter launches nodes for all their placeholders
//! together, and the scheduler gives a new node to any placeholder that fits.

use super::phase::{attempt_start, attempt_timeout};
use crate::{
    api::{karpenter::NodeClaim, pod::Pod},
    pods::node_of,
    rotation::{
        context::PoolContext,
        surge::pod::{has_labels, may_fit, placeholder_of},
    },
};

/// Returns the NodeClaim of another rotation that uses this Node, as its old node or as its replacement.
pub(super) fn using_node<'a>(context: &PoolContext<'a>, claim: &NodeClaim, node: &str) -> Option<&'a str> {
    // An old node is only annotated a few writes after its anchor.
    let is_old_node = |name: &str| context.view.claims.get(name).and_then(|old| old.node()) == Some(node);
    let is_host = |name: &str| placeholder_of(context.view, name).and_then(node_of) == Some(node);
    let has_it = |name: &&str| context.owner_of(node) == Some(name) || is_old_node(name) || is_host(name);
    context
        .anchors
        .iter()
        .map(|anchor| anchor.claim.as_str())
        .chain(context.rivals())
        .filter(|name| *name != claim.metadata.name)
        .find(has_it)
}

/// Returns the NodeClaims of the other rotations whose placeholders wait for a node, each with its placeholder. One still
/// waits while no NodeClaim names its Node, because that may be any NodeClaim that seems unused.
///
/// Older rotations that are aborted or have timed out are left out, because they are rolled back first.
pub(super) fn with_waiting_placeholder<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Vec<(&'a NodeClaim, &'a Pod)> {
    let is_other = |other: &&NodeClaim| other.metadata.name != claim.metadata.name;
    let has_timed_out = |other: &NodeClaim| context.now > attempt_timeout(context, other);
    let continues = |other: &&NodeClaim| !context.is_aborted(&other.metadata.name) && !has_timed_out(other);
    let earlier = context.anchored().take_while(is_other).filter(continues);
    let later = context.anchored().skip_while(is_other).skip(1);
    let rivals = context.rivals().filter_map(|name| context.view.claims.get(name)).map(|rival| &**rival);
    let placeholders =
        earlier.chain(later).chain(rivals).filter_map(|other| Some((other, placeholder_of(context.view, &other.metadata.name)?)));
    placeholders.filter(|(_, pod)| node_of(pod).is_none_or(|node| !context.records.nodes.contains_key(node))).collect()
}

/// Returns whether another rotation's placeholder may be scheduled on this new node.
pub(super) fn may_await(context: &PoolContext<'_>, claim: &NodeClaim, new_claim: &NodeClaim) -> bool {
    with_waiting_placeholder(context, claim).into_iter().any(|(_, placeholder)| may_fit(new_claim, placeholder))
}

/// Returns whether this node must wait for another rotation in the NodePool. Either that rotation uses this node, or it
/// has long been waiting for a node with the same labels, which another placeholder could take from it.
pub(crate) fn must_queue(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    if claim.node().is_some_and(|node| using_node(context, claim, node).is_some()) {
        return true;
    }
    let is_late = |other: &NodeClaim| context.now - attempt_start(context.now, &other.metadata) > context.settings().ready_timeout / 2;
    with_waiting_placeholder(context, claim).into_iter().any(|(other, placeholder)| has_labels(claim, placeholder) && is_late(other))
}
