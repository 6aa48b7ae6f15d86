//! Renders the default output of `status`: problems and freezes first, then what is in progress, then the past.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use super::{
    freezes::{self, FrozenPool},
    history::{PoolHistory, Progress},
    incidents::Level,
    model::Status,
    note::Note,
    rotations::{describe_progress, describe_rotation, last_rollouts},
    wide,
};
use crate::{
    api::{
        history::{Gap, Tally},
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
    rotation::report::problems::Kind,
};

/// How long finished restarts, finished drift replacements and missed passes are shown.
const RECENT: TimeDelta = TimeDelta::days(7);
/// The maximum number of lines of one kind, and of NodePools in a sentence.
const NAMED: usize = 10;

/// Renders the whole default screen of `status`.
pub fn render(status: &Status, screen: Screen) -> String {
    let mut text = headline(status, screen);
    // A long freeze is among the problems, unless an outage hides it.
    let is_listed = |frozen: &FrozenPool| frozen.is_long(status.now) && (frozen.freeze.all || !has_outage(status, &frozen.pool));
    text += &screen.lines(&freezes::describe(status.freezes.iter().filter(|frozen| !is_listed(frozen)), status.calendar));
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

/// Returns a sentence for each cause that needs action, the most serious first.
pub fn describe_problems(status: &Status, screen: Screen) -> Vec<String> {
    let mut sentences = describe_incidents(status, Level::ActionNeeded);
    sentences.extend(describe_shown(status, &status.needs_you));
    sentences.extend(describe_failing_passes(status, screen));
    sentences
}

/// Returns a sentence for each cause of a warning.
pub fn describe_warnings(status: &Status) -> Vec<String> {
    [describe_incidents(status, Level::Warning), describe_shown(status, &status.warnings)].concat()
}

fn describe_incidents(status: &Status, level: Level) -> Vec<String> {
    let summaries = status.incidents.iter().filter(|summary| summary.level == level);
    summaries.map(|summary| status.calendar.without_today(&status.localize_message(&summary.message))).collect()
}

fn describe_shown(status: &Status, notes: &[Note]) -> Vec<String> {
    notes.iter().filter(|note| status.shows(note)).map(|note| describe_note(status, note)).collect()
}

fn describe_failing_passes(status: &Status, screen: Screen) -> Option<String> {
    status.passes.need_action().then(|| wide::describe_passes(status, Screen { color: false, ..screen }))
}

/// Returns the message of a note for the screen, after the name of its NodePool.
fn describe_note(status: &Status, note: &Note) -> String {
    match note.pool.as_str() {
        "" => status.localize_message(&note.message),
        pool => format!("{pool}: {}", status.localize_message(&note.message)),
    }
}

/// Renders the first lines of the default screen: what is down, the other problems, and the number of rotations in flight.
fn headline(status: &Status, screen: Screen) -> String {
    let lines = [
        action_lines(describe_incidents(status, Level::ActionNeeded)),
        warning_lines(describe_incidents(status, Level::Warning)),
        action_lines(describe_shown(status, &status.needs_you)),
        action_lines(Vec::from_iter(describe_failing_passes(status, screen))),
        warning_lines(describe_shown(status, &status.warnings)),
    ];
    finish_headline(status, screen, lines.concat())
}

/// Renders the first lines of `-o wide`, which has the entries behind each summary.
pub fn full_headline(status: &Status, screen: Screen) -> String {
    let describe =
        |notes: &[Note]| notes.iter().filter(|note| !note.is_hidden(&status.entries)).map(|note| describe_note(status, note)).collect();
    let lines = [
        action_lines(describe(&status.needs_you)),
        action_lines(Vec::from_iter(describe_failing_passes(status, screen))),
        warning_lines(describe(&status.warnings)),
    ];
    finish_headline(status, screen, lines.concat())
}

fn action_lines(mut needs: Vec<String>) -> Vec<Styled> {
    if let more @ 1.. = needs.len().saturating_sub(NAMED) {
        needs.splice(NAMED.., [format!("{more} more problems. Use -o json to list all.")]);
    }
    needs.into_iter().map(|need| Styled(format!("Action needed: {need}"), Tone::Bad)).collect()
}

fn warning_lines(warnings: Vec<String>) -> Vec<Styled> {
    warnings.into_iter().take(NAMED).map(|warning| Styled(format!("Warning: {warning}"), Tone::Warning)).collect()
}

/// Renders these lines, the repaired NodePools, and the number of rotations in flight.
fn finish_headline(status: &Status, screen: Screen, mut lines: Vec<Styled>) -> String {
    let flights = match status.in_flight.len() {
        0 => "No rotation is".into(),
        count => counted(count, "rotation is", "rotations are"),
    };
    let place = status.context.as_ref().map(|context| format!(" in {context}")).unwrap_or_default();
    let mut rest = describe_incidents(status, Level::Repaired);
    rest.push(format!("{flights} in flight{place} as of {}.", status.calendar.date_time_with_zone(status.now)));
    if lines.is_empty() {
        rest[0].insert_str(0, "No action needed. ");
    }
    lines.extend(rest.into_iter().map(Styled::plain));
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
    let unfinished = last_rollouts(status).filter(|rollout| rollout.ended_at.is_none() && !has_outage(status, &rollout.pool));
    rows.extend(unfinished.map(|one| (one.pool.as_str(), describe_progress(one, calendar))));
    let notes = status.notes.iter().filter(|note| !note.reason.needs_action() && status.shows(note));
    for note in notes {
        let message = status.localize_message(&note.message);
        rows.push((&note.pool, Styled::plain(if note.reason == Kind::NextNode { calendar.without_today(&message) } else { message })));
    }
    rows.sort_by_key(|(pool, _)| *pool);
    rows
}

/// Returns (NodePool, sentence) rows for failed attempts, and for restarts and drift that have ended, sorted by NodePool.
fn past_rows(status: &Status) -> Vec<(&str, Styled)> {
    let calendar = status.calendar;
    let mut rows = Vec::new();
    let is_in_headline = |claim: &str| status.warnings.iter().any(|note| note.reason == Kind::RolloutFailed && note.claim == claim);
    let failed = status.failed.iter().filter(|failed| failed.state == State::Failed && failed.attempts > 0);
    for failed in failed.filter(|failed| !is_in_headline(&failed.claim)).take(NAMED) {
        let again =
            failed.backoff_until.map(|until| format!(", and is not retried before {}", calendar.date_time(until))).unwrap_or_default();
        let attempts = counted(failed.attempts as usize, "failed attempt", "failed attempts");
        let node = status.nodes.get(&failed.claim).unwrap_or(&failed.claim);
        rows.push((failed.pool.as_str(), Styled(format!("{node} has {attempts}{again}"), Tone::Warning)));
    }
    for totals in &status.outcomes {
        let failure = totals.last_failure.as_ref().filter(|failure| !is_in_headline(&failure.claim));
        let failure = failure.and_then(|failure| describe_last_failure(status, &totals.pool, failure));
        rows.extend(failure.map(|sentence| (totals.pool.as_str(), sentence)));
    }
    let is_recent = |rollout: &&Progress| rollout.ended_at.is_some_and(|at| status.now - at < RECENT);
    rows.extend(last_rollouts(status).filter(is_recent).map(|one| (one.pool.as_str(), describe_progress(one, calendar))));
    rows.sort_by_key(|(pool, _)| *pool);
    rows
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
        let names = if pools.len() < status.history.len() {
            format!(" of {}", first_of(pools.iter().map(|of| of.pool), NAMED, [", "; 2]))
        } else {
            String::new()
        };
        let mut windows = status.history.iter().filter_map(|past| past.windows.last());
        let once = if windows.any(|window| window.once && window.closes_at == *closes) { " (one-off)" } else { "" };
        let lead = format!("Last window{names}{once}, {}", calendar.time_range(*opens, *closes));
        lines.push(describe_outcomes(&lead, pools, calendar).unwrap_or(Styled::plain(format!("{lead}: no node was replaced."))));
    }
    // A NodePool records its window only when its last rotation has ended.
    let (with_window, without): (Vec<_>, Vec<_>) = status.history.iter().partition(|past| !past.windows.is_empty());
    for (lead, histories) in [("Since then", with_window), ("So far", without)] {
        let current = Vec::from_iter(histories.into_iter().map(|past| (&past.pool, current_outcomes(status, past))));
        let outcomes = Vec::from_iter(current.iter().map(|(pool, tally)| PoolOutcomes { pool, tally, held: 0 }));
        lines.extend(describe_outcomes(lead, &outcomes, calendar));
    }
    let gaps = status.history.iter().flat_map(|past| &past.gaps).filter(|gap| status.now - gap.to < RECENT);
    let gaps: Vec<&Gap> = BTreeSet::from_iter(gaps).into_iter().rev().collect();
    if !gaps.is_empty() {
        let gaps = first_of(gaps.iter().map(|gap| calendar.time_range(gap.from, gap.to)), 3, ["; "; 2]);
        lines.push(Styled(format!("Missed passes: {gaps}."), Tone::Warning));
    }
    lines
}

/// Returns the outcomes since the last window, without the harm that the first lines already show.
fn current_outcomes(status: &Status, past: &PoolHistory) -> Tally {
    if has_outage(status, &past.pool) { Tally { halted: false, broken: Vec::new(), ..past.current.clone() } } else { past.current.clone() }
}

fn has_outage(status: &Status, pool: &str) -> bool {
    status.incidents.iter().flat_map(|summary| &summary.entries).any(|entry| entry.reason == Kind::Outage && entry.pool == pool)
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
