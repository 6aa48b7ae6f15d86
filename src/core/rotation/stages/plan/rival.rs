//! Finds a node that needs the slot of a rotation which only waits for Jobs. Such a wait takes hours, so it must not
//! delay a node that could be replaced now.

use super::start;
use crate::{
    rotation::{
        context::PoolContext,
        methods::placeholder::awaiting_jobs,
        slots::cluster,
        stages::observe::observe,
        state::{PoolState, Rival},
    },
    view::Missing,
};

/// Returns the node that would start if the NodePool's youngest wait for Jobs ended. Under `--max-in-flight`, it may be
/// in any NodePool. `context_of` builds the context of a NodePool from its name.
pub fn find<'a>(
    context: &PoolContext<'a>,
    state: &PoolState,
    context_of: impl Fn(&str) -> PoolContext<'a>,
) -> Result<Option<Rival>, Missing> {
    let Some(waiting) = context.anchored().filter(|claim| claim.awaits_jobs()).last() else { return Ok(None) };
    let waiting = &waiting.metadata.name;
    let rival = |claim| Rival { claim, waiting: waiting.clone() };
    let in_flight = context.in_flight.saturating_sub(1);
    let anchors = Vec::from_iter(context.anchors.iter().filter(|anchor| anchor.claim != *waiting).cloned());
    if let Some(claim) = next_start(&PoolContext { anchors: &anchors, in_flight, ..context_of(context.name()) })? {
        let has_other_slot = start::search(context, state, &context.stored.marks)?.start.is_some();
        return Ok((!has_other_slot).then(|| rival(claim)));
    }
    if cluster::free_slots(context) != Some(0) {
        return Ok(None);
    }
    let other_pools = context.view.pools.keys().filter(|pool| *pool != context.name());
    let starts = Missing::all(other_pools.map(|pool| next_start(&PoolContext { in_flight, ..context_of(pool) })))?;
    Ok(starts.into_iter().flatten().next().map(rival))
}

/// Returns the NodeClaim that would start in this NodePool, unless it would wait for Jobs too.
fn next_start(context: &PoolContext<'_>) -> Result<Option<String>, Missing> {
    let planning = observe(context).and_then(|state| start::search(context, &state, &context.stored.marks));
    let start = context.view.or_default(planning)?.start;
    Ok(start.filter(|start| !awaiting_jobs::is_begun_by(start)).map(|start| start.candidate.claim))
}
