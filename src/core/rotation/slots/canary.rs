//! Limits a NodePool to one node at a time until its canary has passed. A stuck drain, a wait for Jobs, or a rotation
//! that finds no capacity doesn't keep another node from becoming the canary. In a halted NodePool, the gate decides instead.

use crate::{
    api::karpenter::NodeClaim,
    rotation::{
        blockers::canary::is_running, context::PoolContext, drain, recovery::new_nodes, state::PoolState, surge::pod::unbound_placeholder,
    },
    stored::canary::{Scope, Verdict},
    view::Missing,
};

/// Returns how many rotations the canary lets start: 1 if a canary is needed, 0 while one is in
/// progress, and otherwise no limit.
pub(crate) fn placeholder_limit(context: &PoolContext<'_>, state: &PoolState) -> usize {
    if !state.recovery.canary.verdict.needs_canary() || context.max_surge() == 1 {
        return usize::MAX;
    }
    let tests_nothing = |name: &str| context.claim(name).is_some_and(|claim| claim.awaits_jobs() || drain::is_overlong(context, claim));
    let is_taken = (is_running(&state.recovery) && !state.lends_slot_to_repair())
        || context.anchors.iter().any(|anchor| !tests_nothing(&anchor.claim) && !lacks_capacity(context, state, &anchor.claim));
    usize::from(!is_taken)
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
fn has_passed_without_workload(verdict: &Verdict) -> bool {
    verdict.covers(Scope::DaemonSets) && !verdict.covers(Scope::Workloads)
}

/// Whether any of these nodes runs a long-running workload.
fn has_workload<'a>(context: &PoolContext<'_>, claims: impl Iterator<Item = &'a NodeClaim>) -> Result<bool, Missing> {
    Ok(Missing::all(claims.map(|claim| new_nodes::scope_of(context, claim)))?.contains(&Scope::Workloads))
}

/// Whether this NodeClaim's placeholder is unscheduled because of a capacity shortage.
fn lacks_capacity(context: &PoolContext<'_>, state: &PoolState, claim: &str) -> bool {
    unbound_placeholder(context.view, claim).is_some() && state.shortages.iter().any(|shortage| shortage.claim == claim)
}
