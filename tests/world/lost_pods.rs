//! A deadline only moves Pods that are expected to come back, unless their owner says otherwise.

use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
    size::Size,
};
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    at_risk::{add_pod, protected, run_by_operator, small},
    early_losses::{NEXT_SATURDAY, SATURDAY, at, cluster, days_of, is_set_on, play},
    jobs::add_runner,
    scenario::{Meddling, Scenario},
};

/// The Friday after the second window.
const DEADLINE: i64 = NEXT_SATURDAY + 6;
const HOUR: i64 = 3600;

/// Returns a node with this Pod, whose last window is six days before its deadline.
fn node_with(workload: &WorkloadSpec, patch: &Value) -> Scenario {
    let mut scenario = cluster("Sat", &[DEADLINE]);
    add_pod(&mut scenario, 0, workload, patch);
    scenario
}

fn drained_and_expired(scenario: &Scenario) -> [Vec<i64>; 2] {
    let told = play(scenario);
    [Event::Draining, Event::Expired].map(|event| days_of(&told, event))
}

#[test]
fn a_pod_that_would_be_lost_lets_its_node_expire_unless_its_owner_or_a_request_gives_it_up() {
    let pods = [
        (protected("idle"), run_by_operator("EphemeralRunner", "idle"), NEXT_SATURDAY),
        (protected("ownerless"), json!({"metadata": {"ownerReferences": null}}), NEXT_SATURDAY),
        (small("pinned"), json!({"spec": {"nodeSelector": {keys::HOSTNAME_LABEL: "node-web-0"}}}), SATURDAY),
    ];
    for (workload, patch, day_if_given_up) in pods {
        let (scenario, name) = (node_with(&workload, &patch), workload.name.clone());
        assert_eq!(drained_and_expired(&scenario), [vec![], vec![DEADLINE]], "{name}");
        assert!(is_set_on(&play(&scenario), SATURDAY, |gauges| gauges.has_held_nodes), "{name}");
        let requested = Scenario { meddling: vec![(at(1, 0), Meddling::Ask(0))], ..scenario };
        assert_eq!(drained_and_expired(&requested), [vec![SATURDAY], vec![]], "{name}");
        let given_up = node_with(&WorkloadSpec { moves_by: Some(keys::BY_EVICTION), ..workload }, &patch);
        assert_eq!(drained_and_expired(&given_up), [vec![day_if_given_up], vec![]], "{name}");
    }
}

#[test]
fn a_training_run_that_ends_before_the_deadline_finishes() {
    // It begins with its node, and ends three days before that expires.
    let training = WorkloadSpec { job: Some(27 * 24 * HOUR), ..protected("training") };
    let told = play(&node_with(&training, &run_by_operator("PyTorchJob", "training")));
    assert_eq!(days_of(&told, Event::Draining), [0; 0]);
}

#[test]
fn jobs_beside_a_protected_service_finish_behind_a_cordon_in_the_last_window_and_the_node_then_goes() {
    let mut scenario = node_with(&protected("service"), &json!({}));
    [7900, 9100, 10_300].into_iter().for_each(|seconds| add_runner(&mut scenario.pools[0], 0, seconds, 100));
    let told = play(&scenario);
    assert_eq!([Event::Draining, Event::Expired].map(|event| days_of(&told, event)), [vec![NEXT_SATURDAY], vec![]]);
    assert!(is_set_on(&told, SATURDAY, |gauges| gauges.has_held_nodes));
    let mut early = told.history.moments.iter().map(|moment| &moment.cluster).filter(|cluster| cluster.now < at(NEXT_SATURDAY, 0));
    assert!(early.all(|cluster| cluster.pools[0].anchors().is_empty()), "a cordon before the last window is in vain");
}

#[test]
fn a_deployment_whose_rollouts_fail_keeps_its_pod_until_its_node_expires() {
    let mut scenario = cluster("Sat", &[DEADLINE]);
    scenario.config.rollouts = true;
    let workload = WorkloadSpec { moves_by: Some(keys::BY_ROLLOUT), request: Size::pod(5000, 64), ..small("app") };
    scenario.pools[0].placed.push(Placed { workload, nodes: vec!["node-web-0".into()] });
    assert_eq!(drained_and_expired(&scenario), [vec![SATURDAY], vec![]]);
    scenario.model.bad_image = Some(at(0, 0)..at(SATURDAY + 1, 0));
    assert_eq!(drained_and_expired(&scenario), [vec![NEXT_SATURDAY], vec![]]);
    scenario.model.bad_image = Some(at(0, 0)..at(NEXT_SATURDAY + 1, 0));
    assert_eq!(drained_and_expired(&scenario), [vec![], vec![DEADLINE]]);
}
