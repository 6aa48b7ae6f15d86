//! Nodes that keep getting new protected Jobs.

use chrono::TimeDelta;
use noderotation::{
    report::metrics::{METRICS, Source},
    world::{
        fleet::{Placed, PoolSpec, WorkloadSpec},
        history::Event,
        size::Size,
    },
};
use noderotation_core::api::{events::Reason, time::later};
use serde_json::json;

use crate::{
    scenario::{Meddling, Scenario, begin, pool},
    soak::{Told, play},
};

const NODES: usize = 4;
const NEVER: i64 = 100_000_000;

/// Adds a protected Job of so many seconds to a node. When it completes, the next one is created.
pub fn add_runner(spec: &mut PoolSpec, node: usize, seconds: i64, cpu: i64) {
    let name = format!("runner-{}", spec.placed.len());
    let workload = WorkloadSpec { name, request: Size::pod(cpu, 64), job: Some(seconds), is_protected: true, ..WorkloadSpec::default() };
    spec.placed.push(Placed { workload, nodes: vec![spec.nodes[node].node.clone()] });
}

/// A NodePool of nodes that never expire, each full of Jobs. A user restarts it before its nightly window.
fn restarted(grace: Option<&str>) -> Scenario {
    let mut spec = pool("ci", NODES, "Never", grace, 1);
    spec.workloads.clear();
    for node in 0..NODES {
        [1100, 1700].into_iter().for_each(|seconds| add_runner(&mut spec, node, seconds, 3500));
    }
    let length = TimeDelta::days(4);
    let meddling = vec![(later(begin(), TimeDelta::seconds(1)), Meddling::Restart)];
    let mut scenario = Scenario { pools: vec![spec], length, trouble: length * 2, meddling, calm: false, ..Scenario::quiet() };
    scenario.policy["maintenanceWindows"][0]["days"] = json!(["Mon-Sun"]);
    scenario
}

/// Returns the old NodeClaims that were replaced, after the judges have found nothing.
fn replaced(told: &Told) -> Vec<&str> {
    assert_eq!(told.wrong, [""; 0]);
    let mut claims = Vec::from_iter(told.notices.iter().filter(|notice| notice.is(Reason::RotationCompleted)).map(|notice| notice.claim()));
    claims.sort_unstable();
    claims
}

#[test]
fn every_node_is_replaced_and_no_job_is_ended() {
    for grace in [Some("1h"), None] {
        let told = play(&restarted(grace), None, None);
        assert_eq!(replaced(&told), ["ci-0", "ci-1", "ci-2", "ci-3"], "{grace:?}");
        assert!(!told.notices.iter().any(|notice| notice.is(Reason::RotationFailed) || notice.is(Reason::WindowMissed)));
    }
}

#[test]
fn an_endless_job_on_the_first_node_does_not_starve_the_others() {
    let mut scenario = restarted(Some("1h"));
    add_runner(&mut scenario.pools[0], NODES - 1, NEVER, 10);
    scenario.length = TimeDelta::days(5);
    assert_eq!(replaced(&play(&scenario, None, None)), ["ci-0", "ci-1", "ci-2"]);
}

#[test]
fn jobs_that_are_longer_than_every_window_are_reported_as_a_hold_and_not_as_missed_windows() {
    let mut scenario = restarted(Some("1h"));
    scenario.pools[0].nodes.truncate(1);
    scenario.pools[0].placed.clear();
    [19_000, 20_000, 21_000].into_iter().for_each(|seconds| add_runner(&mut scenario.pools[0], 0, seconds, 2000));
    let told = play(&scenario, None, None);
    let is_told = |reason| told.notices.iter().any(|notice| notice.is(reason));
    assert_eq!([Reason::NodeHeld, Reason::WindowMissed].map(is_told), [true, false]);
}

#[test]
fn nodes_that_only_wait_for_short_jobs_are_not_reported_as_held() {
    let mut scenario = Scenario { is_healthy: true, ..restarted(Some("1h")) };
    scenario.policy["maintenanceWindows"][0]["end"] = json!("08:00");
    assert_eq!(replaced(&play(&scenario, None, None)).len(), NODES);
}

/// Two nodes with Jobs of 10 hours have their last chance on two Saturdays in a row. 16 nodes of one age have no Job.
#[test]
fn long_jobs_let_no_other_node_expire() {
    let mut spec = pool("ci", 18, "720h", Some("1h"), 0);
    spec.workloads.clear();
    let expiring_on = |day: i64| later(begin(), TimeDelta::days(day - 30) + TimeDelta::hours(14));
    for (node, day) in [5, 12].into_iter().chain([13; 16]).enumerate() {
        spec.nodes[node].created = expiring_on(day);
        let workload = WorkloadSpec { name: format!("app-{node}"), request: Size::pod(5000, 64), ..WorkloadSpec::default() };
        match node {
            0 | 1 => add_runner(&mut spec, node, 10 * 3600, 5000),
            _ => spec.placed.push(Placed { workload, nodes: vec![spec.nodes[node].node.clone()] }),
        }
    }
    let mut scenario = Scenario { pools: vec![spec], ..Scenario::quiet() };
    scenario.policy["maintenanceWindows"] = json!([{"timezone": "UTC", "days": ["Sat"], "start": "01:00", "end": "05:00"}]);
    scenario.policy["surge"] = json!({});
    let world = scenario.simulated(14);
    let expired = world.history.iter().filter(|entry| entry.event == Event::Expired).map(|entry| entry.claim.as_str());
    assert_eq!(Vec::from_iter(expired.filter(|claim| !["ci-0", "ci-1"].contains(claim))), [""; 0]);
}

#[test]
fn a_wait_is_not_counted_as_surging() {
    let told = play(&restarted(Some("1h")), None, None);
    let metric = METRICS.iter().find(|metric| metric.name == "noderotation_surging").unwrap();
    let Source::PoolGauge(surging) = metric.source else { panic!("it is a gauge") };
    let pools = Vec::from_iter(told.pushed.iter().flat_map(|(_, pools)| pools).map(|pool| &pool.assessment));
    let only_waiting = pools
        .iter()
        .filter(|pool| !pool.in_flight.is_empty() && pool.flights().all(|flight| flight.waiting_for.contains("until its Jobs")));
    assert_eq!(only_waiting.map(|pool| surging(pool)).reduce(f64::max), Some(0.0));
    assert_eq!(pools.iter().map(|pool| surging(pool)).reduce(f64::max), Some(1.0));
}
