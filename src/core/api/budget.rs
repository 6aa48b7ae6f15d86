//! The disruption budgets of a NodePool, as far as they concern drift, read as Karpenter reads them. Entries stay raw
//! JSON in the NodePool, so that a write keeps those of others as they are.

use std::{fmt, ops::Range, str::FromStr, sync::LazyLock};

use chrono::TimeDelta;
use serde_json::{Value, json};

use crate::api::{
    cron::Cron,
    karpenter::{DRIFTED, NodePool},
    time::{Time, later, parse_duration},
};

mod ours;
mod owner;

pub use ours::{closing_at, for_drift, has_ours, lookalikes, of_others, ours};
pub use owner::{Obstacle, PutBack, obstacle};

/// The entry with which people forbid drift, as they write it.
pub const NO_DRIFT: &str = "{nodes: \"0\", reasons: [Drifted]}";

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

/// All entries; the API server's default if there is no list.
pub fn all(pool: &NodePool) -> &[Value] {
    pool.spec.disruption["budgets"].as_array().map_or(default(), Vec::as_slice)
}

fn default() -> &'static [Value] {
    static DEFAULT: LazyLock<[Value; 1]> = LazyLock::new(|| [json!({"nodes": Nodes::DEFAULT.to_string()})]);
    &*DEFAULT
}

/// Returns whether the list is the default of the CRD. A version of the CRD may also fill in all `reasons`, which means the same.
fn is_default(entries: &[Value]) -> bool {
    let [Value::Object(entry)] = entries else { return false };
    let mut entry = entry.clone();
    let has_all_reasons = entry.remove("reasons").is_none_or(|reasons| {
        let listed = reasons.as_array().map(Vec::as_slice).unwrap_or_default();
        ["Underutilized", "Empty", DRIFTED].iter().all(|reason| listed.contains(&json!(reason)))
    });
    has_all_reasons && [Value::Object(entry)] == default()
}

/// An entry that Karpenter can read.
struct Budget {
    nodes: Nodes,
    limits_drift: bool,
    /// It holds for so long after each hit; `None` for always.
    schedule: Option<(Cron, TimeDelta)>,
}

impl Budget {
    fn read(entry: &Value) -> Option<Self> {
        let nodes = match &entry["nodes"] {
            Value::Null => Nodes::DEFAULT,
            nodes => nodes.as_str()?.parse().ok()?,
        };
        let schedule = match (&entry["schedule"], &entry["duration"]) {
            (Value::Null, Value::Null) => None,
            (schedule, duration) => Some((Cron::parse(schedule.as_str()?)?, parse_duration(duration.as_str()?)?)),
        };
        let limits_drift = entry["reasons"].as_array().is_none_or(|reasons| reasons.iter().any(|reason| reason == DRIFTED));
        Some(Self { nodes, limits_drift, schedule })
    }

    /// The hit that makes it hold at this time, or else the next one, with the duration. `None` if it always holds: for
    /// Karpenter, a schedule that never hits does.
    fn hit(&self, at: Time) -> Option<(Time, TimeDelta)> {
        let (cron, duration) = self.schedule?;
        Some((cron.next(later(at, -duration))?, duration))
    }

    fn holds(&self, at: Time) -> bool {
        self.hit(at).is_none_or(|(hit, _)| hit <= at)
    }

    /// The next time at which it may begin or cease to hold.
    fn next_change(&self, at: Time) -> Option<Time> {
        self.hit(at).map(|(hit, duration)| if hit <= at { later(hit, duration) } else { hit })
    }
}

/// An entry that Karpenter can't read. It then allows no disruption, whatever the reasons of that entry are.
pub fn unreadable(entries: &[Value]) -> Option<&Value> {
    entries.iter().find(|entry| Budget::read(entry).is_none())
}

/// An entry that lets Karpenter replace no node for drift, at any time.
pub fn forbidding(entries: &[Value]) -> Option<&Value> {
    let forbids = |budget: Budget| budget.limits_drift && budget.schedule.is_none() && budget.nodes.of(1) == 0;
    entries.iter().find(|entry| Budget::read(entry).is_some_and(forbids))
}

/// The entry that allows the fewest nodes of a pool of this size to be replaced for drift at this time, with that
/// number.
pub fn strictest(entries: &[Value], nodes: usize, at: Time) -> Option<(usize, &Value)> {
    let limit = |entry| match Budget::read(entry) {
        Some(budget) => (budget.limits_drift && budget.holds(at)).then(|| (budget.nodes.of(nodes), entry)),
        None => Some((0, entry)),
    };
    entries.iter().filter_map(limit).min_by_key(|(allowed, _)| *allowed)
}

/// The number of [`strictest`].
pub fn allowed(entries: &[Value], nodes: usize, at: Time) -> usize {
    strictest(entries, nodes, at).map_or(usize::MAX, |(allowed, _)| allowed)
}

/// Cuts a span of time into stretches, so that [`strictest`] doesn't change within one.
pub fn stretches(entries: &[Value], span: Range<Time>) -> Vec<Range<Time>> {
    let budgets: Vec<Budget> = entries.iter().filter_map(Budget::read).filter(|budget| budget.limits_drift).collect();
    let mut stretches = Vec::new();
    let mut start = span.start;
    while start < span.end {
        let end = budgets.iter().filter_map(|budget| budget.next_change(start)).fold(span.end, Time::min);
        stretches.push(start..end);
        start = end;
    }
    stretches
}
