//! `driftInWindows`: entries in the NodePool's budgets let Karpenter replace drifted nodes only while a rotation may
//! start.

pub mod endless;
pub mod limit;

use std::collections::{BTreeMap, BTreeSet};

use chrono::{Datelike, TimeDelta};
use serde_json::Value;

use self::limit::{Allowance, Taken};
use crate::{
    api::{
        budget::{self, Nodes},
        events::Reason,
        keys,
        time::{Time, later},
    },
    effect::{Effect, PoolWrite},
    rotation::{
        context::PoolContext,
        notice::Notice,
        state::PoolState,
        step::{Awaited, Drift, Gate, Opening, Planned, Upkeep, Wait},
    },
};

/// The entry for the end of a window holds for this long, in case passes stop. Its schedule has no year.
const CLOSED: TimeDelta = TimeDelta::hours(8000);
/// With an end that is further ahead, last year's hit of that schedule would still hold.
const AHEAD: TimeDelta = TimeDelta::days(30);

/// Our entries in the NodePool's budgets.
#[derive(Default)]
pub struct Budget {
    pub state: Drift,
    /// Closes or narrows them, or removes them.
    pub upkeep: Upkeep,
    pub opening: Option<Opening>,
}

pub fn budget(context: &PoolContext<'_>, state: &PoolState, taken: Taken) -> Budget {
    let mut next = Budget::default();
    if !context.settings().drift_in_windows {
        let has_entries = context.pool.metadata.annotation(keys::DRIFT_BUDGETS).is_some();
        next.upkeep.writes.extend(has_entries.then(|| change(context, Vec::new())).flatten());
        return next;
    }
    let is_endless = state.drift_watch.is_endless;
    let is_stopped = is_endless || state.gates.iter().any(Gate::stops_drift);
    let open = context.schedule.open_part(context.now).filter(|_| !is_stopped);
    next.upkeep.wait = state.wait().and(open.map_or(Wait::NOTHING, |open| Wait::until(open.end)));
    if let Some(why) = budget::obstacle(context.pool) {
        next.state = Drift::NotHeld;
        next.upkeep.events.push(not_held(context, &why));
        next.upkeep.writes.extend(change(context, Vec::new()));
    } else if let Some(open) = open {
        next.state = Drift::Open;
        open_until(context, open.end, limit::allowance(context, state, taken), &mut next);
    } else {
        next.state = if is_endless { Drift::Endless } else { Drift::Closed };
        next.upkeep.writes.extend(change(context, vec![budget::for_drift(Nodes::Count(0))]));
    }
    next
}

fn open_until(context: &PoolContext<'_>, end: Time, allowance: Allowance, next: &mut Budget) {
    let entries = |nodes: usize| {
        let closing = (end - context.now < AHEAD).then(|| budget::closing(&end.format("%-M %-H %-d %-m *").to_string(), CLOSED));
        let nodes = Nodes::Count(u32::try_from(nodes).unwrap_or(u32::MAX));
        std::iter::once(budget::for_drift(nodes)).chain(closing).collect::<Vec<_>>()
    };
    let Allowance { kept, opened, places } = allowance;
    let present = budget::allowed(&budget::all(context.pool), context.size().max(1), context.now);
    if kept <= present {
        next.upkeep.writes.extend(change(context, entries(kept)));
    }
    let write = if places > 0 { Some(write(context, entries(opened))) } else { change(context, entries(kept)).filter(|_| kept > present) };
    next.opening = write.map(|write| Opening { places, write });
    if context.config.max_in_flight.is_some() && context.claims.iter().any(|claim| claim.drifted_at().is_some()) {
        next.upkeep.wait.on = Awaited::Place;
    }
}

/// `None` if the NodePool has these entries of ours.
fn change(context: &PoolContext<'_>, entries: Vec<Value>) -> Option<Planned> {
    PoolWrite::Budgets { entries: entries.clone() }.changes(context.pool).then(|| write(context, entries))
}

fn write(context: &PoolContext<'_>, entries: Vec<Value>) -> Planned {
    let refusal = context.notice(Reason::DriftNotHeld, "The API server refuses the write to spec.disruption.budgets".into());
    Planned::new(Effect::Pool(context.name().into(), PoolWrite::Budgets { entries })).refused(Some(refusal), Vec::new())
}

fn not_held(context: &PoolContext<'_>, why: &str) -> Notice {
    let (entries, present) = (weekly(context), budget::all(context.pool));
    let remedy = if entries.iter().all(|entry| present.contains(entry)) {
        "It has the entries for the windows. Set driftInWindows to false if they are enough".into()
    } else {
        format!("Or add these entries, which know no blackout, freeze or change of the clock: {}", Value::from(entries))
    };
    let message = format!("Drift is not held back, because {why}. Leave budgets out of the NodePool's manifest. {remedy}");
    context.notice(Reason::DriftNotHeld, message)
}

/// Entries that forbid drift between the windows of the next week.
fn weekly(context: &PoolContext<'_>) -> Vec<Value> {
    let week = context.now..later(context.now, TimeDelta::weeks(1));
    let mut days: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for pair in context.schedule.occurrences.windows(2).filter(|pair| week.contains(&pair[0].end)) {
        let (end, next) = (pair[0].end, pair[1].start);
        days.entry((end.time(), next - end)).or_default().insert(end.weekday().num_days_from_sunday().to_string());
    }
    let entries = days.into_iter().map(|((time, length), days)| (time.format("%-M %-H"), Vec::from_iter(days).join(","), length));
    entries.map(|(time, days, length)| budget::closing(&format!("{time} * * {days}"), length)).collect()
}
