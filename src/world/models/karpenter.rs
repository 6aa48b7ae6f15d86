//! Models the lifecycle of Karpenter's nodes: launch, expiration, removal when empty, and termination.

use std::sync::Arc;

use noderotation_core::api::{
    karpenter::{Condition, Node, NodeClaim, NodeSpec as ObjectSpec, NodeStatus},
    keys,
    meta::Meta,
    shared::Shared,
    time::{Time, later, parse_duration},
};

use super::{
    ScheduledEvent, World,
    host::{Host, LaunchStage},
    pods::Phase,
    shape::Shape,
};
use crate::world::{
    fleet::{NodeSpec, seconds},
    history::Event,
    size::DEVICES,
};

/// Seconds for which Karpenter launches nothing after a launch failed for lack of capacity.
const UNAVAILABLE: i64 = 180;
/// Seconds for which a Pod outlives its Node, with its status, until the garbage collector deletes it.
const ORPHANED: i64 = 60;

/// A NodeClaim's conditions, each with the stage from which it is true.
const STAGES: [(&str, LaunchStage); 4] = [
    ("Launched", LaunchStage::Launched),
    ("Registered", LaunchStage::Registered),
    ("Initialized", LaunchStage::Ready),
    ("Ready", LaunchStage::Ready),
];

/// Sets the status and transition time of a condition, and adds the condition if it is missing.
fn upsert_condition(conditions: &mut Vec<Condition>, kind: &'static str, status: &'static str, since: Option<Time>) {
    match conditions.iter_mut().find(|condition| condition.kind == kind) {
        Some(condition) => {
            condition.status = status.into();
            condition.last_transition_time = since;
        }
        None => {
            conditions.push(Condition { kind: kind.into(), status: status.into(), last_transition_time: since, ..Condition::default() });
        }
    }
}

impl World {
    /// Creates a NodeClaim from the NodePool's template, and returns the ID of its host.
    pub(super) fn create_claim(&mut self, pool: usize, new: NodeSpec, mut shape: Shape) -> u32 {
        let NodeSpec { claim, node, created, expire_after, grace, capacity, .. } = new;
        let own = &mut self.pools[pool];
        let instance_type = own.instance_type(capacity);
        let usable = instance_type.usable;
        shape.set(keys::INSTANCE_TYPE_LABEL, &instance_type.name);
        let template = &own.spec.pool.spec.template;
        let mut spec = template.spec.clone();
        spec.expire_after = expire_after;
        spec.termination_grace_period = grace;
        let mut annotations = own.hash.clone();
        if !template.metadata.annotations.is_empty() {
            annotations.extend((*template.metadata.annotations).clone());
        }
        let mut metadata =
            Meta { name: claim.clone(), labels: shape.of_claim.clone(), annotations, creation_timestamp: Some(created), ..Meta::default() };
        let mut host = Host { taints: spec.taints.clone(), ..Host::new(pool, &claim, &node, shape, capacity, usable) };
        host.labels.insert(keys::HOSTNAME_LABEL.into(), node);
        self.stamp(&mut metadata);
        let id = self.add_host(host, NodeClaim { metadata, spec, status: Shared::default() }.into());
        self.refresh_resources(pool);
        id
    }

    /// Adds a host and its NodeClaim to the cluster, schedules its expiration, and returns its ID.
    pub(super) fn add_host(&mut self, host: Host, claim: Shared<NodeClaim>) -> u32 {
        let names = [host.claim.clone(), host.node.clone()];
        let id = self.hosts.push(host);
        self.host_of.extend(names.map(|name| (name, id)));
        if let Some(deadline) = claim.deadline() {
            self.schedule_at(deadline, ScheduledEvent::Expire(id));
        }
        self.view.claims.insert(claim.metadata.name.clone(), claim);
        self.note_change();
        id
    }

    /// Updates the NodePool's `status.resources` to the sum of its nodes that are not being removed, as Karpenter does.
    /// This change triggers no pass.
    pub(super) fn refresh_resources(&mut self, pool: usize) {
        let (sum, count) = self.hosts.staying(pool);
        let serial = self.next_serial();
        let Some(pool) = self.view.pools.get_mut(&self.pools[pool].name) else { return };
        let resources = &mut pool.status.resources;
        resources.retain(|resource, _| !DEVICES.contains(&resource.as_str()));
        resources.extend(sum.raw());
        resources.insert("nodes".into(), count.to_string().into());
        pool.metadata.resource_version = serial.to_string();
    }

    /// Advances a host to a launch stage, and updates its NodeClaim and Node.
    pub(super) fn advance_to_stage(&mut self, id: u32, stage: LaunchStage) {
        self.advance_node(id, stage);
        let Some(host) = self.hosts.get(id) else { return };
        let Some(claim) = self.view.claims.get_mut(&host.claim) else { return };
        let status = &mut *claim.status;
        for (kind, from) in STAGES {
            upsert_condition(&mut status.conditions, kind, if stage >= from { "True" } else { "Unknown" }, Some(self.now));
        }
        status.node_name = (stage >= LaunchStage::Registered).then(|| host.node.clone());
        if status.capacity.is_empty() {
            let instance_type = self.pools[host.pool].instance_type(host.capacity).clone();
            status.capacity = instance_type.capacity;
            status.allocatable = instance_type.allocatable;
        }
        claim.metadata.resource_version = self.serial.to_string();
    }

    /// Advances a host to a launch stage, and updates only its Node. That is created when it registers.
    fn advance_node(&mut self, id: u32, stage: LaunchStage) {
        let version = self.next_serial();
        let now = self.now;
        let Some(host) = self.hosts.advance(id, stage) else { return };
        let pool = &mut self.pools[host.pool];
        let allocatable = pool.instance_type(host.capacity).allocatable.clone();
        if stage >= LaunchStage::Registered {
            let node = Arc::make_mut(&mut pool.nodes).entry(host.node.clone()).or_insert_with_key(|name| {
                let metadata = Meta {
                    name: name.clone(),
                    uid: format!("node-{version}"),
                    creation_timestamp: Some(now),
                    labels: host.labels.clone(),
                    annotations: pool.spec.pool.spec.template.metadata.annotations.clone(),
                    ..Meta::default()
                };
                let spec = ObjectSpec { unschedulable: false, taints: host.taints.clone() };
                let status = NodeStatus { allocatable, conditions: Vec::new() };
                Node { metadata, spec, status: status.into() }.into()
            });
            let ready = if stage == LaunchStage::Ready { "True" } else { "False" };
            upsert_condition(&mut node.status.conditions, "Ready", ready, None);
            node.metadata.resource_version = version.to_string();
        }
        self.request_scheduling();
        self.note_change();
    }

    /// Completes a host's launch: schedules its registration, or removes it if the launch fails.
    pub(super) fn launched(&mut self, id: u32) {
        let Some(index) = self.hosts.get(id).map(|host| host.pool) else { return };
        let pool = &mut self.pools[index];
        if pool.lacks_capacity(self.now) {
            let again = later(self.now, seconds(UNAVAILABLE));
            if pool.unavailable_until.replace(again) != Some(again) {
                self.schedule_at(again, ScheduledEvent::Provision);
            }
            self.record_event(id, Event::LaunchFailed, "no instance was to be had".into());
            self.remove_host(id);
            return;
        }
        if pool.model.short_zone.is_some() && self.hosts.get(id).and_then(|host| host.shape.zone()) == pool.model.short_zone.as_ref() {
            self.schedule_after(UNAVAILABLE, ScheduledEvent::Provision);
            self.record_event(id, Event::LaunchFailed, "no instance was to be had in its zone".into());
            self.remove_host(id);
            return;
        }
        if pool.fails(|model| model.one_in_launches_fail, self.now) {
            self.record_event(id, Event::LaunchFailed, "this kind of instance was not to be had".into());
            self.remove_host(id);
            self.ask_karpenter();
            return;
        }
        // Capacity is available again.
        if pool.unavailable_until.take().is_some() {
            self.ask_karpenter();
        }
        self.advance_to_stage(id, LaunchStage::Launched);
        let delay = self.pools[index].delay(|model| &model.register);
        self.schedule_after(delay, ScheduledEvent::Registered(id));
    }

    /// Registers a host's Node and schedules its initialization, unless it is chosen never to become Ready.
    pub(super) fn registered(&mut self, id: u32) {
        let Some(pool) = self.hosts.get(id).filter(|host| !host.ending).map(|host| host.pool) else { return };
        if self.pools[pool].fails(|model| model.one_in_never_ready, self.now) {
            return self.advance_to_stage(id, LaunchStage::Registered);
        }
        let delay = if let Some(naming) = self.pools[pool].model.naming.clone() {
            self.advance_node(id, LaunchStage::Ready);
            self.pools[pool].draw(&naming)
        } else {
            self.advance_to_stage(id, LaunchStage::Registered);
            self.pools[pool].delay(|model| &model.initialize)
        };
        self.schedule_after(delay, ScheduledEvent::Initialized(id));
    }

    /// Makes a host Ready, and advances the drift replacements that wait for it.
    pub(super) fn initialized(&mut self, id: u32) {
        if self.hosts.get(id).is_none_or(|host| host.ending) {
            return;
        }
        self.advance_to_stage(id, LaunchStage::Ready);
        self.record_event(id, Event::Ready, String::new());
        self.follow_commands();
        self.check_if_empty(id);
    }

    /// Deletes a host's NodeClaim because it has expired, unless it is already being deleted.
    pub(super) fn expire(&mut self, id: u32) {
        if self.hosts.get(id).is_some_and(|host| host.deleting.is_none()) {
            self.record_event(id, Event::Expired, String::new());
            self.delete(id);
        }
    }

    /// Removes a host whose instance has terminated. In a static NodePool, launches a replacement.
    pub(super) fn terminated(&mut self, id: u32) {
        let Some((pool, shape)) = self.hosts.get(id).map(|host| (host.pool, host.shape.clone())) else { return };
        self.record_event(id, Event::Gone, String::new());
        self.remove_host(id);
        if !self.pending.is_empty() {
            self.ask_karpenter();
        }
        let spec = &self.pools[pool].spec;
        let wanted = spec.pool.spec.replicas.and_then(|replicas| usize::try_from(replicas).ok());
        if wanted.is_some_and(|wanted| self.hosts.len(pool) < wanted)
            && let Some(capacity) = spec.instances.first().copied()
        {
            self.launch_instance(pool, capacity, shape);
        }
    }

    /// Removes a host with its NodeClaim and Node. Its running Pods remain until the garbage collector deletes them.
    fn remove_host(&mut self, id: u32) {
        let Some(host) = self.hosts.remove(id) else { return };
        for pod in host.pods {
            match self.pods.get(&pod).map(|pod| pod.phase) {
                Some(Phase::Ready | Phase::Starting) if !self.pods[&pod].is_placeholder() => {
                    self.schedule_after(ORPHANED, ScheduledEvent::CollectPod(pod))
                }
                _ => self.end_pod(pod, true),
            }
        }
        self.host_of.remove(&host.claim);
        self.host_of.remove(&host.node);
        self.view.claims.remove(&host.claim);
        self.view.marked.remove(&host.node);
        Arc::make_mut(&mut self.pools[host.pool].nodes).remove(&host.node);
        if host.deleting.is_none() {
            self.refresh_resources(host.pool);
        }
        self.note_change();
    }

    /// Checks whether a host has become empty. If so, schedules the end of its drain, or else its consolidation.
    pub(super) fn check_if_empty(&mut self, id: u32) {
        let Some(host) = self.hosts.get(id).filter(|host| !host.ending) else { return };
        if host.deleting.is_some() && self.evicted_from(id).next().is_none() {
            self.schedule_after(0, ScheduledEvent::Drain(id));
        } else if let Some(delay) = host.pods.is_empty().then(|| self.consolidation_delay(host.pool)).flatten() {
            self.schedule_after(delay, ScheduledEvent::Consolidate(id));
        }
    }

    /// Returns for how many seconds an empty node stays in this pool, or `None` if it stays forever.
    fn consolidation_delay(&self, pool: usize) -> Option<i64> {
        let pool = &self.pools[pool];
        // The only value that is no duration is `Never`.
        let own = parse_duration(pool.spec.pool.spec.disruption["consolidateAfter"].as_str().unwrap_or("0s"))?;
        Some(own.num_seconds().max(pool.model.consolidate_after?))
    }

    /// Deletes a host if it is still empty and nothing keeps Karpenter from consolidating it.
    pub(super) fn consolidate(&mut self, id: u32) {
        let Some(host) = self.hosts.get(id) else { return };
        let is_protected = || self.node(&host.node).is_some_and(|node| node.metadata.annotation(keys::DO_NOT_DISRUPT) == Some("true"));
        let is_static = self.pools[host.pool].spec.pool.spec.replicas.is_some();
        let mut pending = self.pending.iter().filter_map(|id| self.pods.get(id));
        if host.deleting.is_some()
            || self.is_in_command(id)
            || host.stage != LaunchStage::Ready
            || host.lost
            || !host.pods.is_empty()
            || pending.any(|pod| pod.template.pools.contains(&host.pool) && pod.template.request.fits(host.room))
            || is_static
            || is_protected()
        {
            return;
        }
        self.record_event(id, Event::Consolidated, String::new());
        self.delete(id);
    }
}
