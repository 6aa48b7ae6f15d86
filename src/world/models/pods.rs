//! Models workload controllers and kubelets: Pods start, terminate and are replaced. A Pod's volume stays in the zone
//! of its first Node.

use std::{collections::BTreeSet, sync::Arc};

use noderotation_core::{
    api::{
        keys,
        pod::{Pod as Object, PodStatus},
        shared::Shared,
        time::{later, to_api},
    },
    pods::{fit::placement_obstacle, is_ownerless, volume_claims, workload},
    view::PodEvent,
};

use super::{
    ScheduledEvent, World,
    pod_template::{PodTemplate, pod_status},
    shape::Shape,
};
use crate::world::fleet::{Health, PodBehavior, seconds};

/// The Pods of one controller. A Pod that belongs to no workload gets an entry of its own, without a name.
#[derive(Clone)]
pub struct Workload {
    pub name: Option<workload::Workload>,
    pub wanted: u32,
    /// Its `minReadySeconds`.
    pub min_ready: u32,
    /// How many of its Pods are Ready.
    pub ready: u32,
    pub pods: BTreeSet<u32>,
    /// The template of its first Pod.
    pub template: Arc<PodTemplate>,
    /// Whether its new Pods are rejected, as by a quota. Only tests set it.
    pub is_refused: bool,
    /// The value of the Pod template's annotation by which noderotation triggers a rollout.
    pub moved_at: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    Workload(usize),
    /// The placeholder of this name.
    Placeholder(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Pending,
    /// It has a Node, and is not Ready.
    Starting,
    Ready,
    /// Evicted or deleted, and not gone yet.
    Ending,
}

/// A simulated Pod.
#[derive(Debug, Clone)]
pub struct Pod {
    /// The current Pod object.
    pub object: Shared<Object>,
    pub template: Arc<PodTemplate>,
    pub owner: Owner,
    /// The ID of the Pod's host. `None` while it is pending, or on a Node outside of NodePools.
    pub host: Option<u32>,
    pub phase: Phase,
    /// Whether a replacement Pod is still to be created for it.
    pub(super) is_replaced: bool,
    /// The zone of its volumes.
    pub(super) zone: Option<String>,
    /// The NodePool and the shape of its node, or of its predecessor's node.
    pub(super) home: Option<(usize, Shape)>,
    /// The NodePool in which the previous Pod counts as unavailable until this one is Ready.
    pub(super) down_in: Option<usize>,
    /// Whether Karpenter launches no node for it, whatever it requests.
    pub(super) ignored: bool,
    /// Karpenter's last Event about it.
    pub(super) answer: Option<Box<PodEvent>>,
}

impl Pod {
    /// Creates a pending Pod from a template.
    pub(super) fn new(owner: Owner, template: &Arc<PodTemplate>) -> Self {
        Self {
            object: template.object.clone(),
            template: Arc::clone(template),
            owner,
            host: None,
            phase: Phase::Pending,
            is_replaced: !is_ownerless(&template.object),
            zone: None,
            home: None,
            down_in: None,
            ignored: false,
            answer: None,
        }
    }

    pub fn is_placeholder(&self) -> bool {
        matches!(self.owner, Owner::Placeholder(_))
    }

    /// Returns the namespace and name of the Pod's first PersistentVolumeClaim.
    fn volume(&self) -> Option<(String, String)> {
        Some((self.object.metadata.namespace.clone(), volume_claims(&self.object).next()?.to_owned()))
    }

    /// Replaces the Pod's status, but keeps its start time and its restarts.
    fn set_status(&mut self, status: PodStatus) {
        let before = self.object.status.take().unwrap_or_default();
        let container_statuses = status.container_statuses.or(before.container_statuses);
        self.object.status = Some(PodStatus { start_time: before.start_time, container_statuses, ..status });
    }
}

impl World {
    /// Builds the template from which a Pod and its replacements are created, with the NodePools, volumes and PDBs that
    /// apply to it.
    pub fn template(&self, object: Shared<Object>, behavior: PodBehavior) -> Arc<PodTemplate> {
        let admits = |pool: &usize| {
            let name = &self.pools[*pool].name;
            placement_obstacle(&object, &[], |requirement| requirement.key != keys::NODEPOOL_LABEL || requirement.admits(Some(name)))
                .is_none()
        };
        let mut pools: Vec<usize> = (0..self.pools.len()).filter(admits).collect();
        pools.sort_by(|one, other| self.pools[*one].spec.pool.cmp_by_weight(&self.pools[*other].spec.pool));
        let budgets = self.budgets.selecting(&object);
        let mut template = PodTemplate { budgets, pools, ..PodTemplate::new(object.clone(), behavior) };
        let volumes = volume_claims(&object).filter_map(|claim| self.volumes.get(&(object.metadata.namespace.clone(), claim.to_owned())));
        volumes.for_each(|volume| template.add_volume(volume));
        Arc::new(template)
    }

    /// Returns the index of the workload that a Pod template belongs to, adding the workload if it is new.
    pub(super) fn workload_of(&mut self, template: &Arc<PodTemplate>) -> usize {
        let is_service = |name: &workload::Workload| template.behavior.job.is_none() || self.workload_named.contains_key(name);
        let recreated = || workload::Workload::of_recreated(&template.object).filter(is_service);
        let name = workload::Workload::of(&template.object).or_else(recreated);
        let next = self.workloads.len();
        let index = name.clone().map_or(next, |name| *self.workload_named.entry(name).or_insert(next));
        if index == next {
            let moved_at = template.object.metadata.annotation(keys::MOVED_AT).map(str::to_owned);
            self.workloads.push(Workload {
                name,
                wanted: 0,
                min_ready: 0,
                ready: 0,
                pods: BTreeSet::new(),
                template: Arc::clone(template),
                is_refused: false,
                moved_at,
            });
        }
        index
    }

    /// Changes the desired replicas of a workload by `change`, and the expected Pods of its PDBs.
    pub(super) fn change_desired_replicas(&mut self, workload: usize, template: &PodTemplate, change: i32) {
        let wanted = &mut self.workloads[workload].wanted;
        *wanted = wanted.saturating_add_signed(change);
        self.budgets.count(&template.budgets, change, 0, self.now);
    }

    /// Scales a workload up by one Pod, and returns the ID of the new Pod.
    pub fn add_replica(&mut self, workload: usize, template: &Arc<PodTemplate>) -> u32 {
        self.change_desired_replicas(workload, template, 1);
        self.create_pod(workload, template)
    }

    /// Scales a workload down by terminating this Pod.
    pub fn remove_replica(&mut self, id: u32) {
        let Some(Pod { owner: Owner::Workload(workload), template, is_replaced: true, .. }) = self.pods.get(&id).cloned() else { return };
        self.change_desired_replicas(workload, &template, -1);
        self.terminate_without_replacement(id);
    }

    /// Terminates a Pod without creating a replacement.
    pub(super) fn terminate_without_replacement(&mut self, id: u32) {
        let Some(pod) = self.pods.get_mut(&id) else { return };
        pod.is_replaced = false;
        if let Some(pool) = pod.down_in.take() {
            self.pools[pool].count_recovered_pod();
        }
        self.end_pod(id, false);
    }

    /// Creates a pending Pod of a workload from a template, and returns its ID.
    pub(super) fn create_pod(&mut self, workload: usize, template: &Arc<PodTemplate>) -> u32 {
        let serial = self.next_serial();
        let mut pod = Pod::new(Owner::Workload(workload), template);
        let object = &mut *pod.object;
        let meta = &mut object.metadata;
        if let Some(owner) = meta.owner_references.first().filter(|_| !template.keeps_name()) {
            meta.name = format!("{}-{serial}", owner.name);
        }
        meta.uid = format!("pod-{serial}");
        meta.creation_timestamp = Some(self.now);
        meta.deletion_timestamp = None;
        meta.deletion_grace_period_seconds = None;
        match &self.workloads[workload].moved_at {
            moved_at if moved_at.as_deref() == meta.annotation(keys::MOVED_AT) => {}
            Some(moved_at) => drop(meta.annotations.insert(keys::MOVED_AT.into(), moved_at.clone())),
            None => drop(meta.annotations.remove(keys::MOVED_AT)),
        }
        object.spec.get_or_insert_default().node_name = None;
        object.status = Some(pod_status("Pending", false, self.now));
        pod.zone = pod.volume().and_then(|volume| self.volume_zones.get(&volume).cloned());
        let id = self.pods.push(pod);
        self.workloads[workload].pods.insert(id);
        self.pending.push(id);
        self.request_scheduling();
        id
    }

    /// Creates the replacement for the Pod `id`, unless it needs none, already has one, or the workload's new Pods are
    /// rejected.
    fn create_replacement_pod(&mut self, id: u32) {
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| pod.is_replaced) else { return };
        let Owner::Workload(workload) = pod.owner else { return };
        pod.is_replaced = false;
        if self.workloads[workload].is_refused {
            return;
        }
        let (template, home, down_in) = (Arc::clone(&pod.template), pod.home.clone(), pod.down_in.take());
        let successor = self.create_pod(workload, &template);
        if let Some(successor) = self.pods.get_mut(&successor) {
            successor.home = home;
            successor.down_in = down_in;
        }
        self.ask_karpenter();
    }

    /// Places a Pod on a host: reserves its resources there, and pins its volume to the host's zone.
    pub(super) fn assign_to_host(&mut self, id: u32, host: u32) {
        let Some(pod) = self.pods.get_mut(&id) else { return };
        pod.home = self.hosts.change(host, |host| {
            host.used += pod.template.request;
            host.pods.insert(id);
            (host.pool, host.shape.clone())
        });
        pod.host = Some(host);
        pod.phase = Phase::Starting;
        if let Some((volume, zone)) = pod.volume().zip(pod.home.as_ref().and_then(|(_, shape)| shape.zone())) {
            pod.zone = Some(self.volume_zones.entry(volume).or_insert_with(|| zone.clone()).clone());
        }
    }

    /// Binds a pending Pod to a host, and schedules its start.
    pub(super) fn bind(&mut self, id: u32, host: u32) {
        self.assign_to_host(id, host);
        let Some((pod, host)) = self.pods.get_mut(&id).zip(self.hosts.get(host)) else { return };
        let (pool, node) = (&mut self.pools[host.pool], Some(host.node.clone()));
        if let Owner::Placeholder(name) = pod.owner.clone() {
            let delay = pool.delay(|model| &model.pause);
            self.with_placeholder(&name, |pod| pod.spec.get_or_insert_default().node_name = node);
            self.schedule_after(delay, ScheduledEvent::PodUp(id));
            return;
        }
        pod.object.spec.get_or_insert_default().node_name = node;
        pod.object.status.get_or_insert_default().start_time = Some(to_api(self.now));
        let (delay, work) = (pool.draw(&pod.template.behavior.ready_after), pod.template.behavior.job);
        self.schedule_after(delay, ScheduledEvent::PodUp(id));
        if let Some(work) = work {
            self.schedule_after(work, ScheduledEvent::JobDone(id));
        }
    }

    /// Completes the startup of a Pod: it becomes Ready, unless it is unhealthy or its node has the bad image.
    pub(super) fn pod_started(&mut self, id: u32) {
        if self.is_on_bad_image(id) {
            return;
        }
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| pod.phase == Phase::Starting) else { return };
        match (&pod.owner, pod.template.behavior.health) {
            (Owner::Placeholder(_), _) => self.placeholder_started(id),
            (Owner::Workload(_), Health::Sound) => self.become_ready(id),
            (Owner::Workload(_), Health::Unready) => pod.set_status(pod.template.object.status.clone().unwrap_or_default()),
        }
    }

    /// Sets the `Ready` condition of a scheduled workload Pod, and updates its workload, PDBs and rollout.
    pub fn set_ready(&mut self, id: u32, is_ready: bool) {
        let (before, after) = if is_ready { (Phase::Starting, Phase::Ready) } else { (Phase::Ready, Phase::Starting) };
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| pod.phase == before) else { return };
        pod.phase = after;
        pod.set_status(pod_status("Running", is_ready, self.now));
        if let Some(pool) = pod.down_in.take() {
            self.pools[pool].count_recovered_pod();
        }
        self.count_ready(id, if is_ready { 1 } else { -1 });
        if is_ready {
            self.continue_rollout(id);
        }
    }

    /// Adds `change` to the number of Ready Pods in the workload and the PDBs of the Pod `id`.
    pub(super) fn count_ready(&mut self, id: u32, change: i32) {
        let Some(Pod { owner: Owner::Workload(workload), template, .. }) = self.pods.get(&id) else { return };
        let ready = &mut self.workloads[*workload].ready;
        *ready = ready.saturating_add_signed(change);
        self.budgets.count(&template.budgets, 0, change, self.now);
    }

    /// Removes a Pod that has run to completion. Its replacement is scheduled wherever there is room.
    pub(super) fn job_done(&mut self, id: u32) {
        match self.pods.get(&id).map(|pod| pod.phase) {
            Some(Phase::Ready) => self.count_ready(id, -1),
            Some(Phase::Starting) => {}
            _ => return,
        }
        self.pod_gone(id);
        // It may have held its node.
        self.note_change();
    }

    /// Terminates a Pod, immediately or after its shutdown time, and records the disruption. Its controller replaces
    /// it.
    pub fn end_pod(&mut self, id: u32, at_once: bool) {
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| at_once || pod.phase != Phase::Ending) else { return };
        if let Owner::Placeholder(name) = pod.owner.clone() {
            self.remove_placeholder(&name);
            return;
        }
        let was = std::mem::replace(&mut pod.phase, Phase::Ending);
        let template = Arc::clone(&pod.template);
        if was != Phase::Ending {
            pod.object.metadata.deletion_timestamp = Some(later(self.now, seconds(template.behavior.stop)));
            pod.set_status(pod_status("Running", false, self.now));
        }
        if let Some(pool) = pod.home.as_ref().map(|(pool, _)| *pool).filter(|_| matches!(was, Phase::Starting | Phase::Ready)) {
            self.pools[pool].count_move(self.now);
            if was == Phase::Ready && pod.is_replaced {
                pod.down_in = Some(pool);
                self.pools[pool].count_unavailable_pod(self.now);
            }
        }
        if was == Phase::Ready {
            self.count_ready(id, -1);
            self.record_outage(id);
        }
        if !template.keeps_name() {
            self.create_replacement_pod(id);
        }
        if at_once {
            self.pod_gone(id);
        } else {
            self.schedule_after(template.behavior.stop, ScheduledEvent::PodGone(id));
        }
    }

    /// Removes a terminated Pod from the cluster, and creates its replacement if that is still missing.
    pub(super) fn pod_gone(&mut self, id: u32) {
        self.release_from_host(id);
        self.create_replacement_pod(id);
        self.pending.retain(|pending| *pending != id);
        if let Some(Owner::Workload(workload)) = self.pods.remove(&id).map(|pod| pod.owner) {
            self.workloads[workload].pods.remove(&id);
        }
    }

    /// Takes a Pod off its host, and frees its resources there.
    pub(super) fn release_from_host(&mut self, id: u32) {
        let Some(pod) = self.pods.get_mut(&id) else { return };
        let Some(host) = pod.host.take() else { return };
        let takes_pods = self.hosts.change(host, |host| {
            host.pods.remove(&id);
            host.used -= pod.template.request;
            host.takes_pods()
        });
        if takes_pods == Some(true) {
            self.request_scheduling();
        }
        self.check_if_empty(host);
    }

    /// Whether a workload's Pod runs on a node with the simulated bad node image, where it never becomes Ready.
    pub fn is_on_bad_image(&self, id: u32) -> bool {
        let Some(host) = self.pods.get(&id).filter(|pod| !pod.is_placeholder()).and_then(|pod| self.hosts.get(pod.host?)) else {
            return false;
        };
        let created = self.view.claims.get(&host.claim).and_then(|claim| claim.metadata.creation_timestamp);
        self.pools[host.pool].model.bad_image.as_ref().zip(created).is_some_and(|(bad, created)| bad.contains(&created))
    }
}
