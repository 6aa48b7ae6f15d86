//! Models Karpenter's provisioning: which Pods get a new node, in which NodePool, of which size, and with which labels.

use std::{cmp::Reverse, collections::BTreeMap};

use noderotation_core::{
    api::{karpenter::Requirement, keys},
    pods::fit::LabelRequirement,
    view::{FAILED_SCHEDULING, NOMINATED, PodEvent},
};

use super::{
    ScheduledEvent, World,
    host::Host,
    pods::{Owner, Phase, Pod},
    shape::{Shape, best_preference, label_requirement, preferred, required},
};
use crate::world::{fleet::NodeSpec, history::Event, size::Size};

/// A node that Karpenter plans to launch, with the Pods that it is for.
#[derive(Clone)]
pub(super) struct PlannedNode {
    pub pool: usize,
    shape: Shape,
    sum: Size,
    pub pods: Vec<u32>,
}

/// A Pod that gets no new node, with the host that it is nominated for.
type Nomination = (u32, Option<u32>);

impl World {
    /// Schedules a run of Karpenter's provisioner after its batching delay, unless one is already scheduled.
    pub fn ask_karpenter(&mut self) {
        if !std::mem::replace(&mut self.provisioning, true) {
            self.schedule_after(self.pools.first().map_or(0, |pool| pool.model.batch), ScheduledEvent::Provision);
        }
    }

    /// Runs Karpenter's provisioner: launches nodes for the Pods that need one and fit on no existing or starting node.
    /// Karpenter ignores preemption.
    pub(super) fn provision(&mut self) {
        self.provisioning = false;
        let may_get_a_node = |id: &u32| self.pods.get(id).is_some_and(|pod| pod.template.pools.iter().any(|pool| self.can_launch(*pool)));
        let (planned, mut answered) = self.plan_nodes(self.pods_needing_nodes().filter(may_get_a_node).collect());
        let instances = self.instances_for(&planned);
        for (new, instance) in planned.into_iter().zip(instances) {
            let answer = instance.map(|instance| self.launch(&new, instance));
            answered.extend(new.pods.into_iter().map(|id| (id, answer)));
        }
        for (id, answer) in answered {
            if let Some(pod) = self.pods.get_mut(&id).filter(|pod| pod.is_placeholder()) {
                let nominated = answer.and_then(|host| self.hosts.get(host)).map(|host| (NOMINATED, format!("nodeclaim/{}", host.claim)));
                let (reason, message) = nominated.unwrap_or((FAILED_SCHEDULING, String::new()));
                pod.answer = Some(PodEvent { reason: reason.into(), message }.into());
            }
        }
    }

    /// Returns the IDs of pending Pods, and of the Pods that must move off nodes that are being removed.
    pub(super) fn pods_needing_nodes(&self) -> impl Iterator<Item = u32> {
        let leaving = self.hosts.leaving().flat_map(|host| host.pods.iter().copied());
        self.pending.iter().copied().chain(leaving.filter(|id| self.is_rescheduled(*id)))
    }

    /// Plans where the Pods `wanted` would run. Returns the new nodes to launch, and each other Pod with the existing
    /// host that fits it, if any.
    pub(super) fn plan_nodes(&self, wanted: Vec<u32>) -> (Vec<PlannedNode>, Vec<Nomination>) {
        let mut taken: BTreeMap<u32, (Size, Vec<u32>)> = BTreeMap::new();
        let mut planned: Vec<PlannedNode> = Vec::new();
        let mut answered = Vec::new();
        // Hosts that have rejected a Pod also reject later ones with the same constraints. Those are looked for in the
        // previous Pod, and in the previous one of the same workload.
        let mut last: Option<(&Pod, u32)> = None;
        let mut last_of_owner: BTreeMap<&Owner, (&Pod, u32)> = BTreeMap::new();
        for id in wanted {
            let Some(pod) = self.pods.get(&id).filter(|pod| !pod.ignored) else { continue };
            let request = pod.template.request;
            let fits = |id, host: &Host| {
                let (sum, others) = taken.get(&id).map_or((Size::default(), &[][..]), |(sum, others)| (*sum, others));
                request.fits(host.free() - sum) && self.may_run(pod, host) && !self.conflicts(pod, others)
            };
            let mut earlier = last.iter().chain(last_of_owner.get(&pod.owner));
            let first = earlier.find(|(other, _)| other.template.has_same_constraints(&pod.template)).map_or(0, |(_, host)| *host);
            let fitting = self.pools_with_hosts_for(pod).filter_map(|pool| self.hosts.oldest(pool, request.cpu, first, fits)).min();
            last = Some((pod, fitting.unwrap_or(u32::MAX)));
            last_of_owner.extend(last.map(|last| (&pod.owner, last)));
            if let Some(host) = fitting {
                let (sum, others) = taken.entry(host).or_default();
                *sum += request;
                others.push(id);
                answered.push((id, Some(host)));
            } else if !(0..planned.len()).any(|index| self.join_within_limits(&mut planned, index, id, pod)) {
                match self.new_node_for(id, pod, &mut planned) {
                    // After a failed launch one instance is tried for all Pods.
                    Some(new) if self.pools[new.pool].unavailable_until.is_some() && planned.iter().any(|one| one.pool == new.pool) => {}
                    Some(new) => planned.push(new),
                    None => answered.push((id, None)),
                }
            }
        }
        (planned, answered)
    }

    /// Tries to add a Pod to the planned node at `index`, and returns whether it did. A Pod that could use another
    /// NodePool is not added if that would exceed this NodePool's limits.
    fn join_within_limits(&self, planned: &mut [PlannedNode], index: usize, id: u32, pod: &Pod) -> bool {
        let has_limits = self.pools[planned[index].pool].spec.pool.spec.limits.is_some();
        if !has_limits || pod.template.pools.len() == 1 {
            return self.add_to_planned_node(&mut planned[index], id, pod);
        }
        let mut grown = planned[index].clone();
        if !self.add_to_planned_node(&mut grown, id, pod) {
            return false;
        }
        let smaller = std::mem::replace(&mut planned[index], grown);
        let is_launched = |(new, instance): (&PlannedNode, Option<Size>)| new.pool != smaller.pool || instance.is_some();
        let fits = planned.iter().zip(self.instances_for(planned)).all(is_launched);
        if !fits {
            planned[index] = smaller;
        }
        fits
    }

    /// Adds a Pod to a planned node if its size and constraints allow it, and returns whether it did.
    fn add_to_planned_node(&self, new: &mut PlannedNode, id: u32, pod: &Pod) -> bool {
        let sum = new.sum + pod.template.request;
        if !pod.template.pools.contains(&new.pool) || !self.is_offered(new.pool, &new.shape, sum) || self.conflicts(pod, &new.pods) {
            return false;
        }
        let likes = |pod: &Pod, shape: &Shape| {
            let mut zones = preferred(&pod.object).filter(|requirement| requirement.key == keys::ZONE_LABEL);
            self.suits(pod, new.pool, shape) && zones.all(|requirement| requirement.admits(shape.zone()))
        };
        if !likes(pod, &new.shape) {
            match self.shape_for(pod, new.pool).filter(|own| self.planned_pods(new).all(|other| likes(other, own))) {
                Some(own) => new.shape = own,
                None => return false,
            }
        }
        new.sum = sum;
        new.pods.push(id);
        true
    }

    /// Plans a new node for a Pod, in the highest-weight NodePool that suits it and has room beside the `planned`
    /// nodes. If none has room, plans it in the highest-weight one, where it will get no instance.
    fn new_node_for(&self, id: u32, pod: &Pod, planned: &mut Vec<PlannedNode>) -> Option<PlannedNode> {
        let sum = pod.template.request;
        let mut highest_weight = None;
        for pool in self.pools_to_try(pod) {
            let Some(shape) = self.shape_for(pod, pool).filter(|shape| self.is_offered(pool, shape, sum)) else { continue };
            planned.push(PlannedNode { pool, shape, sum, pods: vec![id] });
            let is_taken = pod.template.pools.len() == 1 || self.instances_for(planned).last().is_some_and(Option::is_some);
            let new = planned.pop();
            if is_taken {
                return new;
            }
            highest_weight = highest_weight.or(new);
        }
        highest_weight
    }

    /// Returns a Pod's NodePools by weight. For a placeholder its preferences come first, because Karpenter tries each in all
    /// NodePools before it drops it (`Relax` in its `scheduling/preferences.go`).
    fn pools_to_try(&self, pod: &Pod) -> Vec<usize> {
        let mut pools = pod.template.pools.clone();
        if pod.is_placeholder() {
            pools.sort_by_key(|pool| Reverse(best_preference(&pod.object, &self.pools[*pool].spec.pool)));
        }
        pools
    }

    /// Chooses the labels of a new node for a Pod in the NodePool at `index`, staying close to its last node. Returns
    /// `None` if no labels satisfy the Pod.
    fn shape_for(&self, pod: &Pod, index: usize) -> Option<Shape> {
        let pool = &self.pools[index];
        let home = pod.home.as_ref().filter(|(home, _)| *home == index).map(|(_, shape)| shape);
        let in_zone = home.into_iter().chain(&pool.shapes).find(|shape| pod.zone.is_none() || shape.zone() == pod.zone.as_ref());
        let mut shape = in_zone.or(pool.shapes.first())?.clone();
        shape.conform_to(&pool.spec.pool);
        let zone =
            pod.zone.iter().map(|zone| LabelRequirement { key: keys::ZONE_LABEL, operator: "In", values: std::slice::from_ref(zone) });
        let terms = pod.template.volumes.iter().filter_map(|terms| terms.first());
        let of_volumes = terms.flat_map(|term| term.match_expressions.iter().flatten()).map(label_requirement);
        for requirement in preferred(&pod.object).chain(required(&pod.object)).chain(of_volumes).chain(zone) {
            shape.satisfy(&requirement, &pool.spec.pool);
        }
        self.suits(pod, index, &shape).then_some(shape)
    }

    /// Whether a Pod could run on a new node of this NodePool with the labels of `shape`.
    fn suits(&self, pod: &Pod, pool: usize, shape: &Shape) -> bool {
        pod.zone.as_ref().is_none_or(|zone| shape.zone() == Some(zone))
            && pod.template.allows_name(&String::new())
            && pod.template.can_run_on(&shape.of_node, &self.pools[pool].spec.pool.spec.template.spec.taints)
    }

    /// Returns the NodePool's instance sizes that fit the requests `sum` plus the DaemonSets, smallest first.
    fn fitting_instances(&self, pool: usize, shape: &Shape, sum: Size) -> impl Iterator<Item = Size> + Clone {
        let (pool, sum) = (&self.pools[pool], sum + shape.reserved);
        pool.spec.instances.iter().copied().filter(move |size| pool.instance_types.get(size).is_some_and(|known| sum.fits(known.usable)))
    }

    /// Whether the NodePool offers an instance that fits the requests `sum`. Karpenter excludes instances that exceed
    /// the limits, unless all do.
    fn is_offered(&self, pool: usize, shape: &Shape, sum: Size) -> bool {
        let (used, count) = self.hosts.staying(pool);
        let is_allowed = |size: Size| self.is_within_limits(pool, used + size, count + 1);
        let Some(smallest) = self.fitting_instances(pool, shape, sum).next() else { return false };
        let instances = &self.pools[pool].spec.instances;
        instances.len() == 1 || is_allowed(smallest) || !instances.iter().copied().any(is_allowed)
    }

    /// Whether the NodePool is Ready, and is not backing off after a lack of capacity.
    fn can_launch(&self, pool: usize) -> bool {
        let pool = &self.pools[pool];
        let conditions = self.view.pools.get(&pool.name).map(|pool| pool.status.conditions.as_slice()).unwrap_or_default();
        let is_ready = conditions.iter().all(|condition| condition.kind != "Ready" || condition.status == "True");
        is_ready && pool.unavailable_until.is_none_or(|until| until <= self.now)
    }

    /// Launches a planned node, in a random zone if its Pods allow any, and returns the ID of its host.
    pub(super) fn launch(&mut self, new: &PlannedNode, capacity: Size) -> u32 {
        let mut shape = new.shape.clone();
        let is_free = self.planned_pods(new).all(|pod| pod.zone.is_none() && !pod.template.has_zone_constraint());
        let is_for_placeholder =
            self.planned_pods(new).any(|pod| required(&pod.object).any(|requirement| requirement.key == keys::SURGE_FOR));
        let pool = &mut self.pools[new.pool];
        if is_free && !pool.spec.zones.is_empty() {
            let zone = pool.draw(&(0..=i64::try_from(pool.spec.zones.len()).unwrap_or(1) - 1));
            shape.set(keys::ZONE_LABEL, &pool.spec.zones[zone as usize]);
        }
        let id = self.launch_instance(new.pool, capacity, shape);
        if is_for_placeholder && let Some(claim) = self.hosts.get(id).and_then(|host| self.view.claims.get_mut(&host.claim)) {
            claim.spec.requirements.push(Requirement {
                key: keys::SURGE_FOR.into(),
                operator: "DoesNotExist".into(),
                ..Requirement::default()
            });
        }
        id
    }

    /// Returns the Pods that are planned for the new node.
    fn planned_pods(&self, new: &PlannedNode) -> impl Iterator<Item = &Pod> {
        new.pods.iter().filter_map(|id| self.pods.get(id))
    }

    /// Chooses the instance size for each planned node, or `None` if none fits or its NodePool can't launch. Karpenter
    /// charges whole instances against the limits, and excludes nodes that are being removed. It counts the nodes only
    /// once, so a batch can exceed `nodes`.
    pub(super) fn instances_for(&self, batch: &[PlannedNode]) -> Vec<Option<Size>> {
        let mut staying: Vec<(Size, usize)> = (0..self.pools.len()).map(|pool| self.hosts.staying(pool)).collect();
        let instance_for = |new: &PlannedNode| {
            let (used, count) = &mut staying[new.pool];
            let name = |size: &Size| self.pools[new.pool].instance_types.get(size).map(|known| &known.name);
            let admits = |requirement: LabelRequirement<'_>, size: &Size| {
                requirement.key != keys::INSTANCE_TYPE_LABEL || requirement.admits(name(size))
            };
            let is_wanted =
                |size: &Size| self.planned_pods(new).flat_map(|pod| required(&pod.object)).all(|requirement| admits(requirement, size));
            let is_liked =
                |size: &Size| self.planned_pods(new).flat_map(|pod| preferred(&pod.object)).all(|requirement| admits(requirement, size));
            let allowed = self
                .fitting_instances(new.pool, &new.shape, new.sum)
                .filter(|size| self.is_within_limits(new.pool, *used + *size, *count + 1));
            let mut allowed = allowed.filter(is_wanted);
            let instance = allowed.clone().find(is_liked).or_else(|| allowed.next()).filter(|_| self.can_launch(new.pool))?;
            *used += instance;
            Some(instance)
        };
        batch.iter().map(instance_for).collect()
    }

    /// Creates a NodeClaim with this capacity and these labels, schedules its launch, and returns the ID of its host.
    pub(super) fn launch_instance(&mut self, pool: usize, capacity: Size, shape: Shape) -> u32 {
        let serial = self.next_serial();
        let own = &self.pools[pool];
        let template = &own.spec.pool.spec.template.spec;
        let spec = NodeSpec {
            claim: format!("{}-{serial:06}", own.name),
            node: format!("ip-{}-{serial:06}", own.name),
            created: self.now,
            expire_after: template.expire_after.clone(),
            grace: template.termination_grace_period.clone(),
            capacity,
            zone: 0,
        };
        let id = self.create_claim(pool, spec, shape);
        self.record_event(id, Event::Launched, String::new());
        let delay = self.pools[pool].delay(|model| &model.launch);
        self.schedule_after(delay, ScheduledEvent::Launched(id));
        id
    }

    /// Whether the NodePool's `spec.limits` allow this total capacity and number of nodes.
    pub(super) fn is_within_limits(&self, pool: usize, capacity: Size, nodes: usize) -> bool {
        self.view.pools.get(&self.pools[pool].name).is_none_or(|pool| capacity.is_within_limits(nodes, pool))
    }

    /// Returns whether no NodePool would launch a node with labels that suit this Pod.
    pub(super) fn fits_no_new_node(&self, pod: &Pod) -> bool {
        let mut shapes = pod.template.pools.iter().filter_map(|pool| self.shape_for(pod, *pool));
        !shapes.any(|shape| pod.template.finds_local_volumes_on(&shape.of_node))
    }

    /// Returns whether Karpenter plans capacity for this Pod if its node is leaving. It doesn't for a Pod that is
    /// protected, or whose PDB never allows an eviction (Karpenter's `pkg/utils/pdb/pdb.go`).
    pub(super) fn is_rescheduled(&self, id: u32) -> bool {
        let Some(pod) = self.pods.get(&id).filter(|pod| !pod.is_placeholder()) else { return false };
        matches!(pod.phase, Phase::Starting | Phase::Ready)
            && !self.budgets.block_permanently(&pod.template.budgets)
            && self.protection(id).is_none()
    }
}
