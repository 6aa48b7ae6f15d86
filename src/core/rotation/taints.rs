//! The taint on the nodes that the open window will replace. Without it, Pods move from one of them to the next. Several
//! placeholders need it as marks do.

use std::collections::BTreeSet;

use crate::{
    api::{keys, meta::Meta, quantity::Resources},
    candidates::Candidate,
    effect::{Effect, NodeWrite, is_tainted},
    headroom::{Spare, headroom},
    policy::Way,
    rotation::{
        blockers::table::{Act, BlockerCode},
        context::PoolContext,
        state::PoolState,
        step::Planned,
    },
    schedule::derive::Case,
    view::Missing,
};

/// Nodes that one pass writes.
const TAINTS_IN_A_PASS: usize = 100;

#[derive(Default)]
pub struct Taints {
    pub writes: Vec<Planned>,
    /// Whether a Node has the taint, before or after the writes.
    pub is_any_left: bool,
}

pub fn plan(context: &PoolContext<'_>, state: &PoolState) -> Result<Taints, Missing> {
    let has_due_nodes = context.census.as_ref().is_some_and(|census| !census.reasons.is_empty());
    let may_need_some = has_due_nodes && (context.settings().by == Way::Karpenter || context.max_surge() > 1);
    if !may_need_some && !may_have_some(context) {
        return Ok(Taints::default());
    }
    let nodes = context.view.nodes_of_pool(context.name())?;
    let has_taint = |node: &str| nodes.get(node).is_some_and(|node| is_tainted(&node.metadata));
    let staying = context.claims.iter().filter(|claim| !claim.metadata.is_deleting());
    let staying = staying.filter_map(|claim| Some((claim.metadata.name.as_str(), claim.node()?)));
    let tainted: Vec<(&str, &str)> = staying.filter(|(_, node)| has_taint(node)).collect();

    let are_wanted = are_wanted(context, state);
    let next = if are_wanted { next_in_window(context) } else { &[] };
    let write = |node: &str, is_due| context.dispensable(Effect::Node(node.into(), NodeWrite::Taint { is_due })).gone_is_fine();
    let may_add = next.first().is_some_and(|candidate| fits_beside_drains(context, candidate));
    let missing = next.iter().filter(|candidate| may_add && !has_taint(&candidate.node));
    let stale = tainted.iter().filter(|(claim, _)| !are_wanted || !context.is_due(claim));
    let added = missing.map(|candidate| write(&candidate.node, true));
    let unclaimed = unclaimed(context);
    let removed = stale.map(|(_, node)| node).chain(&unclaimed).map(|node| write(node, false));
    let is_any_left = !next.is_empty() || !tainted.is_empty() || !unclaimed.is_empty();
    Ok(Taints { writes: added.chain(removed).take(TAINTS_IN_A_PASS).collect(), is_any_left })
}

fn are_wanted(context: &PoolContext<'_>, state: &PoolState) -> bool {
    if context.max_surge() == 1 {
        return state.blockers.allow(Act::GoByMarks) && !is_at_limits(context, state);
    }
    let is_open = state.blockers.stopping(Act::GoByMarks).all(|blocker| blocker.code == BlockerCode::NotByKarpenter);
    // Rotations in flight fill the limits only for a while.
    is_open && (!context.anchors.is_empty() || !is_at_limits(context, state))
}

/// Tainted Nodes without a NodeClaim. A Node stays if somebody removes the finalizer of its NodeClaim.
fn unclaimed<'a>(context: &PoolContext<'a>) -> Vec<&'a str> {
    let claimed: BTreeSet<&str> = context.claims.iter().filter_map(|claim| claim.node()).collect();
    let nodes = context.view.marked.values().map(|node| &node.metadata);
    let staying = nodes.filter(|node| !claimed.contains(node.name.as_str()) && !node.is_deleting());
    staying.filter(|node| is_tainted_in(context, node)).map(|node| node.name.as_str()).collect()
}

fn is_tainted_in(context: &PoolContext<'_>, node: &Meta) -> bool {
    is_tainted(node) && node.label(keys::NODEPOOL_LABEL) == Some(context.name())
}

/// A NodePool may lose its annotations, so the Nodes are asked, too.
fn may_have_some(context: &PoolContext<'_>) -> bool {
    let mut nodes = context.view.marked.values().map(|node| &node.metadata);
    context.marks.tainted || nodes.any(|node| is_tainted_in(context, node))
}

/// Karpenter plans no Pod for a tainted node. If no further node fits the limits, the old nodes have the only room.
fn is_at_limits(context: &PoolContext<'_>, state: &PoolState) -> bool {
    if context.pool.spec.limits.is_none() {
        return false;
    }
    let next = state.marks.claims.keys().chain(context.candidates().iter().map(|candidate| &candidate.claim));
    let Some(claim) = next.filter_map(|name| context.claim(name)).next() else { return false };
    let node = Resources::from_raw(&claim.status.capacity).unwrap_or_default();
    !headroom(context.pool, &node, context.size).is_ok_and(|shortfalls| shortfalls.is_empty())
}

/// The status of a NodePool shows the room of a node as soon as its drain begins. With new taints then, Karpenter would
/// launch a node for its Pods, beyond the limits.
fn fits_beside_drains(context: &PoolContext<'_>, candidate: &Candidate) -> bool {
    let spare = Spare::of(context.pool, context.claims);
    context.claim(&candidate.claim).is_some_and(|claim| spare.holds(claim))
}

/// The candidates for which the rest of the window has time.
fn next_in_window<'a>(context: &'a PoolContext<'_>) -> &'a [Candidate] {
    let Some(open) = context.open_part() else { return &[] };
    let starts = context.derivation.throughput(context.settings(), context.settings().by).starts_in(open.end - context.now, Case::Expected);
    let candidates = context.candidates();
    &candidates[..candidates.len().min(usize::try_from(starts).unwrap_or_default())]
}
