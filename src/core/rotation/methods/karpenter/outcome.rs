//! Determines how a recorded NodeClaim that is gone has ended. An outcome that no pass can know is not counted.

use chrono::{SubsecRound, TimeDelta};

use crate::{
    api::karpenter::DRIFTED,
    effect::Ended,
    rotation::context::PoolContext,
    stored::marks::{Attempt, Mark, Phase},
    view::{Missing, TERMINATING},
};

/// How long the API server keeps Events.
const KEPT: TimeDelta = TimeDelta::hours(1);
/// How late a busy Karpenter may write an Event.
const EVENT_DELAY: TimeDelta = TimeDelta::minutes(2);
/// How much later than scheduled a pass may start.
const POD_START: TimeDelta = TimeDelta::seconds(30);

/// Returns Karpenter's reason for deleting the NodeClaim, from the record or from an Event such as `Disrupting
/// NodeClaim: Drifted/Replace` (`pkg/controllers/disruption/events/events.go`).
pub(super) fn deletion_reason(context: &PoolContext<'_>, mark: &Mark) -> Result<Option<String>, Missing> {
    if let Phase::Draining { attempt, .. } = &mark.phase
        && attempt.reason.is_some()
    {
        return Ok(attempt.reason.clone());
    }
    let message = context.view.claim_events(TERMINATING)?.get(&mark.uid);
    let reason = message.and_then(|message| message.rsplit(' ').next()?.split('/').next());
    Ok(reason.map(|reason| reason.chars().take(32).collect()))
}

/// What is known about the end of a NodeClaim that is gone.
pub(super) enum MarkOutcome {
    Final(Ended),
    /// Karpenter's Event with the reason may still arrive. The record keeps this entry until then.
    AwaitingEvent(Mark),
    /// The Events that would show the reason can't be read.
    EventsUnreadable,
}

/// Determines whether a NodeClaim that is gone was replaced by Karpenter or has expired, from its entry in the record
/// of marks and from Karpenter's Events.
pub(super) fn determine(context: &PoolContext<'_>, mark: &Mark) -> Result<MarkOutcome, Missing> {
    let are_events_kept = (context.now - mark.since()).abs() < KEPT;
    let reason = match deletion_reason(context, mark) {
        Err(missing) if are_events_kept => return context.view.failure(missing).map(|_| MarkOutcome::EventsUnreadable),
        reason => context.view.or_default_if_failed(reason)?,
    };
    let last_look = context.last_pass();
    let is_after_missed_passes = context.missed_passes_since().is_some();
    // Events can be lost, so an expiration is only counted if a pass saw the NodeClaim just before its deadline.
    let unwatched = mark.deadline.filter(|deadline| *deadline <= context.now).zip(last_look).map(|(deadline, last)| deadline - last);
    let may_have_gone_earlier = unwatched.is_some_and(|unwatched| unwatched > context.config.cadence + POD_START);
    if (is_after_missed_passes || may_have_gone_earlier) && reason.is_none() && matches!(mark.phase, Phase::Marked | Phase::Launching(_)) {
        return Ok(MarkOutcome::Final(Ended::Unseen));
    }
    let is_past_deadline = |at| mark.deadline.is_some_and(|deadline| deadline <= at);
    let has_expired = match mark.phase {
        Phase::Drifted => false,
        Phase::Draining { deleted, .. } => is_past_deadline(deleted),
        // Expiration leaves no Event. The lack of one only proves something while an Event would still be kept.
        Phase::Marked | Phase::Launching(_) => reason.is_none() && are_events_kept && is_past_deadline(context.now),
    };
    let deleted = mark.phase.deleted().unwrap_or(context.now.trunc_subsecs(0));
    let may_get_event = reason.is_none() && are_events_kept && (context.now - deleted).abs() < EVENT_DELAY;
    Ok(if has_expired {
        MarkOutcome::Final(Ended::Expired)
    } else if reason.as_deref() == Some(DRIFTED) {
        MarkOutcome::Final(Ended::Success)
    } else if may_get_event && mark.is_in_flight() {
        let attempt = Attempt { begun: mark.phase.attempt().map_or(deleted, |attempt| attempt.begun), reason: None };
        MarkOutcome::AwaitingEvent(Mark { phase: Phase::Draining { attempt, deleted }, ..mark.clone() })
    } else {
        MarkOutcome::Final(Ended::Nothing)
    })
}
