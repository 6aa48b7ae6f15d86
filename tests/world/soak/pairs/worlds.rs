//! Builds the two worlds of each pair: first the one without the difference, and then the one with it.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, PoolSpec, WorkloadSpec},
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
    size::Size,
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::json;

use crate::{
    mixed::{self, expire_on_day, make_all_due, minute},
    scenario::{Meddling, Scenario, one_of},
};

/// The length of a window that suffices for all nodes, in minutes. A halted NodePool doesn't retry within it.
pub const LONG_WINDOW: i64 = 300;
/// The minute at which a shortage ends, or the Pods on a bad AMI become Ready after all, so that the cluster comes to rest.
pub const END_OF_FAULT: i64 = LONG_WINDOW + 40;
const FRAGILE: &str = "-fragile";
const GROWING: &str = "growing";

/// A few nodes expire after each of two short windows. The others only become due by a healthy new AMI, or a restart.
pub fn with_more_due_nodes(seed: u64) -> [Scenario; 2] {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed);
    let mut without = cluster(seed, one_of(rng, [1, 1, 3]), one_of(rng, [45, 60, 90]), rng);
    without.length += TimeDelta::days(1);
    for node in &mut without.pools[0].nodes[..rng.random_range(2..=4)] {
        expire_on_day(one_of(rng, [0, 0, 1]), node);
    }
    let difference = if rng.random_bool(0.7) { Meddling::NewAmiIn(0) } else { Meddling::Restart };
    let with = Scenario { meddling: vec![(minute(-60), difference)], ..without.clone() };
    [without, with]
}

/// All nodes are due, and none is at its last chance. Most StatefulSets fail on new nodes, except those of the first.
pub fn with_partly_bad_ami(seed: u64) -> [Scenario; 2] {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed);
    let mut scenario = cluster(seed, 1, LONG_WINDOW, rng);
    make_all_due(&mut scenario);
    let stateful = scenario.pools[0].placed.iter_mut().filter(|placed| placed.workload.sticky);
    for placed in stateful.skip(rng.random_range(0..3)) {
        placed.workload.name += one_of(rng, [FRAGILE, FRAGILE, FRAGILE, ""]);
    }
    let period = minute(0)..minute(END_OF_FAULT);
    scenario.pod_fault = Some(PodFault { period, symptom: Symptom::NeverReady, nodes: FaultyNodes::New, workloads: FRAGILE });
    with_one_and_ten_slots(scenario)
}

/// All nodes are due, some expire after the window, and single replicas need up to 8 minutes to start.
pub fn with_slow_pods(seed: u64) -> [Scenario; 2] {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed);
    let mut scenario = cluster(seed, 1, one_of(rng, [90, LONG_WINDOW]), rng);
    make_all_due(&mut scenario);
    for node in &mut scenario.pools[0].nodes[..one_of(rng, [0, 0, 3, 8])] {
        expire_on_day(0, node);
    }
    slow_down_single_replicas(&mut scenario.pools[0], [40, 300, 480], rng);
    with_one_and_ten_slots(scenario)
}

/// All nodes are due. In the first hour, another workload fills the cluster, and keeps growing.
pub fn with_scale_ups(seed: u64) -> [Scenario; 2] {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed);
    let mut without = cluster(seed, one_of(rng, [1, 3]), LONG_WINDOW, rng);
    make_all_due(&mut without);
    let spec = &mut without.pools[0];
    slow_down_single_replicas(spec, [40, 90, 150], rng);
    spec.workloads.push(WorkloadSpec {
        name: GROWING.into(),
        request: Size::pod(1500, 256),
        is_deployment: true,
        ..WorkloadSpec::default()
    });
    let mut meddling = vec![(minute(rng.random_range(0..10)), Meddling::ScaleUp(GROWING, 2 * u32::try_from(spec.nodes.len()).unwrap()))];
    for _ in 0..8 {
        meddling.push((minute(10) + TimeDelta::seconds(rng.random_range(0..3000)), Meddling::ScaleUp(GROWING, rng.random_range(1..6))));
    }
    let with = Scenario { meddling, ..without.clone() };
    [without, with]
}

/// All nodes are due, and expire after the third window. The first has no capacity. Pairs must not share a node, so a
/// larger node with room for a whole small one is often a misfit.
pub fn with_one_window_without_capacity(seed: u64) -> [Scenario; 2] {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed);
    let mut without = cluster(seed, one_of(rng, [1, 1, 3]), LONG_WINDOW, rng);
    without.length += TimeDelta::days(2);
    let spec = &mut without.pools[0];
    spec.nodes.iter_mut().for_each(|node| expire_on_day(2, node));
    for placed in spec.placed.iter_mut().filter(|placed| placed.workload.replicas > 1) {
        placed.workload.apart = true;
    }
    let mut with = without.clone();
    with.model.no_capacity.push((minute(-60), minute(END_OF_FAULT)));
    [without, with]
}

/// Returns a mixed cluster with a window of so many minutes, PDBs, and up to two held nodes among its four oldest.
fn cluster(seed: u64, slots: u32, window: i64, rng: &mut Pcg64Mcg) -> Scenario {
    let mut scenario = mixed::cluster_of_at_most(14, seed, slots);
    scenario.policy["maintenanceWindows"][0]["end"] = json!(minute(window).format("%R").to_string());
    // No operator ends the holds.
    scenario.trouble = TimeDelta::days(3);
    let spec = &mut scenario.pools[0];
    for placed in spec.placed.iter_mut().filter(|placed| placed.workload.replicas > 1) {
        placed.workload.max_unavailable = one_of(rng, [None, Some(1)]);
    }
    for index in 0..rng.random_range(0..=2) {
        let mut workload = WorkloadSpec { name: format!("holding-{index}"), request: Size::pod(100, 64), ..WorkloadSpec::default() };
        if rng.random_bool(0.5) {
            workload.is_protected = true;
        } else {
            workload.max_unavailable = Some(0);
        }
        spec.placed.push(Placed { workload, nodes: vec![spec.nodes[rng.random_range(0..4)].node.clone()] });
    }
    scenario
}

fn slow_down_single_replicas(spec: &mut PoolSpec, seconds: [i64; 3], rng: &mut Pcg64Mcg) {
    for placed in spec.placed.iter_mut().filter(|placed| placed.workload.replicas == 1) {
        let start = one_of(rng, seconds);
        placed.workload.ready_after = start - 30..=start;
    }
}

fn with_one_and_ten_slots(one: Scenario) -> [Scenario; 2] {
    let mut ten = one.clone();
    ten.policy["surge"]["maxSurge"] = json!(10);
    [one, ten]
}
