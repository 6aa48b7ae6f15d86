//! Passes renew the open budget of `driftInWindows`, which would otherwise close by itself.

use chrono::TimeDelta;
use noderotation_core::{api::time::later, rotation::step::Drift};
use serde_json::json;

use super::{Night, Outcomes, closed, drifted, with_waiting_node};

/// Counts how often the budgets change from just before the window until just after it.
fn budget_writes(night: &Night) -> usize {
    night.until("01:58");
    let mut versions = Vec::new();
    night.each_minute("04:05", || versions.push(night.budgets()));
    versions.dedup();
    versions.len() - 1
}

#[test]
fn only_a_nodepool_with_drifted_nodes_gets_writes_and_at_most_20_renewals_an_hour() {
    let idle = drifted(3, |scenario| scenario.model.drift_at = None);
    let stalled = with_waiting_node();
    assert_eq!([&idle, &stalled].map(budget_writes), [0, 40]);
    assert_eq!(stalled.told("DriftNotHeld", ""), 0);
}

#[test]
fn drift_finishes_although_passes_are_much_slower_than_the_cadence() {
    let night = drifted(20, |_| ());
    night.pass();
    for _ in 0..14 {
        let next = later(night.pool().now, TimeDelta::minutes(10));
        night.pool().advance(next);
        night.pass();
    }
    assert_eq!(night.settled(), Outcomes::of_successes(20));
}

#[test]
fn a_tool_that_restores_the_entries_less_often_than_passes_renew_them_is_noticed() {
    let night = with_waiting_node();
    for time in ["02:10", "02:20", "02:30", "02:40"] {
        night.until(time);
        night.write_budgets("kustomize-controller", json!([{"nodes": "100%"}, closed()]));
    }
    assert_eq!(night.pass().drift, Drift::NotHeld);
}
