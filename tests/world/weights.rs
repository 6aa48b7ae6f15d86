//! NodePools that share Pods by weight, and a full one that has no overflow.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::PoolSpec,
    history::Event,
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
};
use noderotation_core::api::{events::Reason, keys};
use serde_json::json;

use crate::{
    early_losses::{at, cluster, days_of, fill_nodes, play},
    scenario::{Meddling, Scenario, pool},
    soak::Told,
};

/// Returns nodes of 8 cpu in `web`, which has the weight 10. Each has a single replica that can run anywhere.
fn web(deadlines: &[i64]) -> Scenario {
    let mut scenario = cluster("Mon-Sun", deadlines);
    fill_nodes(&mut scenario);
    let spec = &mut scenario.pools[0];
    spec.pool.spec.weight = Some(10);
    spec.placed.iter_mut().for_each(|placed| (placed.workload.selects_pool, placed.workload.sticky) = (false, false));
    scenario
}

fn add_sibling<'a>(scenario: &'a mut Scenario, name: &str, weight: i64) -> &'a mut PoolSpec {
    let mut sibling = pool(name, 0, "720h", Some("1h"), 0);
    sibling.pool.spec.disruption = scenario.pools[0].pool.spec.disruption.clone();
    sibling.pool.spec.weight = Some(weight);
    sibling.workloads.clear();
    scenario.pools.push_mut(sibling)
}

fn limit(spec: &mut PoolSpec, cpu: u32) {
    spec.pool.spec.limits = serde_json::from_value(json!({"cpu": cpu})).unwrap();
}

fn allow_zones(spec: &mut PoolSpec, zones: &[&str]) {
    let requirements = json!([{"key": keys::ZONE_LABEL, "operator": "In", "values": zones}]);
    spec.pool.spec.template.spec.requirements = serde_json::from_value(requirements).unwrap();
    spec.zones = zones.iter().copied().map(str::to_owned).collect();
}

/// Returns the NodePool of each launch. No node may have expired.
fn launches(told: &Told) -> Vec<String> {
    assert_eq!(days_of(told, Event::Expired), [0; 0]);
    let launched = told.world.history.iter().filter(|entry| entry.event == Event::Launched);
    launched.map(|entry| entry.pool.to_string()).collect()
}

#[test]
fn the_first_replacement_of_a_full_nodepool_overflows_and_later_ones_take_the_freed_room() {
    let mut scenario = web(&[3; 3]);
    limit(&mut scenario.pools[0], 24);
    add_sibling(&mut scenario, "rest", 1);
    assert_eq!(launches(&play(&scenario)), ["rest", "web", "web"]);
}

#[test]
fn a_higher_weight_goes_before_the_zone_until_it_is_full() {
    let mut scenario = web(&[3; 3]);
    let spot = add_sibling(&mut scenario, "spot", 50);
    allow_zones(spot, &["c"]);
    limit(spot, 16);
    assert_eq!(launches(&play(&scenario)), ["spot", "spot", "web"]);
}

#[test]
fn the_zone_decides_among_all_but_the_lowest_weight() {
    let mut scenario = web(&[3; 2]);
    allow_zones(add_sibling(&mut scenario, "spot", 50), &["c"]);
    add_sibling(&mut scenario, "rest", 1);
    assert_eq!(launches(&play(&scenario)), ["web", "web"]);
}

#[test]
fn a_fault_that_has_passed_ends_although_the_failing_nodes_are_in_the_sibling() {
    let length = TimeDelta::days(4);
    let mut scenario = Scenario { length, trouble: length * 2, ..web(&[25; 4]) };
    add_sibling(&mut scenario, "spot", 50);
    scenario.meddling = vec![(at(0, 0) + TimeDelta::minutes(10), Meddling::NewAmiIn(0))];
    let nodes = FaultyNodes::NewUntil(at(1, 0));
    scenario.pod_fault = Some(PodFault { period: at(0, 0)..at(8, 0), symptom: Symptom::NeverReady, nodes, workloads: "" });
    assert_eq!(days_of(&play(&scenario), Event::Draining), [0, 0, 1, 1, 1, 1]);
}

#[test]
fn with_forceful_fallback_no_node_of_a_full_nodepool_expires() {
    let mut scenario = web(&[3, 3, 4]);
    limit(&mut scenario.pools[0], 24);
    scenario.policy["surge"]["forcefulFallback"] = json!({"enabled": true});
    let told = play(&scenario);
    assert_eq!((launches(&told).len(), days_of(&told, Event::Draining)), (3, vec![3, 3, 4]));
    assert_eq!(told.notices.iter().filter(|notice| notice.is(Reason::ForcefulFallback)).count(), 3);
}
