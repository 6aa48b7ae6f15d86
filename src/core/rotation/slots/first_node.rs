//! A window begins with one node, and so does the time after a failure. If that node hangs, another one is the first.

use crate::{
    api::{
        marks::{Mark, Phase},
        time::Time,
    },
    rotation::{
        context::PoolContext,
        drain,
        recovery::new_nodes,
        slots::nodepool_budget,
        state::{NewNodes, PoolState},
    },
    view::Missing,
};

/// If new nodes are bad, their blocker says which nodes go.
pub fn for_marks(context: &PoolContext<'_>, state: &PoolState) -> usize {
    match state.recovery.new_nodes {
        NewNodes::Good | NewNodes::Bad(_) => usize::MAX,
        NewNodes::OnTrial { .. } => 0,
        NewNodes::Untried { .. } => usize::from(!state.marks.marked().any(|mark| is_first(context, mark, mark.at))),
    }
}

/// Our NodePool budget closes behind the first node. Otherwise Karpenter would take the next when it is gone.
pub fn for_drift(context: &PoolContext<'_>, state: &PoolState) -> Result<usize, Missing> {
    if state.recovery.new_nodes.are_tried() || context.settings().settle_timeout.is_zero() {
        return Ok(usize::MAX);
    }
    let has_begun = |mark: &Mark| mark.phase.attempt().is_some_and(|attempt| is_first(context, mark, attempt.begun));
    if matches!(state.recovery.new_nodes, NewNodes::OnTrial { .. }) || state.marks.claims.values().any(|mark| has_begun(mark)) {
        return Ok(0);
    }
    let has_waiting_mark = state.marks.marked().any(|mark| mark.phase == Phase::Marked);
    if !has_waiting_mark && context.drifted().next().is_none() {
        return Ok(1);
    }
    // Other nodes use the budget, too. Drift can wait for the end of their drains, but a mark would time out.
    let deleted = context.claims.iter().filter_map(|claim| claim.metadata.deletion_timestamp);
    let draining = if has_waiting_mark { deleted.filter(|at| !drain::is_hanging(context, Some(*at))).count() } else { 0 };
    Ok(1 + draining + nodepool_budget::lasting_users(context)?.len())
}

fn is_first(context: &PoolContext<'_>, mark: &Mark, begun: Time) -> bool {
    begun >= new_nodes::recent(context) && !drain::is_hanging(context, mark.phase.deleted())
}
