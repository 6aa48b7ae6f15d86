//! Our entries in a NodePool's budgets. They are known by their form, whoever wrote the list last. The admission policy
//! in `kustomize/` knows the same forms.

use serde_json::{Value, json};

use super::{Nodes, all};
use crate::api::{
    karpenter::{DRIFTED, NodePool},
    keys,
    time::Time,
};

/// No person writes this duration. It is 333 days, so a schedule without a year holds that long if passes stop. It has
/// Go's own form, so an entry stays equal if Karpenter writes the NodePool back.
const DURATION: &str = "7997h37m0s";
/// Earlier versions closed a window with this duration. Their other entries had no schedule.
const EARLIER_DURATION: &str = "8000h0m0s";

/// Our entry that limits drift at all times.
pub fn for_drift(nodes: Nodes) -> Value {
    entry(nodes, "* * * * *")
}

/// Our entry that forbids drift from this minute on.
pub fn closing_at(time: Time) -> Value {
    entry(Nodes::Count(0), &time.format("%-M %-H %-d %-m *").to_string())
}

fn entry(nodes: Nodes, schedule: &str) -> Value {
    json!({"nodes": nodes.to_string(), "reasons": [DRIFTED], "schedule": schedule, "duration": DURATION})
}

pub fn has_ours(pool: &NodePool) -> bool {
    entries(pool, true).next().is_some()
}

pub fn ours(pool: &NodePool) -> Vec<Value> {
    entries(pool, true).cloned().collect()
}

/// The entries that this program didn't write.
pub fn of_others(pool: &NodePool) -> Vec<Value> {
    entries(pool, false).cloned().collect()
}

/// Entries that an earlier version may have written, but that no record names.
pub fn lookalikes(pool: &NodePool) -> Vec<&Value> {
    entries(pool, false).filter(|entry| has_earlier_form(entry)).collect()
}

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

fn has_our_form(entry: &Value) -> bool {
    entry["duration"] == DURATION && is_for_drift_alone(entry)
}

fn has_earlier_form(entry: &Value) -> bool {
    is_for_drift_alone(entry) && (entry["duration"].is_null() || entry["duration"] == EARLIER_DURATION)
}

fn is_for_drift_alone(entry: &Value) -> bool {
    entry["reasons"].as_array().is_some_and(|reasons| reasons == &[DRIFTED])
}
