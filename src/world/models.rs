//! The objects that a pass sees, and the models that change them, one in each file of the folder.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    sync::Arc,
};

use rustc_hash::FxHashMap;

use super::{
    fleet::{Given, seconds},
    history::{Entry, Event},
};
use crate::{
    api::{
        deployment::Deployments,
        karpenter::Node,
        keys,
        meta::Meta,
        shared::Shared,
        time::{Time, later},
    },
    pods::workload,
    policy::Policy,
    view::{View, Volume},
};

mod api_server;
mod beginning;
mod budgets;
mod by_id;
mod drain;
mod drift;
mod failures;
mod gaps;
mod host;
mod karpenter;
pub(super) mod kept_facts;
mod made_up;
mod merge;
pub mod origin;
mod placeholders;
pub mod pods;
pub mod pool;
mod protection;
mod provisioning;
mod rollout;
mod scheduler;
mod shape;
mod wait;

use budgets::Budgets;
use by_id::ById;
use host::{Host, Hosts};
use pods::{Pod, Workload};
use pool::Pool;

#[derive(Clone)]
pub struct World {
    /// The time, in whole seconds.
    pub now: Time,
    /// The View of a pass, without facts: policies, NodePools, NodeClaims, placeholders and marked Nodes.
    pub view: View,
    pub pools: Vec<Pool>,
    pub history: Vec<Entry>,
    /// Hosts by the names of their NodeClaims and of their Nodes.
    pub host_of: FxHashMap<String, u32>,
    pub pods: ById<Pod>,
    /// Pods that wait for a Node.
    pub pending: Vec<u32>,
    /// Pods that have waited for a Node in vain before the beginning. No model helps them.
    unschedulable: Vec<u32>,
    pub workloads: Vec<Workload>,
    /// The index of each that passes know.
    workload_named: BTreeMap<workload::Workload, usize>,
    budgets: Budgets,
    /// By namespace and name of the claim.
    volumes: Arc<BTreeMap<(String, String), Volume>>,
    /// The zone of the first Node that has used a claim.
    volume_zones: BTreeMap<(String, String), String>,
    hosts: Hosts,
    /// The Nodes of no pool on which Pods were given.
    other_nodes: Arc<BTreeMap<String, Shared<Node>>>,
    /// Those that were given.
    deployments: Arc<Deployments>,
    /// Whether passes may read how many Pods a workload wants.
    pub shows_scales: bool,
    /// The namespaces whose label opts their Deployments in to rollouts.
    pub rollout_namespaces: BTreeSet<String>,
    drift: drift::Drift,
    /// Pods of placeholders, by their names.
    placeholders: BTreeMap<String, u32>,
    /// Whether Karpenter is about to plan nodes.
    provisioning: bool,
    /// Whether the scheduler has something to look at.
    room_changed: bool,
    /// Whether a pass could see something new since [`World::take_changed`].
    changed: bool,
    agenda: BinaryHeap<Reverse<(Time, u64, Due)>>,
    serial: u64,
}

/// An event that is due, with the number of its host, Pod or pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    Launched(u32),
    Registered(u32),
    Initialized(u32),
    PodUp(u32),
    PodGone(u32),
    CollectPod(u32),
    JobDone(u32),
    Provision,
    Expire(u32),
    Drain(u32),
    ForcePod(u32),
    Force(u32),
    Gone(u32),
    Consolidate(u32),
    ChangeTemplate(usize),
    Disrupt(usize),
}

impl World {
    pub fn new(pools: Vec<Pool>, given: &Given, policies: &BTreeMap<String, Policy>, now: Time) -> Self {
        let mut world = Self {
            now,
            view: View { policies: policies.clone(), ..View::default() },
            hosts: Hosts::in_pools(pools.len()),
            pools,
            history: Vec::new(),
            host_of: FxHashMap::default(),
            pods: ById::default(),
            pending: Vec::new(),
            unschedulable: Vec::new(),
            workloads: Vec::new(),
            workload_named: BTreeMap::new(),
            budgets: Budgets::default(),
            volumes: Arc::clone(&given.volumes),
            volume_zones: BTreeMap::new(),
            other_nodes: Arc::default(),
            deployments: Arc::clone(&given.deployments),
            shows_scales: true,
            rollout_namespaces: given.rollout_namespaces.clone(),
            drift: drift::Drift::default(),
            placeholders: BTreeMap::new(),
            provisioning: false,
            room_changed: false,
            changed: true,
            agenda: BinaryHeap::new(),
            serial: 0,
        };
        world.begin(given);
        world
    }

    /// The index of a pool.
    pub fn pool_named(&self, name: &str) -> Option<usize> {
        self.pools.iter().position(|pool| pool.name == name)
    }

    /// The index of the pool of a NodeClaim or a Node.
    pub fn pool_of(&self, name: &str) -> Option<usize> {
        self.host(name).map(|host| host.pool)
    }

    pub fn node(&self, name: &str) -> Option<&Shared<Node>> {
        self.pools[self.pool_of(name)?].nodes.get(name)
    }

    /// Gives an object a new version, and what else it lacks.
    fn stamp(&mut self, meta: &mut Meta) {
        let serial = self.next();
        meta.resource_version = serial.to_string();
        if meta.uid.is_empty() {
            meta.uid = format!("uid-{serial}");
        }
        if meta.creation_timestamp.is_none() {
            meta.creation_timestamp = Some(self.now);
        }
    }

    /// The host of the NodeClaim or the Node with this name.
    fn host(&self, name: &str) -> Option<&Host> {
        self.hosts.get(*self.host_of.get(name)?)
    }

    fn next(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn after(&mut self, delay: i64, due: Due) {
        self.at(later(self.now, seconds(delay)), due);
    }

    fn at(&mut self, time: Time, due: Due) {
        let serial = self.next();
        self.agenda.push(Reverse((time.max(self.now), serial, due)));
    }

    /// Adds an event of the NodeClaim of a host to the history.
    pub fn tell(&mut self, host: u32, event: Event, detail: String) {
        let Some(host) = self.hosts.get(host) else { return };
        let pool = self.pools[host.pool].name.clone();
        self.history.push(Entry { at: self.now, pool, claim: host.claim.clone(), event, detail });
    }

    /// Notes that a pass could see something new.
    pub fn note_change(&mut self) {
        self.changed = true;
    }

    /// Whether a pass could see something new since the last call.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// When the models act next; `None` for never.
    pub fn next_due(&self) -> Option<Time> {
        self.agenda.peek().map(|Reverse((time, _, _))| *time)
    }

    /// Lets the models act until then.
    pub fn advance(&mut self, until: Time) {
        while self.next_due().is_some_and(|due| due <= until) {
            let Some(Reverse((time, _, due))) = self.agenda.pop() else { break };
            self.now = time;
            self.happen(due);
            self.schedule();
        }
        self.now = self.now.max(until);
    }

    fn happen(&mut self, due: Due) {
        match due {
            Due::Launched(host) => self.launched(host),
            Due::Registered(host) => self.registered(host),
            Due::Initialized(host) => self.initialized(host),
            Due::PodUp(pod) => self.pod_started(pod),
            Due::PodGone(pod) => self.pod_gone(pod),
            Due::CollectPod(pod) => self.end_pod(pod, true),
            Due::JobDone(pod) => self.job_done(pod),
            Due::Provision => self.provision(),
            Due::Expire(host) => self.expire(host),
            Due::Drain(host) => self.drain(host),
            Due::ForcePod(pod) => self.force_pod(pod),
            Due::Force(host) => self.force(host),
            Due::Gone(host) => self.terminated(host),
            Due::Consolidate(host) => self.consolidate(host),
            Due::ChangeTemplate(pool) => self.change_template(pool),
            Due::Disrupt(pool) => self.disrupt(pool),
        }
    }

    /// Changes a Node, and follows its labels and its cordon.
    fn with_node(&mut self, name: &str, change: impl FnOnce(&mut Node)) {
        let serial = self.next();
        self.view.marked.remove(name);
        let Some((&id, pool)) = self.host_of.get(name).zip(self.pool_of(name)) else { return };
        let Some(node) = Arc::make_mut(&mut self.pools[pool].nodes).get_mut(name) else { return };
        change(node);
        node.metadata.resource_version = serial.to_string();
        if node.metadata.labels.contains_key(keys::MARKED) {
            self.view.marked.insert(name.into(), node.clone());
        }
        self.hosts.change(id, |host| {
            host.cordoned = node.spec.unschedulable;
            host.avoided = node.spec.taints.iter().any(|taint| taint.key == keys::DUE);
            match node.metadata.label(keys::MARKED) {
                mark if mark == host.labels.get(keys::MARKED).map(String::as_str) => {}
                Some(mark) => drop(host.labels.insert(keys::MARKED.into(), mark.into())),
                None => drop(host.labels.remove(keys::MARKED)),
            }
        });
        self.emptied(id);
        self.look_for_room();
        self.note_change();
    }
}

#[cfg(test)]
mod tests;
