//! The scheduler: gives pending Pods to Nodes with room, and lets ordinary ones preempt placeholders.

use super::{
    PoolWorld,
    host::Host,
    pods::{Owner, Phase, Pod},
};
use crate::pods::fit::{conflict, holds};

impl PoolWorld {
    /// Notes that there is new room, or a new Pod.
    pub(super) fn look_for_room(&mut self) {
        self.room_changed = true;
    }

    /// Binds pending Pods to Nodes with room: workloads' Pods first, then placeholders.
    pub fn schedule(&mut self) {
        while std::mem::take(&mut self.room_changed) && !self.pending.is_empty() {
            let mut pending = std::mem::take(&mut self.pending);
            pending.sort_unstable();
            let placeholders: Vec<u32> = pending.extract_if(.., |id| self.pods.get(id).is_some_and(is_placeholder)).collect();
            pending.extend(placeholders);
            // No room for a Pod that could run anywhere is no room for the next one of its size.
            let mut too_large = None;
            pending.retain(|&id| {
                let Some(pod) = self.pods.get(&id).filter(|pod| pod.phase == Phase::Pending) else { return false };
                if too_large == Some(pod.request) {
                    return true;
                }
                let (preempts, plain) = (!is_placeholder(pod), self.is_plain(pod).then_some(pod.request));
                let host = self.best_host(id).or_else(|| if preempts { self.preempt(id) } else { None });
                too_large = plain.filter(|_| host.is_none());
                host.inspect(|host| self.bind(id, *host)).is_none()
            });
            pending.append(&mut self.pending);
            self.pending = pending;
        }
    }

    /// Whether a Pod needs nothing of a node but room.
    pub(super) fn is_plain(&self, pod: &Pod) -> bool {
        self.zone_of(pod).is_none()
            && pod.affinity.is_none()
            && matches!(pod.owner, Owner::Workload(workload) if !self.workloads[workload].spec.is_exclusive())
    }

    /// The Node for a Pod: of those that take it, the one with the most room.
    pub(super) fn best_host(&self, id: u32) -> Option<u32> {
        let pod = self.pods.get(&id)?;
        let zone = self.zone_of(pod);
        self.hosts.open(pod.request.cpu).find(|(_, host)| self.is_room(host, pod, zone)).map(|(id, _)| id)
    }

    /// Whether a Pod could be given to this Node.
    pub(super) fn is_room_on(&self, host: u32, id: u32) -> bool {
        let (Some(pod), Some(host)) = (self.pods.get(&id), self.hosts.get(host)) else { return false };
        self.is_room(host, pod, self.zone_of(pod))
    }

    fn preempt(&mut self, id: u32) -> Option<u32> {
        let pod = self.pods.get(&id)?;
        let zone = self.zone_of(pod);
        let victim = self.placeholders.values().find_map(|victim| {
            let other = self.pods.get(victim)?;
            let (host_id, host) = (other.host?, self.hosts.get(other.host?)?);
            let room = host.free() + other.request;
            (host.takes_pods() && pod.request.fits(room) && self.may_run(pod, zone, host)).then_some((*victim, host_id))
        });
        let (victim, host) = victim?;
        self.end_pod(victim, true);
        Some(host)
    }

    fn is_room(&self, host: &Host, pod: &Pod, zone: Option<usize>) -> bool {
        host.takes_pods() && pod.request.fits(host.free()) && self.may_run(pod, zone, host)
    }

    /// Whether a Node's labels, taints, zone and Pods suit a Pod and its volume.
    pub(super) fn may_run(&self, pod: &Pod, zone: Option<usize>, host: &Host) -> bool {
        pod.tolerates
            && zone.is_none_or(|zone| zone == host.zone)
            && pod.required().all(|required| holds(required, &host.labels))
            && !self.conflicts(pod, &host.pods)
    }

    /// Whether a Pod can't share a node with one of the others.
    pub(super) fn conflicts<'p>(&self, pod: &Pod, others: impl IntoIterator<Item = &'p u32>) -> bool {
        let exclusive = |pod: &Pod| match pod.owner {
            Owner::Workload(workload) => Some(&self.workloads[workload]).filter(|workload| workload.spec.is_exclusive()),
            Owner::Placeholder(_) => None,
        };
        let Some(own) = exclusive(pod) else { return false };
        let others = others.into_iter().filter_map(|other| exclusive(self.pods.get(other)?));
        others.into_iter().any(|other| conflict(&own.template, &other.template).is_some())
    }
}

fn is_placeholder(pod: &Pod) -> bool {
    matches!(pod.owner, Owner::Placeholder(_))
}
