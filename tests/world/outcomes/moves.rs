//! Follows a workload after a drain or a rollout, by its simulated Pods alone. It only calls a workload broken if nobody
//! could doubt that, so passes may find it broken earlier, and for longer.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use noderotation_core::api::time::{Time, from_api};

use super::drains::Drain;
use crate::judges::{
    history::History,
    snapshot::{Pool, Replica, Service, Snapshot, is_leaving},
};

/// The move of one workload's Ready Pods off one node.
pub struct Move<'a> {
    pub drain: &'a Drain<'a>,
    pub service: usize,
    /// Whether the workload had all its Pods, and none was crashing.
    pub was_healthy: bool,
    /// The first moment at which a pass could see that the workload is broken.
    pub broken_since: Option<usize>,
    /// The moment since which it has had no Ready Pod, if that was so when the judge stopped following it.
    pub down_since: Option<usize>,
    pub node_gone_at: Option<Time>,
    /// When it was healthy again, or the move was too long ago to be blamed.
    pub ended_at: Option<Time>,
    /// Whether it broke, and only recovered because its Pods were recreated on older nodes.
    pub is_moved_back: bool,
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
        let mut moved = Self {
            drain,
            service,
            was_healthy,
            broken_since: None,
            down_since: None,
            node_gone_at: None,
            ended_at: None,
            is_moved_back: false,
        };
        let mut new_pods = NewPods { drain, before, downtime: BTreeMap::new() };
        let mut last_failure = None;
        for (index, pair) in (drain.begun..).zip(history.moments[drain.begun - 1..].windows(2)) {
            let (earlier, cluster) = (&pair[0].cluster, &pair[1].cluster);
            let (was, after, now) = (&earlier.services[service], &cluster.services[service], cluster.now);
            let is_over = match last_failure {
                Some(failed) => now - failed > settle && !new_pods.have_failed(earlier, was, now),
                None => moved.node_gone_at.is_some_and(|gone| now - gone >= settle * 2),
            };
            let steady_for = if was_healthy { settle } else { TimeDelta::zero() };
            let has_recovered = new_pods.are_enough(was, now, steady_for) || new_pods.are_enough(after, now, steady_for);
            let is_reverted =
                |pool: &Pool| !pool.is_anchored(drain.name()) && pool.claim(drain.name()).is_some_and(|claim| !is_leaving(claim));
            let has_stayed = cluster.pool(drain.pool.name()).is_some_and(is_reverted) && drain.takes_ready_pod_of(after);
            if has_recovered || is_over || has_stayed {
                let was_moved_back = |broken| is_moved_back(history, drain, broken, cluster, service);
                moved.is_moved_back = new_pods.are_enough(after, now, TimeDelta::zero()) && moved.broken_since.is_some_and(was_moved_back);
                moved.ended_at = Some(now);
                break;
            }
            new_pods.add_downtime(was, now - earlier.now);
            if seen.contains(&index) && new_pods.have_failed(cluster, after, now) {
                moved.broken_since.get_or_insert(index);
                last_failure = Some(now);
            }
            moved.down_since = if after.serving().next().is_none() { moved.down_since.or(Some(index)) } else { None };
            if cluster.pool(drain.pool.name()).is_none_or(|pool| pool.claim(drain.name()).is_none()) {
                moved.node_gone_at.get_or_insert(now);
            }
        }
        moved
    }

    pub fn name(&self) -> &str {
        self.drain.cluster.services[self.service].name.name()
    }

    /// Whether the pass that decided on `later` could know that this workload has broken.
    pub fn has_broken_before(&self, history: &History, later: &Drain<'_>) -> bool {
        self.broken_since.is_some_and(|since| since <= later.decided) && !history.forgets(self.drain.decided..later.decided)
    }

    pub fn has_ended_by(&self, now: Time) -> bool {
        self.ended_at.is_some_and(|at| at <= now)
    }
}

/// Whether a Pod was created after the moment `broken`, and all Ready Pods are on nodes that the drain already saw.
fn is_moved_back(history: &History, drain: &Drain<'_>, broken: usize, cluster: &Snapshot, service: usize) -> bool {
    let (broke_at, service) = (history.moments[broken].cluster.now, &cluster.services[service]);
    let older = || drain.claims().filter(|claim| claim.metadata.creation_timestamp < Some(drain.now() - TimeDelta::hours(1)));
    let is_on_old_node = |pod: &Replica| older().any(|claim| claim.node() == pod.node());
    service.serving().all(is_on_old_node) && service.serving().any(|pod| pod.object.metadata.creation_timestamp > Some(broke_at))
}

/// The Pods of a workload that are created after its move has begun.
struct NewPods<'a> {
    drain: &'a Drain<'a>,
    before: &'a Service,
    /// How long each has been unready in all.
    downtime: BTreeMap<u32, TimeDelta>,
}

impl NewPods<'_> {
    fn needed(&self, service: &Service) -> usize {
        self.before.serving().count().min(service.wanted)
    }

    fn contains(&self, pod: &Replica) -> bool {
        self.before.pods.iter().all(|old| old.id < pod.id)
    }

    /// Whether enough Pods are Ready on other nodes, the new ones for so long.
    fn are_enough(&self, service: &Service, now: Time, steady_for: TimeDelta) -> bool {
        let elsewhere = service.serving().filter(|pod| pod.node() != Some(self.drain.node()));
        elsewhere.filter(|pod| !self.contains(pod) || since_condition(pod, now) >= steady_for).count() >= self.needed(service)
    }

    fn add_downtime(&mut self, service: &Service, span: TimeDelta) {
        for pod in service.pods.iter().filter(|pod| !pod.is_serving) {
            *self.downtime.entry(pod.id).or_default() += span;
        }
    }

    /// Whether Ready Pods are lacking because one of these has been unready for `settleTimeout` in all, and for the last
    /// half of that without a break.
    fn have_failed(&self, cluster: &Snapshot, service: &Service, now: Time) -> bool {
        let settle = self.drain.settings().settle_timeout;
        let is_on_deleted_node = |pod: &Replica| {
            let mut deleted = cluster.pools.iter().flat_map(Pool::claims).filter(|claim| claim.metadata.is_deleting());
            pod.node().is_some() && deleted.any(|claim| claim.node() == pod.node())
        };
        let has_failed = |pod: &&Replica| {
            let downtime = self.downtime.get(&pod.id).copied().unwrap_or_default().min(age(pod, now));
            self.contains(pod) && downtime >= settle && since_condition(pod, now) >= settle / 2 && !is_on_deleted_node(pod)
        };
        let (failed, others): (Vec<_>, Vec<_>) = service.pods.iter().filter(|pod| !pod.is_serving && !pod.is_ending).partition(has_failed);
        !failed.is_empty() && service.serving().count() + others.len() < self.needed(service)
    }
}

/// The time since the Pod got its node, or since its creation if it has none.
fn age(pod: &Replica, now: Time) -> TimeDelta {
    let started = pod.object.status.as_ref().and_then(|status| status.start_time.as_ref()).map(from_api);
    now - started.or(pod.object.metadata.creation_timestamp).unwrap_or_default()
}

/// The time since the Pod's condition `Ready` last changed.
pub fn since_condition(pod: &Replica, now: Time) -> TimeDelta {
    let conditions = pod.object.status.iter().flat_map(|status| status.conditions.iter().flatten());
    now - conditions.filter_map(|condition| condition.last_transition_time.as_ref()).map(from_api).max().unwrap_or_default()
}
