//! Models `karpenter.sh/do-not-disrupt` on Pods, and changes that users make to Pod annotations.

use chrono::TimeDelta;
use noderotation_core::api::{
    keys,
    time::{Time, from_api, later, parse_duration},
};

use super::{ScheduledEvent, World, pods::Phase};
use crate::world::fleet::seconds;

/// How long a Pod is protected from eviction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protection {
    /// Until the annotation is changed.
    Lasting,
    Until(Time),
}

impl World {
    /// Returns how long `do-not-disrupt` protects a Pod from eviction; `None` if it doesn't. The value is `true`, or a
    /// duration since the Pod's start, as in Karpenter's `pkg/utils/pod/scheduling.go`.
    pub(super) fn protection(&self, id: u32) -> Option<Protection> {
        let pod = self.pods.get(&id).filter(|pod| pod.phase != Phase::Ending)?;
        let value = pod.object.metadata.annotation(keys::DO_NOT_DISRUPT)?;
        if value == "true" {
            return Some(Protection::Lasting);
        }
        let span = parse_duration(value).filter(|span| *span > TimeDelta::zero())?;
        let Some(since) = pod.object.status.as_ref().and_then(|status| status.start_time.as_ref()) else {
            return Some(Protection::Lasting);
        };
        let until = later(from_api(since), span);
        (self.now < until).then_some(Protection::Until(until))
    }

    /// Schedules another eviction attempt for the time at which a Pod's `do-not-disrupt` duration ends.
    pub(super) fn retry_after_protection(&mut self, host: u32, pod: u32, protection: Protection) {
        let Protection::Until(until) = protection else { return };
        let is_new = self.hosts.change(host, |host| {
            let is_new = host.refused.values().all(|(_, other)| *other != until);
            host.refused.insert(pod, (0, until));
            is_new
        });
        if is_new == Some(true) {
            self.schedule_at(until, ScheduledEvent::Drain(host));
        }
    }

    /// Sets an annotation of a workload's Pod (`None` removes it), and lets Karpenter reevaluate the Pod.
    pub fn annotate_pod(&mut self, id: u32, key: &str, value: Option<&str>) {
        let Some(pod) = self.pods.get_mut(&id) else { return };
        match value {
            Some(value) => drop(pod.object.metadata.annotations.insert(key.to_owned().into(), value.into())),
            None => drop(pod.object.metadata.annotations.remove(key)),
        }
        self.reset_eviction_backoff(id);
        self.note_change();
    }

    /// Clears a Pod's eviction backoff after a change to it, so that a drain in progress retries it in a second.
    pub(super) fn reset_eviction_backoff(&mut self, id: u32) {
        let Some(host) = self.pods.get(&id).and_then(|pod| pod.host) else { return };
        self.hosts.change(host, |host| host.refused.remove(&id));
        if self.hosts.get(host).is_some_and(|host| host.deleting.is_some()) {
            let next = later(self.now, seconds(1));
            self.schedule_at(next, ScheduledEvent::Drain(host));
            self.ask_karpenter();
        }
    }
}
