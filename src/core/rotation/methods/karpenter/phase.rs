//! Advances each NodeClaim in a NodePool's record of marks through this state machine.
//!
//! ```text
//!           start
//!  (none) ────────► Marked ──┐  Karpenter begins              it deletes             claim gone
//!                            ├───────────────────► Launching ───────────► Draining ───────────► outcome
//!  (none) ────────► Drifted ─┘ ◄── a launch fails ──┘  │
//!      driftInWindows                                  └─ Karpenter gives up ─► failure
//! ```
//!
//! | Phase | The NodeClaim | Next |
//! |---|---|---|
//! | any | is anchored | leaves the record: the placeholder counts its own outcomes |
//! | any | can't be read | stays |
//! | any | is gone | [`outcome::determine`]; `Draining` for a while, if no Event has named the reason yet |
//! | any | is being deleted | `Draining` |
//! | `Marked`, `Drifted` | is being disrupted | `Launching` |
//! | `Launching` | is being disrupted in the same attempt | stays |
//! | `Launching` | is being disrupted in a later attempt | `Launching`; a failure unless only a launch failed |
//! | `Launching` | is left alone after an attempt for another reason than drift | waits again |
//! | `Launching` | is left alone after a failed launch | waits again |
//! | `Launching` | is left alone | a failure |
//! | `Marked` | is aborted | a failure |
//! | `Marked`, `Drifted` | still has its mark, or its drift | stays |
//! | `Marked`, `Drifted` | | leaves the record |
//!
//! - For a NodeClaim without a mark, only an attempt for drift is counted. Other attempts leave it `Drifted`.
//! - A marked NodeClaim that the record has lost enters it again as `Marked`, if Karpenter has started on it.
//! - A drain by placeholder enters the record as `Draining` when it releases its slot. Its anchor is removed
//!   afterwards.
//! - An entry stays for one pass after its mark is removed, because Karpenter may have started at the same moment.

use chrono::{SubsecRound, TimeDelta};

use super::outcome::{self, MarkOutcome};
use crate::{
    api::{
        karpenter::{DRIFTED, Node, NodeClaim, REPLACEMENT_TIMEOUT},
        state::{Due, State},
        time::Time,
    },
    effect::Ended,
    policy::ReplacementMethod,
    rotation::{
        context::PoolContext,
        drain,
        state::{Change, MarkFailure, Transition},
    },
    stored::{
        encoded::Encoded,
        marks::{self, Attempt, Mark, Marks, Phase},
    },
    view::Missing,
};

/// How long Karpenter gets to react to a mark. It sets `Drifted` within a second, and looks for drifted nodes every ten
/// (`pollingPeriod` in `pkg/controllers/disruption/controller.go`).
pub(crate) const SILENCE: TimeDelta = TimeDelta::minutes(2);
/// How long Karpenter gets to find another instance type after a failed launch. It tries the next within seconds.
const RELAUNCHES: TimeDelta = TimeDelta::minutes(2);

/// The state in which this pass finds a NodeClaim of the record.
enum ObservedClaim<'a> {
    Anchored,
    Unreadable,
    Gone,
    Deleting { at: Time, attempt: Attempt },
    Disrupting(Attempt),
    NotDisrupted(&'a NodeClaim),
}

/// The next entry of a NodeClaim, and the change to report. Without an entry it leaves the record.
struct Next(Option<Mark>, Option<Change>);

/// Returns the NodePool's record of marks with each NodeClaim in its present phase, and the starts, failures and ends
/// since the record was stored.
pub(crate) fn advance(context: &PoolContext<'_>) -> Result<(Marks, Vec<Transition>), Missing> {
    let stored = context.marks;
    let ignored_at = stored.ignored_at.filter(|_| context.settings().by == ReplacementMethod::Karpenter);
    let mut marks = Marks { ignored_at, tainted: stored.tainted, ..Marks::default() };
    let mut transitions = Vec::new();
    let mut new = adopted_entries(context);
    new.extend(overlong_drain_entries(context, stored.claims.len() + new.len())?);
    new.extend(newly_drifted_entries(context, stored.claims.len() + new.len()));
    let entries = stored.claims.iter().chain(new.iter().map(|(name, mark)| (*name, mark)));
    let advanced = Missing::all(entries.map(|(name, mark)| Ok((name, mark, next_entry(context, name, mark)?))))?;
    for (name, before, Next(after, change)) in advanced {
        let has_begun = after.as_ref().is_some_and(Mark::is_in_flight) || change == Some(Change::Ended(Ended::Success));
        let is_first_start = has_begun && !before.is_in_flight() && before.launch_failed.is_none();
        let changes = is_first_start.then_some(Change::Started).into_iter().chain(change);
        transitions.extend(changes.map(|change| Transition { claim: name.clone(), mark: Mark::clone(before), change }));
        if after.as_ref().is_some_and(|mark| is_ignored(context, name, mark)) {
            marks.ignored_at = Some(context.now.trunc_subsecs(0));
        } else if change == Some(Change::Ended(Ended::Success)) && before.due != Due::Drift && !before.is_by_placeholder() {
            marks.ignored_at = None;
        }
        // An entry without a change keeps its JSON.
        let after = after.map(|mark| if mark == **before { before.clone() } else { mark.into() });
        marks.claims.extend(after.map(|mark| (name.clone(), mark)));
    }
    Ok((marks, transitions))
}

/// Returns a NodeClaim's next entry in the record of marks, and the change to report. The module comment has the table.
fn next_entry(context: &PoolContext<'_>, name: &str, mark: &Mark) -> Result<Next, Missing> {
    let stay = || Next(Some(mark.clone()), None);
    let enter = |phase: Phase| Next(Some(mark.entering(phase)), None);
    let fail = |failure| Next(None, Some(Change::Failed(failure)));
    let after_failed_launch = |phase: Phase| {
        let launch_failed = mark.launch_failed.or(Some(context.now.trunc_subsecs(0)));
        Next(Some(Mark { launch_failed, ..mark.entering(phase) }), None)
    };
    Ok(match (&mark.phase, observe_claim(context, name, mark)?) {
        (_, ObservedClaim::Anchored) => Next(None, None),
        (_, ObservedClaim::Unreadable) => stay(),
        _ if mark.is_by_placeholder() && context.policy.is_none() => Next(None, None),
        (_, ObservedClaim::Gone) if mark.is_by_placeholder() => Next(None, Some(Change::Ended(Ended::Success))),
        (_, ObservedClaim::Deleting { .. }) if mark.is_by_placeholder() => stay(),
        (_, ObservedClaim::Gone) => match outcome::determine(context, mark)? {
            MarkOutcome::Final(Ended::Nothing) if !mark.is_in_flight() => Next(None, None),
            MarkOutcome::Final(ended) => Next(None, Some(Change::Ended(ended))),
            MarkOutcome::AwaitingEvent(entry) => Next(Some(entry), None),
            MarkOutcome::EventsUnreadable => stay(),
        },
        (_, ObservedClaim::Deleting { at, attempt }) => enter(Phase::Draining { attempt, deleted: at }),
        (Phase::Launching(earlier), ObservedClaim::Disrupting(attempt)) if earlier.is_for_drift() && earlier.begun < attempt.begun => {
            if is_failed_launch(context, mark, attempt.begun - earlier.begun) {
                after_failed_launch(Phase::Launching(attempt))
            } else {
                Next(Some(mark.entering(Phase::Launching(attempt))), Some(Change::Failed(MarkFailure::Restarted)))
            }
        }
        (_, ObservedClaim::Disrupting(attempt)) => enter(Phase::Launching(attempt)),
        (Phase::Launching(attempt), ObservedClaim::NotDisrupted(claim)) if attempt.may_be_for_drift() => {
            if claim.is(DRIFTED) && is_failed_launch(context, mark, context.now - attempt.begun) {
                after_failed_launch(mark.waiting())
            } else {
                fail(MarkFailure::Abandoned)
            }
        }
        (_, ObservedClaim::NotDisrupted(_)) if mark.due != Due::Drift && context.is_aborted(name) => fail(MarkFailure::Aborted),
        (_, ObservedClaim::NotDisrupted(claim)) if is_still_wanted(context, claim, mark) => enter(mark.waiting()),
        (_, ObservedClaim::NotDisrupted(_)) => Next(None, None),
    })
}

/// Classifies a NodeClaim in the record of marks by its present state, such as gone or being disrupted by Karpenter.
fn observe_claim<'a>(context: &PoolContext<'a>, name: &str, mark: &Mark) -> Result<ObservedClaim<'a>, Missing> {
    let releases_slot = mark.is_by_placeholder() && context.claim(name).is_some_and(|claim| claim.metadata.is_deleting());
    if context.is_anchored(name) && !releases_slot {
        return Ok(ObservedClaim::Anchored);
    }
    let Some(claim) = context.claim(name).filter(|claim| claim.metadata.uid == mark.uid) else {
        let is_unreadable = context.view.why_unreadable("NodeClaim", name).is_some();
        return Ok(if is_unreadable { ObservedClaim::Unreadable } else { ObservedClaim::Gone });
    };
    let deleted = claim.metadata.deletion_timestamp;
    let known = mark.phase.attempt().map(|attempt| attempt.begun);
    let begun = known.or(deleted).unwrap_or(context.now.trunc_subsecs(0));
    let attempt = claim
        .condition("DisruptionReason")
        .map(|condition| Attempt { begun: condition.last_transition_time.unwrap_or(begun), reason: Some(condition.reason.clone()) });
    Ok(match (deleted, attempt) {
        (Some(at), Some(attempt)) => ObservedClaim::Deleting { at, attempt },
        (Some(at), None) => {
            let reason = context.view.or_default_if_failed(outcome::deletion_reason(context, mark))?;
            ObservedClaim::Deleting { at, attempt: Attempt { begun, reason } }
        }
        (None, Some(attempt)) => ObservedClaim::Disrupting(attempt),
        (None, None) if is_tainted(context, claim, mark)? => {
            let unnamed = Attempt { begun, reason: None };
            ObservedClaim::Disrupting(mark.phase.attempt().cloned().unwrap_or(unnamed))
        }
        (None, None) => ObservedClaim::NotDisrupted(claim),
    })
}

/// Returns whether a marked NodeClaim's Node has Karpenter's disruption taint, or was drained since the NodeClaim was
/// read. Old versions of Karpenter show an attempt only by that taint. Drifted nodes are too many to read.
fn is_tainted(context: &PoolContext<'_>, claim: &NodeClaim, mark: &Mark) -> Result<bool, Missing> {
    let node = || context.view.node(claim.node().unwrap_or_default());
    Ok(mark.due != Due::Drift && node()?.is_none_or(Node::is_disrupted))
}

/// Returns whether an attempt that ended after `lasted` only failed to get an instance, so that the next may succeed.
fn is_failed_launch(context: &PoolContext<'_>, mark: &Mark, lasted: TimeDelta) -> bool {
    let is_in_time = |first: Time| (context.now - first).abs() <= RELAUNCHES;
    lasted < REPLACEMENT_TIMEOUT && mark.launch_failed.is_none_or(is_in_time)
}

/// Returns whether a NodeClaim that waits for Karpenter stays in the record of marks: it is still marked, or still
/// drifted under `driftInWindows`.
fn is_still_wanted(context: &PoolContext<'_>, claim: &NodeClaim, mark: &Mark) -> bool {
    if mark.due != Due::Drift {
        return claim.is_marked();
    }
    context.settings().drift_in_windows && claim.drifted_at().is_some()
}

/// Returns whether Karpenter has ignored this mark, by not setting `Drifted` in time.
fn is_ignored(context: &PoolContext<'_>, name: &str, mark: &Mark) -> bool {
    let is_late = mark.phase == Phase::Marked && (context.now - mark.at).abs() >= SILENCE;
    is_late && context.claim(name).is_some_and(|claim| claim.is_marked() && !claim.is(DRIFTED))
}

/// Returns new entries for the record of marks, for marked NodeClaims that it lacks and that Karpenter is already
/// replacing. It is too late to remove their marks.
fn adopted_entries<'a>(context: &PoolContext<'a>) -> Vec<(&'a String, Encoded<Mark>)> {
    let recorded = &context.marks.claims;
    let begun = context.claims.iter().copied().filter(|claim| claim.is_marked() && claim.is_leaving());
    let lost = begun.filter(|claim| !recorded.contains_key(&claim.metadata.name));
    let entries = lost.map(|claim| (&claim.metadata.name, lost_entry(context, claim)));
    entries.take(marks::MOST.saturating_sub(recorded.len())).collect()
}

/// Builds a new entry for the record of marks, for a NodeClaim that is marked as drifted but not listed there.
pub(crate) fn lost_entry(context: &PoolContext<'_>, claim: &NodeClaim) -> Encoded<Mark> {
    let marked_at = claim.condition(DRIFTED).and_then(|drifted| drifted.last_transition_time);
    Mark::new(claim, due_reason(context, claim), marked_at.unwrap_or(context.now)).into()
}

/// Returns the reason why the NodeClaim is or will be due, by default its age.
fn due_reason(context: &PoolContext<'_>, claim: &NodeClaim) -> Due {
    context.rules().upcoming(&[claim]).first().map_or(Due::Age, |candidate| candidate.due)
}

/// Returns new entries for the record of marks, for overlong drains by placeholder that release their slots now.
/// `places_taken` is the number of entries that the record already has.
fn overlong_drain_entries<'a>(context: &PoolContext<'a>, places_taken: usize) -> Result<Vec<(&'a String, Encoded<Mark>)>, Missing> {
    let entry = |claim: &&'a NodeClaim| {
        let name = &claim.metadata.name;
        let Some(deleted) = claim.metadata.deletion_timestamp else { return Ok(None) };
        let is_placeholder_drain = context.policy.is_some() && State::of(&claim.metadata) == State::Draining && !claim.is_marked();
        let is_new = is_placeholder_drain && !context.marks.claims.contains_key(name) && drain::should_release_slot(context, claim)?;
        Ok(is_new.then(|| (name, Mark::of_drain(claim, due_reason(context, claim), deleted).into())))
    };
    let entries = Missing::all(context.claims.iter().map(entry))?;
    Ok(entries.into_iter().flatten().take(marks::MOST.saturating_sub(places_taken)).collect())
}

/// Returns new entries for the record of marks, for drifted NodeClaims that it lacks, in Karpenter's order. Those that
/// are still waiting fill at most half of the record, which already has `places_taken` entries.
fn newly_drifted_entries<'a>(context: &PoolContext<'a>, places_taken: usize) -> Vec<(&'a String, Encoded<Mark>)> {
    if !context.settings().drift_in_windows {
        return Vec::new();
    }
    let recorded = &context.marks.claims;
    let is_new = |claim: &&NodeClaim| {
        // Its rotation by placeholder counts the outcome.
        let has_outcome = claim.metadata.is_deleting() && matches!(State::of(&claim.metadata), State::Draining | State::Expired);
        claim.drifted_at().is_some() && !recorded.contains_key(&claim.metadata.name) && !has_outcome
    };
    let mut new: Vec<&NodeClaim> = context.claims.iter().copied().filter(is_new).collect();
    new.sort_by_key(|claim| (!claim.is_leaving(), claim.drifted_at()));
    let places = (places_taken..marks::MOST).zip(new);
    let admitted = places.filter(|(place, claim)| *place < marks::MOST / 2 || claim.is_leaving());
    admitted.map(|(_, claim)| (&claim.metadata.name, Mark::new(claim, Due::Drift, context.now).into())).collect()
}
