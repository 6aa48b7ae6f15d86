//! Populates a new simulated cluster with the nodes and Pods from the input, and with synthetic ones.

use std::{cmp::Reverse, sync::Arc};

use noderotation_core::{
    api::{keys, shared::Shared, time::later},
    pods::{is_daemonset, is_ready, node_of, runs_to_completion, workload::Workload},
};

use super::{
    ScheduledEvent, World,
    host::{Host, LaunchStage},
    pods::{Owner, Phase, Pod},
    shape::{InstanceType, Shape, WELL_KNOWN},
    synthetic::daemon_set_pod,
};
use crate::world::{
    fleet::{Given, GivenNode, GivenPod, Health, NodeSpec, Placed, WorkloadSpec, has_computed_status, seconds},
    size::Size,
};

impl World {
    /// Adds the initial NodePools, nodes, PDBs and Pods to an empty world.
    pub(super) fn populate(&mut self, given: &Given) {
        for pool in 0..self.pools.len() {
            self.add_pool(pool);
        }
        given.budgets.iter().for_each(|budget| self.budgets.add(budget.clone()));
        for spec in self.pools.iter().map(|pool| &pool.spec) {
            let made_up = spec.workloads.iter().chain(spec.placed.iter().map(|placed| &placed.workload));
            made_up.filter_map(WorkloadSpec::budget).for_each(|budget| self.budgets.add(budget.into()));
        }
        // Only these Pods show that their operator runs a service, to which its younger Pods belong too.
        for pod in given.pods.iter().filter(|pod| pod.behavior.job.is_none() && runs_to_completion(&pod.object)) {
            let template = self.template(pod.object.clone(), pod.behavior.clone());
            self.workload_of(&template);
        }
        given.pods.iter().for_each(|pod| self.add_given_pod(pod));
        for workload in &mut self.workloads {
            let scale = |name: &Workload| given.scales.get(name.namespace())?.get(&(name.kind().into(), name.name().into())).copied();
            // Pods that their controller has not created stay missing, and the surge Pods of a stuck rollout don't
            // count.
            workload.wanted = workload.name.as_ref().and_then(scale).and_then(|pods| pods.try_into().ok()).unwrap_or(workload.wanted);
            workload.min_ready = workload.name.as_ref().map_or(0, |name| given.min_ready.get(name.namespace(), name.kind(), name.name()));
        }
        given.budgets.iter().filter(|budget| has_computed_status(budget)).for_each(|budget| self.budgets.restore(budget));
        for pool in 0..self.pools.len() {
            self.add_workloads(pool);
        }
        for pool in 0..self.pools.len() {
            std::mem::take(&mut self.pools[pool].spec.given).iter().for_each(|given| self.resume_node(given));
        }
        if !self.pending.is_empty() {
            self.ask_karpenter();
        }
        self.history.clear();
    }

    /// Adds the NodePool object at index `pool` to the cluster, together with its initial nodes.
    fn add_pool(&mut self, pool: usize) {
        let mut object = self.pools[pool].spec.pool.clone();
        self.stamp(&mut object.metadata);
        self.view.pools.insert(object.metadata.name.clone(), object);
        self.hash_template(pool);
        for given in self.pools[pool].spec.given.clone() {
            self.add_given_node(pool, given);
        }
        let own = &mut self.pools[pool];
        if own.shapes.is_empty() {
            own.shapes =
                own.spec.zones.iter().map(|zone| with_daemon_set_pod(Shape::synthetic(&own.spec.pool, zone), own.spec.daemons)).collect();
        }
        for capacity in own.spec.instances.clone() {
            own.instance_type(capacity);
        }
        for node in std::mem::take(&mut own.spec.nodes) {
            self.add_made_up_node(pool, node);
        }
        self.refresh_resources(pool);
    }

    /// Adds a synthetic node that has been Ready since its creation.
    fn add_made_up_node(&mut self, pool: usize, spec: NodeSpec) {
        let created = spec.created;
        let shape = self.pools[pool].shapes.get(spec.zone).cloned().unwrap_or_default();
        let id = self.create_claim(pool, spec, shape);
        let now = std::mem::replace(&mut self.now, created);
        self.advance_to_stage(id, LaunchStage::Ready);
        self.now = now;
    }

    /// Adds a node from a real cluster or a dump, and records its labels and instance type as models for new nodes.
    fn add_given_node(&mut self, pool: usize, given: GivenNode) {
        let GivenNode { mut claim, mut node, residents, capacity, usable } = given;
        // Karpenter gives each node these labels, so only a manually written file lacks them.
        for (key, value) in Shape::synthetic(&self.pools[pool].spec.pool, "zone-a").of_node.iter() {
            if WELL_KNOWN.contains(&key.as_ref()) && node.metadata.label(key).is_none() {
                let value = claim.metadata.labels.get(key).unwrap_or(value).clone();
                claim.metadata.labels.insert(key.clone(), value.clone());
                node.metadata.labels.insert(key.clone(), value);
            }
        }
        let daemons: Shared<Vec<_>> = residents.iter().filter(|pod| is_daemonset(pod)).cloned().collect();
        let reserved = daemons.iter().fold(Size::default(), |sum, pod| sum + Size::requested_by(pod));
        let mut shape = Shape { of_claim: claim.metadata.labels.clone(), of_node: node.metadata.labels.clone(), daemons, reserved };
        shape.of_node.remove(keys::HOSTNAME_LABEL);
        let own = &mut self.pools[pool];
        if shape.daemons.is_empty() {
            shape = with_daemon_set_pod(shape, own.spec.daemons);
        }
        if own.shapes.iter().all(|known| known.zone() != shape.zone()) {
            own.shapes.push(shape.clone());
        }
        own.instance_types.entry(capacity).or_insert_with(|| InstanceType {
            name: node.metadata.label(keys::INSTANCE_TYPE_LABEL).map_or_else(|| capacity.type_name(), str::to_owned),
            usable,
            capacity: claim.status.capacity.clone(),
            allocatable: claim.status.allocatable.clone(),
        });
        if claim.drifted_at().is_some() {
            claim.metadata.annotations.insert(keys::HASH.into(), "earlier".into());
        } else {
            claim.metadata.annotations.extend((*own.hash).clone());
        }
        self.stamp(&mut claim.metadata);
        self.stamp(&mut node.metadata);
        let stage = LaunchStage::from_claim(&claim);
        let host = Host {
            stage,
            lost: stage == LaunchStage::Ready && !node.is_ready(),
            cordoned: node.spec.unschedulable,
            labels: node.metadata.labels.clone(),
            taints: node.spec.taints.clone(),
            residents: Some(residents).filter(|residents| !residents.is_empty()),
            ..Host::new(pool, &claim.metadata.name, &node.metadata.name, shape, capacity, usable)
        };
        if stage >= LaunchStage::Registered {
            Arc::make_mut(&mut self.pools[pool].nodes).insert(node.metadata.name.clone(), node);
        }
        self.add_host(host, claim);
    }

    /// Continues what Karpenter was doing with a node from the input: its launch, drift, consolidation or deletion.
    fn resume_node(&mut self, given: &GivenNode) {
        let name = &given.claim.metadata.name;
        let Some(&id) = self.host_of.get(name) else { return };
        self.compare_hash(name);
        match LaunchStage::from_claim(&given.claim) {
            _ if given.claim.metadata.is_deleting() => self.delete(id),
            LaunchStage::Ready => self.check_if_empty(id),
            _ if given.is_starting(self.now) => self.schedule_after(1, ScheduledEvent::Registered(id)),
            _ => {}
        }
    }

    /// Adds a Pod from a real cluster or a dump to its workload and its node, in its current phase.
    fn add_given_pod(&mut self, given: &GivenPod) {
        let object = &given.object;
        let template = self.template(object.clone(), given.behavior.clone());
        let workload = self.workload_of(&template);
        let mut pod = Pod::new(Owner::Workload(workload), &template);
        pod.is_replaced &= !object.metadata.is_deleting() || template.keeps_name();
        if pod.is_replaced || !object.metadata.is_deleting() {
            self.change_desired_replicas(workload, &template, 1);
        }
        let id = self.pods.push(pod);
        self.workloads[workload].pods.insert(id);
        let host = node_of(object).and_then(|node| self.host_of.get(node).copied());
        match (host, node_of(object)) {
            (Some(host), _) => self.assign_to_host(id, host),
            (None, Some(node)) => drop(Arc::make_mut(&mut self.other_nodes).entry(node.into()).or_default()),
            (None, None) => {}
        }
        let phase = match (object.metadata.deletion_timestamp, node_of(object), template.behavior.health) {
            (Some(end), ..) => {
                self.schedule_at(end.max(later(self.now, seconds(1))), ScheduledEvent::PodGone(id));
                Phase::Ending
            }
            (None, None, Health::Sound) => {
                self.pending.push(id);
                Phase::Pending
            }
            (None, None, Health::Unready) => {
                self.unschedulable.push(id);
                Phase::Pending
            }
            (None, Some(_), _) if is_ready(object) => {
                self.count_ready(id, 1);
                Phase::Ready
            }
            (None, Some(_), _) => {
                self.schedule_after(*template.behavior.ready_after.end(), ScheduledEvent::PodUp(id));
                Phase::Starting
            }
        };
        self.pods.get_mut(&id).into_iter().for_each(|pod| pod.phase = phase);
        if let Some(left) = given.work_left.filter(|_| host.is_some()) {
            self.schedule_after(left, ScheduledEvent::JobDone(id));
        }
    }

    /// Adds the synthetic workloads of a NodePool, with their Pods already Ready.
    fn add_workloads(&mut self, pool: usize) {
        let hosts: Vec<u32> = self.hosts.iter().filter(|(_, host)| host.pool == pool).map(|(id, _)| id).collect();
        let first = self.pods.next_id();
        for workload in std::mem::take(&mut self.pools[pool].spec.workloads) {
            self.add_workload(pool, &workload, &[], &hosts);
        }
        self.refresh_resources(pool);
        for Placed { workload, nodes } in std::mem::take(&mut self.pools[pool].spec.placed) {
            self.add_workload(pool, &workload, &nodes, &hosts);
        }
        // These Pods are Ready already.
        self.agenda.retain(|Reverse((.., due))| !matches!(due, ScheduledEvent::PodUp(pod) if *pod >= first));
    }

    /// Adds a synthetic workload whose Pods are Ready at once, as far as there is room. Its first Pods run on `nodes`,
    /// even if those are full, and the others are spread over `hosts`.
    fn add_workload(&mut self, pool: usize, spec: &WorkloadSpec, nodes: &[String], hosts: &[u32]) {
        if let Some(label) = &spec.node_label {
            nodes.iter().for_each(|node| self.label_node(node, label));
        }
        let object = self.pools[pool].spec.pool.clone();
        let mut template = self.template(spec.pod(&object, 0).into(), spec.behavior());
        let workload = self.workload_of(&template);
        self.workloads[workload].min_ready = spec.min_ready;
        // Onto one host after another, as the scheduler's spreading would in the long run.
        let mut turn = hosts.iter().copied().cycle().skip(usize::try_from(self.next_serial()).unwrap_or_default() % hosts.len().max(1));
        for ordinal in 0..spec.replicas {
            if spec.sticky {
                template = self.template(spec.pod(&object, ordinal).into(), spec.behavior());
            }
            let id = self.add_replica(workload, &template);
            let given = nodes.get(ordinal as usize).and_then(|node| self.host_of.get(node).copied());
            if let Some(host) = given.or_else(|| turn.by_ref().take(hosts.len()).find(|host| self.is_room_on(*host, id))) {
                self.pending.pop();
                self.bind(id, host);
                self.set_ready(id, true);
            }
        }
    }

    /// Sets `label` to `true` on a Node.
    fn label_node(&mut self, node: &str, label: &str) {
        let Some(&id) = self.host_of.get(node) else { return };
        self.hosts.change(id, |host| host.labels.insert(label.to_owned().into(), "true".into()));
        self.with_node(node, |node| drop(node.metadata.labels.insert(label.to_owned().into(), "true".into())));
    }
}

/// Returns the shape with one Pod that represents all DaemonSets, or with none if `requests` is zero.
fn with_daemon_set_pod(shape: Shape, requests: Size) -> Shape {
    let daemons = (requests != Size::default()).then(|| daemon_set_pod(requests).into());
    Shape { daemons: daemons.into_iter().collect(), reserved: requests, ..shape }
}
