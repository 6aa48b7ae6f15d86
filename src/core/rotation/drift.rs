//! `driftInWindows`: entries in the NodePool's budgets let Karpenter replace drifted nodes only while a rotation may
//! start.

pub mod endless;

use std::collections::{BTreeMap, BTreeSet};

use chrono::{Datelike, TimeDelta};
use serde_json::Value;

use crate::{
    api::{
        budget::{self, Nodes},
        events::Reason,
        keys,
        time::later,
    },
    candidates::soonest,
    effect::{Effect, PoolWrite},
    rotation::{
        scene::Scene,
        step::{Assessment, Drift, Gate, Move, Planned},
        turns,
    },
};

/// The entry for the end of a window holds for this long, in case passes stop. Its schedule has no year.
const CLOSED: TimeDelta = TimeDelta::hours(8000);
/// With an end that is further ahead, last year's hit of that schedule would still hold.
const AHEAD: TimeDelta = TimeDelta::days(30);

/// The write that opens or closes the budget, or removes our entries. It notes the state in `seen`.
pub fn budgets(scene: &Scene<'_>, seen: &mut Assessment) -> Move {
    let (mut next, mut entries) = (Move::default(), Vec::new());
    if scene.settings().drift_in_windows {
        let open =
            scene.schedule.open_part(scene.now).filter(|_| seen.drift != Drift::Endless && !seen.gates.iter().any(Gate::stops_drift));
        next.wake_at = soonest(turns::wake(seen), open.map(|open| open.end));
        if let Some(why) = budget::obstacle(scene.pool) {
            not_held(scene, seen, &why, &mut next);
        } else if let Some(open) = open {
            seen.drift = Drift::Open;
            entries.push(budget::for_drift(scene.settings().at_once));
            entries
                .extend((open.end - scene.now < AHEAD).then(|| budget::closing(&open.end.format("%-M %-H %-d %-m *").to_string(), CLOSED)));
        } else {
            seen.drift = seen.drift.max(Drift::Closed);
            entries.push(budget::for_drift(Nodes::Count(0)));
        }
    } else if scene.pool.metadata.annotation(keys::DRIFT_BUDGETS).is_none() {
        return next;
    }
    let write = PoolWrite::Budgets { entries };
    if write.changes(scene.pool) {
        let refusal = scene.notice(Reason::DriftNotHeld, "The API server refuses the write to spec.disruption.budgets".into());
        next.effects.push(Planned::new(Effect::Pool(scene.name().into(), write)).refused(Some(refusal), Vec::new()));
    }
    next
}

fn not_held(scene: &Scene<'_>, seen: &mut Assessment, why: &str, next: &mut Move) {
    let (entries, present) = (weekly(scene), budget::all(scene.pool));
    let remedy = if entries.iter().all(|entry| present.contains(entry)) {
        "It has the entries for the windows. Set driftInWindows to false if they are enough".into()
    } else {
        format!("Or add these entries, which know no blackout, freeze or change of the clock: {}", Value::from(entries))
    };
    seen.drift = Drift::NotHeld;
    let message = format!("Drift is not held back, because {why}. Leave budgets out of the NodePool's manifest. {remedy}");
    next.tell(scene.notice(Reason::DriftNotHeld, message));
}

/// Entries that forbid drift between the windows of the next week.
fn weekly(scene: &Scene<'_>) -> Vec<Value> {
    let week = scene.now..later(scene.now, TimeDelta::weeks(1));
    let mut days: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for pair in scene.schedule.occurrences.windows(2).filter(|pair| week.contains(&pair[0].end)) {
        let (end, next) = (pair[0].end, pair[1].start);
        days.entry((end.time(), next - end)).or_default().insert(end.weekday().num_days_from_sunday().to_string());
    }
    let entries = days.into_iter().map(|((time, length), days)| (time.format("%-M %-H"), Vec::from_iter(days).join(","), length));
    entries.map(|(time, days, length)| budget::closing(&format!("{time} * * {days}"), length)).collect()
}
