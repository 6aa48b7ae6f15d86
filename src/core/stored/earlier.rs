//! Reads the records of moved workloads and of slow drains, and converts their older forms, so that no rule needs to know them.
//!
//! Other migrations stay with their rules, because they are writes or concern single objects:
//!
//! - the older entries in NodePool disruption budgets, in `api/budget/leftover.rs`;
//! - the taint on a replacement, which `handover.rs` and `room.rs` in `rotation/placeholder` remove;
//! - a canceled attempt without `backed-off-at`, in `rotation/placeholder/failed.rs`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value;

use super::{
    canary::{Cause, Event, Halt, NewNodes},
    encoded::Encoded,
    moved::Moved,
    slow_drains::{SlowDrain, SlowDrains},
    watch::{Health, Watch},
};
use crate::api::{keys, meta::Meta, safe_text::one_line, time::Time};

/// The keys of all fields below. A record that has none of them is not parsed again.
const KEYS: [&str; 4] = [r#""trial""#, r#""protected""#, r#""overdue""#, r#""inDoubt""#];

/// When a converted record must be stored.
enum WriteBack {
    Now,
    WithNextChange,
}

/// The fields that only earlier versions wrote, at their places in the record.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    drains: BTreeMap<String, OfDrain>,
    earlier: Vec<OfEarlier>,
    trial: Option<Trial>,
    /// The drifted NodeClaims whose Nodes were protected from Karpenter. The sweep restores those Nodes.
    protected: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct OfDrain {
    overdue: Option<Overdue>,
}

/// A drain with broken workloads. Once the node was gone, its entry kept only those.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Overdue {
    at: Time,
    /// Whether most of them did not recover, and no successful drain has followed.
    in_a_row: bool,
    /// Whether a previously healthy workload did not recover, and the same has happened in every later drain.
    #[serde(default)]
    is_losing: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct OfEarlier {
    /// Whether the workload was still being watched.
    #[serde(default)]
    in_doubt: bool,
}

/// The canary. It stored only a failed DaemonSet; unrecovered workloads halt the NodePool again.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Trial {
    /// The earliest creation time of a new node.
    since: Time,
    /// The DaemonSets that were Ready on the old node, by `namespace/name`.
    daemon_sets: BTreeSet<String>,
    /// The message about the DaemonSet that failed on the node created at `since`.
    failure: Option<String>,
}

/// The record of slow drains, in which earlier versions also listed the NodeClaims that Karpenter was to replace.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Entries {
    claims: BTreeMap<String, Value>,
    tainted: bool,
}

impl SlowDrains {
    /// Parses the record of slow drains from a NodePool's annotation, and drops all other entries.
    pub fn read(pool: &Meta) -> Encoded<Self> {
        let text = pool.annotation(keys::MARKS);
        match text.map_or(Some((Self::default(), WriteBack::WithNextChange)), Self::parse) {
            Some((drains, WriteBack::Now)) => Encoded::outdated(text, drains),
            parsed => Encoded::found(text, parsed.map(|(drains, _)| drains)),
        }
    }

    fn parse(text: &str) -> Option<(Self, WriteBack)> {
        let Entries { claims: all, tainted } = serde_json::from_str(text).ok()?;
        let slow = all.iter().filter(|(_, entry)| entry["reason"] == "Placeholder");
        // Messages quote the names, and anyone who can annotate the NodePool can set them.
        let slow = slow.map(|(name, entry)| Some((name.clone(), SlowDrain::deserialize(entry).ok().filter(|_| one_line(name) == *name)?)));
        let drains = Self { claims: slow.collect::<Option<_>>()?, tainted };
        let is_current = drains.claims.len() == all.len() && drains != Self::default();
        Some((drains, if is_current { WriteBack::WithNextChange } else { WriteBack::Now }))
    }
}

impl Moved {
    /// Parses the record of moved workloads from a NodePool's annotation. Returns an empty record if there is none, and
    /// `None` if it is invalid.
    pub fn of(pool: &Meta) -> Option<Self> {
        Self::parse(pool).map(|(moved, _)| moved)
    }

    /// The same, with the text of the annotation.
    pub fn read(pool: &Meta) -> Encoded<Self> {
        let text = pool.annotation(keys::MOVED);
        match Self::parse(pool) {
            Some((moved, WriteBack::Now)) => Encoded::outdated(text, moved),
            parsed => Encoded::found(text, parsed.map(|(moved, _)| moved)),
        }
    }

    fn parse(pool: &Meta) -> Option<(Self, WriteBack)> {
        let Some(text) = pool.annotation(keys::MOVED) else { return Some((Self::default(), WriteBack::WithNextChange)) };
        let (moved, write_back) = upgrade(serde_json::from_str(text).ok()?, text, pool)?;
        // Messages quote these strings, and anyone who can annotate the NodePool can set them.
        let mut quoted = moved.drains.keys().chain(moved.watches.iter().map(|watch| &watch.claim));
        quoted.all(|text| one_line(text) == *text).then_some((moved, write_back))
    }
}

/// Adds the older fields of `text` to the record that was parsed from it. Returns `None` if they are invalid.
fn upgrade(mut moved: Moved, text: &str, pool: &Meta) -> Option<(Moved, WriteBack)> {
    if !KEYS.iter().any(|key| text.contains(key)) {
        return Some((moved, WriteBack::WithNextChange));
    }
    let Fields { drains, earlier, trial, protected } = serde_json::from_str(text).ok()?;
    watch_broken(&mut moved, drains);
    watch_in_doubt(&mut moved, &earlier);
    let Some(Trial { since, daemon_sets, failure }) = trial else {
        return Some((moved, if protected.is_some() { WriteBack::Now } else { WriteBack::WithNextChange }));
    };
    if let Some(why) = failure {
        if one_line(&why) != why {
            return None;
        }
        let at = pool.stamp(keys::LAST_ROTATION_AT).time().into_iter().fold(since, Time::max);
        let cause = Cause::DaemonSet(NewNodes { since, daemon_sets });
        moved.canary =
            moved.canary.after(Event::Failed(Halt { at, why, cause, template: None, is_moved_back: false, is_unwatched: false }));
    }
    // Otherwise the time of the halt would follow `last-rotation-at`.
    Some((moved, WriteBack::Now))
}

fn watch_broken(moved: &mut Moved, drains: BTreeMap<String, OfDrain>) {
    for (claim, overdue) in drains.into_iter().filter_map(|(claim, drain)| Some((claim, drain.overdue?))) {
        let Some(drained) = moved.drains.get(&claim).filter(|drained| drained.ended.is_some()) else { continue };
        let health = Health { broken_at: Some(overdue.at), is_cleared: !overdue.in_a_row && !overdue.is_losing, ..Health::default() };
        moved.watches.push(Watch { health, is_canary: false, ..drained.watch(&claim) });
        moved.drains.remove(&claim);
    }
}

fn watch_in_doubt(moved: &mut Moved, fields: &[OfEarlier]) {
    let watched = moved.earlier.iter().zip(fields).filter(|(_, fields)| fields.in_doubt);
    let workloads = Vec::from_iter(watched.map(|(earlier, _)| (earlier.workload.clone(), earlier.pods)));
    if !workloads.is_empty() {
        moved.watches.push(Watch { workloads: workloads.into(), ..Watch::default() });
    }
}
