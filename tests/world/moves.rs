//! NodePools whose Pods move to a successor.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{NodeSpec, Placed, WorkloadSpec},
    history::Event,
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
};
use noderotation_core::api::{keys, time::later};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;

use crate::{
    early_losses::{at, cluster, fill_nodes, play},
    scenario::{Meddling, Scenario, begin, pool},
    soak::Told,
};

const NEXT: &str = "next";

/// Adds an empty NodePool that accepts all Pods.
fn add_successor(scenario: &mut Scenario) {
    for spec in &mut scenario.pools {
        let placed = spec.placed.iter_mut().map(|placed| &mut placed.workload);
        spec.workloads.iter_mut().chain(placed).for_each(|workload| workload.selects_pool = false);
    }
    let mut next = pool(NEXT, 0, "168h", Some("1h"), 0);
    next.pool.spec = scenario.pools[0].pool.spec.clone();
    next.pool.spec.limits = None;
    (next.zones, next.instances) = (scenario.pools[0].zones.clone(), scenario.pools[0].instances.clone());
    scenario.pools.push(next);
}

/// Lets all NodePools name one successor from the beginning.
pub fn moving(mut scenario: Scenario) -> Scenario {
    add_successor(&mut scenario);
    scenario.meddling.insert(0, (begin(), Meddling::Successor(Some(NEXT))));
    scenario
}

/// Lets them name it at a random time, and in some worlds take that back. Either may happen during a rotation.
pub fn add(scenario: &mut Scenario) {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0x5CCE);
    add_successor(scenario);
    let mut time = begin();
    for successor in [Some(NEXT), None].into_iter().take(rng.random_range(1..=2)) {
        time = later(time, TimeDelta::minutes(rng.random_range(0..4 * 24 * 60)));
        let deed = Meddling::Successor(successor);
        let is_in_flight = !scenario.calm && rng.random_bool(0.5);
        scenario.meddling.push((time, if is_in_flight { Meddling::InFlight(rng.random_range(0..300), Box::new(deed)) } else { deed }));
    }
    scenario.meddling.sort_by_key(|(time, _)| *time);
}

/// Returns six nodes with a database each, which a new AMI makes due before the first night.
fn databases() -> Scenario {
    let length = TimeDelta::days(4);
    let mut scenario = Scenario { length, trouble: length * 2, ..cluster("Mon-Sun", &[25; 6]) };
    fill_nodes(&mut scenario);
    scenario.meddling = vec![(at(0, 0) + TimeDelta::minutes(10), Meddling::NewAmiIn(0))];
    scenario
}

/// Returns the nodes of the first NodePool and of the successor, and the workloads without a Ready Pod, after the last night.
fn at_the_end(told: &Told) -> [usize; 3] {
    let cluster = told.history.moments.iter().map(|moment| &moment.cluster).rfind(|cluster| cluster.now < at(4, 0)).unwrap();
    let down = cluster.services.iter().filter(|service| service.wanted > 0 && service.serving().next().is_none()).count();
    [cluster.pools[0].claims().count(), cluster.pool(NEXT).unwrap().claims().count(), down]
}

#[test]
fn drifted_nodes_move_to_the_successor() {
    let told = play(&moving(databases()));
    assert_eq!(at_the_end(&told), [0, 6, 0]);
    assert!(told.world.history.iter().all(|entry| entry.event != Event::Drifted));
}

#[test]
fn a_successor_that_has_halted_or_is_frozen_gets_no_further_pods() {
    let mut scenario = moving(databases());
    let own = &databases().pools[0];
    let nodes = own.nodes[..2].iter().map(|node| NodeSpec {
        claim: format!("{NEXT}-{}", node.claim),
        node: format!("{NEXT}-{}", node.node),
        ..node.clone()
    });
    scenario.pools[1].nodes = nodes.collect();
    for node in scenario.pools[1].nodes.clone() {
        let workload = WorkloadSpec { name: format!("on-{}", node.claim), ..own.placed[0].workload.clone() };
        scenario.pools[1].placed.push(Placed { workload, nodes: vec![node.node] });
    }
    scenario.pod_fault =
        Some(PodFault { period: at(0, 0)..at(9, 0), symptom: Symptom::NeverReady, nodes: FaultyNodes::New, workloads: "" });
    scenario.meddling.truncate(1);
    scenario.meddling.push((at(0, 12), Meddling::NewAmiIn(0)));

    let mut frozen = scenario.clone();
    frozen.pools[1].pool.metadata.annotations.insert(keys::FREEZE.into(), "2027-01-01T00:00:00Z".into());
    assert_eq!(at_the_end(&play(&frozen)), [6, 2, 0]);
    scenario.meddling.insert(1, (at(0, 0), Meddling::NewAmiIn(1)));
    assert_eq!(at_the_end(&play(&scenario)), [6, 2, 2]);
}

#[test]
fn pods_that_fail_on_the_successor_halt_the_move_until_its_ami_changes() {
    let failing = |deeds: &[Meddling]| {
        let mut scenario = moving(databases());
        let nodes = FaultyNodes::NewUntil(at(1, 12));
        scenario.pod_fault = Some(PodFault { period: at(0, 0)..at(9, 0), symptom: Symptom::NeverReady, nodes, workloads: "" });
        scenario.meddling.extend(deeds.iter().map(|deed| (at(1, 12), deed.clone())));
        at_the_end(&play(&scenario))
    };
    assert_eq!(failing(&[]), [4, 2, 2]);
    assert_eq!(failing(&[Meddling::NewAmiIn(0)]), [4, 2, 2], "the AMI of the old NodePool says nothing");
    assert_eq!(failing(&[Meddling::NewAmiIn(1)]), [0, 6, 0]);
}
