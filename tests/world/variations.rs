//! The part of a seed's scenario that concerns `maxSurge` and drift, the limits and budgets of NodePools, and the troubles of
//! single nodes.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{NodeSpec, Placed, PoolSpec, WorkloadSpec},
    size::Size,
};
use noderotation_core::api::{budget, keys, time::later};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use crate::scenario::{Meddling, Scenario, begin, one_of, pool};

/// The workload whose PodDisruptionBudget covers all pools.
pub const SHARED: &str = "shared";

pub fn vary(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    scenario.calm = false;
    scenario.has_sibling = rng.random_bool(0.7);
    let has_new_ami = rng.random_bool(0.35);
    // Another order of draws would change the worlds of the fixed seeds.
    if scenario.has_sibling || has_new_ami {
        let choices = [json!(1), json!(3), json!(8), json!("10%"), json!("50%")];
        let max_surge = choices[rng.random_range(0..choices.len())].clone();
        if scenario.has_sibling {
            scenario.policy["surge"]["maxSurge"] = max_surge;
        }
    }
    scenario.config.max_in_flight = one_of(rng, [None, None, None, Some(1), Some(3)]);
    if scenario.has_sibling {
        scenario.pools[0] = larger(&scenario.pools[0], rng);
    }
    let shares_a_budget = rng.random_bool(0.5);
    for pool in &mut scenario.pools {
        bound(pool, rng);
        if shares_a_budget {
            pool.workloads[0].name = SHARED.into();
        }
        if rng.random_bool(0.2) {
            pin_the_oldest(pool, rng.random_range(1..4));
        }
    }
    // Slow nodes fill the slots, and a slow launch can fail after a pass has seen it.
    scenario.model.register = one_of(rng, [20, 20, 150])..=one_of(rng, [150, 160]);
    if rng.random_bool(0.15) {
        scenario.model.launch = 2..=70;
        scenario.model.one_in_launches_fail = 5;
    }
    for _ in 0..rng.random_range(0..6) {
        let at = later(begin(), TimeDelta::minutes(rng.random_range(0..scenario.trouble.num_minutes())));
        scenario.meddling.extend(deeds(rng).into_iter().map(|deed| (at, deed)));
    }
    if (scenario.has_sibling && has_new_ami) || (!scenario.has_sibling && rng.random_bool(0.5)) {
        replace_drifted(scenario, rng);
    }
    scenario.meddling.sort_by_key(|(at, _)| *at);
}

/// Most pools have the budget that it needs, and the template changes at least once.
fn replace_drifted(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    scenario.policy["replaceDrifted"] = json!(true);
    for spec in scenario.pools.iter_mut().filter(|_| rng.random_bool(0.8)) {
        let mut budgets = budget::all(&spec.pool).to_vec();
        budgets.push(json!({"nodes": "0", "reasons": ["Drifted"]}));
        spec.pool.spec.disruption = json!({"budgets": budgets});
    }
    let at = later(begin(), TimeDelta::minutes(rng.random_range(0..scenario.trouble.num_minutes())));
    scenario.meddling.push((at, Meddling::ChangeTemplate));
}

/// Half of the policies of worlds without a sibling get `maxSurge`. Their first pool gets more nodes, each as old as one that it has.
pub fn add_slots(scenario: &mut Scenario) {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0x5107);
    if scenario.has_sibling || rng.random_bool(0.5) {
        return;
    }
    let choices = [json!(2), json!(3), json!(6), json!("50%")];
    scenario.policy["surge"]["maxSurge"] = choices[rng.random_range(0..choices.len())].clone();
    let spec = &mut scenario.pools[0];
    let (had, more) = (spec.nodes.len(), rng.random_range(3..7));
    for index in had..had + more {
        let (claim, node) = (format!("web-{index}"), format!("node-web-{index}"));
        spec.nodes.push(NodeSpec { claim, node, zone: index % 2, ..spec.nodes[index % had.min(2)].clone() });
    }
    for workload in &mut spec.workloads {
        workload.replicas = workload.replicas * u32::try_from(had + more).unwrap() / u32::try_from(had).unwrap();
    }
    spec.workloads[0].max_unavailable = one_of(rng, [Some(1), Some(12), None, None]);
    for (resource, limit) in spec.pool.spec.limits.iter_mut().flatten() {
        let each = if resource == "cpu" { 8 } else { 1 };
        *limit = json!(limit.as_u64().unwrap() + each * more as u64);
    }
}

/// Workloads of one Pod that have opted in, by either value.
pub fn add_single_pods(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    scenario.config.rollouts = true;
    scenario.config.drains = true;
    for spec in &mut scenario.pools {
        let single = |node: &NodeSpec| {
            let (way, max_unavailable) =
                one_of(rng, [(keys::BY_ROLLOUT, None), (keys::BY_ROLLOUT, Some(0)), (keys::BY_DRAIN, None), (keys::BY_DRAIN, Some(1))]);
            let name = format!("single-{}", node.claim);
            let workload =
                WorkloadSpec { name, request: Size::pod(100, 64), max_unavailable, moves_by: Some(way), ..WorkloadSpec::default() };
            Placed { workload, nodes: vec![node.node.clone()] }
        };
        let singles: Vec<Placed> = spec.nodes.iter().take(2).map(single).collect();
        spec.placed.extend(singles);
    }
}

fn larger(spec: &PoolSpec, rng: &mut Pcg64Mcg) -> PoolSpec {
    let grace = one_of(rng, [None, Some("20m"), Some("1h")]);
    let mut larger = pool(&spec.pool.metadata.name, rng.random_range(3..10), "168h", grace, one_of(rng, [0, 2, 15]));
    larger.workloads[0].max_unavailable = one_of(rng, [Some(1), Some(3), None]);
    larger.workloads[1].sticky = spec.workloads[1].sticky;
    larger
}

/// Draws the NodePool's budgets and limits.
fn bound(spec: &mut PoolSpec, rng: &mut Pcg64Mcg) {
    let budget = one_of(rng, [None, Some("2"), Some("100%"), Some("100%")]);
    spec.pool.spec.disruption = budget.map_or(Value::Null, |nodes| json!({"budgets": [{"nodes": nodes}]}));
    let nodes = spec.nodes.len() + rng.random_range(0..4);
    let limit = one_of(rng, [None, None, Some(("nodes", nodes)), Some(("cpu", nodes * 8))]);
    spec.pool.spec.limits = limit.map(|(resource, amount)| [(resource.to_owned(), json!(amount))].into());
}

/// Gives each of the oldest nodes a Pod that no other node can take.
pub fn pin_the_oldest(spec: &mut PoolSpec, count: usize) {
    let mut nodes: Vec<_> = spec.nodes.iter().collect();
    nodes.sort_by_key(|node| node.created);
    let pinned = nodes.into_iter().take(count).map(|node| Placed {
        workload: WorkloadSpec {
            name: format!("on-{}", node.claim),
            request: Size::pod(100, 64),
            node_label: Some(format!("example.com/{}", node.claim)),
            ..WorkloadSpec::default()
        },
        nodes: vec![node.node.clone()],
    });
    spec.placed.extend(pinned);
}

/// Deeds of the same moment. Most do harm only while a rotation is in flight.
fn deeds(rng: &mut Pcg64Mcg) -> Vec<Meddling> {
    let index = rng.random_range(0..4);
    let seconds = rng.random_range(0..400);
    let in_flight = |deed| Meddling::InFlight(seconds, Box::new(deed));
    let outage = one_of(rng, [5, 90, 600, 3000]);
    match rng.random_range(0..12) {
        0 => vec![Meddling::Restart],
        1 | 2 => vec![Meddling::ChangeTemplate],
        3 | 4 => vec![Meddling::Lose(index)],
        5 => vec![Meddling::InFlight(0, Box::new(Meddling::HangInFlight))],
        6 => vec![Meddling::Hang(index), Meddling::Delete(index)],
        7 => vec![in_flight(Meddling::ReplacePool)],
        8 => vec![in_flight(Meddling::ReplacePool), in_flight(Meddling::Ungovern(rng.random_range(1..300)))],
        9 => vec![in_flight(Meddling::StopPasses(outage))],
        10 => vec![in_flight(Meddling::StopPasses(outage)), in_flight(Meddling::DeleteInFlight)],
        _ => Vec::new(),
    }
}
