//! The disruption budgets of a NodePool, as far as they concern drift. Entries stay raw JSON in the NodePool, so that a
//! write keeps those of others as they are.

use std::{fmt, str::FromStr};

use chrono::TimeDelta;
use serde_json::{Value, json};

use crate::api::{
    cron,
    karpenter::{DRIFTED, NodePool},
    keys,
    line::one_line,
    time::{Time, later, parse_duration},
};

/// The longest list that Karpenter's CRD takes.
pub const ENTRIES: usize = 50;

/// A number of nodes, or a share of a pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nodes {
    Count(u32),
    Percent(u8),
}

impl Nodes {
    /// The default of Karpenter's budgets.
    pub const DEFAULT: Self = Self::Percent(10);

    /// Rounded up, as in Karpenter.
    pub fn of(self, pool: usize) -> usize {
        match self {
            Self::Count(count) => count as usize,
            Self::Percent(share) => pool.saturating_mul(share.into()).div_ceil(100),
        }
    }
}

impl FromStr for Nodes {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.strip_suffix('%').map_or_else(|| text.parse().map(Self::Count), |share| share.parse().map(Self::Percent))
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(formatter, "{count}"),
            Self::Percent(share) => write!(formatter, "{share}%"),
        }
    }
}

/// An entry that limits drift at all times.
pub fn for_drift(nodes: Nodes) -> Value {
    json!({"nodes": nodes.to_string(), "reasons": [DRIFTED]})
}

/// An entry that forbids drift for this long after each hit of a schedule.
pub fn closing(schedule: &str, length: TimeDelta) -> Value {
    // Go's own form, so that the entry stays equal if Karpenter writes the NodePool back.
    let duration = format!("{}h{}m0s", length.num_hours(), length.num_minutes() % 60);
    json!({"nodes": "0", "reasons": [DRIFTED], "schedule": schedule, "duration": duration})
}

/// All entries; the API server's default if there is no list.
pub fn all(pool: &NodePool) -> Vec<Value> {
    pool.spec.disruption["budgets"].as_array().cloned().unwrap_or_else(default)
}

fn default() -> Vec<Value> {
    vec![json!({"nodes": Nodes::DEFAULT.to_string()})]
}

/// The entries that this program didn't write. A forged record hides none that concerns another reason than drift.
pub fn of_others(pool: &NodePool) -> Vec<Value> {
    let ours: Vec<Value> =
        pool.metadata.annotation(keys::DRIFT_BUDGETS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let mut entries = all(pool);
    for own in ours.iter().filter(|own| own["reasons"] == json!([DRIFTED])) {
        if let Some(index) = entries.iter().rposition(|entry| entry == own) {
            entries.remove(index);
        }
    }
    entries
}

/// The entry that allows the fewest nodes of a pool of this size to be replaced for drift at this time, with that
/// number. As in Karpenter, an entry that can't be read allows none.
pub fn strictest(entries: &[Value], nodes: usize, at: Time) -> Option<(usize, &Value)> {
    let allowed = |entry: &Value| {
        if let Some(schedule) = entry["schedule"].as_str()
            && !cron::hits(schedule, later(at, -parse_duration(entry["duration"].as_str()?)?), at)?
        {
            return Some(usize::MAX);
        }
        Some(if entry["nodes"].is_null() { Nodes::DEFAULT } else { entry["nodes"].as_str()?.parse().ok()? }.of(nodes))
    };
    let concerns = |entry: &&Value| entry["reasons"].as_array().is_none_or(|reasons| reasons.iter().any(|reason| reason == DRIFTED));
    entries.iter().filter(concerns).map(|entry| (allowed(entry).unwrap_or(0), entry)).min_by_key(|(allowed, _)| *allowed)
}

/// The number of [`strictest`].
pub fn allowed(entries: &[Value], nodes: usize, at: Time) -> usize {
    strictest(entries, nodes, at).map_or(usize::MAX, |(allowed, _)| allowed)
}

/// The field manager that keeps the list, and would undo a write to it.
pub fn owner(pool: &NodePool) -> Option<&str> {
    let applied = pool.metadata.annotation("kubectl.kubernetes.io/last-applied-configuration");
    let applied: Value = applied.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let entries = all(pool);
    // The API server credits its default to the creator of the NodePool. And an edit by hand may keep our entries.
    let is_chosen = applied["spec"]["disruption"]["budgets"].is_array() || (entries != default() && entries == of_others(pool));
    pool.budget_managers.iter().find(|(name, applies)| name != keys::PROGRAM && (*applies || is_chosen)).map(|(name, _)| name.as_str())
}

/// The reason why this program can't keep its two entries in the list.
pub fn obstacle(pool: &NodePool) -> Option<String> {
    let owned = owner(pool).map(|owner| format!("the field manager {} owns spec.disruption.budgets", one_line(owner)));
    owned.or_else(|| (of_others(pool).len() + 2 > ENTRIES).then(|| format!("spec.disruption.budgets is full ({ENTRIES} entries at most)")))
}
