//! Karpenter's own disruptions in a pool, as far as its settings and budgets tell. The model plays no consolidation.

use std::ops::Range;

use serde_json::{Value, json};

use crate::{
    api::{
        budget,
        karpenter::{DRIFTED, NodePool},
        time::Time,
    },
    schedule::window::Occurrence,
};

pub const UNDERUTILIZED: &str = "Underutilized";

/// Whether Karpenter drains nodes that have Pods, to save money, at some time outside the windows.
pub fn consolidates_outside(pool: &NodePool, windows: &[Occurrence], span: Range<Time>) -> bool {
    let disruption = &pool.spec.disruption;
    let is_on = disruption["consolidationPolicy"] != "WhenEmpty" && disruption["consolidateAfter"] != "Never";
    is_on && pool.spec.replicas.is_none() && closed(windows, span).into_iter().any(|time| allows(pool, UNDERUTILIZED, time))
}

/// Whether the pool's own budgets let Karpenter replace drifted nodes in the windows, and only then.
pub fn keep_drift_in(pool: &NodePool, windows: &[Occurrence], span: Range<Time>) -> bool {
    let is_allowed_inside = windows.iter().any(|window| allows(pool, DRIFTED, window.start..window.end));
    is_allowed_inside && !closed(windows, span).into_iter().any(|time| allows(pool, DRIFTED, time))
}

/// The pool's budgets, after a first one that forbids drift.
pub fn without_drift(pool: &NodePool) -> Vec<Value> {
    [json!({"nodes": "0", "reasons": [DRIFTED]})].into_iter().chain(budget::of_others(pool)).collect()
}

/// Whether an entry limits disruptions for this reason.
pub fn is_about(entry: &Value, reason: &str) -> bool {
    entry["reasons"].as_array().is_none_or(|reasons| reasons.iter().any(|one| one == reason))
}

fn allows(pool: &NodePool, reason: &str, time: Range<Time>) -> bool {
    let mut entries = budget::of_others(pool);
    entries.retain(|entry| is_about(entry, reason));
    // `budget` judges drift, which an entry without reasons limits.
    entries.iter_mut().filter_map(Value::as_object_mut).for_each(|entry| drop(entry.remove("reasons")));
    budget::stretches(&entries, time).iter().any(|stretch| budget::allowed(&entries, 1, stretch.start) > 0)
}

fn closed(windows: &[Occurrence], span: Range<Time>) -> Vec<Range<Time>> {
    let starts = [span.start].into_iter().chain(windows.iter().map(|window| window.end));
    let ends = windows.iter().map(|window| window.start).chain([span.end]);
    starts.zip(ends).map(|(start, end)| start..end).collect()
}
