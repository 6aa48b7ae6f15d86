//! Renders the default output of `status`: problems and freezes first, then what is in progress, then the past.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        safe_text::{first_of, list_first},
        time::Time,
    },
    rotation::{report::problems::Kind, without_advice},
    stored::history::{Gap, Tally},
};

use super::{
    failed_attempts, freezes,
    freezes::FrozenPool,
    history::{PoolHistory, Progress},
    incidents::Level,
    model::Status,
    note::Note,
    rotations::{describe_progress, describe_rotation, last_rollouts},
    wide,
};
use crate::cli::{
    calendar::Calendar,
    outcomes,
    outcomes::PoolOutcomes,
    screen::{Screen, Styled, Tone, counted},
};

/// How long finished restarts, finished drift replacements and missed passes are shown.
const RECENT: TimeDelta = TimeDelta::days(7);
/// The maximum number of lines of one kind, and of NodePools in a sentence.
const NAMED: usize = 10;
const RUNBOOK: &str = "docs/runbook.md";
/// The maximum number of a NodePool's problems of one kind. Further ones are counted.
const SIMILAR: usize = 3;

/// Renders the whole default screen of `status`.
pub(super) fn render(status: &Status, screen: Screen) -> String {
    let mut text = headline(status, screen);
    // A long freeze is among the problems, unless an outage hides it.
    let is_listed = |frozen: &FrozenPool| frozen.is_long(status.now) && (frozen.freeze.all || !has_outage(status, &frozen.pool));
    text += &screen.lines(&freezes::describe(status.freezes.iter().filter(|frozen| !is_listed(frozen)), status.calendar));
    let has_problem = has_problem(status, screen);
    let table = |rows: Vec<(&str, Styled)>| {
        let shown = |Styled(text, tone)| Styled(if has_problem { text } else { without_advice(&text) }, tone);
        let rows = rows.into_iter().map(|(pool, sentence)| vec![Styled(pool.into(), Tone::Strong), shown(sentence)]).collect();
        Screen { headers: false, ..screen }.table_or_list(&["", ""], rows, &[])
    };
    let passes = if status.passes.need_action() { String::new() } else { screen.wrap(&wide::describe_passes(status, screen), 0) + "\n" };
    let mut past = [failed_attempts::node_rows(status), failed_attempts::cause_rows(status), ended_rows(status)].concat();
    past.sort_by_key(|(pool, _)| *pool);
    let parts = [table(present_rows(status)), table(past), screen.lines(&describe_history(status)), passes];
    let rest = String::from_iter(parts.iter().filter(|part| !part.is_empty()).map(|part| format!("\n{part}")));
    // The message of a node that keeps failing has its own link.
    if !text.contains(RUNBOOK) && !rest.contains(RUNBOOK) {
        text.extend(alert_of_failure(status).map(|alert| format!("See {RUNBOOK}#{}\n", alert.to_lowercase())));
    }
    text + &rest
}

/// Returns the alert of the most serious failure, if the screen asks for action. Its section of the runbook has the steps.
fn alert_of_failure(status: &Status) -> Option<String> {
    let has_stuck_drain = status.needs_you.iter().any(|note| note.reason == Kind::DrainStuck);
    if let Some(outage) = status.needs_you.iter().find(|note| note.reason.is_outage()) {
        outage.reason.alert()
    } else if has_stuck_drain {
        Kind::DrainStuck.alert()
    } else if status.passes.last.as_ref().is_some_and(|last| last.exit_code != 0) {
        Kind::Unjudged.alert()
    } else if !status.needs_you.is_empty() && status.failed.iter().any(|failed| failed.attempts > 0) {
        Some("NoderotationRotationFailed".into())
    } else {
        None
    }
}

/// Whether the first lines show a problem or a warning, instead of "No action needed".
fn has_problem(status: &Status, screen: Screen) -> bool {
    !describe_problems(status, screen).is_empty() || !describe_warnings(status).is_empty()
}

/// Returns a sentence for each cause that needs action, the most serious first.
pub(super) fn describe_problems(status: &Status, screen: Screen) -> Vec<String> {
    let mut sentences = describe_incidents(status, Level::ActionNeeded);
    sentences.extend(describe_shown(status, &status.needs_you));
    sentences.extend(describe_failing_passes(status, screen));
    sentences
}

/// Returns a sentence for each cause of a warning.
pub(super) fn describe_warnings(status: &Status) -> Vec<String> {
    [describe_incidents(status, Level::Warning), describe_shown(status, &status.warnings)].concat()
}

fn describe_incidents(status: &Status, level: Level) -> Vec<String> {
    let summaries = status.incidents.iter().filter(|summary| summary.level == level);
    summaries.map(|summary| status.calendar.without_today(&status.localize_message(&summary.message))).collect()
}

fn describe_shown(status: &Status, notes: &[Note]) -> Vec<String> {
    notes.iter().filter(|note| status.shows(note)).map(|note| describe_note(status, note)).collect()
}

/// The same with only the first few of each NodePool's notes of one kind.
fn describe_first_of_each_kind(status: &Status, notes: &[Note]) -> Vec<String> {
    let shown = Vec::from_iter(notes.iter().filter(|note| status.shows(note)));
    let describe = |similar: &[&Note]| {
        let more = (similar.len() > SIMILAR)
            .then(|| format!("{}: {} more of this kind. Use -o wide to list more.", similar[0].pool, similar.len() - SIMILAR));
        Vec::from_iter(similar.iter().take(SIMILAR).map(|note| describe_note(status, note)).chain(more))
    };
    shown.chunk_by(|one, other| one.pool == other.pool && one.reason == other.reason).flat_map(describe).collect()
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
        action_lines(describe_first_of_each_kind(status, &status.needs_you)),
        action_lines(Vec::from_iter(describe_failing_passes(status, screen))),
        warning_lines(describe_first_of_each_kind(status, &status.warnings)),
    ];
    finish_headline(status, screen, lines.concat())
}

/// Renders the first lines of `-o wide`, which has the entries behind each summary.
pub(super) fn full_headline(status: &Status, screen: Screen) -> String {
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

/// Returns (NodePool, sentence) rows for restarts and drift that have recently ended.
fn ended_rows(status: &Status) -> Vec<(&str, Styled)> {
    let is_recent = |rollout: &&Progress| rollout.ended_at.is_some_and(|at| status.now - at < RECENT);
    last_rollouts(status).filter(is_recent).map(|one| (one.pool.as_str(), describe_progress(one, status.calendar))).collect()
}

/// Describes the outcomes of each NodePool's last window, the outcomes since then, and recent missed passes.
pub(super) fn describe_history(status: &Status) -> Vec<Styled> {
    let calendar = status.calendar;
    let mut last: BTreeMap<(Time, Time), Vec<PoolOutcomes<'_>>> = BTreeMap::new();
    for PoolHistory { pool, windows, .. } in &status.history {
        let Some(window) = windows.last() else { continue };
        last.entry((window.opens_at, window.closes_at)).or_default().push(PoolOutcomes { pool, tally: &window.tally, held: window.held });
    }
    let mut lines = Vec::new();
    for ((opens, closes), pools) in &last {
        let of_pools = if pools.len() < status.history.len() {
            format!(" of {}", list_first(pools.iter().map(|of| of.pool), NAMED))
        } else {
            String::new()
        };
        let mut windows = status.history.iter().filter_map(|past| past.windows.last());
        let once = if windows.any(|window| window.once && window.closes_at == *closes) { " (one-off)" } else { "" };
        let lead = format!("Last window{of_pools}{once}, {}", calendar.time_range(*opens, *closes));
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
