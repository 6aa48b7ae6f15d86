//! Ends a rotation whose anchor names no NodeClaim of this NodePool, or one that expired or was deleted by someone else
//! before its rotation finished.

use super::ending::{clean_up_and_release_anchor, cleanup_writes, release_anchor};
use crate::{
    api::{
        events::Reason,
        karpenter::{NodeClaim, NodePool},
        keys,
        state::State,
        time::{format_duration, later, to_annotation},
    },
    effect::{ClaimWrite, Effect, End, Ended, PoolWrite},
    rotation::{
        context::PoolContext,
        notice::{Notice, Regarding},
        step::{Action, Command, OnLanded, Wait},
    },
    stored::anchors::Anchor,
};

/// Returns the command for an anchor whose NodeClaim is missing from the View: it deletes the placeholder, restores the
/// Nodes, and removes the anchor.
///
/// That last write counts a success if the anchor says `draining`, and otherwise an expiration. It decides that from the
/// copy of the NodePool that it changes, and so does its Event.
pub(super) fn complete(context: &PoolContext<'_>, anchor: &Anchor) -> Command {
    let name = anchor.claim.as_str();
    // The View also lacks a NodeClaim that exists, but can't be parsed.
    if let Some(why) = context.view.why_unreadable("NodeClaim", name) {
        let error = Some(format!("NodeClaim {name}: {why}"));
        return Command { error, ..Command::new(Action::Undecided, format!("NodeClaim {name} can't be read")) };
    }
    // A slow drain releases its slot by moving from its anchor to the record of slow drains, and this one is in both. This
    // pass drops it from that record, which would otherwise count the outcome again.
    if context.slow_drains.claims.contains_key(name) {
        let waiting = Command { wait: Wait::poll(context.horizon()), ..Command::new(Action::AwaitDrain, "") };
        return waiting.waiting(format!("NodeClaim {name} no longer exists; the next pass counts the outcome"));
    }
    // A wait for Jobs is no attempt, so it has no outcome.
    let has_only_awaited_jobs = context.stored.moved.awaiting_jobs.contains(name) && !anchor.is_draining();
    let end = if has_only_awaited_jobs { End::WithoutOutcome } else { End::Gone };
    let mut effects = cleanup_writes(context, name);
    effects.extend(release_anchor(context, name, end, OnLanded::Found(outcome_event)));
    Command {
        effects,
        wait: cooldown_wait(context, anchor),
        ..Command::new(Action::Complete, format!("NodeClaim {name} no longer exists"))
    }
}

/// Returns how long the NodePool is idle after this rotation ends. After a success in an open window, nothing happens
/// until the cooldown or the window ends.
fn cooldown_wait(context: &PoolContext<'_>, anchor: &Anchor) -> Wait {
    let length = context.settings().cooldown_after;
    let pauses = End::Gone.counts(anchor) == Ended::Success && !length.is_zero();
    match context.window() {
        Some(window) if pauses => Wait { until: Some(later(context.now, length).min(window.end)), ..Wait::NOTHING },
        Some(_) | None => Wait::default(),
    }
}

/// Returns the Event that a rotation has completed or expired. `release` is the write that ends it, and `pool` is the
/// NodePool just before that write.
fn outcome_event(pool: &NodePool, release: &Effect) -> Option<Notice> {
    let Effect::Pool(name, PoolWrite::Release { claim, end: End::Gone, at, .. }) = release else { return None };
    let anchor = Anchor::of(&pool.metadata, claim)?;
    if End::Gone.counts(&anchor) == Ended::Expired {
        let message = format!("NodeClaim {claim} expired or was deleted by someone else before its rotation finished");
        return Some(Notice::new(Reason::RotationExpired, Regarding::gone(claim), name, message));
    }
    let wait = anchor.surge_wait.as_ref().map_or("no surge".into(), |wait| format!("surge {wait}"));
    let drain = anchor.drains_since().filter(|since| since <= at);
    let drain = drain.map_or("drain duration unknown".into(), |since| format!("drain {}", format_duration(*at - since)));
    let message = format!("NodeClaim {claim} was rotated at {}: {wait}, {drain}", to_annotation(*at));
    Some(Notice::new(Reason::RotationCompleted, Regarding::pool(&pool.metadata), name, message).on(claim))
}

/// Returns the command that removes a rotation from this NodePool's annotations and changes nothing else, because its
/// NodeClaim belongs to another NodePool.
pub(super) fn release_foreign_anchor(context: &PoolContext<'_>, claim: &NodeClaim) -> Command {
    let name = &claim.metadata.name;
    let of = claim.pool().unwrap_or("no NodePool");
    let detail = format!(
        "the NodePool's annotations list a rotation of NodeClaim {name}, which belongs to {of}: the entry is removed, and no outcome \
         is counted"
    );
    let notice = context.notice(Reason::StateUnreadable, detail.clone()).on(keys::ACTIVE_ROTATION);
    let effects = release_anchor(context, name, End::WithoutOutcome, notice);
    Command { effects, ..Command::new(Action::Release, detail) }
}

/// Returns the command that sets the NodeClaim to `expired`, cleans up, and counts the expiration. The state is written
/// first, so that only one pass reports it.
pub(super) fn expire(context: &PoolContext<'_>, claim: &NodeClaim) -> Command {
    let name = &claim.metadata.name;
    let from: &'static [State] =
        if State::of(&claim.metadata) == State::Failed { &[State::Failed] } else { &[State::None, State::Pending] };
    let message = format!("NodeClaim {name} expired or was deleted by someone else while its rotation was in progress");
    let event = context.notice_on(claim, Reason::RotationExpired, message);
    let set_expired = context.dispensable(Effect::Claim(name.clone(), ClaimWrite::SetExpired { from })).on_landed(event);
    let effects = std::iter::once(set_expired).chain(clean_up_and_release_anchor(context, claim, End::Expired)).collect();
    Command {
        effects,
        ..Command::new(Action::Expire, format!("NodeClaim {name} expired or was deleted by someone else before its rotation finished"))
    }
}

/// Returns the command that finishes an interrupted cleanup of an `expired` NodeClaim, and counts the expiration.
pub(super) fn clean_up_expired(context: &PoolContext<'_>, claim: &NodeClaim) -> Command {
    let detail = format!("cleaning up after NodeClaim {}, which expired or was deleted by someone else", claim.metadata.name);
    Command { effects: clean_up_and_release_anchor(context, claim, End::Expired), ..Command::new(Action::Expire, detail) }
}
