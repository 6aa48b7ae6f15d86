//! Tracks the rotations by Karpenter: records failures, removes marks that must not stay, and updates the record on the
//! NodePool.

use super::{
    mark::unmark,
    phase::{self, SILENCE},
    prelaunch,
};
use crate::{
    api::{
        events::Reason,
        karpenter::{DRIFTED, NodeClaim},
        keys,
        state::{State, next_retry_count, retry_count},
        time::{format_duration, later, to_annotation},
    },
    effect::{Ended, PoolWrite, Record},
    policy::ReplacementMethod,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
        blockers::{
            Holds,
            marks::{PLACEHOLDER_FALLBACK_PERIOD, latest_mark_time},
            pods, pool,
        },
        context::PoolContext,
        drain,
        notice::{Notice, Regarding},
        state::{Change, MarkFailure, PoolState, Transition},
        step::{Action, Bookkeeping, InFlight, OnLanded, Planned, Wait},
        surge::startup,
    },
    stored::{
        encoded::Encoded,
        marks::{MOST, Mark, Marks, Phase},
    },
    view::{BLOCKED, Missing},
};

/// The status of the rotations by Karpenter in one pass, and the writes that track them.
pub(crate) struct Followed {
    /// The NodePool's record of marks as it is after the writes.
    pub marks: Encoded<Marks>,
    /// The status of each rotation that is in progress.
    pub flights: Vec<InFlight>,
    pub bookkeeping: Bookkeeping,
    /// The writes that create placeholders for queued marks. The record must be stored first, or each pass would sweep
    /// the placeholders and create them again.
    pub prelaunch: Vec<Planned>,
}

/// Plans this pass's writes for the rotations by Karpenter that have begun: it removes the marks that must not stay, and then
/// stores their new phases, which `state` has, in the NodePool's record. It adds no mark.
///
/// `has_tainted_nodes` says whether a Node still has noderotation's taint. The record keeps that, so that a later pass
/// removes the taint.
pub(crate) fn follow(context: &PoolContext<'_>, state: &PoolState, has_tainted_nodes: bool) -> Result<Followed, Missing> {
    let prelaunch = prelaunch::plan(context, state)?;
    let marks = Marks { tainted: has_tainted_nodes, ..prelaunch.marks };
    let (taint_warning, tracked) = Missing::both(unlisted_taint(context), track_rotations(context, state, &marks))?;

    let mut bookkeeping = Bookkeeping { writes: unmark_failed_and_unrecorded(context, state), ..Bookkeeping::default() };
    bookkeeping.events.extend(taint_warning);
    let mut flights = Vec::new();
    for (flight, of_flight) in tracked {
        flights.push(flight);
        bookkeeping.append(of_flight);
    }

    let mut record = context.stored.marks.clone();
    if let Some(changed) = changed_record(context, marks) {
        bookkeeping.writes.push(store_record(context, state, changed.clone()));
        record = changed;
    }
    bookkeeping.events.extend(fallback_events(context, state));
    bookkeeping.append(prelaunch.bookkeeping);
    bookkeeping.wait = bookkeeping.wait.and(wait(context, state, &record));
    Ok(Followed { marks: record, flights, bookkeeping, prelaunch: prelaunch.creations })
}

/// Returns the status, writes and Events of each rotation in `marks` that is in flight, unless a placeholder has taken over.
fn track_rotations(context: &PoolContext<'_>, state: &PoolState, marks: &Marks) -> Result<Vec<(InFlight, Bookkeeping)>, Missing> {
    let is_busy = is_karpenter_busy(context, marks);
    let in_flight = marks.claims.iter().filter(|(name, mark)| mark.is_in_flight() && !context.is_anchored(name));
    let existing = in_flight.filter_map(|(name, mark)| Some((context.claim(name)?, mark)));
    Missing::all(existing.map(|(claim, mark)| track_rotation(context, state, claim, mark, is_busy)))
}

/// Returns the writes that remove the marks of attempts that have just failed, and those that the record doesn't list.
fn unmark_failed_and_unrecorded(context: &PoolContext<'_>, state: &PoolState) -> Vec<Planned> {
    let failed = state.transitions.iter().filter_map(|transition| unmark_after_failure(context, transition));
    let unrecorded = context.unrecorded_marks().map(|claim| unmark_with_event(context, claim, None, "the NodePool has no record of it").0);
    failed.chain(unrecorded).collect()
}

/// Returns the record to store for these marks; `None` if the NodePool's annotation can stay as it is.
fn changed_record(context: &PoolContext<'_>, mut marks: Marks) -> Option<Encoded<Marks>> {
    // Karpenter may start while an unrecorded mark is being removed, so that is also listed for one pass.
    for lost in context.unrecorded_marks().take(MOST.saturating_sub(marks.claims.len())) {
        marks.claims.insert(lost.metadata.name.clone(), phase::lost_entry(context, lost));
    }
    // Storing an empty record removes the annotation, even one that can't be parsed.
    if marks == Marks::default() && context.stored.marks.text().is_some() {
        return Some(marks.into());
    }
    context.stored.marks.changed_to(&marks)
}

/// Returns the recorded rotations by Karpenter, and the writes that remove the marks on which it has not acted yet.
pub(crate) fn withdraw(context: &PoolContext<'_>, why: &str) -> (Vec<InFlight>, Vec<Planned>) {
    let in_flight = context.marks.claims.iter().filter(|(name, mark)| mark.is_in_flight() && !context.is_anchored(name));
    let flights = in_flight.filter_map(|(name, mark)| Some(InFlight { waiting_for: why.into(), ..flight_of(context.claim(name)?, mark) }));
    let waiting = context.claims.iter().filter(|claim| claim.is_marked() && !claim.is_leaving());
    (flights.collect(), waiting.map(|claim| unmark_with_event(context, claim, None, why).0).collect())
}

/// Returns when the record of marks next needs attention: at the last time for a mark, at the retry of ignored marks,
/// or for an awaited Event.
fn wait(context: &PoolContext<'_>, state: &PoolState, marks: &Marks) -> Wait {
    if *marks == Marks::default() {
        return Wait::NOTHING;
    }
    let next_try = marks.ignored_at.map(|at| later(at, PLACEHOLDER_FALLBACK_PERIOD)).filter(|at| context.now <= *at);
    let last_mark = if state.blockers.allow(Act::KeepMark) { latest_mark_time(context) } else { None };
    let is_gone = |name: &String| context.claim(name).is_none() && context.view.why_unreadable("NodeClaim", name).is_none();
    let next_look_for_event = marks.claims.keys().any(is_gone).then(|| context.horizon());
    state.wait().and(Wait::until(last_mark)).and(Wait::until(next_try)).and(Wait::poll(next_look_for_event))
}

/// Returns whether Karpenter is launching a replacement or has just started a drain. It often launches one replacement
/// after the other, so other marks must wait meanwhile.
fn is_karpenter_busy(context: &PoolContext<'_>, marks: &Marks) -> bool {
    marks.claims.values().any(|mark| match mark.phase {
        Phase::Drifted => false,
        Phase::Marked => mark.is_prelaunched && context.now - mark.at <= context.settings().ready_timeout,
        Phase::Launching(_) => true,
        Phase::Draining { deleted, .. } => context.now - deleted < SILENCE,
    })
}

/// Returns the write that removes a NodeClaim's mark and records an Event with `why`, together with that Event's
/// message. With `retries`, the NodeClaim also gets that retry count and backs off.
fn unmark_with_event(context: &PoolContext<'_>, claim: &NodeClaim, retries: Option<u32>, why: &str) -> (Planned, String) {
    let name = &claim.metadata.name;
    let message = format!("Removed the mark from NodeClaim {name}: {why}");
    let event = context.notice(Reason::MarkRemoved, message.clone()).on(name);
    (unmark(context, claim, retries).on_landed(event), message)
}

/// Returns the status of one rotation by Karpenter, with the writes and Events for its phase, such as removing its
/// mark. `is_busy` says that Karpenter is working on a replacement, so that waiting marks aren't late.
fn track_rotation(
    context: &PoolContext<'_>,
    state: &PoolState,
    claim: &NodeClaim,
    mark: &Mark,
    is_busy: bool,
) -> Result<(InFlight, Bookkeeping), Missing> {
    let name = &claim.metadata.name;
    let mut bookkeeping = Bookkeeping { wait: Wait::poll(context.horizon()), ..Bookkeeping::default() };
    let mut flight = flight_of(claim, mark);
    flight.waiting_for = match &mark.phase {
        Phase::Draining { attempt, .. } => {
            // A drain caused by expiration has no replacement and ignores windows, so its Pods keep their protection.
            if attempt.is_for_drift() || mark.is_by_placeholder() {
                bookkeeping.writes = drain::unprotect(context, claim)?;
            }
            let watched = drain::watch(context, claim)?;
            flight.drain = watched.drain;
            bookkeeping.events = watched.events;
            bookkeeping.wait = watched.wait;
            watched.waiting_for
        }
        Phase::Launching(_) => {
            // Karpenter finishes its attempt without the mark, but starts no other.
            if claim.is_marked() && (is_late(context, mark) || blocker_of_mark(context, state, claim)?.is_some()) {
                bookkeeping.writes.push(unmark(context, claim, None));
            }
            format!("Karpenter is launching the replacement for NodeClaim {name}")
        }
        Phase::Marked | Phase::Drifted => {
            if let Some(why) = reason_to_unmark(context, state, claim, is_busy)? {
                let (write, message) = unmark_with_event(context, claim, None, &why);
                bookkeeping.writes.push(write);
                message
            } else if !is_busy && is_blocked(context, claim, mark) && !has_lacked_passes(context, mark) {
                let event = blocked_event(context, claim, mark)?;
                bookkeeping.writes.extend(is_late(context, mark).then(|| unmark_after_timeout(context, claim)));
                bookkeeping.events.push(event.clone());
                event.message
            } else {
                format!("NodeClaim {name} is marked and is waiting for Karpenter")
            }
        }
    };
    Ok((flight, bookkeeping))
}

/// Returns what the record says about one rotation by Karpenter.
fn flight_of(claim: &NodeClaim, mark: &Mark) -> InFlight {
    InFlight {
        claim: claim.metadata.name.clone(),
        node: claim.node().map(str::to_owned),
        state: if mark.phase.deleted().is_some() { State::Draining } else { State::Pending },
        since: Some(mark.since()),
        begun: mark.phase.attempt().map(|attempt| attempt.begun),
        by: if mark.is_by_placeholder() { ReplacementMethod::Placeholder } else { ReplacementMethod::Karpenter },
        due: Some(mark.due),
        next: Action::AwaitKarpenter,
        ..InFlight::default()
    }
}

/// Returns why a mark that is still waiting for Karpenter must be removed; `None` if it can stay.
fn reason_to_unmark(context: &PoolContext<'_>, state: &PoolState, claim: &NodeClaim, is_busy: bool) -> Result<Option<String>, Missing> {
    if let Some(blocker) = blocker_of_mark(context, state, claim)? {
        return Ok(Some(blocker.detail.clone()));
    }
    if !context.is_due(&claim.metadata.name) {
        return Ok(Some("it is no longer due".into()));
    }
    let holds = Holds::of(context, claim, Act::KeepMark)?;
    let hold = holds.against_mark().filter(|hold| !(is_busy && pods::is_held_only_by_recovering_pdbs(context, claim, &hold.blocker)));
    Ok(hold.map(|hold| format!("its node is held: {}", hold.blocker.detail)))
}

/// Returns the NodePool's blocker that forbids keeping this NodeClaim marked as drifted; `None` if the mark can stay.
fn blocker_of_mark<'a>(context: &PoolContext<'_>, state: &'a PoolState, claim: &NodeClaim) -> Result<Option<&'a Blocker>, Missing> {
    Ok(state.blockers.against_marks().or(pool::first_blocking(context, claim, state.of_each_node.stopping(Act::KeepMark))?))
}

/// Returns whether the mark has been in its present phase for longer than `readyTimeout`.
fn is_late(context: &PoolContext<'_>, mark: &Mark) -> bool {
    (context.now - mark.since()).abs() > context.settings().ready_timeout
}

/// Returns whether Karpenter has set `Drifted` for this mark, and has had enough time to start replacing the node.
fn is_blocked(context: &PoolContext<'_>, claim: &NodeClaim, mark: &Mark) -> bool {
    let has_looked = (context.now - mark.since()).abs() >= SILENCE;
    claim.is(DRIFTED) && (has_looked || is_late(context, mark))
}

/// Returns whether this mark may only be waiting because noderotation's budget closed by itself during missed passes. It
/// gets one more pass, unless it was already late before them.
fn has_lacked_passes(context: &PoolContext<'_>, mark: &Mark) -> bool {
    let was_in_time = context.missed_passes_since().is_some_and(|last| last - mark.since() <= context.settings().ready_timeout);
    context.settings().drift_in_windows && was_in_time
}

/// Returns the Event that Karpenter has not started on a marked NodeClaim, with Karpenter's own reason if there is one.
fn blocked_event(context: &PoolContext<'_>, claim: &NodeClaim, mark: &Mark) -> Result<Notice, Missing> {
    let name = &claim.metadata.name;
    let event_message =
        context.view.or_default_if_failed(context.view.claim_events(BLOCKED).map(|event_message| event_message.get(&mark.uid)))?;
    let message = format!(
        "Karpenter has not started to replace NodeClaim {name}: {}. Check that its Pods fit on a new node within the NodePool's \
         spec.limits. After readyTimeout, other nodes are replaced first.",
        event_message.map_or("no reason was reported", String::as_str)
    );
    Ok(context.notice(Reason::DisruptionBlocked, message).on(name))
}

/// Returns the write that removes a timed-out mark and puts its NodeClaim into backoff. Nothing was attempted, so the
/// NodePool doesn't pause.
fn unmark_after_timeout(context: &PoolContext<'_>, claim: &NodeClaim) -> Planned {
    let retries = next_retry_count(&claim.metadata);
    unmark_with_event(context, claim, Some(retries), "Karpenter did not start to replace it within readyTimeout").0
}

/// Returns the write that removes the mark and starts the NodeClaim's backoff, if this transition is a failure.
fn unmark_after_failure(context: &PoolContext<'_>, transition: &Transition) -> Option<Planned> {
    let Change::Failed(_) = transition.change else { return None };
    let claim = context.claim(&transition.claim)?;
    Some(unmark(context, claim, Some(retry_count_with_failure(claim, &transition.mark))))
}

/// Returns the NodeClaim's retry count including the failure of `mark`. An interrupted pass may already have stored
/// that count on the NodeClaim, without updating the record of marks.
fn retry_count_with_failure(claim: &NodeClaim, mark: &Mark) -> u32 {
    let is_noted = claim.metadata.stamp(keys::FAILED_AT).time().is_some_and(|failed| failed > mark.since());
    if is_noted { retry_count(&claim.metadata) } else { next_retry_count(&claim.metadata) }
}

/// Returns the single write that stores the record of marks on the NodePool, and counts the rotations that have ended.
fn store_record(context: &PoolContext<'_>, state: &PoolState, to: Encoded<Marks>) -> Planned {
    let outcome = |transition: &Transition| match transition.change {
        Change::Started => None,
        Change::Failed(_) => Some((transition.claim.clone(), Ended::Failure, transition.mark.clone())),
        Change::Ended(ended) => Some((transition.claim.clone(), ended, transition.mark.clone())),
    };
    let outcomes = state.transitions.iter().filter_map(outcome).collect();
    let events = state.transitions.iter().filter_map(|transition| transition_event(context, transition)).collect();
    let record = Record { from: context.stored.marks.clone(), to, outcomes, at: context.now };
    Planned::on_pool(context.pool, PoolWrite::Record(record.into())).on_landed(OnLanded::Events(events))
}

/// Returns the Event that a rotation by Karpenter has started, failed or ended.
fn transition_event(context: &PoolContext<'_>, Transition { claim: name, mark, change }: &Transition) -> Option<Notice> {
    Some(match change {
        Change::Started => {
            let message = format!("Karpenter started to replace NodeClaim {name}; reason: {}", mark.due);
            context.notice(Reason::RotationStarted, message).on(name)
        }
        Change::Failed(failure) => {
            let claim = context.claim(name)?;
            let why = match failure {
                MarkFailure::Aborted => "aborted by a user",
                MarkFailure::Abandoned => {
                    "Karpenter abandoned the replacement. See Karpenter's log for why the new node was not initialized"
                }
                MarkFailure::Restarted => "Karpenter abandoned the replacement and started another one",
            };
            let message = format!("Attempt {} to replace NodeClaim {name} failed: {why}", retry_count_with_failure(claim, mark));
            context.notice_on(claim, Reason::RotationFailed, message)
        }
        Change::Ended(Ended::Success) => {
            let how = if mark.is_by_placeholder() { "its long-running drain has finished" } else { "Karpenter replaced it" };
            let message = format!("NodeClaim {name} was rotated at {}: {how}", to_annotation(context.now));
            context.notice(Reason::RotationCompleted, message).on(name)
        }
        Change::Ended(Ended::Expired) => {
            let message = format!("NodeClaim {name} expired before Karpenter replaced it");
            Notice::new(Reason::RotationExpired, Regarding::gone(name), context.name(), message)
        }
        Change::Ended(Ended::Failure | Ended::Unseen | Ended::Nothing) => {
            let message =
                format!("NodeClaim {name} no longer exists, and there is no evidence that Karpenter replaced it. No outcome is counted.");
            context.notice(Reason::MarkRemoved, message).on(name)
        }
    })
}

/// Returns an Event if the newest node launched since the oldest mark has a taint that the NodePool doesn't list.
/// Karpenter drains the old node even though that taint keeps the Pods out.
fn unlisted_taint(context: &PoolContext<'_>) -> Result<Option<Notice>, Missing> {
    let in_flight = context.marks.claims.values().filter(|mark| mark.is_in_flight_by_karpenter());
    let Some(since) = in_flight.map(|mark| mark.at).min() else { return Ok(None) };
    let nodes = context.claims.iter().filter_map(|claim| Some((claim.metadata.creation_timestamp?, claim.node()?)));
    let newest = nodes.max().filter(|(created, _)| *created >= since);
    startup::unlisted_taint(context, newest.map(|(_, node)| node))
}

/// Returns the Events that explain why placeholders are used instead of marks.
fn fallback_events(context: &PoolContext<'_>, state: &PoolState) -> Vec<Notice> {
    let mut events = Vec::new();
    if let Some(at) = state.marks.ignored_at {
        let message = format!(
            "Karpenter had not set the Drifted condition on a marked NodeClaim by {}, so nodes in this NodePool are now replaced one \
             at a time, using a placeholder. Marking is retried after {}. Check that Karpenter is running. If it never reacts to \
             marks, set surge.by to Placeholder.",
            to_annotation(at),
            format_duration(PLACEHOLDER_FALLBACK_PERIOD)
        );
        events.push(context.notice(Reason::MarkIgnored, message));
    }
    events.extend(state.blockers.0.iter().filter(|blocker| blocker.kind == BlockerKind::BudgetUsedUp).filter_map(Blocker::event));
    events
}
