//! Recognizes the entries that earlier versions of noderotation left in a NodePool's disruption budgets. They block drift
//! until a user replaces them.

use serde_json::Value;

use super::all;
use crate::api::{
    karpenter::{DRIFTED, NodePool},
    keys,
};

/// The unusual duration that identifies the entries.
const DURATION: &str = "7997h37m0s";
/// The first versions closed a window with this duration. Their other entries had no schedule.
const EARLIER_DURATION: &str = "8000h0m0s";

/// Whether the NodePool's disruption budgets contain an entry that noderotation wrote.
pub fn has_ours(pool: &NodePool) -> bool {
    entries(pool, true).next().is_some()
}

/// Returns the NodePool's disruption budgets that noderotation didn't write.
pub fn of_others(pool: &NodePool) -> Vec<Value> {
    entries(pool, false).cloned().collect()
}

/// Returns the NodePool's disruption budgets that noderotation wrote (`are_ours`), or else all the others.
fn entries(pool: &NodePool, are_ours: bool) -> impl Iterator<Item = &Value> {
    let all = all(pool);
    let record = pool.metadata.annotation(keys::DRIFT_BUDGETS).unwrap_or_default();
    let is_ours = move |index: usize, entry: &Value| {
        // Of equal entries, those versions wrote only the last.
        let is_recorded = || record.contains(&entry.to_string()) && !all[index + 1..].contains(entry);
        has_our_form(entry) || (has_earlier_form(entry) && is_recorded())
    };
    all.iter().enumerate().filter(move |(index, entry)| is_ours(*index, entry) == are_ours).map(|(_, entry)| entry)
}

/// Whether the entry is for drift only, and has the duration that identifies noderotation's entries.
fn has_our_form(entry: &Value) -> bool {
    entry["duration"] == DURATION && is_for_drift_alone(entry)
}

/// Whether the entry looks like one of the first versions, which listed theirs in an annotation.
fn has_earlier_form(entry: &Value) -> bool {
    is_for_drift_alone(entry) && (entry["duration"].is_null() || entry["duration"] == EARLIER_DURATION)
}

fn is_for_drift_alone(entry: &Value) -> bool {
    entry["reasons"].as_array().is_some_and(|reasons| reasons == &[DRIFTED])
}
