//! Implements `pauseWhile`: no rotation starts while a Prometheus query returns a result or fails.

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        query::QueryResult,
        state::{Due, State},
    },
    policy::ReplacementMethod,
    rotation::{
        blocker::{Blocker, Blockers},
        blocker_table::{Act, BlockerKind},
        context::PoolContext,
    },
    stored::marks::{Marks, Phase},
    view::Missing,
};

/// Returns the blocker if the `pauseWhile` query returns a result or fails. The query is only evaluated if something
/// could proceed despite the other blockers, `gates`.
pub(crate) fn find_blocker(context: &PoolContext<'_>, gates: &Blockers, marks: &Marks) -> Result<Option<Blocker>, Missing> {
    let Some(query) = context.settings().pause_while.as_ref().filter(|_| could_start(context, gates, marks)) else { return Ok(None) };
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

/// Whether a start, a retry, a drain or a replacement for drift could happen now, if `pauseWhile` allowed it.
fn could_start(context: &PoolContext<'_>, gates: &Blockers, marks: &Marks) -> bool {
    let settings = context.settings();
    // A node can drift at any moment, so the NodePool disruption budget is open even if none is drifted.
    if settings.drift_in_windows && gates.allow(Act::OpenDrift) {
        return true;
    }
    let starts_rotation = |due: Due| due != Due::Drift || settings.replace_drifted;
    let has_candidate = context.candidates().iter().any(|candidate| starts_rotation(candidate.due));
    let next_act = |claim: &NodeClaim| match State::of(&claim.metadata) {
        State::None | State::Failed => Some(Act::Retry),
        State::Pending => Some(Act::Drain),
        State::Draining => (!claim.metadata.is_deleting()).then_some(Act::Drain),
        State::Expired => None,
    };
    if context.anchored().filter_map(next_act).any(|act| gates.allow(act)) {
        return true;
    }
    match settings.by {
        ReplacementMethod::Placeholder => has_candidate && context.taken_slots() < context.max_surge() && gates.allow(Act::Start),
        ReplacementMethod::Karpenter if context.anchored().any(|claim| next_act(claim).is_some()) => false,
        ReplacementMethod::Karpenter => {
            // Karpenter would try again after a launch that fails.
            let has_mark = marks.marked().any(|mark| matches!(mark.phase, Phase::Marked | Phase::Launching(_)));
            (has_candidate || has_mark) && gates.allow(Act::KeepMark)
        }
    }
}
