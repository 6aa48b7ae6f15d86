//! Taints the nodes that the open window will replace, so that evicted Pods don't move from one of them to the next. The
//! taint outweighs soft spreading, so it only lasts while Pods may move, and some nodes are spared.

mod spared;

use crate::{
    api::{keys, meta::Meta, quantity::Resources},
    candidates::Candidate,
    effect::{Effect, NodeWrite, is_tainted},
    headroom::headroom,
    rotation::{blocker_table::Act, context::PoolContext, state::PoolState, step::Planned},
    schedule::derive::Case,
    view::Missing,
};

/// The maximum number of Nodes that one pass taints or untaints.
const TAINTS_IN_A_PASS: usize = 100;

/// The planned changes to the taints of a NodePool's due nodes.
#[derive(Default)]
pub(crate) struct Taints<'a> {
    /// The Nodes that need the taint while Pods may move, and lack it.
    missing: Vec<&'a str>,
    /// The Nodes that have the taint, and don't need it even then.
    stale: Vec<&'a str>,
    /// All Nodes that have the taint.
    tainted: Vec<&'a str>,
    /// Whether a Node may have the taint, before or after the writes.
    pub is_any_left: bool,
}

impl Taints<'_> {
    /// Returns the writes for a pass in which Pods may move.
    pub(crate) fn while_moving(&self, context: &PoolContext<'_>) -> Vec<Planned> {
        let added = self.missing.iter().map(|node| write(context, node, true));
        added.chain(self.stale.iter().map(|node| write(context, node, false))).take(TAINTS_IN_A_PASS).collect()
    }

    /// Returns the writes for any other pass, which remove all taints.
    pub(crate) fn at_rest(&self, context: &PoolContext<'_>) -> Vec<Planned> {
        self.tainted.iter().map(|node| write(context, node, false)).take(TAINTS_IN_A_PASS).collect()
    }
}

fn write(context: &PoolContext<'_>, node: &str, is_due: bool) -> Planned {
    context.dispensable(Effect::Node(node.into(), NodeWrite::Taint { is_due })).gone_is_fine()
}

/// Finds the due nodes of the open window that lack the taint, and the taints which are no longer needed.
pub(crate) fn plan<'a>(context: &'a PoolContext<'_>, state: &PoolState) -> Result<Taints<'a>, Missing> {
    let may_need_some = may_need_some(context);
    if !may_need_some && !may_have_some(context) {
        return Ok(Taints::default());
    }
    let nodes = context.view.nodes_of_pool(context.name())?;
    let has_taint = |node: &str| nodes.get(node).is_some_and(|node| is_tainted(&node.metadata));
    let staying = context.claims.iter().filter(|claim| !claim.metadata.is_deleting());
    let staying = staying.filter_map(|claim| Some((claim.metadata.name.as_str(), claim.node()?)));
    let tainted: Vec<(&str, &str)> = staying.filter(|(_, node)| has_taint(node)).collect();

    let are_wanted = are_wanted(context, state);
    let next = if are_wanted && may_need_some { next_in_window(context) } else { &[] };
    let may_add = next.first().is_some_and(|candidate| fits_beside_drains(context, candidate));
    let missing = next.iter().filter(|candidate| may_add && !has_taint(&candidate.node) && !may_be_replacement(context, candidate));
    let missing = Vec::from_iter(missing.map(|candidate| candidate.node.as_str()));
    let (kept, stale): (Vec<_>, Vec<_>) = tainted.iter().copied().partition(|(claim, _)| are_wanted && context.is_due(claim));
    let avoided = kept.iter().map(|(_, node)| *node).chain(missing.iter().copied()).collect();
    let spared = spared::pick(context, &avoided)?;
    let unclaimed = unclaimed(context);
    let stale = stale.into_iter().chain(kept.into_iter().filter(|(_, node)| spared.contains(node))).map(|(_, node)| node);
    Ok(Taints {
        missing: missing.into_iter().filter(|node| !spared.contains(node)).collect(),
        stale: stale.chain(unclaimed.iter().copied()).collect(),
        tainted: tainted.iter().map(|(_, node)| node).chain(&unclaimed).copied().collect(),
        is_any_left: !next.is_empty() || !tainted.is_empty() || !unclaimed.is_empty(),
    })
}

/// Returns whether enough nodes are due that a Pod could move from one to another. With one slot, a single due node is
/// cordoned before any Pod moves.
fn may_need_some(context: &PoolContext<'_>) -> bool {
    let due: usize = context.census.iter().flat_map(|census| census.reasons.values()).sum();
    let has_one_slot = context.max_surge() == 1;
    due > usize::from(has_one_slot)
}

/// Returns whether the node is reserved for a rotation in flight, or was launched during one. An empty due node can be a
/// replacement, and with a very low `ageThreshold` a new one is due at once. Its taint would make Karpenter launch
/// another node for the evicted Pods.
fn may_be_replacement(context: &PoolContext<'_>, candidate: &Candidate) -> bool {
    if context.user_of(&candidate.node).is_some() {
        return true;
    }
    let Some(created) = context.claim(&candidate.claim).and_then(|claim| claim.metadata.creation_timestamp) else { return false };
    context.replacing().filter_map(|old| old.metadata.stamp(keys::STARTED_AT).time()).any(|started| started <= created)
}

/// Returns whether the NodePool's gates and limits allow taints now.
fn are_wanted(context: &PoolContext<'_>, state: &PoolState) -> bool {
    // Rotations in flight fill the limits only for a while.
    state.blockers.allow(Act::Taint) && (context.taken_slots() > 0 || !is_at_limits(context))
}

/// Returns the NodePool's tainted Nodes that have no NodeClaim. A Node stays if a user removes its NodeClaim's
/// finalizer.
fn unclaimed<'a>(context: &PoolContext<'a>) -> Vec<&'a str> {
    let nodes = context.view.marked.values().map(|node| &node.metadata);
    let staying = nodes.filter(|node| !context.records.nodes.contains_key(&node.name) && !node.is_deleting());
    staying.filter(|node| is_tainted_in(context, node)).map(|node| node.name.as_str()).collect()
}

/// Returns whether a Node belongs to this NodePool and has noderotation's taint for due nodes.
fn is_tainted_in(context: &PoolContext<'_>, node: &Meta) -> bool {
    is_tainted(node) && node.label(keys::NODEPOOL_LABEL) == Some(context.name())
}

/// Returns whether any Node of the NodePool may have the taint for due nodes. It checks the Nodes as well as the stored
/// record, because the NodePool may lose its annotations.
fn may_have_some(context: &PoolContext<'_>) -> bool {
    let mut nodes = context.view.marked.values().map(|node| &node.metadata);
    context.slow_drains.tainted || nodes.any(|node| is_tainted_in(context, node))
}

/// Returns whether `spec.limits` has no room for another node. The old nodes then have the only room, and Karpenter
/// plans no Pod for a tainted node.
fn is_at_limits(context: &PoolContext<'_>) -> bool {
    if context.destination.pool.spec.limits.is_none() {
        return false;
    }
    let Some(claim) = context.candidates().first().and_then(|next| context.claim(&next.claim)) else { return false };
    let node = Resources::from_raw(&claim.status.capacity).unwrap_or_default();
    let nodes = if context.destination.is_successor { context.destination.claims.len() } else { context.size };
    !headroom(context.destination.pool, &node, nodes).is_ok_and(|shortfalls| shortfalls.is_empty())
}

/// Returns whether a replacement for the candidate fits within the limits while draining nodes still count. The
/// NodePool's status omits a node as soon as its drain starts (Karpenter's `pkg/controllers/state/cluster.go`), so new
/// taints could make Karpenter launch beyond the limits.
fn fits_beside_drains(context: &PoolContext<'_>, candidate: &Candidate) -> bool {
    let spare = context.destination.spare_in(&[context.destination.pool]);
    context.claim(&candidate.claim).is_some_and(|claim| spare.holds(claim))
}

/// Returns the candidates that are expected to start in the rest of the open window.
fn next_in_window<'a>(context: &'a PoolContext<'_>) -> &'a [Candidate] {
    let Some(open) = context.open_part() else { return &[] };
    let starts = context.derivation.throughput(context.settings()).starts_in(open.end - context.now, Case::Expected);
    let candidates = context.candidates();
    &candidates[..candidates.len().min(usize::try_from(starts).unwrap_or_default())]
}
