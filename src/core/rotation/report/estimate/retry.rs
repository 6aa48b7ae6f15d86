//! Estimates which node a halted NodePool tries as its canary, and when. What follows depends on the AMI.

use super::{Fate, NodeEstimate, Obstacle};
use crate::{
    api::time::Time,
    rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext, recovery::failing_nodes, step::Assessment},
};

/// Gives the canary its start, which is not before `from`. No other node that waits only for the halt gets one.
pub(super) fn name_canary(context: &PoolContext<'_>, assessment: &Assessment, from: Time, nodes: &mut [NodeEstimate]) {
    let Some(retry_from) = assessment.retry_from else { return };
    // A requested node is replaced first, and is then the canary.
    if nodes.iter().any(|node| matches!(node.fate, Fate::Replaced(_))) {
        return;
    }
    let is_only_halted =
        |node: &&mut NodeEstimate| matches!(&node.obstacle, Some(Obstacle::Gate(gate)) if gate.kind == BlockerKind::NewNodesBad);
    let are_only_retries = failing_nodes::are_only_retries(context);
    let may_be_tried = |node: &&mut NodeEstimate| !are_only_retries || context.stored.moved.canary.failing.contains_key(&node.claim);
    let starts = nodes.iter_mut().filter(is_only_halted).filter(may_be_tried).filter_map(|node| {
        let earliest = node.backoff_until.into_iter().chain([from, retry_from]).fold(node.due?.1, Time::max);
        let start = context.open_from(earliest).next()?.start;
        node.deadline.is_none_or(|deadline| start < deadline).then_some((start, node))
    });
    let can_wait = |node: &NodeEstimate| !node.node.iter().any(|name| assessment.broken_nodes.contains(name));
    let rank = |node: &NodeEstimate| assessment.candidates.iter().position(|candidate| candidate.claim == node.claim).unwrap_or(usize::MAX);
    if let Some((start, canary)) = starts.min_by_key(|(start, node)| (*start, can_wait(node), rank(node), node.deadline)) {
        canary.fate = Fate::Replaced(start);
        canary.obstacle = Some(Obstacle::Gate(Blocker::new(BlockerKind::NewNodesBad, "the halted NodePool tries it as a canary")));
    }
}
