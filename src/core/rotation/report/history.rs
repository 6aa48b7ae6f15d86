//! Updates the history of a NodePool with closed windows, expirations, rollouts, drained nodes and missed passes. The
//! outcome of a rotation is added elsewhere, by the write that counts it. An idle pass changes nothing.

use std::collections::BTreeSet;

use chrono::{Days, NaiveTime, SubsecRound};

use crate::{
    api::{
        events::Reason,
        keys,
        time::{Time, later},
    },
    candidates::Bucket,
    effect::{Effect, PoolWrite},
    rotation::{
        blocker::Blocker,
        blockers::overrides,
        context::{PoolContext, Recording},
        notice::Notice,
        report::{force, unsolved},
        state::PoolState,
        step::{Entry, Intent, Planned},
    },
    schedule::window::Occurrence,
    stored::history::{Gap, History, KEPT, Unsolved, Window, stored},
    view::Missing,
};

pub mod digest;
mod expiries;
mod nodes;
pub mod rollouts;

/// The size limit for the names of held nodes.
const HELD_BYTES: usize = 6 * 1024;

/// Returns the history after this pass and its write, or `None` if no history is kept. `skipped` are the blockers of the
/// skipped candidates, `intents` the next steps of the rotations, and `notices` their Events.
pub(crate) fn next_entry<'a>(
    context: &PoolContext<'_>,
    state: &PoolState,
    skipped: &[Blocker],
    intents: &[&Intent],
    notices: impl Iterator<Item = &'a Notice>,
) -> Result<Option<Box<Entry>>, Missing> {
    let Some((Recording { last_look }, policy)) = context.config.history.zip(context.policy) else { return Ok(None) };
    let policy = policy.version();
    let now = context.now.trunc_subsecs(0);
    let before = context.records.history_of(context.pool);
    let mut history = before.cloned().unwrap_or_default();
    // Another version of the policy may have windows in the past that never opened.
    if history.policy != policy || history.since > context.horizon() {
        history.policy = policy;
        history.since = now;
    }
    let were_passes_missed = |last: &Time| now - *last > context.config.longest_pause();
    if let Some(from) = last_look.filter(were_passes_missed).filter(|_| before.is_some()) {
        history.gaps.retain(|gap| gap.from != from);
        history.gaps.push(Gap { from, to: now });
    }
    history.nodes_since.get_or_insert(now);
    let mut events = expiries::count_expirations(context, &mut history, last_look.filter(|last| !were_passes_missed(last)));
    let expired = stored(events.len());
    let of_force = force::count(context, &mut history.forced)?;
    let forced = stored(of_force.len());
    of_force.iter().for_each(|event| history.current.forced.add(&event.subject, now));
    events.extend(of_force);
    let notices = Vec::from_iter(notices);
    let was_unsolved = context.records.unsolved_of(context.pool);
    let mut unsolved = state.unsolved.clone();
    unsolved::add_found(context, &mut unsolved, &notices, skipped);
    history.held.retain(|claim| unsolved.is_blocked(claim) || !was_unsolved.is_blocked(claim));
    notices.into_iter().filter_map(overrides::parse_override_event).for_each(|new| history.current.add_yield(new));
    history.held = held_claims(context, &history, skipped);
    rollouts::follow(context, &mut history);
    record_harm(state, &mut history);
    let closed = close_windows(context, state, &mut history);
    keep_last(&mut history.windows);
    keep_last(&mut history.rollouts);
    keep_last(&mut history.gaps);
    nodes::record_drains(context, &mut history, intents);

    if before.is_none() && context.pool.metadata.annotation(keys::HISTORY).is_some() {
        events.push(unreadable_event(context));
    }
    let has_changed = before != Some(&history) || *was_unsolved != unsolved;
    let write = if has_changed { write(context, &history, &unsolved, expired, forced) } else { None };
    Ok(Some(Box::new(Entry { history, closed, write, events })))
}

/// Adds a halt and the broken workloads to the current period. Those from an earlier one count again once a window opens.
fn record_harm(PoolState { recovery, window, .. }: &PoolState, history: &mut History) {
    let is_current = |at: Time| window.is_some() || history.since < at;
    history.current.halted |= recovery.canary.verdict.halt().is_some_and(|halt| is_current(halt.at));
    for watch in recovery.moved.watches.iter().filter(|watch| watch.health.broken_at.is_some_and(is_current)) {
        watch.workloads.iter().for_each(|(workload, _)| history.current.add_broken(&workload.to_string()));
    }
}

/// Returns the names of the held NodeClaims. Passes read Pods only while a rotation can start, so a name stays until its
/// node is drained, is found free, is no longer due, or only needs a cordon for its Jobs.
fn held_claims(context: &PoolContext<'_>, history: &History, skipped: &[Blocker]) -> BTreeSet<String> {
    let found = skipped.iter().filter_map(Blocker::bucket).filter(|(_, bucket)| *bucket == Bucket::Held);
    let mut all: BTreeSet<&str> = found.map(|(claim, _)| claim).chain(history.held.iter().map(String::as_str)).collect();
    for event in skipped.iter().filter_map(|skip| skip.event.as_ref()).filter(|event| event.is(Reason::AwaitingJobs)) {
        all.remove(event.subject.as_str());
    }
    let is_waiting = |name: &&str| context.is_due(name) && !context.view.has_drain_begun(name) && !context.is_in_flight(name);
    let mut bytes = 0;
    let fits = |name: &&str| {
        bytes += name.len() + r#""","#.len();
        bytes <= HELD_BYTES
    };
    all.into_iter().filter(is_waiting).take_while(fits).map(str::to_owned).collect()
}

/// Counts the due nodes that are held, or protected by `do-not-disrupt`.
pub fn count_held(context: &PoolContext<'_>, history: &History) -> usize {
    let protected = context.census.iter().flat_map(|census| &census.opted_out);
    history.held.len() + protected.filter(|name| !history.held.contains(*name)).count()
}

/// Adds each newly closed window to the history with its outcomes, and returns the last one added. A window is not
/// added while its rotations may still finish.
fn close_windows(context: &PoolContext<'_>, state: &PoolState, history: &mut History) -> Option<Occurrence> {
    let is_rotating = !context.anchors.is_empty();
    let mut last = None;
    for window in closed_since(context, history.since) {
        if is_rotating && state.window.is_none() && context.now < later(window.end, context.derivation.t_rot) {
            break;
        }
        let tally = std::mem::take(&mut history.current);
        let held = stored(count_held(context, history));
        history.windows.push(Window { opens_at: window.start, closes_at: window.end, once: context.once == Some(window), tally, held });
        history.since = window.end;
        last = Some(window);
    }
    last
}

/// Returns the windows that have closed after `since`. If the schedule is always open, each day counts as a window.
fn closed_since(context: &PoolContext<'_>, since: Time) -> Vec<Occurrence> {
    let schedule = context.schedule;
    let is_new = |window: &Occurrence| since < window.end && window.end <= context.now;
    if !schedule.always_open {
        let past = schedule.occurrences.iter().copied().take_while(|window| window.end <= context.now);
        let mut closed =
            Vec::from_iter(past.chain(context.once).filter(is_new).filter(|window| !schedule.blackouts.left_of(*window).is_empty()));
        closed.sort_by_key(|window| window.end);
        return closed;
    }
    let zone = context.settings().zone();
    let today = zone.local(context.now).date_naive();
    let midnight = |days_ago| Some(zone.instants(today.checked_sub_days(Days::new(days_ago))?.and_time(NaiveTime::MIN))?.0);
    let day = |days_ago| Some(Occurrence { start: midnight(days_ago + 1)?, end: midnight(days_ago)? });
    let mut days: Vec<Occurrence> = (0..).map_while(day).take_while(is_new).take(KEPT).collect();
    days.reverse();
    days
}

/// Removes all but the last `KEPT` entries.
fn keep_last<T>(entries: &mut Vec<T>) {
    entries.drain(..entries.len().saturating_sub(KEPT));
}

/// Returns the write of the annotation, unless all that is new in the history exceeds the size limit.
fn write(context: &PoolContext<'_>, history: &History, unsolved: &Unsolved, expired: u32, forced: u32) -> Option<Planned> {
    let from = context.pool.metadata.annotation(keys::HISTORY).map(str::to_owned);
    let to = Some(history.clone().into_annotation(unsolved)).filter(|to| from.as_ref() != Some(to))?;
    let write = PoolWrite::History { from, to, expired, forced };
    Some(context.dispensable(Effect::Pool(context.name().into(), write)).gone_is_fine())
}

/// Builds the Event which reports that the history annotation can't be parsed and is reset.
fn unreadable_event(context: &PoolContext<'_>) -> Notice {
    let message = format!("{}: {} can't be parsed, so the history is reset", context.name(), keys::HISTORY);
    context.notice(Reason::StateUnreadable, message).on(format!("{}/{}", context.name(), keys::HISTORY))
}
