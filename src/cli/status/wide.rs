//! Renders the tables of `status -o wide`, and the paragraph on passes that both formats share.

use std::fmt::Write;

use noderotation_core::api::{query::QueryResult, state::State, time::Time};

use super::{
    freezes,
    model::{FailedClaim, PoolTotals, RotationStatus, Status},
    rotations::{describe_progress, last_rollouts},
};
use crate::{
    cli::{
        relative_time::{TimeFormatter, relative_to, short_duration},
        screen::{Screen, Styled, Tone, or_dash},
    },
    kube::lease::LastPass,
};

/// Renders the wide output below the headline: rotations in flight, failed NodeClaims, notes, freezes, totals and
/// passes.
pub(super) fn render(status: &Status, screen: Screen, formatter: TimeFormatter) -> String {
    let now = status.now;
    // A narrow terminal only gets relative times.
    let formatter = (!screen.is_narrow()).then_some(formatter);
    let mut text = String::new();
    let headers = ["NODEPOOL", "NODECLAIM", "NODE", "STATE", "SINCE", "ATTEMPT", "TIMEOUT", "DEADLINE", "NEXT", "REASON"];
    let rows = status.in_flight.iter().map(|one| rotation_row(one, now, formatter)).collect();
    text.push_str(&screen.table_or_list(&headers, rows, &["ATTEMPT", "NEXT", "REASON"]));
    for flight in &status.in_flight {
        let line = format!(
            "{} is waiting: {}",
            screen.paint(&flight.pool, Tone::Strong),
            screen.paint(&status.calendar.localize_timestamps(&flight.waiting_for), drain_warning(flight).1)
        );
        let _ = writeln!(text, "{}", screen.wrap(&line, 2));
    }
    if !status.failed.is_empty() {
        let rows = status.failed.iter().map(|one| failed_row(one, now, formatter)).collect();
        let headers = ["NODEPOOL", "FAILED NODECLAIM", "STATE", "ATTEMPTS", "LAST FAILED", "RETRY", "DEADLINE"];
        let _ = write!(text, "\n{}", screen.table_or_list(&headers, rows, &[]));
    }
    let due = status.outcomes.iter().filter(|of| !of.due.is_empty());
    let due =
        due.map(|of| (&of.pool, of.due.iter().map(|(reason, count)| format!("{count} due by {reason}")).collect::<Vec<_>>().join(", ")));
    let held = status.held.iter().map(|held| (&held.pool, held.why.clone()));
    let progress = last_rollouts(status).map(|rollout| (&rollout.pool, describe_progress(rollout, status.calendar).0));
    for (index, (pool, message)) in
        due.chain(progress).chain(held).chain(status.notes.iter().map(|note| (&note.pool, note.message.clone()))).enumerate()
    {
        let line = format!("{}: {}", screen.paint(pool, Tone::Strong), status.calendar.localize_timestamps(&message));
        let _ = writeln!(text, "{}{}", if index == 0 { "\n" } else { "" }, screen.wrap(&line, 2));
    }
    if !status.freezes.is_empty() {
        let _ = write!(text, "\n{}", screen.lines(&freezes::describe(&status.freezes, status.calendar)));
    }
    if !status.outcomes.is_empty() {
        let rows = status.outcomes.iter().map(|one| totals_row(one, now)).collect();
        let headers =
            ["NODEPOOL", "ROTATED", "FAILED", "EXPIRED", "DELETED BY OTHERS", "FALLBACK", "MISSED WINDOWS", "LAST ROTATED", "LAST FAILED"];
        let _ = write!(text, "\n{}", screen.table_or_list(&headers, rows, &["LAST FAILED", "LAST ROTATED"]));
    }
    let _ = writeln!(text, "\n{}", screen.wrap(&describe_passes(status, screen), 0));
    text
}

/// Returns the suffix and tone that flag a rotation's drain as stuck or blocked. The suffix is empty otherwise.
fn drain_warning(flight: &RotationStatus) -> (&'static str, Tone) {
    match (flight.stuck, flight.blocked) {
        (true, _) => (", stuck", Tone::Bad),
        (false, true) => (", blocked", Tone::Warning),
        (false, false) => ("", Tone::Plain),
    }
}

/// Returns the table row for a rotation in flight.
fn rotation_row(flight: &RotationStatus, now: Time, formatter: Option<TimeFormatter>) -> Vec<Styled> {
    let (trouble, tone) = drain_warning(flight);
    let state = if flight.replaced { "replaced" } else { flight.state.name() };
    vec![
        Styled(flight.pool.clone(), Tone::Strong),
        Styled::plain(&flight.claim),
        or_dash(flight.node.as_ref()),
        Styled(format!("{state}{trouble}"), if tone == Tone::Plain { Tone::Good } else { tone }),
        time_cell(flight.since, now, None),
        Styled::plain(flight.attempt),
        time_cell(flight.until, now, formatter),
        time_cell(flight.deadline, now, formatter),
        Styled::plain(flight.next),
        or_dash(flight.reason),
    ]
}

/// Returns the table row for a failed NodeClaim, including when it is retried.
fn failed_row(failed: &FailedClaim, now: Time, formatter: Option<TimeFormatter>) -> Vec<Styled> {
    let again = match (failed.backoff_until, failed.state) {
        (None, State::Failed) => Styled::plain("at the next opportunity"),
        (None, _) => Styled::plain("never"),
        (until, _) => time_cell(until, now, formatter),
    };
    vec![
        Styled(failed.pool.clone(), Tone::Strong),
        Styled::plain(&failed.claim),
        Styled(failed.state.name().into(), Tone::Warning),
        Styled::plain(failed.attempts),
        time_cell(failed.failed_at, now, None),
        again,
        time_cell(failed.deadline, now, formatter),
    ]
}

/// Returns the table row with a NodePool's totals.
fn totals_row(of: &PoolTotals, now: Time) -> Vec<Styled> {
    let bad = |count| Styled::count(count, Tone::Warning);
    vec![
        Styled(of.pool.clone(), Tone::Strong),
        Styled::plain(of.outcomes.success),
        bad(of.outcomes.failure),
        bad(of.nodes_expired),
        bad(of.outcomes.expired),
        bad(of.outcomes.fallback),
        bad(of.window_missed),
        time_cell(of.last_rotation_at, now, None),
        time_cell(of.last_failure_at, now, None),
    ]
}

/// Returns a table cell with a time in the user's zone, or only relative to now if `formatter` is `None`.
fn time_cell(time: Option<Time>, now: Time, formatter: Option<TimeFormatter>) -> Styled {
    or_dash(time.map(|time| formatter.map_or_else(|| relative_to(time, now), |formatter| formatter.local_time(time))))
}

/// Describes whether a pass is running, how the last one ended, and whether the next one is overdue.
pub(super) fn describe_passes(status: &Status, screen: Screen) -> String {
    let (passes, ago) = (&status.passes, |time| relative_to(time, status.now));
    let mut sentences = Vec::new();
    let ended = passes.last.as_ref().and_then(LastPass::ended).or(passes.released_at).map(ago);
    match &passes.holder {
        Some(holder) => {
            let since = passes.since.map(|since| format!(", started {}", ago(since))).unwrap_or_default();
            sentences.push(format!("A pass is running: {holder}{since}."));
        }
        None if passes.trouble.is_none() && ended.is_none() => sentences.push("No pass is running right now.".into()),
        None => {}
    }
    match (&passes.last, ended) {
        (Some(last), ended) if last.exit_code != 0 => {
            sentences.push(screen.paint(&describe_failed_pass(last, &ended.unwrap_or_default()), Tone::Bad));
        }
        (_, Some(ended)) if passes.holder.is_none() => sentences.push(format!("The last pass ended {ended}.")),
        _ => {}
    }
    if let Some(LastPass { events_refused, late, pause_while, .. }) = &passes.last {
        // Other results are among the notes of their pools.
        if !pause_while.is_empty() && pause_while.values().all(|result| *result == QueryResult::Empty) {
            sentences.push("Its pauseWhile queries returned no series.".into());
        }
        sentences.extend(events_refused.iter().map(|why| screen.paint(&format!("Passes can't write Events: {why}."), Tone::Bad)));
        sentences.extend(late.iter().map(|late| screen.paint(&format!("{late}."), Tone::Warning)));
    }
    if let Some(trouble) = &passes.trouble {
        let renewed = passes.renewed.map(|renewed| format!(" (started {})", ago(renewed))).unwrap_or_default();
        let mut rest = trouble.chars();
        let first: String = rest.next().into_iter().flat_map(char::to_uppercase).collect();
        sentences.push(screen.paint(&format!("{first}{}{renewed}.", rest.as_str()), Tone::Warning));
    }
    if passes.overdue_since.is_some() {
        let question = format!("A pass should start every {}: check the CronJob and the logs of its Pods.", short_duration(status.cadence));
        sentences.push(screen.paint(&question, Tone::Bad));
        if !status.in_flight.is_empty() {
            sentences.push("If they are Pending, a rotation may have cordoned their only node: run `noderotation run` here.".into());
        }
    }
    sentences.join(" ")
}

/// Describes a failed pass: its NodePools, exit code and cause. `ended` is its formatted end time.
fn describe_failed_pass(last: &LastPass, ended: &str) -> String {
    let on = if last.failed.is_empty() { String::new() } else { format!(" on {}", last.failed.join(", ")) };
    let why = if last.why.is_empty() { String::new() } else { format!(": {}", last.why) };
    format!("The last pass failed{on} {ended} (exit code {}){why}. See the logs of its Pod.", last.exit_code)
}
