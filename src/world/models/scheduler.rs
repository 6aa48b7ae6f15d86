//! Models the scheduler: binds pending Pods to Nodes with room, and lets workload Pods preempt placeholders.

use std::{cmp::Reverse, sync::Arc};

use noderotation_core::pods::{
    fit::{attracts, conflict},
    pinned_node,
};

use super::{
    World,
    host::Host,
    pod_template::PodTemplate,
    pods::{Phase, Pod},
};

impl World {
    /// Makes the scheduler look at the pending Pods again, because there is new room or a new Pod.
    pub(super) fn request_scheduling(&mut self) {
        self.room_changed = true;
    }

    /// Binds pending Pods to Nodes with room: workloads' Pods first, then placeholders.
    pub fn schedule(&mut self) {
        while std::mem::take(&mut self.room_changed) && !self.pending.is_empty() {
            let mut pending = std::mem::take(&mut self.pending);
            pending.sort_unstable_by_key(|id| (self.pods.get(id).is_some_and(Pod::is_placeholder), *id));
            let mut refused: Option<Arc<PodTemplate>> = None;
            pending.retain(|&id| {
                let Some(pod) = self.pods.get(&id).filter(|pod| pod.phase == Phase::Pending) else { return false };
                if refused.as_ref().is_some_and(|refused| refused.has_same_constraints(&pod.template)) {
                    return true;
                }
                let (preempts, template) = (!pod.is_placeholder(), Arc::clone(&pod.template));
                let host = self.best_host(id).or_else(|| if preempts { self.preempt(id) } else { None });
                refused = host.is_none().then_some(template);
                host.inspect(|host| self.bind(id, *host)).is_none()
            });
            pending.append(&mut self.pending);
            self.pending = pending;
        }
    }

    /// Returns the host that the scheduler picks for a Pod, of those that fit it. As in the scheduler's default weights, a
    /// `PreferNoSchedule` taint counts most, then a placeholder's affinity to the Pod, the spread of its workload, and free CPU.
    fn best_host(&self, id: u32) -> Option<u32> {
        let pod = self.pods.get(&id)?;
        let is_sibling = |other: &&u32| self.pods.get(other).is_some_and(|other| other.owner == pod.owner && other.phase != Phase::Ending);
        let siblings = |host: &Host| if pod.template.spreads { host.pods.iter().filter(is_sibling).count() } else { 0 };
        if let Some(attracting) = self.attracting_host(pod) {
            return Some(attracting);
        }
        let mut best = None;
        for pool in self.pools_with_hosts_for(pod) {
            for (id, host) in self.hosts.open(pool, pod.template.request.cpu).filter(|(_, host)| self.is_room(host, pod)) {
                let siblings = siblings(host);
                let rank = (host.avoided, siblings, Reverse(host.free().cpu), id);
                best = Some(best.map_or(rank, |best| rank.min(best)));
                // Apart from the spread, a NodePool's hosts come in this order, so no later one is better.
                if siblings == 0 {
                    break;
                }
            }
        }
        best.map(|(.., id)| id)
    }

    /// Returns the NodePools in which it is worth trying the Pod on each host.
    pub(super) fn pools_with_hosts_for(&self, pod: &Pod) -> impl Iterator<Item = usize> {
        pod.template.pools.iter().copied().filter(|pool| !self.hosts.repel(*pool, &pod.template.object))
    }

    /// Returns an untainted host with room for the Pod, whose placeholder has a preferred affinity to it.
    fn attracting_host(&self, pod: &Pod) -> Option<u32> {
        let placeholders = self.placeholders.values().filter_map(|id| self.pods.get(id));
        let mut hosts =
            placeholders.filter(|placeholder| attracts(&placeholder.object, &pod.object)).filter_map(|placeholder| placeholder.host);
        hosts.find(|id| self.hosts.get(*id).is_some_and(|host| !host.avoided && self.is_room(host, pod)))
    }

    /// Whether the Pod `id` could be scheduled on `host` now.
    pub(super) fn is_room_on(&self, host: u32, id: u32) -> bool {
        self.pods.get(&id).zip(self.hosts.get(host)).is_some_and(|(pod, host)| self.is_room(host, pod))
    }

    /// Deletes a placeholder to make room for the Pod `id`, and returns its host. Returns `None` if no placeholder
    /// frees enough.
    fn preempt(&mut self, id: u32) -> Option<u32> {
        let pod = self.pods.get(&id)?;
        let victim = self.placeholders.values().find_map(|victim| {
            let other = self.pods.get(victim)?;
            let (host_id, host) = (other.host?, self.hosts.get(other.host?)?);
            let room = host.free() + other.template.request;
            (host.takes_pods() && pod.template.request.fits(room) && self.may_bind(pod, host)).then_some((*victim, host_id))
        });
        let (victim, host) = victim?;
        self.end_pod(victim, true);
        Some(host)
    }

    /// Whether the Pod could be scheduled on the host now: the host is schedulable, has room, and meets the Pod's
    /// constraints.
    fn is_room(&self, host: &Host, pod: &Pod) -> bool {
        host.takes_pods() && pod.template.request.fits(host.free()) && self.may_bind(pod, host)
    }

    /// Whether the scheduler finds that a host allows a Pod. Resources are not checked.
    pub(super) fn may_bind(&self, pod: &Pod, host: &Host) -> bool {
        self.may_run(pod, host) && pod.template.finds_local_volumes_on(&host.labels)
    }

    /// Whether Karpenter finds that a host's labels, taints, zone and Pods allow a Pod and its volumes. Resources are not
    /// checked.
    pub(super) fn may_run(&self, pod: &Pod, host: &Host) -> bool {
        pod.zone.as_ref().is_none_or(|zone| host.shape.zone() == Some(zone))
            && (!pod.is_placeholder() || pinned_node(&pod.object).is_none_or(|node| node == host.node))
            && pod.template.allows_name(&host.node)
            && pod.template.can_run_on(&host.labels, &host.taints)
            && !self.conflicts(pod, &host.pods)
    }

    /// Whether host ports or anti-affinity keep a Pod from sharing a node with any of the Pods `others`.
    pub(super) fn conflicts<'p>(&self, pod: &Pod, others: impl IntoIterator<Item = &'p u32>) -> bool {
        let mut others = others.into_iter().filter_map(|other| self.pods.get(other));
        others.any(|other| (pod.template.is_exclusive || other.template.is_exclusive) && conflict(&pod.object, &other.object).is_some())
    }
}
