//! Caches the facts of a forecast between passes and keeps them up to date, so that a pass usually decides only once.
//!
//! A real pass starts without facts, and decides all NodePools again whenever one lacks some. That is cheap next to its
//! requests, but it is most of the time of a simulated pass. Facts that are not cached here are still read on demand.

use std::collections::{BTreeMap, BTreeSet};

use noderotation_core::{
    effect::Kind,
    pods::{node_of, workload::Replicas},
    rotation::{decide::Decision, step::Step},
    view::{Facts, NO_NODE, NO_POOL, Need, View},
};
use rustc_hash::FxHashMap;

use super::{
    World,
    pods::{Owner, Pod},
};

pub(crate) struct FactCache {
    facts: Facts,
    /// Where each Pod was at the last pass.
    places: FxHashMap<u32, Place>,
    /// The name of the Node of each host.
    nodes: FxHashMap<u32, String>,
    /// The Deployments that the last pass has patched. Their Pods may not have changed.
    patched: BTreeSet<Need>,
}

/// The workload, the host and the Node of a Pod.
#[derive(Clone)]
struct Place {
    workload: Option<usize>,
    host: Option<u32>,
    node: String,
}

impl Place {
    fn from_pod(pod: &Pod) -> Self {
        let workload = if let Owner::Workload(index) = pod.owner { Some(index) } else { None };
        Self { workload, host: pod.host, node: node_name(pod).into() }
    }
}

fn node_name(pod: &Pod) -> &str {
    node_of(&pod.object).unwrap_or(NO_NODE)
}

impl FactCache {
    /// Creates an empty cache for the current Pods and hosts of the world.
    pub(crate) fn new(world: &World) -> Self {
        let places = world.pods.iter().map(|(id, pod)| (id, Place::from_pod(pod))).collect();
        let nodes = world.hosts.iter().map(|(id, host)| (id, host.node.clone())).collect();
        Self { facts: Facts::default(), places, nodes, patched: BTreeSet::new() }
    }

    /// Refreshes the cached facts (Pods, Nodes, PDBs and so on) and moves them out. Return them with [`Self::keep`]
    /// after the pass has decided.
    pub(crate) fn take(&mut self, world: &mut World) -> Facts {
        let (mut hosts, mut workloads) = (world.hosts.take_changed(), BTreeMap::<usize, Vec<Place>>::new());
        for id in world.pods.take_changed() {
            for place in self.follow_pod(world, id) {
                hosts.extend(place.host);
                if let Some(index) = place.workload {
                    workloads.entry(index).or_default().push(place);
                }
            }
        }
        let mut outdated = std::mem::take(&mut self.patched);
        outdated.extend([Need::PodsOn(NO_NODE.into()), Need::NodesOfPool(NO_POOL.into())]);
        outdated.extend(world.pools.iter().map(|pool| Need::NodesOfPool(pool.name.clone())));
        outdated.extend(world.placeholders.keys().cloned().map(Need::EventsAbout));
        hosts.into_iter().for_each(|id| self.follow_host(world, id, &mut outdated));
        workloads.into_iter().for_each(|(index, places)| self.follow_workload(world, index, &places, &mut outdated));
        outdated.iter().for_each(|need| world.answer(need, &mut self.facts));
        std::mem::take(&mut self.facts)
    }

    /// Caches the facts of a pass for the next one: those that [`Self::take`] refreshes, and those that never change in
    /// a forecast.
    pub(crate) fn keep(&mut self, view: View, decision: &Decision) {
        let targets = decision.steps.values().flat_map(Step::writes).map(|planned| planned.effect.target());
        let deployments = targets.filter(|target| target.kind == Kind::Deployment);
        self.patched = deployments.map(|target| Need::Deployment(target.namespace, target.name)).collect();
        // Every field is listed, so that a new kind of fact does not compile until it is kept or dropped here.
        let Facts {
            nodes,
            pods_on,
            pods_of,
            budgets,
            deployments,
            volumes,
            local_volumes,
            rollout_namespaces,
            // These two are read together, so keeping only one would hide the other.
            scales,
            min_ready,
            nodes_of_pool: _,
            some_pods_of: _,
            pods_with: _,
            csi_drivers: _,
            scale: _,
            events: _,
            blocked_claims: _,
            queries: _,
            dry_runs: _,
            failed: _,
        } = view.facts;
        self.facts = Facts {
            nodes,
            pods_on,
            pods_of,
            budgets,
            deployments,
            volumes,
            local_volumes,
            rollout_namespaces,
            scales,
            min_ready,
            ..Facts::default()
        };
    }

    /// Updates the recorded workload and host of a changed Pod, and returns both the old and the new ones.
    fn follow_pod(&mut self, world: &World, id: u32) -> impl Iterator<Item = Place> + use<> {
        let now = world.pods.get(&id).map(Place::from_pod);
        let before = match &now {
            Some(place) => self.places.insert(id, place.clone()),
            None => self.places.remove(&id),
        };
        before.into_iter().chain(now)
    }

    /// Adds the facts about a changed host to `outdated`, or drops them if the host is gone.
    fn follow_host(&mut self, world: &World, id: u32, outdated: &mut BTreeSet<Need>) {
        if let Some(host) = world.hosts.get(id) {
            self.nodes.entry(id).or_insert_with(|| host.node.clone());
            outdated.extend([Need::Node(host.node.clone()), Need::PodsOn(host.node.clone())]);
        } else if let Some(node) = self.nodes.remove(&id) {
            self.facts.nodes.remove(&node);
            self.facts.pods_on.remove(&node);
        }
    }

    /// Adds the facts about a changed workload (its Pods, PDBs and Deployment) to `outdated`.
    fn follow_workload(&mut self, world: &World, index: usize, changed: &[Place], outdated: &mut BTreeSet<Need>) {
        let workload = &world.workloads[index];
        // Pods that belong to no workload also count in PodDisruptionBudgets.
        let namespace = &workload.template.object.metadata.namespace;
        outdated.insert(Need::BudgetsIn(namespace.clone()));
        let Some(name) = &workload.name else { return };
        match self.facts.pods_of.get_mut(name) {
            Some(replicas) => update_replicas(replicas, world, &workload.pods, changed),
            None => drop(outdated.insert(Need::PodsOf(name.clone()))),
        }
        if self.facts.deployments.contains_key(&(namespace.clone(), name.name().into())) {
            outdated.insert(Need::Deployment(namespace.clone(), name.name().into()));
        }
    }
}

/// Reads those of a workload's `pods` again that share a host with a changed Pod, or with one that isn't simply Ready. A
/// workload can have hundreds of others.
fn update_replicas(replicas: &mut Replicas, world: &World, pods: &BTreeSet<u32>, changed: &[Place]) {
    let listed = [&replicas.unready, &replicas.terminating, &replicas.restarted].into_iter().flatten();
    let listed = listed.filter_map(|pod| world.host_of.get(pod.node.as_ref()?).copied());
    let hosts = Vec::from_iter(changed.iter().filter_map(|place| place.host).chain(listed));
    // A Pod can outlast its host.
    let is_outdated = |pod: &&Pod| pod.host.is_none_or(|host| hosts.contains(&host) || world.hosts.get(host).is_none());
    let outdated = Vec::from_iter(pods.iter().filter_map(|id| world.pods.get(id)).filter(is_outdated));
    replicas.keep_only_ready_outside(changed.iter().map(|place| place.node.as_str()).chain(outdated.iter().map(|pod| node_name(pod))));
    outdated.iter().for_each(|pod| replicas.add(&pod.object));
}
