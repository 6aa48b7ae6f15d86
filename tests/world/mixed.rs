//! Mixed clusters: nodes of three sizes with room for each other's Pods. A rule that is harmless among equal, full nodes
//! can cordon, move or break its neighbors here.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{NodeSpec, Placed, PoolSpec, WorkloadSpec},
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
    size::Size,
};
use noderotation_core::api::{
    keys,
    time::{Time, later},
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::json;

use crate::{
    runbook::Runbook,
    scenario::{Meddling, Scenario, begin, one_of, pool},
    stranded,
};

pub const AGE_THRESHOLD: TimeDelta = TimeDelta::hours(200);
/// The CPUs of the instance types.
const SIZES: [i64; 3] = [4, 8, 16];
/// The millicores of one replica of a pair.
const PAIR_CPU: i64 = 200;
/// The beginning of the names of the StatefulSets.
const STATEFUL: &str = "db-";
/// The beginning of the names of the workloads with two replicas.
const PAIR: &str = "pair-";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Situation {
    OneDueNode,
    /// All nodes drift, and the new ones are healthy.
    NewAmi,
    /// All nodes are due, Pods fail on the new ones, and the operator follows the runbook.
    BadAmi,
}

/// The Pods that fail on a bad AMI.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victims {
    All,
    StatefulSets,
}

/// Each situation, with each number of slots.
pub const NIGHTS: [(Situation, u32); 6] = [
    (Situation::OneDueNode, 1),
    (Situation::OneDueNode, 3),
    (Situation::NewAmi, 1),
    (Situation::NewAmi, 3),
    (Situation::BadAmi, 1),
    (Situation::BadAmi, 3),
];

/// Returns the time so many minutes after the window has opened.
pub fn minute(count: i64) -> Time {
    later(begin(), TimeDelta::minutes(120 + count))
}

/// Returns a night of the cluster of this seed, which is the same in each situation.
pub fn night(seed: u64, situation: Situation, slots: u32) -> Scenario {
    let mut scenario = cluster(seed, slots);
    let rng = &mut Pcg64Mcg::seed_from_u64(seed ^ 0xBAD);
    match situation {
        Situation::OneDueNode => expire_on_day(0, &mut scenario.pools[0].nodes[0]),
        Situation::NewAmi => {
            expire_on_day(0, &mut scenario.pools[0].nodes[0]);
            scenario.meddling.push((minute(-60), Meddling::NewAmiIn(0)));
        }
        Situation::BadAmi => {
            let runbook = Runbook { bad: minute(0)..minute(rng.random_range(20..70)), aborts: true };
            add_bad_ami(&mut scenario, &runbook, one_of(rng, [Victims::All, Victims::StatefulSets]));
            scenario.meddling.extend(runbook.minutes().map(|at| (at, Meddling::Follow(runbook.clone()))));
        }
    }
    // The scorecard has none of these seeds, because it counts the nodes that are left.
    if [1, 3].contains(&(seed % 5)) {
        stranded::add(&mut scenario, rng);
    }
    scenario
}

/// Returns a cluster with the README's policy and a long window, in which no node is due yet. Its second NodePool has
/// room, and stays as it is.
pub fn cluster(seed: u64, slots: u32) -> Scenario {
    cluster_of_at_most(30, seed, slots)
}

/// The same with at most so many nodes in the first NodePool.
pub fn cluster_of_at_most(nodes: usize, seed: u64, slots: u32) -> Scenario {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed ^ 0x313D);
    let mut other = pool("other", 1, "336h", Some("1h"), 0);
    other.workloads.truncate(1);
    let mut scenario = Scenario {
        seed,
        pools: vec![mixed_pool(rng.random_range(8..=nodes), rng), other],
        length: TimeDelta::hours(20),
        calm: false,
        ..Scenario::quiet()
    };
    scenario.config.rollouts = true;
    scenario.policy = json!({
        "nodePoolSelector": {},
        "maintenanceWindows": [{"timezone": "UTC", "days": ["Mon-Sun"], "start": "02:00", "end": "11:00"}],
        "ageThreshold": format!("{}h", AGE_THRESHOLD.num_hours()),
        "replaceDrifted": true,
        "surge": {
            "maxSurge": slots,
            "readyTimeout": "20m",
            "cooldownAfter": "2m",
            "matchNodeRequirements": {"required": ["kubernetes.io/arch"], "preferred": [keys::ZONE_LABEL]},
        },
    });
    scenario
}

/// Makes all nodes of the first NodePool due, and lets Pods fail on the nodes that are launched before the pin.
pub fn add_bad_ami(scenario: &mut Scenario, runbook: &Runbook, victims: Victims) {
    make_all_due(scenario);
    // A pin makes only the bad nodes drift.
    scenario.model.compares_hashes = false;
    match victims {
        Victims::All => scenario.model.bad_image = Some(runbook.bad.clone()),
        Victims::StatefulSets => {
            let period = runbook.bad.start..later(begin(), scenario.length * 2);
            scenario.pod_fault = Some(PodFault { period, symptom: Symptom::NeverReady, nodes: FaultyNodes::New, workloads: STATEFUL });
        }
    }
}

/// Makes all nodes of the first NodePool due, with several windows left.
pub fn make_all_due(scenario: &mut Scenario) {
    for node in &mut scenario.pools[0].nodes {
        node.created -= AGE_THRESHOLD;
    }
}

/// Lets a node expire at 14:00, so that the window of that day is its last. The first day is 0.
pub fn expire_on_day(day: i64, node: &mut NodeSpec) {
    node.created = later(begin(), TimeDelta::days(day) + TimeDelta::hours(14 - 336));
}

/// Builds a NodePool whose nodes are 30 to 80% full, the oldest first. Each shares a pair with the next.
fn mixed_pool(count: usize, rng: &mut Pcg64Mcg) -> PoolSpec {
    let mut spec = pool("web", count, "336h", Some("1h"), 1);
    spec.pool.spec.disruption = json!({"budgets": [{"nodes": "0", "reasons": ["Drifted"]}, {"nodes": "100%"}]});
    spec.instances = SIZES.map(|cpus| Size::instance(cpus, cpus * 4)).into();
    spec.workloads.clear();
    spec.nodes.reverse();
    for index in 0..count {
        let cpus = one_of(rng, SIZES);
        spec.nodes[index].capacity = Size::instance(cpus, cpus * 4);
        let [node, next] = [index, (index + 1) % count].map(|index| spec.nodes[index].node.clone());
        let used = cpus * rng.random_range(300..=800) - 2 * PAIR_CPU;
        spec.placed.extend(singles(index, used, rng).into_iter().map(|workload| Placed { workload, nodes: vec![node.clone()] }));
        spec.placed.push(Placed { workload: pair(index, rng), nodes: vec![node, next] });
    }
    spec
}

/// Returns single replicas that request so many millicores together: some that roll and can run in any NodePool, and
/// mostly a StatefulSet.
fn singles(node: usize, cpu: i64, rng: &mut Pcg64Mcg) -> Vec<WorkloadSpec> {
    let rolling = |index| WorkloadSpec {
        name: format!("app-{node}-{index}"),
        moves_by: Some(keys::BY_ROLLOUT),
        selects_pool: false,
        ..WorkloadSpec::default()
    };
    let mut singles = Vec::from_iter((0..rng.random_range(1..=3)).map(rolling));
    if rng.random_bool(0.7) {
        singles.push(WorkloadSpec { name: format!("{STATEFUL}{node}"), sticky: true, ..WorkloadSpec::default() });
    }
    let request = Size::pod(cpu / i64::try_from(singles.len()).unwrap(), 256);
    singles.into_iter().map(|single| WorkloadSpec { request, ..single }).collect()
}

/// Returns two replicas without a PDB, which need up to 8 minutes to start.
fn pair(node: usize, rng: &mut Pcg64Mcg) -> WorkloadSpec {
    let start = one_of(rng, [40, 300, 480]);
    WorkloadSpec {
        name: format!("{PAIR}{node}"),
        replicas: 2,
        request: Size::pod(PAIR_CPU, 256),
        ready_after: start - 30..=start,
        is_deployment: true,
        spreads: true,
        ..WorkloadSpec::default()
    }
}
