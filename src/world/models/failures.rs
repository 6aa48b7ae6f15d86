//! Injects failures of single nodes, and lets tests ask about their effects. Forecasts inject none of them.

use super::{ScheduledEvent, World, host::LaunchStage, pods::Phase};

impl World {
    /// Stops the kubelet of a Ready node. Its Pods are recreated elsewhere, and its NodeClaim stays `Ready`.
    pub fn lose_node(&mut self, name: &str) {
        let Some(&id) = self.host_of.get(name) else { return };
        let Some(host) = self.hosts.get(id).filter(|host| host.stage == LaunchStage::Ready) else { return };
        let node = host.node.clone();
        let pods = host.pods.clone();
        self.hosts.change(id, |host| host.lost = true);
        self.with_node(&node, |node| node.status.conditions.iter_mut().for_each(|ready| ready.status = "Unknown".into()));
        pods.into_iter().for_each(|pod| self.end_pod(pod, true));
    }

    /// Makes the drain of a node hang, as a volume that stays attached would, or lets it continue if `hangs` is false.
    pub fn hang_drain(&mut self, name: &str, hangs: bool) {
        let Some(&id) = self.host_of.get(name) else { return };
        if self.hosts.change(id, |host| std::mem::replace(&mut host.hangs, hangs)) == Some(true) {
            self.schedule_after(0, ScheduledEvent::Drain(id));
        }
    }

    /// Returns whether all Pods of a node can be evicted now, and would fit a new node.
    pub fn can_move_pods_of(&self, name: &str) -> bool {
        let may_go = |id: &u32| self.may_evict(*id) && self.protection(*id).is_none();
        self.host(name).is_some_and(|host| host.pods.iter().all(may_go)) && !self.has_pinned_pod(name)
    }

    /// Returns whether a node has a Pod that could not run on any new node.
    pub fn has_pinned_pod(&self, name: &str) -> bool {
        let mut pods = self.host(name).into_iter().flat_map(|host| &host.pods).filter_map(|id| self.pods.get(id));
        pods.any(|pod| pod.phase != Phase::Ending && self.fits_no_new_node(pod))
    }

    /// Whether a NodeClaim was launched with the node image on which the Pods of DaemonSets never become Ready.
    pub fn has_failing_daemon_sets(&self, claim: &str) -> bool {
        let bad = self.host(claim).and_then(|host| self.pools[host.pool].model.bad_image_for_daemons.as_ref());
        let created = || self.view.claims.get(claim)?.metadata.creation_timestamp;
        bad.is_some_and(|bad| created().is_some_and(|created| bad.contains(&created)))
    }

    /// Returns the workloads' Pods that run on a node, or that are pending and planned for it.
    pub fn pods_that_need(&self, name: &str) -> Vec<u32> {
        let (_, nominations) = self.plan_nodes(self.pending.clone());
        let waiting = nominations.into_iter().filter(|(_, host)| host.is_some() && host.as_ref() == self.host_of.get(name));
        let waiting = waiting.filter(|(id, _)| self.host(name).is_some_and(|host| self.may_bind(&self.pods[id], host)));
        let running = self.host(name).into_iter().flat_map(|host| host.pods.iter().copied());
        running.chain(waiting.map(|(id, _)| id)).filter(|id| !self.pods[id].is_placeholder()).collect()
    }

    /// Returns whether the drain of a node is over, and its instance is terminating.
    pub fn is_terminating(&self, name: &str) -> bool {
        self.host(name).is_some_and(|host| host.ending)
    }

    /// Returns whether a launch or a placeholder can currently fail in a NodePool.
    pub fn may_launches_fail(&self, pool: usize) -> bool {
        let pool = &self.pools[pool];
        let model = &pool.model;
        let is_flaky = model.one_in_launches_fail + model.one_in_never_ready + model.one_in_refused > 0;
        let is_sound = model.sound_from.is_some_and(|from| from <= self.now);
        (is_flaky && !is_sound) || pool.lacks_capacity(self.now) || pool.unavailable_until.is_some_and(|until| self.now < until)
    }

    /// Returns whether a stateful Pod that can run in this NodePool is pending.
    pub fn has_stranded_pod(&self, pool: usize) -> bool {
        self.pending.iter().filter_map(|id| self.pods.get(id)).any(|pod| pod.template.keeps_name() && pod.template.pools.contains(&pool))
    }

    /// Changes `maxUnavailable` of a PodDisruptionBudget.
    pub fn set_max_unavailable(&mut self, namespace: &str, name: &str, pods: i32) {
        if let Some(index) = self.budgets.index(namespace, name) {
            self.budgets.set_max_unavailable(index, pods, self.now);
            self.note_change();
        }
    }
}
