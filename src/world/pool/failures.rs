//! Failures of single nodes, and their effect on a replacement. Tests cause them; no forecast has any.

use super::{Due, PoolWorld, host::Stage, pods::Phase};

impl PoolWorld {
    /// Stops the kubelet of a Ready node. Its Pods come back elsewhere, and its NodeClaim stays `Ready`.
    pub fn lose_node(&mut self, name: &str) {
        let Some(&id) = self.host_of.get(name) else { return };
        let Some(host) = self.hosts.get(id).filter(|host| host.stage == Stage::Ready) else { return };
        let node = host.node.clone();
        let pods = host.pods.clone();
        self.hosts.change(id, |host| host.lost = true);
        self.with_node(&node, |node| node.status.conditions.iter_mut().for_each(|ready| ready.status = "Unknown".into()));
        pods.into_iter().for_each(|pod| self.end_pod(pod, true));
    }

    /// Lets the drain of a node hang, as a volume does that stays attached, or lets it go on.
    pub fn hang_drain(&mut self, name: &str, hangs: bool) {
        let Some(&id) = self.host_of.get(name) else { return };
        if self.hosts.change(id, |host| std::mem::replace(&mut host.hangs, hangs)) == Some(true) {
            self.after(0, Due::Drain(id));
        }
    }

    /// Lets one launch find no instance of its kind.
    pub fn fail_next_launch(&mut self) {
        self.fails_next_launch = true;
    }

    /// Whether the Pods of a node may be evicted now, and a new node could take them.
    pub fn can_move_pods_of(&self, name: &str) -> bool {
        let can_move = |id: &u32| {
            let is_pinned = self.pods.get(id).is_some_and(|pod| pod.phase != Phase::Ending && self.selects_unknown_label(pod));
            self.may_evict(*id) && self.protection(*id).is_none() && !is_pinned
        };
        self.host(name).is_some_and(|host| host.pods.iter().all(can_move))
    }

    /// Whether the drain of a node is over, and its instance ends.
    pub fn is_terminating(&self, name: &str) -> bool {
        self.host(name).is_some_and(|host| host.ending)
    }

    /// Whether a new node or its placeholder may fail now.
    pub fn may_launches_fail(&self) -> bool {
        let model = &self.model;
        let is_flaky = model.one_in_launches_fail + model.one_in_never_ready + model.one_in_refused > 0;
        let is_sound = model.sound_from.is_some_and(|from| from <= self.now);
        (is_flaky && !is_sound) || self.lacks_capacity() || self.unavailable_until.is_some_and(|until| self.now < until)
    }
}
