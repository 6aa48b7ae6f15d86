//! Evaluates a NodePool's disruption budgets for drift, as Karpenter's `pkg/apis/v1/nodepool.go` does. Entries stay raw
//! JSON, so that advice can repeat them unchanged.

use std::{fmt, ops::Range, str::FromStr, sync::LazyLock};

use chrono::TimeDelta;
use serde_json::{Value, json};

use crate::api::{
    cron::Cron,
    karpenter::{DRIFTED, NodePool},
    time::{Time, later, parse_duration},
};

mod leftover;

pub use leftover::{has_ours, of_others};

/// The entry that forbids drift, as users write it in a manifest.
pub const NO_DRIFT: &str = "{nodes: \"0\", reasons: [Drifted]}";

/// The maximum number of budgets that Karpenter's CRD accepts.
pub const ENTRIES: usize = 50;

/// A number of nodes, or a percentage of a NodePool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nodes {
    Count(u32),
    Percent(u8),
}

impl Nodes {
    /// The default of Karpenter's budgets.
    pub const DEFAULT: Self = Self::Percent(10);

    /// Returns the number of nodes that this means in a NodePool of `pool` nodes. Percentages round up, as in
    /// Karpenter.
    pub fn count_in(self, pool: usize) -> usize {
        match self {
            Self::Count(count) => count as usize,
            Self::Percent(percentage) => pool.saturating_mul(percentage.into()).div_ceil(100),
        }
    }
}

impl FromStr for Nodes {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.strip_suffix('%').map_or_else(|| text.parse().map(Self::Count), |percentage| percentage.parse().map(Self::Percent))
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(formatter, "{count}"),
            Self::Percent(percentage) => write!(formatter, "{percentage}%"),
        }
    }
}

/// Returns all of the NodePool's disruption budgets, or the CRD's default if it has no list.
pub fn all(pool: &NodePool) -> &[Value] {
    pool.spec.disruption["budgets"].as_array().map_or(default(), Vec::as_slice)
}

/// Returns the CRD's default list of budgets: one entry that allows 10% of the nodes.
fn default() -> &'static [Value] {
    static DEFAULT: LazyLock<[Value; 1]> = LazyLock::new(|| [json!({"nodes": Nodes::DEFAULT.to_string()})]);
    &*DEFAULT
}

/// Returns whether the list is the default of the CRD.
pub(crate) fn is_default(entries: &[Value]) -> bool {
    let [Value::Object(entry)] = entries else { return false };
    let mut without_reasons = entry.clone();
    without_reasons.remove("reasons");
    has_all_reasons(&entries[0]) && [Value::Object(without_reasons)] == default()
}

/// Whether an entry limits every kind of disruption. The CRD of Karpenter 1.16 fills in `reasons` if they are omitted.
pub fn has_all_reasons(entry: &Value) -> bool {
    entry["reasons"]
        .as_array()
        .is_none_or(|listed| ["Underutilized", "Empty", DRIFTED].iter().all(|reason| listed.contains(&json!(reason))))
}

/// Whether an entry applies to this disruption reason.
pub fn is_about(entry: &Value, reason: &str) -> bool {
    entry["reasons"].as_array().is_none_or(|reasons| reasons.iter().any(|one| one == reason))
}

/// Returns the entries of others that apply to all reasons and hours.
pub fn general_of_others(pool: &NodePool) -> Vec<Value> {
    of_others(pool).into_iter().filter(|entry| has_all_reasons(entry) && entry["schedule"].is_null()).collect()
}

/// A parsed NodePool disruption budget.
struct Budget {
    nodes: Nodes,
    limits_drift: bool,
    /// The budget is active for this duration after each time the schedule fires. `None` means always.
    schedule: Option<(Cron, TimeDelta)>,
}

impl Budget {
    /// Parses a budget entry. Returns `None` if it is invalid.
    fn read(entry: &Value) -> Option<Self> {
        let nodes = match &entry["nodes"] {
            Value::Null => Nodes::DEFAULT,
            nodes => nodes.as_str()?.parse().ok()?,
        };
        let schedule = match (&entry["schedule"], &entry["duration"]) {
            (Value::Null, Value::Null) => None,
            (schedule, duration) => Some((Cron::parse(schedule.as_str()?)?, parse_duration(duration.as_str()?)?)),
        };
        Some(Self { nodes, limits_drift: is_about(entry, DRIFTED), schedule })
    }

    /// Returns the start and duration of the budget's active period at `at`, or else of the next one. `None` means
    /// always active, which for Karpenter includes a schedule that never fires.
    fn hit(&self, at: Time) -> Option<(Time, TimeDelta)> {
        let (cron, duration) = self.schedule?;
        Some((cron.next(later(at, -duration))?, duration))
    }

    /// Whether the budget is active at this time.
    fn holds(&self, at: Time) -> bool {
        self.hit(at).is_none_or(|(hit, _)| hit <= at)
    }

    /// Returns the next time at which the budget may become active or inactive, or `None` if it is always active.
    fn next_change(&self, at: Time) -> Option<Time> {
        self.hit(at).map(|(hit, duration)| if hit <= at { later(hit, duration) } else { hit })
    }
}

/// Returns the first entry that Karpenter can't parse. It then allows no disruption, whatever the entry's reasons.
pub fn unreadable(entries: &[Value]) -> Option<&Value> {
    entries.iter().find(|entry| Budget::read(entry).is_none())
}

/// Returns the first entry that forbids replacing drifted nodes at all times.
pub fn forbidding(entries: &[Value]) -> Option<&Value> {
    let forbids = |budget: Budget| budget.limits_drift && budget.schedule.is_none() && budget.nodes.count_in(1) == 0;
    entries.iter().find(|entry| Budget::read(entry).is_some_and(forbids))
}

/// Returns how many of a NodePool's `nodes` the strictest active budget lets Karpenter replace for drift at `at`, and
/// that budget. Returns `None` if no budget limits drift then.
pub fn strictest(entries: &[Value], nodes: usize, at: Time) -> Option<(usize, &Value)> {
    let limit = |entry| match Budget::read(entry) {
        Some(budget) => (budget.limits_drift && budget.holds(at)).then(|| (budget.nodes.count_in(nodes), entry)),
        None => Some((0, entry)),
    };
    entries.iter().filter_map(limit).min_by_key(|(allowed, _)| *allowed)
}

/// Returns how many of a NodePool's `nodes` Karpenter may replace for drift at `at`; `usize::MAX` if unlimited.
pub fn allowed(entries: &[Value], nodes: usize, at: Time) -> usize {
    strictest(entries, nodes, at).map_or(usize::MAX, |(allowed, _)| allowed)
}

/// Returns the next time after `at` at which a budget for drift may become active or inactive.
pub fn next_change(entries: &[Value], at: Time) -> Option<Time> {
    limiting_drift(entries).filter_map(|budget| budget.next_change(at)).min()
}

fn limiting_drift(entries: &[Value]) -> impl Iterator<Item = Budget> {
    entries.iter().filter_map(Budget::read).filter(|budget| budget.limits_drift)
}

/// Splits a time span into intervals within which the same budgets for drift are active.
pub fn stretches(entries: &[Value], span: Range<Time>) -> Vec<Range<Time>> {
    let budgets = Vec::from_iter(limiting_drift(entries));
    let mut stretches = Vec::new();
    let mut start = span.start;
    while start < span.end {
        let end = budgets.iter().filter_map(|budget| budget.next_change(start)).fold(span.end, Time::min);
        stretches.push(start..end);
        start = end;
    }
    stretches
}
