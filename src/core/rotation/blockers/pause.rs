//! Implements `pauseWhile`: no rotation starts while a Prometheus query returns a result or fails.

use crate::{
    api::{events::Reason, karpenter::NodeClaim, query::QueryResult, state::State},
    rotation::{
        blocker::{Blocker, Blockers},
        blocker_table::{Act, BlockerKind},
        context::PoolContext,
    },
    view::Missing,
};

/// Returns the blocker if the `pauseWhile` query returns a result or fails. The query is only evaluated if something
/// could proceed despite the other blockers, `gates`.
pub(crate) fn find_blocker(context: &PoolContext<'_>, gates: &Blockers) -> Result<Option<Blocker>, Missing> {
    let Some(query) = context.settings().pause_while.as_ref().filter(|_| could_start(context, gates)) else { return Ok(None) };
    let result = context.view.query(query)?;
    let (kind, reason, advice) = match result {
        QueryResult::Empty | QueryResult::NotAsked => return Ok(None),
        QueryResult::Found { .. } => (BlockerKind::Paused, Reason::PausedByQuery, "Rotations resume when the query returns no result."),
        QueryResult::Failed { .. } => {
            (BlockerKind::QueryFailed, Reason::QueryFailed, "Check the query and the CronJob's --prometheus flag.")
        }
    };
    let detail = format!("pauseWhile {result}");
    let event = context.notice(reason, format!("Rotations are paused, except for nodes about to expire: {detail}. {advice}"));
    Ok(Some(Blocker::new(kind, detail).with_event(event.explaining(kind))))
}

/// Whether a start, a retry or a drain could happen now, if `pauseWhile` allowed it.
fn could_start(context: &PoolContext<'_>, gates: &Blockers) -> bool {
    let next_act = |claim: &NodeClaim| match State::of(&claim.metadata) {
        State::None | State::Failed => Some(Act::Retry),
        State::Pending => Some(Act::Drain),
        State::Draining => (!claim.metadata.is_deleting()).then_some(Act::Drain),
        State::Expired => None,
    };
    let has_work = !context.candidates().is_empty() && context.taken_slots() < context.max_surge();
    context.anchored().filter_map(next_act).chain(has_work.then_some(Act::Start)).any(|act| gates.allow(act))
}
