//! A halted NodePool tests its AMI with the workloads that are broken anyway, and risks no healthy one for that.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
    size::Size,
};
use noderotation_core::api::events::Reason;

use crate::{
    at_risk::{add_pod, run_by_operator, small},
    early_losses::{at, cluster, days_of, fill_nodes, is_set_on, play},
    judges::snapshot::Snapshot,
    scenario::{Meddling, Scenario},
    soak::Told,
};

const NODES: usize = 8;
const NIGHTS: i64 = 4;

/// Returns empty nodes that are all due on the first night. The nodes that are launched before `good_from` are bad.
fn bad_until(good_from: i64) -> Scenario {
    let length = TimeDelta::days(NIGHTS);
    let mut scenario = Scenario { length, trouble: length * 2, ..cluster("Mon-Sun", &[25; NODES]) };
    scenario.meddling = vec![(at(0, 0) + TimeDelta::minutes(10), Meddling::ChangeTemplate)];
    let nodes = FaultyNodes::NewUntil(at(good_from, 0));
    scenario.pod_fault = Some(PodFault { period: at(0, 0)..at(2 * NIGHTS, 0), symptom: Symptom::NeverReady, nodes, workloads: "" });
    scenario
}

/// The same with a database on each node.
fn databases(good_from: i64) -> Scenario {
    let mut scenario = bad_until(good_from);
    fill_nodes(&mut scenario);
    scenario
}

/// Returns the cluster after the last night.
fn at_the_end(told: &Told) -> &Snapshot {
    told.history.moments.iter().map(|moment| &moment.cluster).rfind(|cluster| cluster.now < at(NIGHTS, 0)).unwrap()
}

/// Counts the workloads without a Ready Pod.
fn down(told: &Told) -> usize {
    at_the_end(told).services.iter().filter(|service| service.serving().next().is_none()).count()
}

fn old_nodes(told: &Told) -> usize {
    at_the_end(told).pools[0].claims().filter(|claim| claim.metadata.creation_timestamp < Some(at(0, 0))).count()
}

#[test]
fn a_lasting_fault_breaks_no_third_node_and_its_two_nodes_are_retried_once() {
    let told = play(&databases(NIGHTS));
    assert_eq!((down(&told), old_nodes(&told)), (2, NODES - 2));
    let drains = told.world.history.iter().filter(|entry| entry.event.begins_drain()).map(|entry| (entry.at - at(0, 0)).num_days());
    assert_eq!(Vec::from_iter(drains.filter(|day| *day < NIGHTS)), [0, 0, 1, 1]);
    assert!(is_set_on(&told, NIGHTS - 1, |gauges| gauges.is_halted));
    assert!(!told.notices.iter().any(|notice| notice.is(Reason::SafeguardYielded)));
}

#[test]
fn a_fault_that_has_passed_by_the_next_window_ends_without_a_person() {
    let told = play(&databases(1));
    assert_eq!((down(&told), old_nodes(&told)), (0, 0));
    assert!(!is_set_on(&told, NIGHTS - 1, |gauges| gauges.is_halted));
}

/// Returns a NodePool that good nodes have halted, because its first two workloads can't restart anywhere.
fn false_halt() -> Scenario {
    let mut scenario = databases(0);
    scenario.pools[0].placed[..2].iter_mut().for_each(|placed| placed.workload.ready_after = 9_000_000..=9_000_000);
    scenario
}

#[test]
fn a_false_halt_lasts_until_a_workload_is_deleted_the_ami_changes_or_a_healthy_node_is_requested() {
    assert_eq!(old_nodes(&play(&false_halt())), NODES - 2);
    for way_out in [Meddling::Scale(0, 0), Meddling::ChangeTemplate, Meddling::Ask(NODES - 1)] {
        let mut scenario = false_halt();
        scenario.meddling.push((at(1, 12), way_out.clone()));
        assert_eq!(old_nodes(&play(&scenario)), 0, "{way_out:?}");
    }
}

/// Returns bad nodes, and a workload beside each database that runs on them all the same.
fn with_robust_workloads() -> Scenario {
    let mut scenario = databases(NIGHTS);
    let spec = &mut scenario.pools[0];
    // Each fits only beside the database that it moves with.
    for node in &spec.nodes {
        let workload = WorkloadSpec { request: Size::pod(2000, 64), ..small(&format!("robust-{}", node.claim)) };
        spec.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
    }
    scenario.pod_fault.as_mut().unwrap().workloads = "on-";
    scenario
}

#[test]
fn a_failing_node_is_also_retried_if_it_runs_healthy_pods() {
    let told = play(&with_robust_workloads());
    assert_eq!((down(&told), days_of(&told, Event::Draining)), (2, vec![0, 0, 1, 1]));
}

#[test]
fn the_healthy_pods_of_a_failing_node_do_not_vouch_for_a_second_bad_ami() {
    let mut scenario = with_robust_workloads();
    scenario.policy["surge"]["maxSurge"] = serde_json::json!(3);
    scenario.meddling.push((at(0, 12), Meddling::ChangeTemplate));
    let told = play(&scenario);
    assert_eq!((down(&told), old_nodes(&told)), (3, NODES - 3), "only one canary");
}

#[test]
fn pods_that_an_operator_recreates_halt_their_nodepool_after_two_nodes() {
    for (good_from, left) in [(NIGHTS, (2, NODES - 2)), (0, (0, 0))] {
        let mut scenario = bad_until(good_from);
        for node in 0..NODES {
            let workload = WorkloadSpec { request: Size::pod(5000, 64), ..small(&format!("stream-{node}")) };
            add_pod(&mut scenario, node, &workload, &run_by_operator("FlinkDeployment", &workload.name));
        }
        let told = play(&scenario);
        assert_eq!((down(&told), old_nodes(&told)), left);
        assert_eq!(is_set_on(&told, 0, |gauges| gauges.has_workloads_down), left.0 > 0);
    }
}
