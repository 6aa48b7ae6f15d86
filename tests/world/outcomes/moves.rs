//! Follows the Pods that replace those of a drain or a rollout, until their workload has recovered.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation::api::time::{Time, from_api};

use super::drains::{By, Drain};
use crate::judges::{
    history::History,
    snapshot::{Pool, Replica, Service, Snapshot},
};

/// The move of one workload's Ready Pods off one node.
pub struct Move<'a> {
    pub drain: &'a Drain<'a>,
    pub service: usize,
    /// Whether the workload had all its Pods, and none was crashing.
    pub was_healthy: bool,
    /// The first moment at which a pass could see that the workload is broken.
    pub broken_since: Option<usize>,
    recovered_at: Option<Time>,
}

impl<'a> Move<'a> {
    pub fn all(history: &History, drains: &'a [Drain<'a>], rollouts: &'a [(Drain<'a>, usize)]) -> Vec<Self> {
        let evicted = drains.iter().flat_map(|drain| {
            let services = drain.cluster.services.iter().enumerate();
            services.filter(|(_, service)| drain.takes_ready_pod_of(service)).map(move |(index, _)| (drain, index))
        });
        let rolled_out = rollouts.iter().map(|(rollout, service)| (rollout, *service));
        let seen = BTreeSet::from_iter(history.passes.iter().filter(|pass| pass.is_whole).map(|pass| pass.read));
        evicted.chain(rolled_out).map(|(drain, service)| Self::follow(history, &seen, drain, service)).collect()
    }

    /// `seen` has the moments that whole passes have read.
    fn follow(history: &History, seen: &BTreeSet<usize>, drain: &'a Drain<'a>, service: usize) -> Self {
        let before = &drain.cluster.services[service];
        let settle = drain.settings().settle_timeout;
        let has_restarted = |pod: &Replica| since_condition(pod, drain.now()) < settle && age(pod, drain.now()) >= settle;
        let was_healthy = before.serving().count() >= before.wanted && !before.serving().any(has_restarted);
        let mut moved = Self { drain, service, was_healthy, broken_since: None, recovered_at: None };
        // Karpenter can replace a drifted node between two passes.
        let is_unseen = matches!(drain.by, By::Drift | By::UnwatchedDrift) && seen.range(drain.decided + 1..drain.begun).next().is_none();
        if is_unseen {
            return moved;
        }
        let mut successors = Successors { drain, before, been_ready: BTreeSet::new(), complete: None };
        for (index, moment) in history.moments.iter().enumerate().skip(drain.begun) {
            let (cluster, now) = (&moment.cluster, moment.cluster.now);
            let after = &cluster.services[service];
            let whole_for_settle = successors.complete.map(|(at, _)| at + settle).filter(|at| *at <= now);
            if whole_for_settle.is_some() || successors.is_unneeded(after) {
                moved.recovered_at = whole_for_settle.or(Some(now));
                break;
            }
            successors.update(after, now);
            if seen.contains(&index) && successors.have_failed(cluster, after) {
                moved.broken_since.get_or_insert(index);
            }
        }
        moved
    }

    pub fn name(&self) -> &str {
        self.drain.cluster.services[self.service].name.name()
    }

    /// Whether the pass that decided on `later` could know that this workload is broken.
    pub fn is_broken_at(&self, history: &History, later: &Drain<'_>) -> bool {
        let has_broken = self.broken_since.is_some_and(|since| since <= later.decided);
        has_broken && self.recovered_at.is_none_or(|at| later.now() < at) && !history.forgets(self.drain.decided..later.decided)
    }

    /// Whether this move has shown nothing against the AMI by then.
    pub fn has_passed_by(&self, now: Time) -> bool {
        let has_recovered = self.broken_since.is_none() && self.recovered_at.is_some_and(|at| at <= now);
        has_recovered || (!self.was_healthy && now - self.drain.now() >= self.drain.settings().settle_timeout)
    }
}

/// The Pods of a workload that are created from its move until it has enough Ready Pods elsewhere.
struct Successors<'a> {
    drain: &'a Drain<'a>,
    before: &'a Service,
    been_ready: BTreeSet<u32>,
    /// Since when the workload has had enough Ready Pods, and its newest Pod at that time.
    complete: Option<(Time, u32)>,
}

impl Successors<'_> {
    fn enough(&self, service: &Service) -> usize {
        self.before.serving().count().min(service.wanted)
    }

    fn contains(&self, pod: &Replica) -> bool {
        self.before.pods.iter().all(|old| old.id < pod.id) && self.complete.is_none_or(|(_, newest)| pod.id <= newest)
    }

    /// Whether the workload has enough Ready Pods without any new one, as after a scale-down.
    fn is_unneeded(&self, service: &Service) -> bool {
        let is_old = |pod: &&Replica| self.before.pods.iter().any(|old| old.id == pod.id);
        service.serving().filter(is_old).filter(|pod| pod.node() != Some(self.drain.node())).count() >= self.enough(service)
    }

    fn update(&mut self, service: &Service, now: Time) {
        self.been_ready.extend(service.serving().map(|pod| pod.id));
        // The move is not to blame for a Pod that stayed, and has failed since.
        let has_stayed = |pod: &Replica| !pod.is_ending && self.before.serving().any(|old| old.id == pod.id);
        let present = service.pods.iter().filter(|pod| pod.is_serving || has_stayed(pod));
        let elsewhere = present.filter(|pod| pod.node() != Some(self.drain.node())).count();
        if elsewhere >= self.enough(service) {
            let ready_for = service.serving().filter(|pod| self.contains(pod)).map(|pod| since_condition(pod, now)).min();
            self.complete
                .get_or_insert((now - ready_for.unwrap_or_default(), service.pods.iter().map(|pod| pod.id).max().unwrap_or_default()));
        } else if service.pods.iter().any(|pod| pod.is_starting && self.contains(pod) && self.been_ready.contains(&pod.id)) {
            self.complete = None;
        }
    }

    /// Whether Ready Pods are lacking because one of these has failed, and not only because others are starting.
    fn have_failed(&self, cluster: &Snapshot, service: &Service) -> bool {
        let is_on_live_node = |pod: &Replica| {
            cluster.pools.iter().flat_map(Pool::claims).any(|claim| !claim.metadata.is_deleting() && claim.node() == pod.node())
        };
        let has_failed = |pod: &&Replica| {
            let has_crashed = self.been_ready.contains(&pod.id) && is_on_live_node(pod);
            has_crashed || since_condition(pod, cluster.now).min(age(pod, cluster.now)) >= self.drain.settings().settle_timeout
        };
        let (failed, starting): (Vec<_>, Vec<_>) =
            service.pods.iter().filter(|pod| !pod.is_serving && !pod.is_ending).partition(has_failed);
        failed.iter().any(|pod| self.contains(pod)) && service.serving().count() + starting.len() < self.enough(service)
    }
}

/// The time since the Pod got its node, or since its creation if it has none.
fn age(pod: &Replica, now: Time) -> TimeDelta {
    let started = pod.object.status.as_ref().and_then(|status| status.start_time.as_ref()).map(from_api);
    now - started.or(pod.object.metadata.creation_timestamp).unwrap_or_default()
}

/// The time since the Pod's condition `Ready` last changed.
fn since_condition(pod: &Replica, now: Time) -> TimeDelta {
    let conditions = pod.object.status.iter().flat_map(|status| status.conditions.iter().flatten());
    now - conditions.filter_map(|condition| condition.last_transition_time.as_ref()).map(from_api).max().unwrap_or_default()
}
