//! Nights on which new Pods fail, with the policy's default cooldown. All judges read each of them.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
    size::Size,
};
use noderotation_core::api::{events::Reason, keys, time::later};
use serde_json::json;

use crate::{
    night::Night,
    scenario::{Meddling, Scenario, begin, pool},
    soak::play,
};

const CRASH: Symptom = Symptom::Crash { up: 300 };

/// A NodePool whose nodes are all due, with so many single replicas of this size on each. The first node is the oldest.
pub fn failing(singles: &[usize], cpu: i64, symptom: Symptom, nodes: FaultyNodes) -> Scenario {
    let mut spec = pool("web", singles.len(), "336h", Some("1h"), -1);
    spec.workloads.clear();
    for (node, count) in spec.nodes.iter().zip(singles) {
        for index in 0..*count {
            let name = format!("on-{}-{index}", node.claim);
            let workload = WorkloadSpec { name, request: Size::pod(cpu, 64), ..WorkloadSpec::default() };
            spec.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
        }
    }
    let mut scenario = Scenario { pools: vec![spec], length: TimeDelta::hours(14), calm: false, ..Scenario::quiet() };
    scenario.policy["ageThreshold"] = json!("5h");
    scenario.policy["surge"] = json!({});
    scenario.model.consolidate_after = None;
    scenario.pod_fault = Some(PodFault { period: begin()..later(begin(), TimeDelta::days(9)), symptom, nodes, workloads: "" });
    scenario
}

pub fn night_of(scenario: Scenario) -> Night {
    Night::new(1, &json!({}), |night| *night = scenario)
}

/// Returns how many workloads the night has moved, after the judges have found nothing and the NodePool has halted.
#[track_caller]
fn moved_before_halt(scenario: Scenario) -> usize {
    let told = play(&scenario, None, None);
    assert_eq!(told.wrong, [""; 0]);
    assert!(told.notices.iter().any(|notice| notice.is(Reason::WorkloadNotBack)));
    let night = night_of(scenario);
    night.until("03:59");
    assert!(night.pass().are_nodes_bad);
    let world = night.pool();
    let is_new = |id: &u32| world.pods[id].object.metadata.creation_timestamp > Some(begin());
    world.workloads.iter().filter(|workload| workload.pods.iter().any(is_new)).count()
}

#[test]
fn a_failing_pod_on_a_due_node_does_not_exempt_that_node_from_the_halt() {
    assert_eq!(moved_before_halt(failing(&[7, 1, 1, 1, 1], 1000, Symptom::NeverReady, FaultyNodes::Any)), 7);
}

#[test]
fn pods_that_crash_after_their_rollouts_halt_the_pool() {
    let mut scenario = failing(&[1; 4], 7000, CRASH, FaultyNodes::New);
    scenario.config.rollouts = true;
    scenario.pools[0].placed.iter_mut().for_each(|placed| placed.workload.moves_by = Some(keys::BY_ROLLOUT));
    assert_eq!(moved_before_halt(scenario), 2);
}

#[test]
fn pods_that_crash_after_their_eviction_halt_the_pool() {
    assert_eq!(moved_before_halt(failing(&[1; 4], 7000, CRASH, FaultyNodes::New)), 2);
}

#[test]
fn the_ready_moments_of_a_crash_loop_do_not_end_a_halt() {
    assert_eq!(moved_before_halt(failing(&[1; 4], 7000, Symptom::CrashLoop { up: 120, down: 900 }, FaultyNodes::New)), 2);
}

/// Returns how many nodes the night has begun to replace, after the judges have found nothing.
#[track_caller]
pub fn rotations_of(scenario: &Scenario) -> usize {
    let told = play(scenario, None, None);
    assert_eq!(told.wrong, [""; 0]);
    told.notices.iter().filter(|notice| notice.is(Reason::RotationStarted)).count()
}

#[test]
fn pods_that_the_kubelet_evicts_halt_the_pool_after_two_nodes() {
    for up in [180, 540] {
        assert_eq!(moved_before_halt(failing(&[1; 4], 7000, Symptom::Evicted { up }, FaultyNodes::New)), 2, "{up}");
    }
}

#[test]
fn a_crash_loop_that_is_mostly_ready_halts_the_pool_after_at_most_three_nodes() {
    for (up, down, nodes) in [(360, 20, 3), (200, 300, 2)] {
        assert_eq!(moved_before_halt(failing(&[1; 6], 7000, Symptom::CrashLoop { up, down }, FaultyNodes::New)), nodes, "{up}");
    }
}

#[test]
fn a_good_node_between_two_bad_ones_does_not_prevent_the_halt() {
    let mut scenario = failing(&[1; 5], 7000, Symptom::NeverReady, FaultyNodes::New);
    scenario.pools[0].placed.iter_mut().step_by(2).for_each(|placed| placed.workload.name.push_str("-java"));
    scenario.pod_fault.as_mut().unwrap().workloads = "-java";
    assert_eq!(rotations_of(&scenario), 3);
}

#[test]
fn moving_the_failing_pods_back_to_old_nodes_does_not_end_the_halt() {
    let mut scenario = failing(&[1; 6], 7000, Symptom::NeverReady, FaultyNodes::New);
    let others = scenario.pools[0].placed.split_off(2);
    scenario.pools[0].placed.extend(
        others.into_iter().map(|placed| Placed { workload: WorkloadSpec { request: Size::pod(500, 64), ..placed.workload }, ..placed }),
    );
    scenario.meddling = vec![(later(begin(), TimeDelta::minutes(180)), Meddling::MoveBack)];
    assert_eq!(rotations_of(&scenario), 2);
}

#[test]
fn pods_that_start_slowly_halt_the_pool_until_they_have_recovered_and_the_message_names_the_setting() {
    let mut scenario = Scenario { pod_fault: None, ..failing(&[2, 1], 3500, CRASH, FaultyNodes::New) };
    scenario.pools[0].placed[..2].iter_mut().for_each(|placed| placed.workload.ready_after = 900..=900);
    let night = night_of(scenario);
    night.until("03:00");
    assert!(night.told("WorkloadNotBack", "raise surge.settleTimeout") > 0 && night.told("NewNodesBad", "") > 0);
    assert_eq!((night.old_claims().len(), night.pass().are_nodes_bad), (0, false));
}

#[test]
fn a_workload_that_has_just_recovered_is_watched_as_a_healthy_one_in_its_next_move() {
    let mut scenario = Scenario { pod_fault: None, ..failing(&[0; 3], 0, CRASH, FaultyNodes::New) };
    scenario.policy["surge"] = json!({"cooldownAfter": "0s"});
    let slow = WorkloadSpec { name: "slow".into(), replicas: 3, ready_after: 900..=900, ..WorkloadSpec::default() };
    let spec = &mut scenario.pools[0];
    let nodes = spec.nodes.iter().map(|node| node.node.clone()).collect();
    spec.placed.push(Placed { workload: WorkloadSpec { request: Size::pod(100, 64), ..slow }, nodes });
    let told = play(&scenario, None, None);
    assert_eq!(told.wrong, [""; 0]);
    assert_eq!(told.notices.iter().filter(|notice| notice.is(Reason::RotationCompleted)).count(), 3);
}
