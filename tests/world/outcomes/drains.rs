//! The drains of our making. Each is judged by the cluster as the pass found it that began the drain.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        karpenter::NodeClaim,
        keys,
        pod::Pod,
        state::retry_count,
        time::{Time, later},
    },
    candidates::Rules,
    policy::Settings,
};

use crate::judges::{
    history::History,
    snapshot::{Pool, Replica, Service, Snapshot, claim_of},
};

/// The estimated launch and drain, and five late passes. The pause between two nodes is added.
const TURN: TimeDelta = TimeDelta::minutes(20);

pub struct Drain<'a> {
    /// The moment that the deciding pass read.
    pub decided: usize,
    /// The moment at which the NodeClaim was deleted.
    pub begun: usize,
    /// The cluster, the pool and the NodeClaim at `decided`.
    pub cluster: &'a Snapshot,
    pub pool: &'a Pool,
    pub claim: &'a NodeClaim,
}

/// In the order of their decisions.
pub fn of(history: &History) -> Vec<Drain<'_>> {
    let mut drains = Vec::new();
    for (begun, pair) in (1..).zip(history.moments.windows(2)) {
        for pool in &pair[1].cluster.pools {
            let before = pair[0].cluster.pool(pool.name());
            let was_staying = |claim: &&NodeClaim| {
                before.and_then(|before| before.claim(&claim.metadata.name)).is_some_and(|claim| !claim.metadata.is_deleting())
            };
            let deleted = pool.claims().filter(|claim| claim.metadata.is_deleting()).filter(was_staying);
            drains.extend(deleted.filter_map(|claim| drain(history, begun, pool, claim)));
        }
    }
    drains.sort_by_key(|drain| drain.decided);
    drains
}

/// Returns the rollouts that passes have begun, each as the drain that it prepares and with the index of its service.
pub fn rollouts(history: &History) -> Vec<(Drain<'_>, usize)> {
    let mut rollouts = Vec::new();
    // A rollback restores an earlier value.
    let mut known = BTreeSet::new();
    for (begun, moment) in history.moments.iter().enumerate() {
        for (index, service) in moment.cluster.services.iter().enumerate() {
            let is_new = service.moved_at.as_ref().is_some_and(|moved_at| known.insert((index, moved_at)));
            if is_new && let Some(pass) = moment.writer {
                let decided = history.passes[pass].read;
                let cluster = &history.moments[decided].cluster;
                let anchored = cluster.pools.iter().flat_map(|pool| pool.anchored().map(move |claim| (pool, claim)));
                let mut drains = anchored.map(|(pool, claim)| Drain { decided, begun, cluster, pool, claim });
                rollouts.extend(drains.find(|drain| drain.takes_ready_pod_of(&cluster.services[index])).map(|drain| (drain, index)));
            }
        }
    }
    rollouts
}

/// Returns the index of each service whose new Pod was not Ready after `readyTimeout`, in an earlier rollout from this node.
pub fn failed_rollouts(history: &History, rollouts: &[(Drain<'_>, usize)], drain: &Drain<'_>) -> impl Iterator<Item = usize> {
    let has_failed = |(rollout, index): &&(Drain<'_>, usize)| {
        let begun = &history.moments[rollout.begun].cluster;
        let since = history.moments[rollout.begun..=drain.decided].iter().map(|moment| &moment.cluster);
        let mut unreverted = since.take_while(|cluster| cluster.services[*index].moved_at == begun.services[*index].moved_at);
        unreverted.any(|cluster| {
            let is_late = |pod: &Replica| {
                pod.is_starting && pod.object.metadata.creation_timestamp <= Some(later(cluster.now, -drain.settings().ready_timeout))
            };
            drain.takes_ready_pod_of(&cluster.services[*index]) && cluster.services[*index].pods.iter().any(is_late)
        })
    };
    let earlier = rollouts.iter().filter(|(rollout, _)| rollout.name() == drain.name() && rollout.begun <= drain.decided);
    BTreeSet::from_iter(earlier.filter(has_failed).map(|(_, index)| *index)).into_iter()
}

fn drain<'a>(history: &'a History, begun: usize, pool: &Pool, claim: &NodeClaim) -> Option<Drain<'a>> {
    let name = &claim.metadata.name;
    let pass = history.moments[begun].writer.filter(|_| pool.is_anchored(name))?;
    let decided = history.passes[pass].read;
    let cluster = &history.moments[decided].cluster;
    let pool = cluster.pool(pool.name()).filter(|pool| pool.settings().is_some())?;
    Some(Drain { decided, begun, cluster, pool, claim: pool.claim(name)? })
}

impl Drain<'_> {
    pub fn name(&self) -> &str {
        &self.claim.metadata.name
    }

    pub fn node(&self) -> &str {
        self.claim.node().unwrap_or_default()
    }

    pub fn now(&self) -> Time {
        self.cluster.now
    }

    pub fn settings(&self) -> &Settings {
        self.pool.settings().unwrap()
    }

    pub fn is_unguarded(&self) -> bool {
        self.settings().settle_timeout.is_zero()
    }

    /// Whether `pauseWhile` stops rotations.
    pub fn is_in_incident(&self) -> bool {
        self.cluster.is_incident && self.settings().pause_while.is_some()
    }

    pub fn is_asked_for(&self) -> bool {
        self.claim.metadata.stamp(keys::ROTATE_REQUESTED).time().is_some_and(|asked| asked <= self.now())
    }

    /// Returns the NodeClaims of its NodePool and of the siblings.
    pub fn claims(&self) -> impl Iterator<Item = &NodeClaim> {
        self.cluster.with_siblings(self.pool).flat_map(Pool::claims)
    }

    /// Returns the Pods on its node.
    pub fn pods(&self) -> impl Iterator<Item = &Replica> {
        self.cluster.pods_on(self.claim)
    }

    pub fn takes_ready_pod_of(&self, service: &Service) -> bool {
        service.serving().any(|pod| pod.node() == Some(self.node()))
    }

    pub fn placeholder(&self) -> Option<&Pod> {
        self.pool.placeholders.iter().map(|pod| &**pod).find(|pod| claim_of(pod) == self.name())
    }

    /// The Node of its placeholder.
    pub fn host(&self) -> Option<&str> {
        self.placeholder()?.spec.as_ref()?.node_name.as_deref()
    }

    /// Whether its grace period would end before the node's deadline.
    pub fn is_forced_before_deadline(&self) -> bool {
        self.claim.deadline().zip(self.claim.spec.grace()).is_some_and(|(deadline, grace)| later(self.now(), grace) < deadline)
    }

    pub fn is_due(&self, history: &History) -> bool {
        let schedule = history.schedule(self.settings(), self.now());
        let rules = Rules::new(&self.pool.object, self.settings(), &schedule, history.cadence, self.now());
        rules.upcoming(&[self.claim]).iter().any(|due| due.triggered_at <= self.now())
    }

    pub fn is_last_chance(&self, history: &History) -> bool {
        history.is_last_chance(self.pool, self.claim, self.now())
    }

    /// Whether the open time before some deadline is just enough for this node, and for the due nodes that can go and end
    /// no later than that. It counts the slots of `maxSurge`.
    pub fn is_out_of_time(&self, history: &History) -> bool {
        self.would_be_out_of_time_after(history, TimeDelta::zero())
    }

    /// The same after the pause that one more failure would cost a node that has failed before.
    pub fn has_no_time_to_fail_again(&self, history: &History) -> bool {
        let failures = retry_count(&self.claim.metadata);
        failures > 0 && self.would_be_out_of_time_after(history, self.settings().retry_backoff * (1 << failures.min(3)))
    }

    fn would_be_out_of_time_after(&self, history: &History, pause: TimeDelta) -> bool {
        let Some(own) = self.claim.deadline() else { return false };
        let (settings, now) = (self.settings(), self.now());
        let schedule = history.schedule(settings, now);
        let staying = Vec::from_iter(self.pool.claims().filter(|claim| !claim.metadata.is_deleting()));
        let upcoming = Rules::new(&self.pool.object, settings, &schedule, history.cadence, now).upcoming(&staying);
        let competing = upcoming.iter().filter(|due| due.triggered_at <= now && !self.pool.pinned.contains(&due.claim));
        let deadlines = Vec::from_iter(competing.filter_map(|due| due.deadline));
        let turn = TURN + settings.cooldown_after.max(settings.settle_timeout);
        deadlines.iter().chain([&own]).filter(|deadline| **deadline >= own).any(|deadline| {
            let last_start = later(*deadline, -settings.ready_timeout - turn / 4);
            let windows = schedule.open_from(now).take_while(|window| window.start < last_start);
            let open: TimeDelta = windows.map(|window| window.end.min(last_start) - window.start).sum();
            // One turn is spare, and one is for an attempt that fails.
            let nodes = deadlines.iter().filter(|other| *other <= deadline).count();
            // The canary has a turn of its own.
            let turns = nodes.min(1 + nodes.div_ceil(self.pool.max_surge())) + 2;
            open <= pause + turn * i32::try_from(turns).unwrap()
        })
    }
}
