//! Karpenter's provisioning: which Pods get a new node, of which size, and where.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{NodeAffinity, NodeSelectorRequirement};

use super::{
    Due, PoolWorld,
    host::Host,
    pods::{Owner, Phase, Pod},
};
use crate::{
    api::{karpenter::Requirement, keys},
    view::{FAILED_SCHEDULING, NOMINATED, PodEvent},
    world::{fleet::NodeSpec, history::Event, size::Size},
};

/// Labels that Karpenter gives each node.
const WELL_KNOWN: [&str; 5] =
    [keys::NODEPOOL_LABEL, keys::ZONE_LABEL, keys::CAPACITY_TYPE_LABEL, keys::INSTANCE_TYPE_LABEL, "kubernetes.io/arch"];

/// Pods that Karpenter plans for one node.
#[derive(Default)]
pub(super) struct Planned {
    sum: Size,
    zone: Option<usize>,
    pub pods: Vec<u32>,
}

impl PoolWorld {
    /// Lets Karpenter look at pending Pods in a moment.
    pub fn ask_karpenter(&mut self) {
        if !std::mem::replace(&mut self.provisioning, true) {
            self.after(self.model.batch, Due::Provision);
        }
    }

    /// Plans for pending Pods and for those of nodes that are going. A Pod without room on a node that stays, or comes,
    /// gets a new node. Karpenter knows nothing of preemption.
    pub(super) fn provision(&mut self) {
        self.provisioning = false;
        if !self.can_launch() {
            return;
        }
        let (planned, mut answered) = self.plan(self.homeless().collect());
        let instances = self.instances_for(&planned);
        for (new, instance) in planned.into_iter().zip(instances) {
            let answer = instance.map(|instance| self.launch(&new, instance));
            answered.extend(new.pods.into_iter().map(|id| (id, answer)));
        }
        for (id, answer) in answered {
            if let Some(pod) = self.pods.get_mut(&id).filter(|pod| matches!(pod.owner, Owner::Placeholder(_))) {
                let nominated = answer.and_then(|host| self.hosts.get(host)).map(|host| (NOMINATED, format!("nodeclaim/{}", host.claim)));
                let (reason, message) = nominated.unwrap_or((FAILED_SCHEDULING, String::new()));
                pod.answer = Some(PodEvent { reason: reason.into(), message }.into());
            }
        }
    }

    /// Pending Pods, and those of nodes that are going.
    pub(super) fn homeless(&self) -> impl Iterator<Item = u32> {
        let leaving = self.hosts.leaving().flat_map(|host| host.pods.iter().copied());
        self.pending.iter().copied().chain(leaving.filter(|id| self.is_rescheduled(*id)))
    }

    /// The new nodes for these Pods, and the other Pods, each with the host that it is nominated for.
    pub(super) fn plan(&self, wanted: Vec<u32>) -> (Vec<Planned>, Vec<(u32, Option<u32>)>) {
        let mut taken: BTreeMap<u32, Planned> = BTreeMap::new();
        let mut planned: Vec<Planned> = Vec::new();
        let mut answered: Vec<(u32, Option<u32>)> = Vec::new();
        let is_offered = |sum: Size| self.spec.instances.iter().rev().any(|size| sum.fits(size.allocatable() - self.spec.daemons));
        // Hosts that were too full for a Pod are so for the next one of its kind.
        let mut last: Option<(Size, u32)> = None;
        for id in wanted {
            let Some(pod) = self.pods.get(&id).filter(|pod| pod.tolerates && !pod.ignored) else { continue };
            let volume = self.zone_of(pod);
            let fits = |id, host: &Host| {
                let others = taken.get(&id);
                let room = host.free() - others.map(|others| others.sum).unwrap_or_default();
                pod.request.fits(room) && self.may_run(pod, volume, host) && others.is_none_or(|others| !self.conflicts(pod, &others.pods))
            };

            let first = last.filter(|(request, _)| *request == pod.request).map(|(_, host)| host);
            let same = first.filter(|id| self.hosts.get(*id).is_some_and(|host| fits(*id, host)));
            let fitting = same.or_else(|| self.hosts.oldest(pod.request.cpu, first.unwrap_or_default(), fits));
            last = self.is_plain(pod).then(|| (pod.request, fitting.unwrap_or(u32::MAX))).or(last);
            if let Some(host) = fitting {
                let others = taken.entry(host).or_default();
                others.sum += pod.request;
                others.pods.push(id);
                answered.push((id, Some(host)));
                continue;
            }
            if self.selects_unknown_label(pod) {
                answered.push((id, None));
                continue;
            }
            let zone = volume.or_else(|| self.zone_by_term(pod));
            // After a failed launch one instance is tried for all Pods.
            let is_enough = self.unavailable_until.is_some() && !planned.is_empty();
            let same = planned.iter_mut().find(|new| {
                is_offered(new.sum + pod.request)
                    && (zone.is_none() || new.zone.is_none() || new.zone == zone)
                    && !self.conflicts(pod, &new.pods)
            });
            match same {
                Some(new) => {
                    new.sum += pod.request;
                    new.zone = new.zone.or(zone);
                    new.pods.push(id);
                }
                None if is_enough => break,
                None if is_offered(pod.request) => planned.push(Planned { sum: pod.request, zone, pods: vec![id] }),
                None => answered.push((id, None)),
            }
        }
        (planned, answered)
    }

    pub(super) fn can_launch(&self) -> bool {
        self.unavailable_until.is_none_or(|until| until <= self.now) && self.is_pool_ready()
    }

    fn is_pool_ready(&self) -> bool {
        let conditions = self.view.pools.get(&self.name).map(|pool| pool.status.conditions.as_slice()).unwrap_or_default();
        conditions.iter().all(|condition| condition.kind != "Ready" || condition.status == "True")
    }

    /// Whether Karpenter launches no node for a Pod with this affinity. A preferred term counts like a required one, as
    /// in the strictest versions, 1.0 to 1.4.
    pub(super) fn ignores(&self, affinity: &NodeAffinity) -> bool {
        let template = &self.spec.pool.spec.template;
        let is_refused = |term: &NodeSelectorRequirement| {
            let (key, values) = (term.key.as_str(), term.values.as_deref().unwrap_or_default());
            let is_known = WELL_KNOWN.contains(&key)
                || term.operator == "DoesNotExist"
                || template.metadata.labels.contains_key(key)
                || template.spec.requirements.iter().any(|requirement| requirement.key == key);
            !is_known || (term.operator == "In" && values.len() < self.spec.pool.choice(key))
        };
        let required =
            affinity.required_during_scheduling_ignored_during_execution.iter().flat_map(|required| &required.node_selector_terms);
        let preferred = affinity.preferred_during_scheduling_ignored_during_execution.iter().flatten().map(|term| &term.preference);
        required.chain(preferred).flat_map(|term| term.match_expressions.iter().flatten()).any(is_refused)
    }

    /// The zone that a Pod asks for.
    fn zone_by_term(&self, pod: &Pod) -> Option<usize> {
        let term = pod.required().chain(pod.preferred()).find(|term| term.key == keys::ZONE_LABEL && term.operator == "In")?;
        let zone = term.values.as_ref()?.first()?;
        self.spec.zones.iter().position(|known| known == zone)
    }

    pub(super) fn launch(&mut self, new: &Planned, capacity: Size) -> u32 {
        let zone = match new.zone {
            Some(zone) => zone,
            None => self.between(&(0..=i64::try_from(self.spec.zones.len()).unwrap_or(1) - 1)) as usize,
        };
        let id = self.launch_instance(capacity, zone);
        let is_for_placeholder = self.planned_pods(new).any(|pod| pod.required().any(|term| term.key == keys::SURGE_FOR));
        if is_for_placeholder && let Some(claim) = self.hosts.get(id).and_then(|host| self.view.claims.get_mut(&host.claim)) {
            claim.spec.requirements.push(Requirement {
                key: keys::SURGE_FOR.into(),
                operator: "DoesNotExist".into(),
                ..Requirement::default()
            });
        }
        id
    }

    fn planned_pods(&self, new: &Planned) -> impl Iterator<Item = &Pod> {
        new.pods.iter().filter_map(|id| self.pods.get(id))
    }

    /// Whether the Pods of a new node like this instance.
    fn is_preferred(&self, new: &Planned, instance: Size) -> bool {
        let mut types = self.planned_pods(new).flat_map(Pod::preferred).filter(|term| term.key == keys::INSTANCE_TYPE_LABEL);
        types.all(|term| term.values.iter().flatten().any(|name| *name == instance.type_name()))
    }

    /// The instance for each node of one batch; `None` if none fits, or the limits allow none. Karpenter charges whole
    /// instances, and leaves out nodes that are going. It counts the nodes only once, so a batch can exceed `nodes`.
    pub(super) fn instances_for(&self, batch: &[Planned]) -> Vec<Option<Size>> {
        let (mut used, count) = self.hosts.staying();
        let instance_for = |new: &Planned| {
            let fitting = self.spec.instances.iter().copied().filter(|size| new.sum.fits(size.allocatable() - self.spec.daemons));
            let mut allowed = fitting.filter(|size| self.is_within_limits(used + *size, count + 1));
            let instance = allowed.clone().find(|size| self.is_preferred(new, *size)).or_else(|| allowed.next())?;
            used += instance;
            Some(instance)
        };
        batch.iter().map(instance_for).collect()
    }

    pub(super) fn launch_instance(&mut self, capacity: Size, zone: usize) -> u32 {
        let serial = self.next();
        let (claim, node) = (format!("{}-{serial:06}", self.name), format!("ip-{}-{serial:06}", self.name));
        let template = &self.spec.pool.spec.template.spec;
        let (expire_after, grace) = (template.expire_after.clone(), template.termination_grace_period.clone());
        let id = self.claim(NodeSpec { claim: claim.clone(), node, created: self.now, expire_after, grace, capacity, zone });
        self.tell(&claim, Event::Launched, String::new());
        let delay = self.between(&self.model.launch.clone());
        self.after(delay, Due::Launched(id));
        id
    }

    pub(super) fn is_within_limits(&self, capacity: Size, nodes: usize) -> bool {
        self.view.pools.get(&self.name).is_none_or(|pool| capacity.is_within_limits(nodes, pool))
    }

    pub(super) fn selects_unknown_label(&self, pod: &Pod) -> bool {
        matches!(pod.owner, Owner::Workload(workload) if self.workloads[workload].spec.node_label.is_some())
    }

    /// Whether Karpenter plans a new place for a Pod of a node that is going: not if its budget never allows an
    /// eviction, and not while it is protected.
    pub(super) fn is_rescheduled(&self, id: u32) -> bool {
        let Some(pod) = self.pods.get(&id) else { return false };
        let Owner::Workload(workload) = pod.owner else { return false };
        matches!(pod.phase, Phase::Starting | Phase::Ready)
            && self.workloads[workload].spec.max_unavailable != Some(0)
            && self.protection(id).is_none()
    }
}
