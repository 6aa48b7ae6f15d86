//! Builds and recognizes noderotation's own entries in a NodePool's disruption budgets. They are recognized by their
//! form, whoever wrote the list last. The admission policy in `kustomize/` checks for the same forms.

use serde_json::{Value, json};

use super::{Budget, Nodes, all};
use crate::api::{
    karpenter::{DRIFTED, NodePool},
    keys,
    time::Time,
};

/// The unusual duration that identifies noderotation's entries. It is 333 days, so a yearly schedule stays active that
/// long if passes stop. It is in Go's format, so an entry stays equal if Karpenter writes the NodePool back.
const DURATION: &str = "7997h37m0s";
/// Earlier versions closed a window with this duration. Their other entries had no schedule.
const EARLIER_DURATION: &str = "8000h0m0s";
const ALWAYS: &str = "* * * * *";

/// Builds noderotation's budget entry that limits drift to `nodes` at all times.
pub fn for_drift(nodes: Nodes) -> Value {
    entry(nodes, ALWAYS)
}

/// Builds noderotation's budget entry that forbids drift from the minute of `time` on.
pub fn closing_at(time: Time) -> Value {
    entry(Nodes::Count(0), &time.format("%-M %-H %-d %-m *").to_string())
}

/// Returns the time that the NodePool's entry from [`closing_at`] names, if it has one.
pub fn closing_time(pool: &NodePool, now: Time) -> Option<Time> {
    let closing = all(pool).iter().find(|entry| has_our_form(entry) && entry["schedule"] != ALWAYS)?;
    Some(Budget::read(closing)?.hit(now)?.0)
}

/// Builds a budget entry for drift with the duration that identifies it as noderotation's.
fn entry(nodes: Nodes, schedule: &str) -> Value {
    json!({"nodes": nodes.to_string(), "reasons": [DRIFTED], "schedule": schedule, "duration": DURATION})
}

/// Whether the NodePool's disruption budgets contain an entry that noderotation wrote.
pub fn has_ours(pool: &NodePool) -> bool {
    entries(pool, true).next().is_some()
}

/// Returns the entries that noderotation wrote in the NodePool's disruption budgets.
pub fn ours(pool: &NodePool) -> Vec<Value> {
    entries(pool, true).cloned().collect()
}

/// Returns the NodePool's disruption budgets that noderotation didn't write.
pub fn of_others(pool: &NodePool) -> Vec<Value> {
    entries(pool, false).cloned().collect()
}

/// Returns the entries that look like those of an earlier noderotation version, but aren't recorded as such.
pub fn lookalikes(pool: &NodePool) -> Vec<&Value> {
    entries(pool, false).filter(|entry| has_earlier_form(entry)).collect()
}

/// Returns the NodePool's disruption budgets that noderotation wrote (`are_ours`), or else all the others.
fn entries(pool: &NodePool, are_ours: bool) -> impl Iterator<Item = &Value> {
    let all = all(pool);
    let record = pool.metadata.annotation(keys::DRIFT_BUDGETS).unwrap_or_default();
    let is_ours = move |index: usize, entry: &Value| {
        // Of equal entries, an earlier version wrote only the last.
        let is_recorded = || record.contains(&entry.to_string()) && !all[index + 1..].contains(entry);
        has_our_form(entry) || (has_earlier_form(entry) && is_recorded())
    };
    all.iter().enumerate().filter(move |(index, entry)| is_ours(*index, entry) == are_ours).map(|(_, entry)| entry)
}

/// Whether the entry is for drift only, and has the duration that identifies noderotation's entries.
fn has_our_form(entry: &Value) -> bool {
    entry["duration"] == DURATION && is_for_drift_alone(entry)
}

/// Whether the entry looks like one that an earlier noderotation version wrote.
fn has_earlier_form(entry: &Value) -> bool {
    is_for_drift_alone(entry) && (entry["duration"].is_null() || entry["duration"] == EARLIER_DURATION)
}

fn is_for_drift_alone(entry: &Value) -> bool {
    entry["reasons"].as_array().is_some_and(|reasons| reasons == &[DRIFTED])
}
