//! Nights with a good AMI and noisy Pods. All judges read each of them.

use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    models::pod_fault::{FaultyNodes, Symptom},
    size::Size,
};
use noderotation_core::api::events::Reason;

use crate::{halts::failing, noise::Noise, scenario::Scenario, soak::play};

/// Four due nodes with one single replica each, and one workload that has a Pod on each.
pub fn noisy(noise: Noise) -> Scenario {
    let mut scenario = Scenario { pod_fault: None, is_healthy: true, ..failing(&[1; 4], 7000, Symptom::NeverReady, FaultyNodes::New) };
    let spec = &mut scenario.pools[0];
    let wide = WorkloadSpec { name: "wide".into(), replicas: 4, request: Size::pod(100, 64), ..WorkloadSpec::default() };
    spec.placed.push(Placed { workload: wide, nodes: spec.nodes.iter().map(|node| node.node.clone()).collect() });
    scenario.noise = spec.placed.iter().map(|placed| (placed.workload.name.clone(), noise)).collect();
    scenario
}

#[track_caller]
fn assert_all_are_replaced_quietly(noise: Noise) {
    let told = play(&noisy(noise), None, None);
    assert_eq!(told.wrong, [""; 0]);
    let count = |reason| told.notices.iter().filter(|notice| notice.is(reason)).count();
    assert_eq!([Reason::RotationCompleted, Reason::WorkloadNotBack].map(count), [4, 0]);
}

#[test]
fn a_workload_that_has_long_restarted_on_a_schedule_holds_no_node() {
    assert_all_are_replaced_quietly(Noise::Restarts(70));
}

#[test]
fn pods_that_exit_at_their_start_are_not_reported() {
    assert_all_are_replaced_quietly(Noise::EarlyCrashes(3));
    assert_all_are_replaced_quietly(Noise::Dependency(300));
}

#[test]
fn pods_that_fail_their_probe_for_a_minute_are_not_reported() {
    assert_all_are_replaced_quietly(Noise::Lapses { every: 660, down: 100 });
}
