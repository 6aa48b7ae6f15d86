//! Finds a node that needs the slot of a rotation which only waits for Jobs: one that is requested, or at its last chance.
//! Any other node may be busy again a pass later, and the two would take the slot from each other forever.

use super::start;
use crate::{
    rotation::{
        blockers::{overrides, table::BlockerCode},
        context::PoolContext,
        slots::cluster,
        stages::observe::observe,
    },
    view::Missing,
};

/// Returns the node that would start if the NodePool's youngest wait for Jobs ended. Under `--max-in-flight`, it may be
/// in any NodePool. `context_of` builds the context of a NodePool from its name.
pub fn find<'a>(context: &PoolContext<'a>, context_of: impl Fn(&str) -> PoolContext<'a>) -> Result<Option<String>, Missing> {
    let Some(waiting) = context.anchored().filter(|claim| claim.awaits_jobs()).last() else { return Ok(None) };
    let is_affected = |pool: &&String| *pool == context.name() || cluster::free_slots(context) == Some(0);
    for pool in context.view.pools.keys().filter(is_affected) {
        let other = context_of(pool);
        let anchors = Vec::from_iter(other.anchors.iter().filter(|anchor| anchor.claim != waiting.metadata.name).cloned());
        let without_wait = PoolContext { anchors: &anchors, in_flight: context.in_flight.saturating_sub(1), ..other };
        if let Some(claim) = urgent_start(without_wait)?
            && urgent_start(context_of(pool))?.is_none()
        {
            return Ok(Some(claim));
        }
    }
    Ok(None)
}

/// Returns the NodeClaim that would start in this NodePool if only those that override a hold by Jobs were due.
fn urgent_start(mut context: PoolContext<'_>) -> Result<Option<String>, Missing> {
    let is_urgent = |name: &str| {
        context.claim(name).is_some_and(|claim| matches!(overrides::reason_for(&context, claim, BlockerCode::Work), Ok(Some(_))))
    };
    let urgent = Vec::from_iter(context.candidates().iter().filter(|candidate| is_urgent(&candidate.claim)).cloned());
    match &mut context.census {
        Some(census) if !urgent.is_empty() => census.candidates = urgent,
        Some(_) | None => return Ok(None),
    }
    let planning = observe(&context).and_then(|state| start::search(&context, &state, &context.stored.marks));
    Ok(context.view.or_default(planning)?.start.map(|start| start.candidate.claim))
}
