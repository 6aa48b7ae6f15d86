//! Compares the stories of the world and of the real control plane. scenes.rs has the rules and their reasons.

use std::{collections::BTreeMap, fmt::Write, time::Duration};

use chrono::TimeDelta;
use noderotation_core::api::time::Time;

use super::{scene::CADENCE, story::Row};

/// A transition can only count as late if it happened in this many pools.
const SEVERAL: usize = 3;

/// A transition with its number in the pool and its time.
struct Placed<'a> {
    row: &'a Row,
    /// The transition, and the number of earlier ones of the same kind.
    key: (String, usize),
    /// The last event whose time an object has. Times are measured from it.
    since: String,
    elapsed: TimeDelta,
    /// The time since the first such event.
    whole: TimeDelta,
}

/// All differences between the real control plane and the world.
pub fn differences(world: &BTreeMap<String, Vec<Row>>, real: &BTreeMap<String, Vec<Row>>, slowest: Duration) -> Vec<String> {
    let slowest = TimeDelta::from_std(slowest).unwrap();
    let allowed = TimeDelta::seconds(CADENCE) + slowest;
    let mut found = Vec::new();
    let mut late: BTreeMap<(String, &str), Vec<(TimeDelta, String)>> = BTreeMap::new();
    for (pool, world) in world {
        let (world, real) = (place(world), place(&real[pool]));
        let before = found.len();
        same_transitions(pool, &world, &real, &mut found);
        if found.len() > before {
            continue; // times of something else say nothing
        }
        same_order(pool, &world, &real, allowed, &mut found);
        for model in &world {
            let came = real.iter().find(|came| came.key == model.key).unwrap();
            let behind = came.elapsed - model.elapsed;
            let told = format!(
                "{pool}: {}: {} after {}, in the world {}",
                model.row.head(),
                shown(came.elapsed),
                model.since,
                shown(model.elapsed)
            );
            // On a busy machine the last event may be late, too. So the time since the first event is also checked.
            if behind.max(came.whole - model.whole) < -TimeDelta::seconds(CADENCE) {
                found.push(format!("too early: {told}"));
            }
            late.entry((model.since.clone(), model.row.what)).or_default().push((behind, told));
        }
    }
    for mut pools in late.into_values().filter(|pools| pools.len() >= SEVERAL) {
        pools.sort();
        let (behind, told) = &pools[0];
        if *behind > allowed + slowest {
            found.push(format!("too late, and all others more so: {told}"));
        }
    }
    found
}

fn place(rows: &[Row]) -> Vec<Placed<'_>> {
    let mut since: (String, Option<Time>) = ("the beginning".into(), None);
    let first = rows.iter().find_map(|row| row.stamp);
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut placed = Vec::new();
    for row in rows {
        let count = counts.entry(row.head()).or_default();
        let key = (row.head(), *count);
        *count += 1;
        let elapsed = since.1.map_or(TimeDelta::zero(), |since| row.at - since);
        let whole = first.map_or(TimeDelta::zero(), |first| row.at - first);
        placed.push(Placed { row, key, since: since.0.clone(), elapsed, whole });
        if let Some(stamp) = row.stamp {
            since = (row.what.into(), Some(stamp));
        }
    }
    placed
}

fn same_transitions(pool: &str, world: &[Placed<'_>], real: &[Placed<'_>], found: &mut Vec<String>) {
    for (side, these, those) in [("real control plane", world, real), ("world", real, world)] {
        for one in these {
            match those.iter().find(|other| other.key == one.key) {
                None => found.push(format!("{pool}: not on the {side}: {} ({})", one.row.head(), one.row.detail)),
                Some(other) if side != "world" && other.row.detail != one.row.detail => {
                    found.push(format!("{pool}: {}: {}; in the world: {}", one.row.head(), other.row.detail, one.row.detail));
                }
                Some(_) => {}
            }
        }
    }
}

/// Transitions of one NodeClaim must have the same order. Those of two may change places within the allowed time.
fn same_order(pool: &str, world: &[Placed<'_>], real: &[Placed<'_>], allowed: TimeDelta, found: &mut Vec<String>) {
    let position = |one: &Placed<'_>| real.iter().position(|other| other.key == one.key);
    for (index, first) in world.iter().enumerate() {
        for second in &world[index + 1..] {
            let is_ordered = first.row.who == second.row.who || second.row.at - first.row.at > allowed;
            if is_ordered && position(first) > position(second) {
                found.push(format!("{pool}: {} came before {}, in the world after it", second.row.head(), first.row.head()));
            }
        }
    }
}

fn shown(span: TimeDelta) -> String {
    format!("{:.1}s", span.as_seconds_f64())
}

/// A story as text for people.
pub fn listed(pool: &str, rows: &[Row]) -> String {
    let mut text = format!("{pool}\n");
    let first = rows.first().map(|row| row.stamp.unwrap_or(row.at));
    for row in rows {
        let at = shown(row.at - first.unwrap_or(row.at));
        writeln!(text, "  {at:>7} {} {}", row.head(), row.detail).unwrap();
    }
    text
}
