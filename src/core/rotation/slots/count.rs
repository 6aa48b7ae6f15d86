//! Counts the free slots of a NodePool for each method, with one function for each limit.

use super::{canary, cluster, nodepool_budget, pdb, surge};
use crate::{
    api::karpenter::{NodeClaim, QUEUE},
    rotation::{blocker_table::Act, context::PoolContext, drain, state::PoolState},
    stored::marks::{self, Mark, Marks, Phase},
    view::Missing,
};

/// The maximum number of new marks in one pass. Each costs about five requests.
pub(crate) const MARKS_IN_A_PASS: usize = 50;
const ANY: usize = usize::MAX;

/// The way in which a node is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Placeholder,
    Mark,
    /// Karpenter replaces a drifted node. Slot counts for drift include the nodes that it is already replacing, because
    /// Karpenter subtracts those itself.
    Drift,
}

/// Returns how many nodes this method can start replacing in this pass, under the strictest of all limits.
pub(crate) fn free_slots(context: &PoolContext<'_>, state: &PoolState, method: Method) -> Result<usize, Missing> {
    if is_blocked(context, state, method) {
        return Ok(0);
    }
    let limits = [
        by_at_once(context, state, method),
        by_max_surge(context, state, method),
        by_canary(context, state, method)?,
        by_nodepool_budget(context, state, method),
        by_other_launches(context, state, method),
        by_record(state, method),
        by_cluster(context, method),
    ];
    let least = limits.into_iter().fold(ANY, usize::min);
    // These limits depend on the others.
    Ok(match method {
        Method::Placeholder => least.min(1),
        Method::Mark if would_only_wait(&state.marks, least) => 0,
        Method::Mark => least,
        Method::Drift if context.drifted().all(NodeClaim::is_leaving) => least,
        // A drain occupies its slot until its Pods have recovered, but Karpenter frees the slot when the node is gone.
        Method::Drift => pdb::drift_limit(context, least)?.saturating_sub(state.recovery.settling.len() + state.recovery.late.len()),
    })
}

/// Whether a blocker of the NodePool, or its policy, rules out this method now.
fn is_blocked(context: &PoolContext<'_>, state: &PoolState, method: Method) -> bool {
    match method {
        Method::Placeholder => state.blockers.gates().next().is_some(),
        Method::Mark => !state.blockers.allow(Act::KeepMark),
        Method::Drift => !context.settings().drift_in_windows || !state.blockers.allow(Act::OpenDrift),
    }
}

/// Returns the slots that `atOnce` leaves, after the replacements in flight and those that are still recovering.
fn by_at_once(context: &PoolContext<'_>, state: &PoolState, method: Method) -> usize {
    let by_karpenter = state.marks.claims.iter().filter(|(_, mark)| mark.phase.deleted().is_some() && !mark.is_by_placeholder());
    let stuck = by_karpenter.filter(|(name, _)| context.claim(name).is_some_and(|claim| drain::is_stuck(context, claim))).count();
    let in_flight = state.marks.in_flight() - stuck;
    let recorded = in_flight + state.recovery.settling.len();
    // For example, Karpenter's attempt for a mark that has been removed.
    let is_unrecorded = |claim: &&&NodeClaim| {
        claim.is_disrupted_for_drift() && !state.marks.claims.contains_key(&claim.metadata.name) && !drain::is_stuck(context, claim)
    };
    let taken = match method {
        Method::Placeholder if context.max_surge() > 1 || state.lends_slot_to_repair() => in_flight,
        Method::Placeholder => recorded,
        Method::Mark => recorded + surge::count_advancing(context) + context.claims.iter().filter(is_unrecorded).count(),
        Method::Drift => 0,
    };
    context.at_once().saturating_sub(taken)
}

/// Returns the slots that `maxSurge` leaves. It only limits placeholders.
fn by_max_surge(context: &PoolContext<'_>, state: &PoolState, method: Method) -> usize {
    match method {
        Method::Placeholder => surge::free_slots(context, state),
        Method::Mark | Method::Drift => ANY,
    }
}

/// Returns how many replacements this method can start, given that a canary node must be replaced alone.
fn by_canary(context: &PoolContext<'_>, state: &PoolState, method: Method) -> Result<usize, Missing> {
    match method {
        // `surge::free_slots` already applies the canary's limit.
        Method::Placeholder => Ok(ANY),
        Method::Mark => Ok(canary::mark_limit(context, state)),
        Method::Drift => canary::drift_limit(context, state),
    }
}

/// Returns how many more nodes the NodePool disruption budgets allow to be marked. The other methods get no limit:
/// Karpenter enforces the budgets for drift, and they don't apply to rotations by placeholder.
fn by_nodepool_budget(context: &PoolContext<'_>, state: &PoolState, method: Method) -> usize {
    let taken = || state.marks.marked().count() + nodepool_budget::disrupted_by_others(context, &state.marks).len();
    match method {
        Method::Placeholder | Method::Drift => ANY,
        Method::Mark => nodepool_budget::allowed_by_user_entries(context).saturating_sub(taken()),
    }
}

/// Returns 0 free slots while this method must wait for a marked node, and otherwise no limit.
///
/// A placeholder and a mark would count on the same new node. If placeholders have taken over from marks, they also
/// wait for the drains of marked nodes.
fn by_other_launches(context: &PoolContext<'_>, state: &PoolState, method: Method) -> usize {
    let is_out_of_the_way = |mark: &Mark| match mark.phase.deleted() {
        None => false,
        deleted => state.blockers.allow(Act::GoByMarks) || drain::is_hanging(context, deleted),
    };
    let has_lost_marks = context.unrecorded_marks().next().is_some();
    match method {
        Method::Placeholder | Method::Mark if has_lost_marks => 0,
        Method::Placeholder if !state.marks.marked().all(is_out_of_the_way) => 0,
        Method::Placeholder | Method::Mark | Method::Drift => ANY,
    }
}

/// Returns how many more nodes can be marked, given the size limit of the NodePool's annotation and the limit for one
/// pass. Other methods have no limit.
fn by_record(state: &PoolState, method: Method) -> usize {
    match method {
        Method::Placeholder | Method::Drift => ANY,
        Method::Mark => marks::MOST.saturating_sub(state.marks.claims.len()).min(MARKS_IN_A_PASS),
    }
}

/// Returns the slots that `--max-in-flight` leaves. Drift gets what remains after the starts: see
/// [`cluster::drift_budget`].
fn by_cluster(context: &PoolContext<'_>, method: Method) -> usize {
    match method {
        Method::Placeholder | Method::Mark => cluster::free_slots(context).unwrap_or(ANY),
        Method::Drift => ANY,
    }
}

/// Whether marking `new` more nodes would only queue them behind Karpenter's current launch, without being enough to
/// launch their replacements in advance.
///
/// A waiting mark is a risk, because its node can get a protected Pod between two passes.
fn would_only_wait(marks: &Marks, new: usize) -> bool {
    let is_launching = marks.marked().any(|mark| matches!(mark.phase, Phase::Launching(_)));
    let waiting = marks.marked().filter(|mark| mark.phase == Phase::Marked && !mark.is_prelaunched).count();
    is_launching && waiting > 0 && waiting + new <= QUEUE
}
