//! Determines when a NodePool's settings and disruption budgets let Karpenter disrupt nodes. Consolidation of nodes
//! with Pods is not simulated.

use std::ops::Range;

use noderotation_core::{
    api::{
        budget,
        karpenter::{DRIFTED, NodePool},
        time::Time,
    },
    schedule::window::Occurrence,
};
use serde_json::Value;

pub(crate) const UNDERUTILIZED: &str = "Underutilized";

/// Returns whether Karpenter may consolidate nodes that have Pods at some time in `span` outside the windows.
pub(crate) fn consolidates_outside(pool: &NodePool, windows: &[Occurrence], span: Range<Time>) -> bool {
    let disruption = &pool.spec.disruption;
    let is_on = disruption["consolidationPolicy"] != "WhenEmpty" && disruption["consolidateAfter"] != "Never";
    is_on
        && pool.spec.replicas.is_none()
        && periods_between_windows(windows, span).into_iter().any(|time| allows(pool, UNDERUTILIZED, time))
}

/// Returns whether the NodePool's own disruption budgets let Karpenter replace drifted nodes in the windows, and only
/// then.
pub(crate) fn keep_drift_in(pool: &NodePool, windows: &[Occurrence], span: Range<Time>) -> bool {
    let is_allowed_inside = windows.iter().any(|window| allows(pool, DRIFTED, window.start..window.end));
    is_allowed_inside && !periods_between_windows(windows, span).into_iter().any(|time| allows(pool, DRIFTED, time))
}

/// Whether the NodePool's disruption budgets, ignoring those that an earlier version left, allow a disruption for `reason` at some
/// point in `time`.
fn allows(pool: &NodePool, reason: &str, time: Range<Time>) -> bool {
    let mut entries = budget::of_others(pool);
    entries.retain(|entry| budget::is_about(entry, reason));
    // `budget` evaluates drift, so removing the reasons makes it count these entries.
    entries.iter_mut().filter_map(Value::as_object_mut).for_each(|entry| drop(entry.remove("reasons")));
    budget::stretches(&entries, time).iter().any(|stretch| budget::allowed(&entries, 1, stretch.start) > 0)
}

/// Returns the periods of `span` between the windows.
fn periods_between_windows(windows: &[Occurrence], span: Range<Time>) -> Vec<Range<Time>> {
    let starts = [span.start].into_iter().chain(windows.iter().map(|window| window.end));
    let ends = windows.iter().map(|window| window.start).chain([span.end]);
    starts.zip(ends).map(|(start, end)| start..end).collect()
}
