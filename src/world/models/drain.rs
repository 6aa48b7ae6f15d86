//! Models Karpenter's termination of a node: it evicts the Pods, forcibly deletes them after the grace period, and
//! terminates the instance.

use noderotation_core::{
    api::time::{Time, later},
    pods::eviction::tolerates_disrupted,
};

use super::{
    ScheduledEvent, World,
    pods::{Phase, Pod},
};
use crate::world::{
    fleet::{GRACE_PERIOD, seconds},
    history::Event,
};

/// The minimum duration of a drain in seconds: `MinDrainTime` in Karpenter's
/// `pkg/controllers/node/termination/controller.go`.
const DRAIN: i64 = 5;
/// The seconds between the first retries of a rejected eviction, and between all later ones. They approximate the
/// exponential backoff from 100 ms to 10 s in Karpenter's `pkg/controllers/node/termination/terminator/eviction.go`.
const EVICTIONS: [i64; 5] = [1, 1, 1, 3, 7];
const EVICTION: i64 = 10;

impl World {
    /// Deletes the NodeClaim of the host `id`, which starts its drain.
    pub fn delete(&mut self, id: u32) {
        if self.hosts.get(id).is_none_or(|host| host.deleting.is_some()) {
            return;
        }
        let now = self.now;
        let changed = self.hosts.change(id, |host| {
            host.deleting = Some(now);
            (host.pool, host.claim.clone(), host.node.clone())
        });
        let Some((pool, name, node)) = changed else { return };
        let serial = self.next_serial();
        let mut end = None;
        if let Some(claim) = self.view.claims.get_mut(&name) {
            let since = *claim.metadata.deletion_timestamp.get_or_insert(now);
            claim.metadata.resource_version = serial.to_string();
            end = claim.spec.grace().map(|grace| later(since, grace));
        }
        if let Some(end) = end {
            self.schedule_forced_deletions(id, end);
        }
        self.refresh_resources(pool);
        self.with_node(&node, |node| node.metadata.deletion_timestamp = Some(now));
        if self.hosts.get(id).is_some_and(|host| host.pods.iter().any(|pod| self.is_rescheduled(*pod))) {
            self.ask_karpenter();
        }
        self.note_change();
        self.schedule_after(1, ScheduledEvent::Drain(id));
    }

    /// Returns the IDs of the Pods that a drain of this host has to evict. The others end with the instance.
    pub(super) fn evicted_from(&self, host: u32) -> impl Iterator<Item = u32> {
        let pods = self.hosts.get(host).into_iter().flat_map(|host| &host.pods).copied();
        pods.filter(|id| self.pods.get(id).is_some_and(|pod| pod.is_placeholder() || !tolerates_disrupted(&pod.object)))
    }

    /// Whether the Pod's PDBs allow its eviction now.
    pub(super) fn may_evict(&self, id: u32) -> bool {
        self.pods
            .get(&id)
            .is_some_and(|pod| pod.phase == Phase::Ending || !self.budgets.reject_eviction(&pod.template.budgets, &pod.object))
    }

    /// Evicts those Pods of a deleted host that can be evicted now, and terminates its instance once none is left.
    pub(super) fn drain(&mut self, id: u32) {
        let Some(host) = self.hosts.get(id).filter(|host| !host.ending) else { return };
        let Some(since) = host.deleting else { return };
        let here: Vec<u32> =
            self.evicted_from(id).filter(|pod| host.refused.get(pod).is_none_or(|(_, again)| *again <= self.now)).collect();
        for pod in here {
            if let Some(protection) = self.protection(pod) {
                self.retry_after_protection(id, pod, protection);
            } else if self.may_evict(pod) {
                self.end_pod(pod, false);
            } else {
                self.schedule_eviction_retry(id, pod);
            }
        }
        let Some(host) = self.hosts.get(id) else { return };
        if self.evicted_from(id).next().is_some() || host.hangs {
            return;
        }
        let earliest = later(since, seconds(self.pools[host.pool].model.drain.max(DRAIN)));
        if self.now < earliest {
            self.schedule_at(earliest, ScheduledEvent::Drain(id));
            return;
        }
        self.end_instance(id);
    }

    /// Schedules the retry of a rejected eviction of `pod` from the host `id`, with backoff. Karpenter is not notified
    /// when a PDB allows more.
    fn schedule_eviction_retry(&mut self, id: u32, pod: u32) {
        let now = self.now;
        let again = self.hosts.change(id, |host| {
            let tries = host.refused.get(&pod).map_or(0, |(tries, _)| *tries);
            let again = later(now, seconds(EVICTIONS.get(tries).copied().unwrap_or(EVICTION)));
            let is_new = host.refused.values().all(|(_, other)| *other != again);
            host.refused.insert(pod, (tries + 1, again));
            is_new.then_some(again)
        });
        // All retries that fall into the same second share one event.
        if let Some(again) = again.flatten() {
            self.schedule_at(again, ScheduledEvent::Drain(id));
        }
    }

    /// Starts terminating the host's instance, and schedules its removal.
    fn end_instance(&mut self, id: u32) {
        let Some((false, pool)) = self.hosts.change(id, |host| (std::mem::replace(&mut host.ending, true), host.pool)) else { return };
        let delay = self.pools[pool].delay(|model| &model.terminate);
        self.schedule_after(delay, ScheduledEvent::Gone(id));
    }

    /// Schedules the forced deletion of a host's Pods. As in Karpenter, each Pod's own grace period is over by `end`,
    /// the end of the node's.
    fn schedule_forced_deletions(&mut self, id: u32, end: Time) {
        let long = |pod: u32| Some((pod, self.pods.get(&pod)?.template.grace_period())).filter(|(_, period)| *period > GRACE_PERIOD);
        let early: Vec<(u32, i64)> = self.evicted_from(id).filter_map(long).collect();
        for (pod, period) in early {
            self.schedule_at(later(end, -seconds(period)), ScheduledEvent::ForcePod(pod));
        }
        self.schedule_at(later(end, -seconds(GRACE_PERIOD)), ScheduledEvent::Force(id));
    }

    /// Forcibly deletes a Pod with a long grace period, ignoring its PDBs and `do-not-disrupt`.
    pub(super) fn force_pod(&mut self, id: u32) {
        let Some(&Pod { host: Some(host), phase: Phase::Starting | Phase::Ready, .. }) = self.pods.get(&id) else { return };
        self.record_forced_drain(
            host,
            "a Pod's terminationGracePeriodSeconds is at least as long as the remaining grace period of its node".into(),
        );
        self.end_pod(id, false);
    }

    /// Records in the history that Pods of this host were forcibly deleted, at most once per host.
    fn record_forced_drain(&mut self, id: u32, detail: String) {
        if self.hosts.change(id, |host| std::mem::replace(&mut host.forced, true)) == Some(false) {
            self.record_event(id, Event::Forced, detail);
        }
    }

    /// Deletes a host's remaining Pods at the end of its terminationGracePeriod, ignoring PDBs, and terminates the
    /// instance.
    pub(super) fn force_drain(&mut self, id: u32) {
        if self.hosts.get(id).is_none_or(|host| host.ending) {
            return;
        }
        let here: Vec<u32> = self.evicted_from(id).collect();
        if !here.is_empty() {
            self.record_forced_drain(id, format!("{} Pods", here.len()));
        }
        for pod in here {
            self.end_pod(pod, true);
        }
        self.end_instance(id);
    }
}
