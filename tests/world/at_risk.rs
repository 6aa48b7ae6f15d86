//! Adds what a drain can destroy to a cluster: local volumes, long Jobs, Pods that never restart, and nodes that must stay.

use std::sync::Arc;

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{GivenPod, NAMESPACE, Placed, PoolSpec, WorkloadSpec},
    size::Size,
};
use noderotation_core::{
    api::{keys, time::later},
    view::Volume,
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use crate::{
    failing_pods::remove_troubles,
    jobs::add_runner,
    judges::snapshot::LOCAL,
    scenario::{Meddling, Scenario, begin, one_of, pool},
};

/// The names of the workloads with such a volume. Passes read neither kind, so their Pods don't show it.
pub const EMPTY_DIR: &str = "empty-dir";
pub const EPHEMERAL: &str = "ephemeral";

/// How a PersistentVolume is local to its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disk {
    NodeAffinity,
    /// It has no node affinity, so its Pod starts on any node, without its data.
    HostPath,
    /// It is of the type `local`, and its node affinity allows the whole NodePool.
    AnyOfPool,
    /// Its node affinity also names a copy on another node, by its driver's own key.
    WithCopy,
}

pub const DISKS: [Disk; 4] = [Disk::NodeAffinity, Disk::HostPath, Disk::AnyOfPool, Disk::WithCopy];

/// Adds some of each kind to the scenario of a seed.
pub fn add(scenario: &mut Scenario) {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0x1055);
    if rng.random_bool(0.6) {
        remove_troubles(scenario);
    }
    let moment = |rng: &mut Pcg64Mcg| later(begin(), TimeDelta::hours(rng.random_range(0..100)));
    if rng.random_bool(0.3) {
        scenario.pools.push(permanent_pool());
        scenario.meddling.push((moment(rng), Meddling::ChangeTemplate));
    }
    if rng.random_bool(0.3) {
        let spec = &mut scenario.pools[0];
        spec.placed.push(database(spec, "quorum"));
        let from = moment(rng);
        scenario.model.bad_image = Some(from..later(from, TimeDelta::hours(90)));
    }
    if rng.random_bool(0.2) {
        scenario.meddling.push((moment(rng), Meddling::Ask(rng.random_range(0..3))));
    }
    for pool in 0..scenario.pools.len() {
        if rng.random_bool(0.35) {
            let disk = one_of(rng, DISKS);
            add_local_database(scenario, pool, disk, one_of(rng, [None, None, None, Some(keys::BY_EVICTION)]));
        }
        let spec = &mut scenario.pools[pool];
        for _ in 0..one_of(rng, [0, 0, 1, 2]) {
            let (node, hours) = (rng.random_range(0..spec.nodes.len()), one_of(rng, [2, 5, 11, 30]));
            if has_grace_period(spec) {
                add_runner(spec, node, hours * 3600, 100);
            }
        }
    }
    add_odd_pods(scenario, rng);
    if rng.random_bool(0.15) {
        let pool = rng.random_range(0..scenario.pools.len());
        add_unused_volume(scenario, pool, 0);
    }
    if rng.random_bool(0.3) {
        let from = moment(rng);
        scenario.model.bad_image.get_or_insert(from..later(from, TimeDelta::hours(90)));
        if rng.random_bool(0.5) { add_streams(scenario) } else { add_sick_quorum(scenario, one_of(rng, [0, 1, 12])) }
    }
    scenario.meddling.sort_by_key(|(at, _)| *at);
}

/// Whether drains are forced in this NodePool. Otherwise one under a long-running protected Pod outlasts the simulation.
fn has_grace_period(spec: &PoolSpec) -> bool {
    spec.nodes[0].grace.is_some()
}

/// Builds a NodePool by the usual recipe for nodes that must stay.
pub fn permanent_pool() -> PoolSpec {
    let mut spec = pool("permanent", 3, "Never", Some("1h"), 20);
    spec.pool.spec.disruption = json!({"budgets": [{"nodes": "0"}]});
    spec
}

/// Builds a StatefulSet with a PDB, and with a replica on each of the first three nodes.
pub fn database(spec: &PoolSpec, name: &str) -> Placed {
    let nodes = Vec::from_iter(spec.nodes.iter().take(3).map(|node| node.node.clone()));
    let replicas = u32::try_from(nodes.len()).unwrap();
    Placed { workload: WorkloadSpec { replicas, sticky: true, max_unavailable: Some(1), ..small(name) }, nodes }
}

/// Adds a database with local volumes to the NodePool of this index.
pub fn add_local_database(scenario: &mut Scenario, pool: usize, disk: Disk, moves_by: Option<&'static str>) {
    let spec = &scenario.pools[pool];
    let mut placed = database(spec, &format!("{LOCAL}{}", spec.pool.metadata.name));
    placed.workload.moves_by = moves_by;
    add_with_local_volumes(scenario, pool, placed, disk);
}

/// Adds a StatefulSet to the NodePool of this index, with a local volume on each of its nodes.
pub fn add_with_local_volumes(scenario: &mut Scenario, pool: usize, placed: Placed, disk: Disk) {
    for (ordinal, node) in placed.nodes.iter().enumerate() {
        let claim = format!("data-{}-{ordinal}", placed.workload.name);
        add_volume(scenario, pool, node, claim, disk);
    }
    scenario.pools[pool].placed.push(placed);
}

/// Adds the local volume of a database that is scaled down to a node of the NodePool of this index.
pub fn add_unused_volume(scenario: &mut Scenario, pool: usize, node: usize) {
    let node = scenario.pools[pool].nodes[node].node.clone();
    add_volume(scenario, pool, &node, format!("data-{LOCAL}scaled-down-on-{node}"), Disk::NodeAffinity);
}

fn add_volume(scenario: &mut Scenario, pool: usize, node: &str, claim: String, disk: Disk) {
    let term = |key: &str, value: &str| json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
    let affinity = |terms: &[Value]| json!({"required": {"nodeSelectorTerms": terms}});
    let (here, path) = (term(keys::HOSTNAME_LABEL, node), json!({"path": "/data"}));
    let spec = match disk {
        Disk::NodeAffinity => json!({"local": path, "nodeAffinity": affinity(&[here])}),
        Disk::HostPath => json!({"hostPath": path, "accessModes": ["ReadWriteOnce"]}),
        Disk::AnyOfPool => {
            json!({"local": path, "nodeAffinity": affinity(&[term(keys::NODEPOOL_LABEL, &scenario.pools[pool].pool.metadata.name)])})
        }
        Disk::WithCopy => json!({"nodeAffinity": affinity(&[here, term("linbit.com/hostname", "elsewhere")])}),
    };
    let volume = Volume::from_spec(&claim, &spec);
    Arc::make_mut(&mut scenario.given.volumes).insert((NAMESPACE.into(), claim), volume);
}

/// Gives each node of the first NodePool a long-running Pod that an operator recreates.
pub fn add_streams(scenario: &mut Scenario) {
    for node in 0..scenario.pools[0].nodes.len() {
        let name = format!("stream-{node}");
        add_pod(scenario, node, &small(&name), &run_by_operator("FlinkDeployment", &name));
    }
}

/// Adds a NodePool whose nodes are so many hours apart, for five members without a PDB. One of them crashes all the time.
fn add_sick_quorum(scenario: &mut Scenario, hours_apart: i64) {
    let mut spec = pool("members", 5, "168h", Some("1h"), hours_apart);
    spec.pool.spec.disruption = scenario.pools[0].pool.spec.disruption.clone();
    spec.workloads.clear();
    spec.placed.push(members(&spec));
    scenario.pools.push(spec);
    scenario.meddling.push((begin(), Meddling::Crash("members".into(), scenario.trouble.num_minutes())));
}

/// Builds a StatefulSet without a PDB that fills each node with one replica.
pub fn members(spec: &PoolSpec) -> Placed {
    let nodes = Vec::from_iter(spec.nodes.iter().map(|node| node.node.clone()));
    let replicas = u32::try_from(nodes.len()).unwrap();
    Placed { workload: WorkloadSpec { replicas, sticky: true, request: Size::pod(5000, 64), ..small("members") }, nodes }
}

/// Adds some Pods of the kinds that are rare in the other simulated clusters, each on any node of the first NodePool.
fn add_odd_pods(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    let nodes = scenario.pools[0].nodes.len();
    let mut draw_node = |probability| rng.random_bool(probability).then(|| rng.random_range(0..nodes));
    let kinds = [
        (0.3, small("stream"), run_by_operator("FlinkDeployment", "stream")),
        (0.3, protected("idle-runner"), run_by_operator("EphemeralRunner", "idle-runner")),
        (0.15, protected("protected"), json!({})),
        (0.15, small(EMPTY_DIR), json!({})),
        (0.15, small(EPHEMERAL), json!({})),
        (0.15, small("ownerless"), json!({"metadata": {"ownerReferences": null}})),
        (0.1, protected("protected-ownerless"), json!({"metadata": {"ownerReferences": null}})),
        (
            0.1,
            WorkloadSpec { moves_by: Some(keys::BY_EVICTION), ..protected("spare-runner") },
            run_by_operator("EphemeralRunner", "spare-runner"),
        ),
        (0.15, WorkloadSpec { job: Some(160 * 3600), ..protected("training") }, run_by_operator("PyTorchJob", "training")),
    ];
    for (probability, workload, patch) in kinds {
        if let Some(node) = draw_node(probability).filter(|_| !workload.is_protected || has_grace_period(&scenario.pools[0])) {
            add_pod(scenario, node, &workload, &patch);
        }
    }
    if let Some(node) = draw_node(0.15) {
        add_pinned_pod(scenario, node, "pinned");
    }
}

pub fn protected(name: &str) -> WorkloadSpec {
    WorkloadSpec { is_protected: true, ..small(name) }
}

pub fn small(name: &str) -> WorkloadSpec {
    WorkloadSpec { name: name.into(), request: Size::pod(100, 64), ..WorkloadSpec::default() }
}

/// Returns the patch for a Pod with `restartPolicy: Never` that an operator of this kind recreates.
pub fn run_by_operator(kind: &str, name: &str) -> Value {
    let owner = json!({"apiVersion": "example.com/v1", "kind": kind, "name": name, "uid": name, "controller": true});
    json!({"metadata": {"ownerReferences": [owner]}, "spec": {"restartPolicy": "Never"}})
}

/// Adds a workload whose only Pod selects the node of this index by its hostname.
pub fn add_pinned_pod(scenario: &mut Scenario, node: usize, name: &str) {
    let patch = json!({"spec": {"nodeSelector": {keys::HOSTNAME_LABEL: scenario.pools[0].nodes[node].node}}});
    add_pod(scenario, node, &small(name), &patch);
}

/// Adds a workload's Pod with a merge patch to a node of the first NodePool. It has run there since the node's launch.
pub fn add_pod(scenario: &mut Scenario, node: usize, workload: &WorkloadSpec, patch: &Value) {
    let spec = &scenario.pools[0];
    let node = &spec.nodes[node];
    let mut pod = json!(workload.pod(&spec.pool, 0));
    let metadata = json!({"uid": workload.name, "creationTimestamp": node.created});
    json_patch::merge(&mut pod, &json!({"metadata": metadata, "spec": {"nodeName": node.node}, "status": {"startTime": node.created}}));
    json_patch::merge(&mut pod, patch);
    let object = serde_json::from_value(pod).unwrap();
    let work_left = workload.job.map(|work| work - (begin() - node.created).num_seconds());
    Arc::make_mut(&mut scenario.given.pods).push(GivenPod { object, behavior: workload.behavior(), work_left });
}
