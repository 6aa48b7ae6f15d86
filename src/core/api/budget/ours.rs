//! Builds and recognizes noderotation's entries in a NodePool's disruption budgets. They are recognized by their form,
//! whoever wrote the list last. The admission policy in `kustomize/` checks the same forms.

use serde_json::{Value, json};

use super::{Nodes, all};
use crate::api::{
    karpenter::{DRIFTED, NodePool},
    keys,
    time::Time,
};

/// The duration that identifies our entries, because no user would write it. It is 333 days, so an entry stays active
/// that long if passes stop. It is in Go's canonical form, so it is unchanged if Karpenter writes the NodePool back.
const DURATION: &str = "7997h37m0s";
/// Earlier versions closed a window with this duration. Their other entries had no schedule.
const EARLIER_DURATION: &str = "8000h0m0s";

/// Builds our budget entry that limits drift to `nodes` at all times.
pub fn for_drift(nodes: Nodes) -> Value {
    entry(nodes, "* * * * *")
}

/// Builds our budget entry that blocks drift from this minute on.
pub fn closing_at(time: Time) -> Value {
    entry(Nodes::Count(0), &time.format("%-M %-H %-d %-m *").to_string())
}

/// Builds a budget entry for drift in the form that identifies it as ours.
fn entry(nodes: Nodes, schedule: &str) -> Value {
    json!({"nodes": nodes.to_string(), "reasons": [DRIFTED], "schedule": schedule, "duration": DURATION})
}

/// Returns whether the NodePool's disruption budgets contain an entry of noderotation.
pub fn has_ours(pool: &NodePool) -> bool {
    entries(pool, true).next().is_some()
}

/// Returns the disruption budget entries that noderotation wrote.
pub fn ours(pool: &NodePool) -> Vec<Value> {
    entries(pool, true).cloned().collect()
}

/// Returns the disruption budget entries that noderotation didn't write.
pub fn of_others(pool: &NodePool) -> Vec<Value> {
    entries(pool, false).cloned().collect()
}

/// Returns the entries that have the form of an earlier version, but aren't recorded as ours.
pub fn lookalikes(pool: &NodePool) -> Vec<&Value> {
    entries(pool, false).filter(|entry| has_earlier_form(entry)).collect()
}

/// Returns either our budget entries or all others, depending on `are_ours`.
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
