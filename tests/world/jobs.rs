//! Nodes that keep getting new protected Jobs.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, PoolSpec, WorkloadSpec},
    size::Size,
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
