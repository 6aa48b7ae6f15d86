//! Databases whose operators react when the node of a primary is cordoned or drained. Forecasts have no such operators.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{NAMESPACE, WorkloadSpec},
    models::{World, pods::Phase},
};
use noderotation_core::{
    api::{
        keys,
        time::{Time, later},
    },
    pods::node_of,
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::json;

use crate::{
    at_risk::{add_pod, small},
    scenario::{Meddling, Scenario, one_of},
};

const ROLE: &str = "role";
const PRIMARY: &str = "primary";
/// How long a demoted primary is not Ready.
const DEMOTION: TimeDelta = TimeDelta::seconds(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reaction {
    /// As CloudNativePG: once all replicas have been Ready on other schedulable nodes for so many seconds, one is promoted.
    SwitchOver(i64),
    /// As Zalando's operator with a single instance: it deletes the Pod.
    Restart,
    Nothing,
}

/// Adds a database with the PDBs of CloudNativePG to the first NodePool. Its primary is on the first of these nodes.
pub fn add(scenario: &mut Scenario, name: &str, nodes: &[usize], reaction: Reaction) {
    let workload = WorkloadSpec { sticky: true, apart: true, ..small(name) };
    for (ordinal, node) in nodes.iter().enumerate() {
        let pod = format!("{name}-{ordinal}");
        let metadata = json!({"name": pod, "uid": pod, "labels": {ROLE: if ordinal == 0 { PRIMARY } else { "replica" }}});
        let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": format!("data-{pod}")}}]);
        add_pod(scenario, *node, &workload, &json!({"metadata": metadata, "spec": {"volumes": volumes}}));
    }
    for (role, least) in [(PRIMARY, 1), ("replica", nodes.len().saturating_sub(2))].into_iter().filter(|(_, least)| *least > 0) {
        let spec = json!({"minAvailable": least, "selector": {"matchLabels": {"app": name, ROLE: role}}});
        let budget = json!({"metadata": {"name": format!("{name}-{role}"), "namespace": NAMESPACE}, "spec": spec});
        scenario.given.budgets.push(serde_json::from_value(budget).unwrap());
    }
    scenario.databases.push((name.into(), reaction));
}

/// Adds some databases to the scenario of a seed. Only a short grace period ends the drain of a stuck primary before the
/// scenario ends.
pub fn add_some(scenario: &mut Scenario) {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0xDB);
    let nodes = scenario.pools[0].nodes.len();
    let is_forced = !matches!(scenario.pools[0].nodes[0].grace.as_deref(), None | Some("24h"));
    for index in (0..rng.random_range(1..4)).filter(|_| nodes > 1 && is_forced) {
        let (first, instances) = (rng.random_range(0..nodes), rng.random_range(2..=nodes.min(3)));
        let reaction = one_of(rng, [Reaction::SwitchOver(10), Reaction::SwitchOver(10), Reaction::SwitchOver(200), Reaction::Nothing]);
        add(scenario, &format!("pg{index}"), &Vec::from_iter((first..first + instances).map(|node| node % nodes)), reaction);
    }
    // Databases become the first workloads, and their model can't add members.
    scenario.meddling.retain(|(_, deed)| scenario.databases.is_empty() || !scales(deed));
}

fn scales(deed: &Meddling) -> bool {
    match deed {
        Meddling::InFlight(_, deed) => scales(deed),
        _ => matches!(deed, Meddling::Scale(..)),
    }
}

/// The operators of a scenario's databases.
pub struct Operators<'a> {
    databases: &'a [(String, Reaction)],
    /// When each primary that must leave its node is demoted, by its ID.
    switchovers: BTreeMap<u32, Time>,
    /// When each demoted one is Ready again.
    demoted: BTreeMap<u32, Time>,
    /// The database of each switchover and restart so far.
    pub interruptions: Vec<String>,
}

impl<'a> Operators<'a> {
    pub fn new(databases: &'a [(String, Reaction)]) -> Self {
        Self { databases, switchovers: BTreeMap::new(), demoted: BTreeMap::new(), interruptions: Vec::new() }
    }

    pub fn next(&self) -> Option<Time> {
        self.switchovers.values().chain(self.demoted.values()).min().copied()
    }

    pub fn act(&mut self, world: &mut World) {
        let now = world.now;
        self.demoted.extract_if(.., |_, at| *at <= now).for_each(|(pod, _)| world.set_ready(pod, true));
        let planned = std::mem::take(&mut self.switchovers);
        for (name, reaction) in self.databases {
            let pods = world.pods.iter().filter(|(_, pod)| pod.object.metadata.label("app") == Some(name));
            let (primaries, replicas): (Vec<_>, Vec<_>) = pods.map(|(id, _)| id).partition(|id| has_role(world, *id, PRIMARY));
            let [primary] = primaries[..] else { continue };
            match *reaction {
                _ if world.pods[&primary].phase != Phase::Ready || is_schedulable(world, primary) => continue,
                Reaction::Restart => world.end_pod(primary, false),
                Reaction::SwitchOver(seconds) if can_take_over(world, &replicas) => {
                    let at = planned.get(&primary).copied().unwrap_or(later(now, TimeDelta::seconds(seconds)));
                    if now < at {
                        self.switchovers.insert(primary, at);
                        continue;
                    }
                    swap_roles(world, primary, replicas[0]);
                    self.demoted.insert(primary, later(now, DEMOTION));
                }
                Reaction::SwitchOver(_) | Reaction::Nothing => continue,
            }
            self.interruptions.push(name.clone());
            world.note_change();
        }
    }
}

fn has_role(world: &World, pod: u32, role: &str) -> bool {
    world.pods[&pod].object.metadata.label(ROLE) == Some(role)
}

/// Whether the Pod's node has neither a cordon nor Karpenter's taint.
fn is_schedulable(world: &World, pod: u32) -> bool {
    let Some(node) = node_of(&world.pods[&pod].object).and_then(|node| world.node(node)) else { return false };
    let is_leaving = world.view.claims.values().any(|claim| claim.node() == Some(&node.metadata.name) && claim.is_leaving());
    !node.spec.unschedulable && !is_leaving
}

fn can_take_over(world: &World, replicas: &[u32]) -> bool {
    !replicas.is_empty() && replicas.iter().all(|replica| world.pods[replica].phase == Phase::Ready && is_schedulable(world, *replica))
}

/// Relabels two Ready Pods, so that each PDB keeps its counts, and restarts the old primary.
fn swap_roles(world: &mut World, primary: u32, replica: u32) {
    for (id, role) in [(primary, "replica"), (replica, PRIMARY)] {
        let mut object = world.pods[&id].template.object.clone();
        object.metadata.labels.insert(ROLE.into(), role.into());
        let template = world.template(object, world.pods[&id].template.behavior.clone());
        let pod = world.pods.get_mut(&id).unwrap();
        pod.object.metadata.labels.insert(ROLE.into(), role.into());
        pod.template = template;
    }
    world.set_ready(primary, false);
    // A drain then retries its eviction at once.
    world.annotate_pod(primary, keys::STANDBY, None);
}
