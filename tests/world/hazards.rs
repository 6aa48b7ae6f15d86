//! The part of a seed's scenario that the safeguards are for: small services and their illnesses, bad images, incidents,
//! and nodes that can't go.

use std::sync::LazyLock;

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    size::Size,
};
use noderotation_core::api::{
    budget,
    time::{Time, later},
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use crate::{
    at_risk,
    canary::{oldest, terminate_in, with_single_workloads},
    databases, failing_pods,
    failing_pods::Theme,
    motion, moves, rollout_troubles,
    scenario::{Meddling, Scenario, begin, one_of},
    siblings,
    variations::{add_slots, pin_the_oldest},
};

/// Seconds that no world outlasts.
const NEVER: i64 = 100_000_000;

pub fn add(mut scenario: Scenario) -> Scenario {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0x5AFE);
    // Two lives of a node, and the rest at the end.
    scenario.length = TimeDelta::days(15);
    if rng.random_bool(0.25) {
        adopt_policy_of_init(&mut scenario);
    }
    add_slots(&mut scenario);
    if rng.random_bool(0.25) {
        lengthen_grace(&mut scenario);
    }
    let services = rng.random_range(1..4);
    (0..services).for_each(|index| add_service(&mut scenario, index, rng));
    if !scenario.calm {
        add_bad_image(&mut scenario, rng);
        add_incident(&mut scenario, rng);
        (0..rng.random_range(0..4)).for_each(|_| add_illness(&mut scenario, rng.random_range(0..services), rng));
        scenario.meddling.sort_by_key(|(at, _)| *at);
        add_canary_troubles(&mut scenario);
    }
    rollout_troubles::add_to_some(&mut scenario);
    failing_pods::add_to_some(&mut scenario);
    if Theme::of(&scenario) == Some(Theme::Losses) {
        at_risk::add(&mut scenario);
    }
    if Theme::of(&scenario).is_none() && scenario.seed % 5 >= 3 {
        databases::add_some(&mut scenario);
    }
    if Theme::of(&scenario).is_none() && scenario.seed % 3 == 1 {
        add_dead_workloads(&mut scenario);
    }
    if Theme::of(&scenario).is_none() && scenario.seed % 5 == 1 {
        moves::add(&mut scenario);
    }
    if scenario.seed % 8 == 7 {
        motion::add(&mut scenario);
    }
    if scenario.has_sibling {
        siblings::add(&mut scenario);
    }
    scenario
}

/// Adds Pods that take an hour to terminate, `minReadySeconds`, and a NodePool whose oldest node has no workload.
fn add_canary_troubles(scenario: &mut Scenario) {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0xCA9A);
    if rng.random_bool(0.2) {
        scenario.pools[0].workloads[1].min_ready = one_of(rng, [30, 240, 3600]);
    }
    if !scenario.seed.is_multiple_of(5) {
        return;
    }
    let spec = &mut scenario.pools[0];
    let created = spec.nodes[0].created;
    spec.nodes.iter_mut().for_each(|node| node.created = created);
    with_single_workloads(scenario);
    scenario.meddling.retain(|(_, deed)| !deed.names_a_workload());
    if rng.random_bool(0.5) {
        scenario.pools[0].placed.iter_mut().for_each(|placed| terminate_in(&mut placed.workload, 3400));
    } else {
        oldest(scenario).job = Some(NEVER);
        scenario.model.bad_image = Some(begin()..later(begin(), TimeDelta::hours(rng.random_range(50..150))));
    }
}

/// Adds two single replicas that run, but can never start again, as after the clean-up of a registry.
fn add_dead_workloads(scenario: &mut Scenario) {
    let spec = &mut scenario.pools[0];
    for (index, node) in spec.nodes.iter().rev().cycle().take(2).enumerate() {
        let workload = WorkloadSpec { ready_after: NEVER..=NEVER, ..at_risk::small(&format!("dead-{index}")) };
        spec.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
    }
}

fn moment(scenario: &Scenario, rng: &mut Pcg64Mcg) -> Time {
    later(begin(), TimeDelta::minutes(rng.random_range(0..scenario.trouble.num_minutes())))
}

/// The settings that `init` writes for a pool with room.
fn written_by_init() -> Value {
    let class = json!({"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": "web"});
    let template = json!({"spec": {"expireAfter": "168h", "terminationGracePeriod": "1h", "nodeClassRef": class, "requirements": []}});
    let spec = json!({"limits": {"cpu": "100"}, "template": template});
    let status = json!({"resources": {"cpu": "16"}});
    let file = tempfile::NamedTempFile::with_suffix(".json").unwrap();
    let pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "web"}, "spec": spec, "status": status});
    std::fs::write(&file, pool.to_string()).unwrap();
    let mut init = std::process::Command::new(env!("CARGO_BIN_EXE_noderotation"));
    let output = init.args(["init", "--window", "daily 01:00-05:00", "--nodes=2", "-f"]).arg(file.path()).output().unwrap();
    serde_yaml_ng::from_slice::<Value>(&output.stdout).unwrap()["spec"].take()
}

/// The scenario keeps its windows.
fn adopt_policy_of_init(scenario: &mut Scenario) {
    static POLICY: LazyLock<Value> = LazyLock::new(written_by_init);
    let mut policy = POLICY.clone();
    policy["maintenanceWindows"] = scenario.policy["maintenanceWindows"].clone();
    for spec in scenario.pools.iter_mut().filter(|_| policy["replaceDrifted"] == true) {
        let mut budgets = budget::all(&spec.pool).to_vec();
        budgets.push(json!({"nodes": "0", "reasons": ["Drifted"]}));
        spec.pool.spec.disruption = json!({"budgets": budgets});
    }
    scenario.policy = policy;
}

/// As on EKS Auto Mode. With one chance, the lead time still fits into a node's life.
fn lengthen_grace(scenario: &mut Scenario) {
    scenario.policy["minRotationChances"] = json!(1);
    for spec in &mut scenario.pools {
        spec.pool.spec.template.spec.termination_grace_period = Some("24h".into());
        spec.nodes.iter_mut().for_each(|node| node.grace = Some("24h".into()));
    }
}

fn name(service: usize) -> String {
    format!("service-{service}")
}

/// A few Pods on any nodes, mostly without a PodDisruptionBudget.
fn add_service(scenario: &mut Scenario, index: usize, rng: &mut Pcg64Mcg) {
    let start = if scenario.calm { 40 } else { one_of(rng, [40, 40, 40, 40, 200, 900, NEVER]) };
    let like = WorkloadSpec {
        name: name(index),
        request: Size::pod(one_of(rng, [50, 200]), 64),
        ready_after: start - 30..=start,
        max_unavailable: one_of(rng, [None, None, None, Some(1), Some(2)]).filter(|_| start < NEVER),
        selects_pool: scenario.calm || rng.random_bool(0.5),
        sticky: scenario.pools.len() == 1 && !scenario.calm && rng.random_bool(0.3),
        tolerates_all: !scenario.calm && rng.random_bool(0.1),
        ..WorkloadSpec::default()
    };
    let pools = Vec::from_iter((0..one_of(rng, [1, 2, 2, 2, 3, 5])).map(|_| rng.random_range(0..scenario.pools.len())));
    for (index, spec) in scenario.pools.iter_mut().enumerate() {
        let own = pools.iter().filter(|pool| **pool == index);
        let nodes = Vec::from_iter(own.map(|_| spec.nodes[rng.random_range(0..spec.nodes.len())].node.clone()));
        spec.placed.push(Placed { workload: WorkloadSpec { replicas: u32::try_from(nodes.len()).unwrap(), ..like.clone() }, nodes });
    }
}

fn add_bad_image(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    let from = moment(scenario, rng);
    let bad = from..later(from, TimeDelta::hours(rng.random_range(2..100))).min(later(begin(), scenario.trouble));
    match rng.random_range(0..5) {
        0 => scenario.model.bad_image = Some(bad),
        1 => scenario.model.bad_image_for_daemons = Some(bad),
        _ => return,
    }
    if rng.random_bool(0.6) {
        scenario.meddling.push((from, Meddling::ChangeTemplate));
    }
}

/// A node that can't go runs out of time in many of them.
fn add_incident(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    if rng.random_bool(0.7) {
        return;
    }
    scenario.policy["pauseWhile"] = json!("ALERTS");
    let incident = Meddling::Incident(one_of(rng, [10, 300, 3000, 6000]));
    let deed = if rng.random_bool(0.3) { Meddling::InFlight(rng.random_range(0..200), Box::new(incident)) } else { incident };
    scenario.meddling.push((moment(scenario, rng), deed));
    let is_pinned = scenario.pools[0].placed.iter().any(|placed| placed.workload.node_label.is_some());
    if rng.random_bool(0.5) && !is_pinned {
        pin_the_oldest(&mut scenario.pools[0], 1);
    }
}

fn add_illness(scenario: &mut Scenario, service: usize, rng: &mut Pcg64Mcg) {
    let crash = Meddling::Crash(name(service), one_of(rng, [2, 17, 300, 6000]));
    let mut placed = scenario.pools.iter().flat_map(|spec| &spec.placed).map(|placed| &placed.workload);
    // Pods that never come would hold a drain for ever, by their PodDisruptionBudget.
    let has_budget = placed.any(|workload| workload.name == name(service) && workload.max_unavailable.is_some());
    let deed = match rng.random_range(0..6) {
        0 if !has_budget => Meddling::RefusePods(name(service)),
        0..3 => crash,
        _ => Meddling::InFlight(one_of(rng, [0, 100, 300, 1500]), Box::new(crash)),
    };
    scenario.meddling.push((moment(scenario, rng), deed));
}
