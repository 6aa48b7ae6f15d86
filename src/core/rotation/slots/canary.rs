//! Limits a NodePool to one node at a time until its canary has passed. A stuck drain, a wait for Jobs, or a rotation
//! that finds no capacity doesn't keep another node from becoming the canary. In a halted NodePool, the gate decides instead.

use crate::{
    api::{karpenter::NodeClaim, time::Time},
    rotation::{
        blockers::canary::is_running,
        context::PoolContext,
        drain,
        recovery::{canary, new_nodes},
        slots::nodepool_budget,
        state::PoolState,
        surge::pod::unbound_placeholder,
    },
    stored::{
        canary::{Scope, Verdict},
        marks::{Mark, Phase},
    },
    view::Missing,
};

const ANY: usize = usize::MAX;
/// The maximum number of drifted nodes whose Pods are read, to see whether Karpenter's next choice can have a workload.
const DRIFTED: usize = 100;

/// Returns how many rotations by placeholder the canary lets start: 1 if a canary is needed, 0 while one is in
/// progress, and otherwise no limit.
pub(crate) fn placeholder_limit(context: &PoolContext<'_>, state: &PoolState) -> usize {
    if !state.recovery.canary.verdict.needs_canary() || context.max_surge() == 1 {
        return ANY;
    }
    let tests_nothing = |name: &str| context.claim(name).is_some_and(|claim| claim.awaits_jobs() || drain::is_overlong(context, claim));
    let is_taken = (is_running(&state.recovery) && !state.lends_slot_to_repair())
        || context.anchors.iter().any(|anchor| !tests_nothing(&anchor.claim) && !lacks_capacity(context, state, &anchor.claim));
    usize::from(!is_taken)
}

/// Returns how many nodes can be marked for Karpenter to replace: 1 if a canary is needed, 0 while one is in progress,
/// and otherwise no limit.
pub(crate) fn mark_limit(context: &PoolContext<'_>, state: &PoolState) -> usize {
    if !state.recovery.canary.verdict.needs_canary() {
        return ANY;
    }
    let is_taken = is_running(&state.recovery) || state.marks.marked().any(|mark| counts_as_canary(context, mark, mark.at));
    usize::from(!is_taken)
}

/// Returns how many nodes the canary allows in noderotation's NodePool disruption budget. It is 0 once the canary has
/// begun, or Karpenter would replace the next node as soon as the canary is gone.
pub(crate) fn drift_limit(context: &PoolContext<'_>, state: &PoolState) -> Result<usize, Missing> {
    if context.settings().settle_timeout.is_zero() || !does_drift_need_canary(context, &state.recovery.canary.verdict)? {
        return Ok(ANY);
    }
    let has_begun = |mark: &Mark| mark.phase.attempt().is_some_and(|attempt| counts_as_canary(context, mark, attempt.begun));
    let is_waiting = |claim: &str| state.marks.claims.get(claim).is_some_and(|mark| mark.phase == Phase::Marked);
    // A canary that is only marked needs the budget itself.
    let needs_budget = state.recovery.canary.run.as_ref().is_some_and(|run| is_waiting(&run.claim));
    if (is_running(&state.recovery) && !needs_budget) || state.marks.claims.values().any(|mark| has_begun(mark)) {
        return Ok(0);
    }
    let has_waiting_mark = state.marks.marked().any(|mark| mark.phase == Phase::Marked);
    if !has_waiting_mark && context.drifted().next().is_none() {
        return Ok(1);
    }
    // Other nodes use the budget, too. Drift can wait for the end of their drains, but a mark would time out.
    let deleted = context.claims.iter().filter_map(|claim| claim.metadata.deletion_timestamp);
    let draining = if has_waiting_mark { deleted.filter(|at| !drain::is_hanging(context, Some(*at))).count() } else { 0 };
    Ok(1 + draining + nodepool_budget::lasting_consumers(context)?.len())
}

/// Whether a node with a workload is the canary or about to become it, while nodes without one can use all slots.
pub(crate) fn is_taken_for_workloads(context: &PoolContext<'_>, state: &PoolState) -> Result<bool, Missing> {
    if !has_passed_without_workload(&state.recovery.canary.verdict) {
        return Ok(false);
    }
    let surging =
        context.replacing().filter(|claim| !claim.metadata.is_deleting() && !lacks_capacity(context, state, &claim.metadata.name));
    Ok(is_running(&state.recovery) || has_workload(context, surging)?)
}

/// Whether the canary has passed for DaemonSets only, so that nodes with a workload still need one.
pub(crate) fn has_passed_without_workload(verdict: &Verdict) -> bool {
    verdict.covers(Scope::DaemonSets) && !verdict.covers(Scope::Workloads)
}

/// Whether the replacement of drifted nodes must begin with a canary. Karpenter chooses among them, so after a canary
/// without a workload, one drifted node with a workload limits them all.
fn does_drift_need_canary(context: &PoolContext<'_>, verdict: &Verdict) -> Result<bool, Missing> {
    if !has_passed_without_workload(verdict) {
        return Ok(verdict.needs_canary());
    }
    let mut next = Vec::from_iter(context.drifted().filter(|claim| !claim.metadata.is_deleting()));
    next.sort_by_key(|claim| claim.drifted_at());
    has_workload(context, next.into_iter().take(DRIFTED))
}

/// Whether any of these nodes runs a long-running workload.
fn has_workload<'a>(context: &PoolContext<'_>, claims: impl Iterator<Item = &'a NodeClaim>) -> Result<bool, Missing> {
    Ok(Missing::all(claims.map(|claim| new_nodes::scope_of(context, claim)))?.contains(&Scope::Workloads))
}

/// Whether this NodeClaim's placeholder is unscheduled because of a capacity shortage.
fn lacks_capacity(context: &PoolContext<'_>, state: &PoolState, claim: &str) -> bool {
    unbound_placeholder(context.view, claim).is_some() && state.shortages.iter().any(|shortage| shortage.claim == claim)
}

/// Whether this marked node counts as the canary: its replacement began recently enough to test the current AMI, and
/// its drain isn't stuck.
fn counts_as_canary(context: &PoolContext<'_>, mark: &Mark, begun: Time) -> bool {
    begun >= canary::valid_since(context) && !drain::is_hanging(context, mark.phase.deleted())
}
