//! Caches the facts of a forecast between passes and keeps them up to date, so that a pass usually decides only once.
//!
//! A real pass starts without facts, and decides all NodePools again whenever one lacks some. That is cheap next to its
//! requests, but it is most of the time of a simulated pass. Facts that are not cached here are still read on demand.

use std::collections::BTreeSet;

use noderotation_core::{
    effect::Kind,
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

/// The workload and the host of a Pod.
#[derive(Clone, Copy)]
struct Place {
    workload: Option<usize>,
    host: Option<u32>,
}

impl Place {
    /// Returns the workload and the host that a Pod has now.
    fn from_pod(pod: &Pod) -> Self {
        match pod.owner {
            Owner::Workload(index) => Self { workload: Some(index), host: pod.host },
            Owner::Placeholder(_) => Self { workload: None, host: pod.host },
        }
    }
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
        let (mut hosts, mut workloads) = (world.hosts.take_changed(), BTreeSet::new());
        for id in world.pods.take_changed() {
            for place in self.follow_pod(world, id) {
                hosts.extend(place.host);
                workloads.extend(place.workload);
            }
        }
        let mut outdated = std::mem::take(&mut self.patched);
        outdated.extend([Need::PodsOn(NO_NODE.into()), Need::NodesOfPool(NO_POOL.into())]);
        outdated.extend(world.pools.iter().map(|pool| Need::NodesOfPool(pool.name.clone())));
        outdated.extend(world.placeholders.keys().cloned().map(Need::EventsAbout));
        hosts.into_iter().for_each(|id| self.follow_host(world, id, &mut outdated));
        workloads.into_iter().for_each(|index| self.follow_workload(world, index, &mut outdated));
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
            rollout_namespaces,
            // These two are read together, so keeping only one would hide the other.
            scales,
            min_ready,
            nodes_of_pool: _,
            unready_nodes: _,
            some_pods_of: _,
            scale: _,
            events: _,
            claim_events: _,
            queries: _,
            dry_runs: _,
            failed: _,
        } = view.facts;
        self.facts =
            Facts { nodes, pods_on, pods_of, budgets, deployments, volumes, rollout_namespaces, scales, min_ready, ..Facts::default() };
    }

    /// Updates the recorded workload and host of a changed Pod, and returns both the old and the new ones.
    fn follow_pod(&mut self, world: &World, id: u32) -> impl Iterator<Item = Place> + use<> {
        let now = world.pods.get(&id).map(Place::from_pod);
        let before = match now {
            Some(place) => self.places.insert(id, place),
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
    fn follow_workload(&mut self, world: &World, index: usize, outdated: &mut BTreeSet<Need>) {
        let workload = &world.workloads[index];
        // Pods that belong to no workload also count in PodDisruptionBudgets.
        let namespace = &workload.template.object.metadata.namespace;
        outdated.insert(Need::BudgetsIn(namespace.clone()));
        let Some(name) = &workload.name else { return };
        // Reading the fact adds to the known Pods, so those are cleared first.
        self.facts.pods_of.remove(name);
        outdated.insert(Need::PodsOf(name.clone()));
        if self.facts.deployments.contains_key(&(namespace.clone(), name.name().into())) {
            outdated.insert(Need::Deployment(namespace.clone(), name.name().into()));
        }
    }
}
