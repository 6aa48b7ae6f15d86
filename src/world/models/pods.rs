//! Controllers and kubelets: Pods start, end, and get a successor. The volume of a Pod stays in the zone of its first Node.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Due, World,
    origin::{Origin, status},
    shape::Shape,
};
use crate::{
    api::{
        keys,
        pod::{Pod as Object, PodStatus},
        shared::Shared,
        time::{later, to_api},
    },
    pods::{fit::unwelcome, is_ownerless, volume_claims, workload},
    view::{PodEvent, Volume},
    world::fleet::{Habits, Health, seconds},
};

/// The Pods of one controller. Each Pod that passes take for no workload has one of its own.
#[derive(Clone)]
pub struct Workload {
    pub name: Option<workload::Workload>,
    pub wanted: u32,
    /// Its `minReadySeconds`.
    pub min_ready: u32,
    /// How many of its Pods are Ready.
    pub ready: u32,
    pub pods: BTreeSet<u32>,
    /// The origin of its first Pod.
    pub template: Arc<Origin>,
    /// Whether its new Pods are refused, as by a quota. Tests set it.
    pub is_refused: bool,
    /// The annotation of a rollout on its template.
    pub moved_at: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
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

#[derive(Debug, Clone)]
pub struct Pod {
    /// As it is now.
    pub object: Shared<Object>,
    pub origin: Arc<Origin>,
    pub owner: Owner,
    /// `None` also on a Node of no pool.
    pub host: Option<u32>,
    pub phase: Phase,
    /// Whether another Pod is still to take its place.
    pub(super) is_replaced: bool,
    /// The zone of its volumes.
    pub(super) zone: Option<String>,
    /// The pool and the shape of its node, or of that of the Pod before it.
    pub(super) home: Option<(usize, Shape)>,
    /// The pool in which a Pod is down until this one is Ready.
    pub(super) down_in: Option<usize>,
    /// Whether Karpenter launches no node for it, whatever it requests.
    pub(super) ignored: bool,
    /// Karpenter's last Event about it.
    pub(super) answer: Option<Box<PodEvent>>,
}

impl Pod {
    /// A Pod that waits for a Node, with the object of its origin.
    pub(super) fn new(owner: Owner, origin: &Arc<Origin>) -> Self {
        Self {
            object: origin.object.clone(),
            origin: Arc::clone(origin),
            owner,
            host: None,
            phase: Phase::Pending,
            is_replaced: !is_ownerless(&origin.object),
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

    fn volume(&self) -> Option<(String, String)> {
        Some((self.object.metadata.namespace.clone(), volume_claims(&self.object).next()?.to_owned()))
    }

    fn set_status(&mut self, status: PodStatus) {
        let start_time = self.object.status.as_ref().and_then(|status| status.start_time.clone());
        self.object.status = Some(PodStatus { start_time, ..status });
    }
}

impl World {
    pub fn origin(&self, object: Shared<Object>, habits: Habits) -> Arc<Origin> {
        let admits = |pool: &usize| {
            let name = &self.pools[*pool].name;
            unwelcome(&object, &[], |wish| wish.key != keys::NODEPOOL_LABEL || wish.admits(Some(name))).is_none()
        };
        let mut pools: Vec<usize> = (0..self.pools.len()).filter(admits).collect();
        pools.sort_by(|one, other| self.pools[*one].spec.pool.cmp_by_weight(&self.pools[*other].spec.pool));
        let terms = |claim: &str| match self.volumes.get(&(object.metadata.namespace.clone(), claim.to_owned()))? {
            Volume::Bound { terms, .. } if !terms.is_empty() => Some(terms.clone()),
            _ => None,
        };
        let volumes = volume_claims(&object).filter_map(terms).collect();
        let budgets = self.budgets.selecting(&object);
        Arc::new(Origin { budgets, pools, volumes, ..Origin::new(object, habits) })
    }

    /// The index of the workload of a Pod. It is added if it is new.
    pub(super) fn workload_of(&mut self, origin: &Arc<Origin>) -> usize {
        let name = workload::Workload::of(&origin.object);
        let next = self.workloads.len();
        let index = name.clone().map_or(next, |name| *self.workload_named.entry(name).or_insert(next));
        if index == next {
            let moved_at = origin.object.metadata.annotation(keys::MOVED_AT).map(str::to_owned);
            self.workloads.push(Workload {
                name,
                wanted: 0,
                min_ready: 0,
                ready: 0,
                pods: BTreeSet::new(),
                template: Arc::clone(origin),
                is_refused: false,
                moved_at,
            });
        }
        index
    }

    pub(super) fn want(&mut self, workload: usize, origin: &Origin, change: i32) {
        let wanted = &mut self.workloads[workload].wanted;
        *wanted = wanted.saturating_add_signed(change);
        self.budgets.count(&origin.budgets, change, 0, self.now);
    }

    /// Scales a workload up by one Pod.
    pub fn add_replica(&mut self, workload: usize, origin: &Arc<Origin>) -> u32 {
        self.want(workload, origin, 1);
        self.create(workload, origin)
    }

    /// Scales a workload down by this Pod.
    pub fn remove_replica(&mut self, id: u32) {
        let Some(Pod { owner: Owner::Workload(workload), origin, is_replaced: true, .. }) = self.pods.get(&id).cloned() else { return };
        self.want(workload, &origin, -1);
        self.dismiss(id);
    }

    /// Ends a Pod that needs no successor.
    pub(super) fn dismiss(&mut self, id: u32) {
        let Some(pod) = self.pods.get_mut(&id) else { return };
        pod.is_replaced = false;
        if let Some(pool) = pod.down_in.take() {
            self.pools[pool].count_up();
        }
        self.end_pod(id, false);
    }

    /// Creates a copy of the origin, which waits for a Node.
    pub(super) fn create(&mut self, workload: usize, origin: &Arc<Origin>) -> u32 {
        let serial = self.next();
        let mut pod = Pod::new(Owner::Workload(workload), origin);
        let object = &mut *pod.object;
        let meta = &mut object.metadata;
        if let Some(owner) = meta.owner_references.first().filter(|_| !origin.keeps_name()) {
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
        object.status = Some(status("Pending", false, self.now));
        pod.zone = pod.volume().and_then(|volume| self.volume_zones.get(&volume).cloned());
        let id = self.pods.push(pod);
        self.workloads[workload].pods.insert(id);
        self.pending.push(id);
        self.look_for_room();
        id
    }

    /// Creates the successor of a Pod, if it is still to get one.
    fn replace(&mut self, id: u32) {
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| pod.is_replaced) else { return };
        let Owner::Workload(workload) = pod.owner else { return };
        pod.is_replaced = false;
        if self.workloads[workload].is_refused {
            return;
        }
        let (origin, home, down_in) = (Arc::clone(&pod.origin), pod.home.clone(), pod.down_in.take());
        let successor = self.create(workload, &origin);
        if let Some(successor) = self.pods.get_mut(&successor) {
            successor.home = home;
            successor.down_in = down_in;
        }
        self.ask_karpenter();
    }

    /// Gives a Pod its room on a host.
    pub(super) fn seat(&mut self, id: u32, host: u32) {
        let Some(pod) = self.pods.get_mut(&id) else { return };
        pod.home = self.hosts.change(host, |host| {
            host.used += pod.origin.request;
            host.pods.insert(id);
            (host.pool, host.shape.clone())
        });
        pod.host = Some(host);
        pod.phase = Phase::Starting;
        if let Some((volume, zone)) = pod.volume().zip(pod.home.as_ref().and_then(|(_, shape)| shape.zone())) {
            pod.zone = Some(self.volume_zones.entry(volume).or_insert_with(|| zone.clone()).clone());
        }
    }

    /// Gives a pending Pod to a Node.
    pub(super) fn bind(&mut self, id: u32, host: u32) {
        self.seat(id, host);
        let Some((pod, host)) = self.pods.get_mut(&id).zip(self.hosts.get(host)) else { return };
        let (pool, node) = (&mut self.pools[host.pool], Some(host.node.clone()));
        if let Owner::Placeholder(name) = pod.owner.clone() {
            let delay = pool.delay(|model| &model.pause);
            self.with_placeholder(&name, |pod| pod.spec.get_or_insert_default().node_name = node);
            self.after(delay, Due::PodUp(id));
            return;
        }
        pod.object.spec.get_or_insert_default().node_name = node;
        pod.object.status.get_or_insert_default().start_time = Some(to_api(self.now));
        let (delay, work) = (pool.between(&pod.origin.habits.ready_after), pod.origin.habits.job);
        self.after(delay, Due::PodUp(id));
        if let Some(work) = work {
            self.after(work, Due::JobDone(id));
        }
    }

    /// The containers of a Pod have had their time to start.
    pub(super) fn pod_started(&mut self, id: u32) {
        if self.is_on_bad_image(id) {
            return;
        }
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| pod.phase == Phase::Starting) else { return };
        match (&pod.owner, pod.origin.habits.health) {
            (Owner::Placeholder(_), _) => self.placeholder_started(id),
            (Owner::Workload(_), Health::Sound) => self.set_ready(id, true),
            (Owner::Workload(_), Health::Unready) => pod.set_status(pod.origin.object.status.clone().unwrap_or_default()),
        }
    }

    /// Changes the condition `Ready` of a workload's Pod that has a Node.
    pub fn set_ready(&mut self, id: u32, is_ready: bool) {
        let (before, after) = if is_ready { (Phase::Starting, Phase::Ready) } else { (Phase::Ready, Phase::Starting) };
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| pod.phase == before) else { return };
        pod.phase = after;
        pod.set_status(status("Running", is_ready, self.now));
        if let Some(pool) = pod.down_in.take() {
            self.pools[pool].count_up();
        }
        self.count_ready(id, if is_ready { 1 } else { -1 });
        if is_ready {
            self.continue_rollout(id);
        }
    }

    pub(super) fn count_ready(&mut self, id: u32, change: i32) {
        let Some(Pod { owner: Owner::Workload(workload), origin, .. }) = self.pods.get(&id) else { return };
        let ready = &mut self.workloads[*workload].ready;
        *ready = ready.saturating_add_signed(change);
        self.budgets.count(&origin.budgets, 0, change, self.now);
    }

    /// Ends a Pod that has done its work. The next one goes where the scheduler finds room.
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

    /// Ends a Pod, with its grace or without.
    pub fn end_pod(&mut self, id: u32, at_once: bool) {
        let Some(pod) = self.pods.get_mut(&id).filter(|pod| at_once || pod.phase != Phase::Ending) else { return };
        if let Owner::Placeholder(name) = pod.owner.clone() {
            self.remove_placeholder(&name);
            return;
        }
        let was = std::mem::replace(&mut pod.phase, Phase::Ending);
        let origin = Arc::clone(&pod.origin);
        if was != Phase::Ending {
            pod.object.metadata.deletion_timestamp = Some(later(self.now, seconds(origin.habits.stop)));
            pod.set_status(status("Running", false, self.now));
        }
        if let Some(pool) = pod.home.as_ref().map(|(pool, _)| *pool).filter(|_| matches!(was, Phase::Starting | Phase::Ready)) {
            self.pools[pool].count_move(self.now);
            if was == Phase::Ready && pod.is_replaced {
                pod.down_in = Some(pool);
                self.pools[pool].count_down(self.now);
            }
        }
        if was == Phase::Ready {
            self.count_ready(id, -1);
            self.count_gap(id);
        }
        if !origin.keeps_name() {
            self.replace(id);
        }
        if at_once {
            self.pod_gone(id);
        } else {
            self.after(origin.habits.stop, Due::PodGone(id));
        }
    }

    pub(super) fn pod_gone(&mut self, id: u32) {
        self.free(id);
        self.replace(id);
        self.pending.retain(|pending| *pending != id);
        if let Some(Owner::Workload(workload)) = self.pods.remove(&id).map(|pod| pod.owner) {
            self.workloads[workload].pods.remove(&id);
        }
    }

    pub(super) fn free(&mut self, id: u32) {
        let Some(pod) = self.pods.get_mut(&id) else { return };
        let Some(host) = pod.host.take() else { return };
        let takes_pods = self.hosts.change(host, |host| {
            host.pods.remove(&id);
            host.used -= pod.origin.request;
            host.takes_pods()
        });
        if takes_pods == Some(true) {
            self.look_for_room();
        }
        self.emptied(host);
    }

    /// Whether this Pod of a workload is on a node with the bad image.
    pub fn is_on_bad_image(&self, id: u32) -> bool {
        let Some(host) = self.pods.get(&id).filter(|pod| !pod.is_placeholder()).and_then(|pod| self.hosts.get(pod.host?)) else {
            return false;
        };
        let created = self.view.claims.get(&host.claim).and_then(|claim| claim.metadata.creation_timestamp);
        self.pools[host.pool].model.bad_image.as_ref().zip(created).is_some_and(|(bad, created)| bad.contains(&created))
    }
}
