//! Holds the state of the simulated cluster and runs its event queue. Each submodule models one controller or kind of
//! object.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    sync::Arc,
};

use noderotation_core::{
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
use rustc_hash::FxHashMap;

use super::{
    fleet::{Given, seconds},
    history::{Entry, Event},
};

mod api_server;
mod budgets;
mod by_id;
mod drain;
mod drift;
pub(super) mod fact_cache;
mod failures;
mod host;
mod karpenter;
mod merge;
mod outages;
mod placeholders;
pub mod pod_fault;
pub(crate) mod pod_template;
pub mod pods;
pub mod pool;
mod protection;
mod provisioning;
mod rollout;
mod scheduler;
mod setup;
mod shape;
mod synthetic;
mod wait;

use budgets::Pdbs;
use by_id::ById;
use host::{Host, Hosts};
use pods::{Pod, Workload};
use pool::Pool;

/// A simulated cluster. Hosts (a NodeClaim with its Node) and Pods are identified by `u32` IDs, NodePools and workloads
/// by index.
#[derive(Clone)]
pub struct World {
    /// The time, in whole seconds.
    pub now: Time,
    /// The View of a pass, without facts: policies, NodePools, NodeClaims, placeholders and marked Nodes.
    pub view: View,
    pub pools: Vec<Pool>,
    pub history: Vec<Entry>,
    /// The IDs of hosts, by the names of their NodeClaims and of their Nodes.
    pub host_of: FxHashMap<String, u32>,
    pub pods: ById<Pod>,
    /// Pods that wait for a Node.
    pub pending: Vec<u32>,
    /// Pods that were already unschedulable at the start. They are never scheduled.
    unschedulable: Vec<u32>,
    pub workloads: Vec<Workload>,
    /// The index in `workloads` of each workload that passes can identify.
    workload_named: BTreeMap<workload::Workload, usize>,
    budgets: Pdbs,
    /// The volumes, by namespace and name of the PersistentVolumeClaim.
    pub volumes: Arc<BTreeMap<(String, String), Volume>>,
    /// The zone of the first Node that has used each PersistentVolumeClaim.
    volume_zones: BTreeMap<(String, String), String>,
    hosts: Hosts,
    /// The Nodes outside of NodePools on which input Pods run.
    other_nodes: Arc<BTreeMap<String, Shared<Node>>>,
    /// The Deployments from the input.
    deployments: Arc<Deployments>,
    /// Whether passes can read the desired replicas of workloads.
    pub shows_scales: bool,
    /// The namespaces whose label opts their Deployments in to rollouts.
    pub rollout_namespaces: BTreeSet<String>,
    drift: drift::DisruptionController,
    pod_fault: Option<pod_fault::PodFault>,
    /// The workloads of which a kubelet has evicted a Pod.
    evicted_workloads: BTreeSet<usize>,
    /// The Pod IDs of placeholders, by name.
    placeholders: BTreeMap<String, u32>,
    /// Whether a run of Karpenter's provisioner is scheduled.
    provisioning: bool,
    /// Whether the scheduler must run again.
    room_changed: bool,
    /// Whether a pass could see something new since [`World::take_changed`].
    changed: bool,
    /// The scheduled events, the earliest first.
    agenda: BinaryHeap<Reverse<(Time, u64, ScheduledEvent)>>,
    serial: u64,
}

/// An event of the simulation, with the ID of its host or Pod, or the index of its NodePool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ScheduledEvent {
    Launched(u32),
    Registered(u32),
    Initialized(u32),
    PodUp(u32),
    PodCrash(u32),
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
    /// Creates the simulated cluster in its initial state at the time `now`.
    pub fn new(pools: Vec<Pool>, given: &Given, policies: &BTreeMap<String, Policy>, now: Time) -> Self {
        let mut world = Self {
            now,
            view: View { policies: policies.clone().into(), ..View::default() },
            hosts: Hosts::in_pools(pools.len()),
            pools,
            history: Vec::new(),
            host_of: FxHashMap::default(),
            pods: ById::default(),
            pending: Vec::new(),
            unschedulable: Vec::new(),
            workloads: Vec::new(),
            workload_named: BTreeMap::new(),
            budgets: Pdbs::default(),
            volumes: Arc::clone(&given.volumes),
            volume_zones: BTreeMap::new(),
            other_nodes: Arc::default(),
            deployments: Arc::clone(&given.deployments),
            shows_scales: true,
            rollout_namespaces: given.rollout_namespaces.clone(),
            drift: drift::DisruptionController::default(),
            pod_fault: None,
            evicted_workloads: BTreeSet::new(),
            placeholders: BTreeMap::new(),
            provisioning: false,
            room_changed: false,
            changed: true,
            agenda: BinaryHeap::new(),
            serial: 0,
        };
        world.populate(given);
        world
    }

    /// Returns the index of the NodePool with this name.
    pub fn pool_named(&self, name: &str) -> Option<usize> {
        self.pools.iter().position(|pool| pool.name == name)
    }

    /// Returns the index of the NodePool that the NodeClaim or Node with this name belongs to.
    pub fn pool_of(&self, name: &str) -> Option<usize> {
        self.host(name).map(|host| host.pool)
    }

    /// Returns the Node with this name, if it belongs to a NodePool.
    pub fn node(&self, name: &str) -> Option<&Shared<Node>> {
        self.pools[self.pool_of(name)?].nodes.get(name)
    }

    /// Gives an object a new `resourceVersion`, and a UID and creation time if it has none.
    fn stamp(&mut self, meta: &mut Meta) {
        let serial = self.next_serial();
        meta.resource_version = serial.to_string();
        if meta.uid.is_empty() {
            meta.uid = format!("uid-{serial}");
        }
        if meta.creation_timestamp.is_none() {
            meta.creation_timestamp = Some(self.now);
        }
    }

    /// Returns the host (a NodeClaim with its Node) that has this NodeClaim or Node name.
    fn host(&self, name: &str) -> Option<&Host> {
        self.hosts.get(*self.host_of.get(name)?)
    }

    /// Returns a new unique number, for use in versions, UIDs, names and the order of events.
    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Schedules a simulation event for `delay` seconds from now.
    fn schedule_after(&mut self, delay: i64, due: ScheduledEvent) {
        self.schedule_at(later(self.now, seconds(delay)), due);
    }

    /// Schedules an event at `time`, or now if that is in the past.
    fn schedule_at(&mut self, time: Time, due: ScheduledEvent) {
        let serial = self.next_serial();
        self.agenda.push(Reverse((time.max(self.now), serial, due)));
    }

    /// Adds an event about a host's NodeClaim to the history.
    pub fn record_event(&mut self, host: u32, event: Event, detail: String) {
        let Some(host) = self.hosts.get(host) else { return };
        let pool = self.pools[host.pool].name.clone();
        self.history.push(Entry { at: self.now, pool, claim: host.claim.clone(), event, detail });
    }

    /// Records that a pass could see something new.
    pub fn note_change(&mut self) {
        self.changed = true;
    }

    /// Returns whether a pass could see something new since the last call, and resets the flag.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Whether a Pod has changed since a forecast's last pass, or another object since [`World::take_changed`]. Karpenter's
    /// polls for drift and its retries of evictions usually change neither.
    pub(super) fn has_news(&self) -> bool {
        self.changed || self.pods.has_changed()
    }

    /// Returns the time of the next scheduled simulation event, if any.
    pub fn next_due(&self) -> Option<Time> {
        self.agenda.peek().map(|Reverse((time, _, _))| *time)
    }

    /// Advances the clock to `until`, processing all events that are scheduled up to then.
    pub fn advance(&mut self, until: Time) {
        while self.next_due().is_some_and(|due| due <= until) {
            let Some(Reverse((time, _, due))) = self.agenda.pop() else { break };
            self.now = time;
            self.handle_event(due);
            self.schedule();
        }
        self.now = self.now.max(until);
    }

    /// Passes one scheduled event to the model that handles it.
    fn handle_event(&mut self, due: ScheduledEvent) {
        match due {
            ScheduledEvent::Launched(host) => self.launched(host),
            ScheduledEvent::Registered(host) => self.registered(host),
            ScheduledEvent::Initialized(host) => self.initialized(host),
            ScheduledEvent::PodUp(pod) => self.pod_started(pod),
            ScheduledEvent::PodCrash(pod) => self.crash_pod(pod),
            ScheduledEvent::PodGone(pod) => self.pod_gone(pod),
            ScheduledEvent::CollectPod(pod) => self.end_pod(pod, true),
            ScheduledEvent::JobDone(pod) => self.job_done(pod),
            ScheduledEvent::Provision => self.provision(),
            ScheduledEvent::Expire(host) => self.expire(host),
            ScheduledEvent::Drain(host) => self.drain(host),
            ScheduledEvent::ForcePod(pod) => self.force_pod(pod),
            ScheduledEvent::Force(host) => self.force_drain(host),
            ScheduledEvent::Gone(host) => self.terminated(host),
            ScheduledEvent::Consolidate(host) => self.consolidate(host),
            ScheduledEvent::ChangeTemplate(pool) => self.change_template(pool),
            ScheduledEvent::Disrupt(pool) => self.poll_disruption(pool),
        }
    }

    /// Applies `change` to a Node object, and updates the model's copies of its cordon, its taint and its mark label.
    fn with_node(&mut self, name: &str, change: impl FnOnce(&mut Node)) {
        let serial = self.next_serial();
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
        self.check_if_empty(id);
        self.request_scheduling();
        self.note_change();
    }
}

#[cfg(test)]
mod tests;
