//! Renders the default output of `status`: problems and freezes first, then what is in progress, then the past.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use super::{
    freezes,
    history::{PoolHistory, Progress},
    model::{RotationStatus, Status},
    note::Note,
    wide,
};
use crate::{
    api::{
        history::{Gap, RolloutKind},
        last_failure::LastFailure,
        safe_text::first_of,
        state::State,
        time::Time,
    },
    cli::{
        calendar::Calendar,
        outcomes::{self, PoolOutcomes},
        screen::{Screen, Styled, Tone, counted},
    },
    policy::ReplacementMethod,
    rotation::step::Action,
};

/// How long finished restarts, finished drift replacements and missed passes are shown.
const RECENT: TimeDelta = TimeDelta::days(7);
/// The maximum number of lines of one kind, and of NodePools in a sentence.
const NAMED: usize = 10;

/// Renders the whole default screen of `status`.
pub fn render(status: &Status, screen: Screen) -> String {
    let mut text = headline(status, screen);
    // A long freeze is among the problems.
    text += &screen.lines(&freezes::describe(status.freezes.iter().filter(|frozen| !frozen.is_long(status.now)), status.calendar));
    let table = |rows: Vec<(&str, Styled)>| {
        let rows = rows.into_iter().map(|(pool, sentence)| vec![Styled(pool.into(), Tone::Strong), sentence]).collect();
        Screen { headers: false, ..screen }.table_or_list(&["", ""], rows, &[])
    };
    let passes = Some(wide::describe_passes(status, screen)).filter(|_| !status.passes.need_action());
    let passes = passes.map(|passes| screen.wrap(&passes, 0) + "\n").unwrap_or_default();
    for part in [table(present_rows(status)), table(past_rows(status)), screen.lines(&describe_history(status)), passes] {
        if !part.is_empty() {
            text += &format!("\n{part}");
        }
    }
    text
}

/// Returns a sentence for each problem that needs action, the most serious first.
pub fn describe_problems(status: &Status, screen: Screen) -> Vec<String> {
    let of_passes = status.passes.need_action().then(|| wide::describe_passes(status, Screen { color: false, ..screen }));
    status
        .needs_you
        .iter()
        .filter(|note| !note.is_hidden(&status.entries))
        .map(|note| describe_note(status, note))
        .chain(of_passes)
        .collect()
}

/// Returns the message of a note for the screen, after the name of its NodePool.
pub fn describe_note(status: &Status, note: &Note) -> String {
    match note.pool.as_str() {
        "" => status.localize_message(&note.message),
        pool => format!("{pool}: {}", status.localize_message(&note.message)),
    }
}

/// Renders the first lines of the screen: the problems that need action, and the number of rotations in flight.
pub fn headline(status: &Status, screen: Screen) -> String {
    let calendar = status.calendar;
    let mut needs = describe_problems(status, screen);
    if let more @ 1.. = needs.len().saturating_sub(NAMED + usize::from(status.passes.need_action())) {
        needs.splice(NAMED..NAMED + more, [format!("{more} more problems. Use -o json to list all.")]);
    }
    let mut lines: Vec<Styled> = needs.into_iter().map(|need| Styled(format!("Action needed: {need}"), Tone::Bad)).collect();
    let warnings = status.warnings.iter().filter(|note| !note.is_hidden(&status.entries)).take(NAMED);
    lines.extend(warnings.map(|note| Styled(format!("Warning: {}", describe_note(status, note)), Tone::Warning)));
    let flights = match status.in_flight.len() {
        0 => "No rotation is".into(),
        count => counted(count, "rotation is", "rotations are"),
    };
    let calm = if lines.is_empty() { "No action needed. " } else { "" };
    let place = status.context.as_ref().map(|context| format!(" in {context}")).unwrap_or_default();
    lines.push(Styled::plain(format!("{calm}{flights} in flight{place} as of {}.", calendar.date_time_with_zone(status.now))));
    screen.lines(&lines)
}

/// Returns (NodePool, sentence) rows for rotations in flight, unfinished restarts and drift, and notes, sorted by NodePool.
fn present_rows(status: &Status) -> Vec<(&str, Styled)> {
    let calendar = status.calendar;
    let mut rows = Vec::new();
    for of_pool in status.in_flight.chunk_by(|one, other| one.pool == other.pool) {
        rows.extend(of_pool.iter().take(NAMED).map(|one| (one.pool.as_str(), describe_rotation(one, status))));
        rows.extend(of_pool.get(NAMED).map(|one| (one.pool.as_str(), Styled::plain(format!("and {} more", of_pool.len() - NAMED)))));
    }
    let unfinished = Vec::from_iter(last_rollouts(status).filter(|rollout| rollout.ended_at.is_none()));
    rows.extend(unfinished.iter().map(|one| (one.pool.as_str(), describe_progress(one, calendar))));
    let notes = status.notes.iter().filter(|note| !note.reason.needs_action() && !note.is_hidden(&status.entries));
    rows.extend(notes.map(|note| (note.pool.as_str(), Styled::plain(status.localize_message(&note.message)))));
    rows.sort_by_key(|(pool, _)| *pool);
    rows
}

/// Returns (NodePool, sentence) rows for failed attempts, and for restarts and drift that have ended, sorted by NodePool.
fn past_rows(status: &Status) -> Vec<(&str, Styled)> {
    let calendar = status.calendar;
    let mut rows = Vec::new();
    for failed in status.failed.iter().filter(|failed| failed.state == State::Failed && failed.attempts > 0).take(NAMED) {
        let again =
            failed.backoff_until.map(|until| format!(", and is not retried before {}", calendar.date_time(until))).unwrap_or_default();
        let attempts = counted(failed.attempts as usize, "failed attempt", "failed attempts");
        let node = status.nodes.get(&failed.claim).unwrap_or(&failed.claim);
        rows.push((failed.pool.as_str(), Styled(format!("{node} has {attempts}{again}"), Tone::Warning)));
    }
    for totals in &status.outcomes {
        let failure = totals.last_failure.as_ref().and_then(|failure| describe_last_failure(status, &totals.pool, failure));
        rows.extend(failure.map(|sentence| (totals.pool.as_str(), sentence)));
    }
    let is_recent = |rollout: &&Progress| rollout.ended_at.is_some_and(|at| status.now - at < RECENT);
    rows.extend(last_rollouts(status).filter(is_recent).map(|one| (one.pool.as_str(), describe_progress(one, calendar))));
    rows.sort_by_key(|(pool, _)| *pool);
    rows
}

/// Returns the last restart and the last drift replacement of each NodePool.
fn last_rollouts(status: &Status) -> impl Iterator<Item = &Progress> {
    BTreeMap::from_iter(status.rollouts.iter().map(|one| ((&one.pool, one.kind == RolloutKind::Drift), one))).into_values()
}

/// Describes why the NodePool's last attempt failed. Returns `None` if the NodeClaim is no longer listed as failed, and
/// the failure is from before the last window.
fn describe_last_failure(status: &Status, pool: &str, failure: &LastFailure) -> Option<Styled> {
    let past = status.history.iter().find(|past| past.pool == pool);
    let tallies = past.into_iter().flat_map(|past| past.windows.last().map(|window| &window.tally).into_iter().chain([&past.current]));
    let is_counted = tallies.flat_map(|tally| &tally.failed.claims).any(|claim| *claim == failure.claim);
    let is_waiting = status.failed.iter().any(|failed| failed.claim == failure.claim);
    let node = status.nodes.get(&failure.claim).unwrap_or(&failure.claim);
    let sentence =
        format!("The attempt on {node} failed on {}: {}", status.calendar.date_time(failure.at), status.localize_message(&failure.why));
    (is_counted || is_waiting).then_some(Styled(sentence, Tone::Warning))
}

/// Describes the progress or the end of a NodePool restart or drift replacement.
fn describe_progress(rollout: &Progress, calendar: Calendar) -> Styled {
    let Progress { nodes, done, under_way, without_day, .. } = *rollout;
    let since = calendar.date_time(rollout.since);
    let kind = match rollout.kind {
        RolloutKind::Restart => "Restart",
        RolloutKind::Drift => "Drift",
    };
    let done_of = format!("{done} of {}", counted(nodes, "node", "nodes"));
    if let Some(ended) = rollout.ended_at {
        let end = if done < nodes { "canceled" } else { "done" };
        return Styled::plain(format!("{kind} from {since}: {end} on {}, {done_of}", calendar.date_time(ended)));
    }
    let end = match rollout.expected_end {
        Some(end) => format!(", expected to finish around {}", calendar.date_time(end)),
        None if without_day > 0 => format!(", {without_day} not scheduled (run `noderotation nodes {}` to see why)", rollout.pool),
        None => String::new(),
    };
    Styled::plain(format!("{kind} since {since}: {done_of} done, {under_way} in progress{end}"))
}

/// Describes a rotation in flight: its node, its state, and what it is waiting for.
fn describe_rotation(flight: &RotationStatus, status: &Status) -> Styled {
    let calendar = status.calendar;
    let is_held = status.held.iter().any(|held| held.claim == flight.claim);
    let name = flight.node.as_ref().unwrap_or(&flight.claim);
    if flight.replaced {
        return Styled(format!("{name} was replaced"), Tone::Good);
    }
    let since = flight.since.map(|since| format!(" since {}", calendar.date_time(since))).unwrap_or_default();
    let state = match flight.state {
        State::None | State::Pending if is_held || (flight.gate.is_some() && flight.by == ReplacementMethod::Placeholder) => {
            "has been cordoned"
        }
        State::None | State::Pending if flight.next == Action::Drain => "has been cordoned",
        State::None | State::Pending => "has been waiting for its replacement",
        State::Draining => "has been draining",
        State::Failed => "has been rolling back",
        State::Expired => "has been terminating (deleted outside noderotation)",
    };
    let is_draining = flight.state == State::Draining && flight.is_deleting;
    // What blocks a drain is among the problems.
    let is_explained = is_draining || status.needs_you.iter().any(|need| need.is_awaited && need.claim == flight.claim);
    let why = if is_explained { String::new() } else { format!(": {}", status.localize_message(&flight.waiting_for)) };
    Styled::plain(format!("{name} {state}{since}{why}"))
}

/// Describes the outcomes of each NodePool's last window, the outcomes since then, and recent missed passes.
fn describe_history(status: &Status) -> Vec<Styled> {
    let calendar = status.calendar;
    let mut last: BTreeMap<(Time, Time), Vec<PoolOutcomes<'_>>> = BTreeMap::new();
    for PoolHistory { pool, windows, .. } in &status.history {
        let Some(window) = windows.last() else { continue };
        last.entry((window.opens_at, window.closes_at)).or_default().push(PoolOutcomes { pool, tally: &window.tally, held: window.held });
    }
    let mut lines = Vec::new();
    for ((opens, closes), pools) in &last {
        let names =
            if last.len() > 1 { format!(" of {}", first_of(pools.iter().map(|of| of.pool), NAMED, [", "; 2])) } else { String::new() };
        let mut windows = status.history.iter().filter_map(|past| past.windows.last());
        let once = if windows.any(|window| window.once && window.closes_at == *closes) { " (one-off)" } else { "" };
        let lead = format!("Last window{names}{once}, {}", calendar.time_range(*opens, *closes));
        lines.push(describe_outcomes(&lead, pools, calendar).unwrap_or(Styled::plain(format!("{lead}: no node was replaced."))));
    }
    let since: Vec<PoolOutcomes<'_>> =
        status.history.iter().map(|past| PoolOutcomes { pool: &past.pool, tally: &past.current, held: 0 }).collect();
    lines.extend(describe_outcomes(if last.is_empty() { "So far" } else { "Since then" }, &since, calendar));
    let gaps = status.history.iter().flat_map(|past| &past.gaps).filter(|gap| status.now - gap.to < RECENT);
    let gaps: Vec<&Gap> = BTreeSet::from_iter(gaps).into_iter().rev().collect();
    if !gaps.is_empty() {
        let gaps = first_of(gaps.iter().map(|gap| calendar.time_range(gap.from, gap.to)), 3, ["; "; 2]);
        lines.push(Styled(format!("Missed passes: {gaps}."), Tone::Warning));
    }
    lines
}

/// Returns a line with `lead` and the NodePools' outcomes, highlighted after any harm. Returns `None` if nothing
/// happened.
fn describe_outcomes(lead: &str, pools: &[PoolOutcomes<'_>], calendar: Calendar) -> Option<Styled> {
    let message = outcomes::summarize(pools)?;
    Some(match pools.iter().flat_map(|of| outcomes::expired_nodes(of.tally)).filter_map(|nodes| nodes.last).max() {
        Some(at) => Styled(format!("{lead}: {message}. The last expiration was on {}.", calendar.date_time(at)), Tone::Bad),
        None if pools.iter().any(|of| of.tally.halted || !of.tally.broken.is_empty()) => {
            Styled(format!("{lead}: {message}."), Tone::Warning)
        }
        None => Styled::plain(format!("{lead}: {message}.")),
    })
}
