//! Decides whether a moved workload is late, is broken or has recovered. Its *new* Pods are all that were created since
//! its rotation began, because no Pod names the one that it replaces.

use chrono::{SubsecRound, TimeDelta};

use super::{advice, workload_status::WorkloadStatus};
use crate::{
    api::time::{Time, later, to_annotation},
    pods::workload::{Unready, Workload},
    rotation::{
        context::PoolContext,
        records::flights::{self, Flight},
        state::{Absence, Stage},
    },
    stored::watch::{Health, Watch},
    view::Missing,
};

/// A Pod that has been unready for this long is late.
const PATIENCE: TimeDelta = TimeDelta::minutes(2);

/// What one pass finds out about a moved workload.
#[derive(Default)]
pub(crate) struct Verdict {
    /// Its next state; `None` if it has recovered, or its watch is over.
    pub health: Option<Health>,
    /// Its description if it is broken, or lacks a Pod because of the move.
    pub absence: Option<Absence>,
    /// Whether its watch is over because its own Pods exceed a size limit. That is no recovery.
    pub is_too_large: bool,
}

impl Verdict {
    fn watched(health: Health, absence: Option<Absence>) -> Self {
        Self { health: Some(health), absence, is_too_large: false }
    }
}

/// A moved workload with its current Pods.
struct Move<'a> {
    context: &'a PoolContext<'a>,
    watch: &'a Watch,
    status: WorkloadStatus<'a>,
    /// How many Ready Pods it needs.
    enough: usize,
}

/// A Pod that a workload lacks because of its move.
struct Lack {
    since: Time,
    why: String,
}

/// Returns the verdict on a workload of this entry that had so many Ready Pods.
pub(crate) fn of(context: &PoolContext<'_>, watch: &Watch, (workload, pods): &(Workload, usize)) -> Result<Verdict, Missing> {
    // Most workloads are healthy, and their controllers need not be read before they can have recovered.
    let is_complete = context.view.pods_of(workload).map(|replicas| replicas.unready.is_empty() && replicas.ready_pods() >= *pods);
    let is_early = watch.health.ready_at.is_some_and(|ready_at| context.now - ready_at < context.settings().settle_timeout);
    if is_early && !watch.is_broken() && context.view.or_default_if_failed(is_complete)? {
        return Ok(Verdict::watched(Health { down_at: None, ..watch.health }, None));
    }
    match WorkloadStatus::read(context, workload) {
        Ok(Some(status)) => Ok(Move { context, watch, enough: status.enough(*pods), status }.verdict(workload)),
        Ok(None) => Ok(Verdict { is_too_large: true, ..Verdict::default() }),
        Err(missing) => Ok(of_unreadable(context, watch, workload, &context.view.failure(missing)?)),
    }
}

/// Returns the verdict on a workload that the pass has not read: it neither recovers nor breaks.
pub(crate) fn unchanged(watch: &Watch, workload: &Workload) -> Verdict {
    let is_down = watch.health.ready_at.is_none();
    let absence = Absence { is_down, ..Absence::new(workload, watch, Stage::Overdue, "it was broken when its Pods were last read") };
    Verdict::watched(watch.health, watch.is_broken().then_some(absence))
}

/// Returns the verdict on a workload whose Pods can't be read. Unless it was last seen Ready, it counts as lacking them.
fn of_unreadable(context: &PoolContext<'_>, watch: &Watch, workload: &Workload, why: &str) -> Verdict {
    let mut health = watch.health;
    if health.is_moving() && is_long_ago(context, watch.ended) {
        health.broken_at = Some(context.now.trunc_subsecs(0));
    }
    let stage = if health.broken_at.is_some() { Stage::Overdue } else { Stage::Late };
    let absence =
        Absence { is_down: stage == Stage::Overdue, until: deadline(context, watch), ..Absence::new(workload, watch, stage, why) };
    Verdict::watched(health, (absence.is_overdue() || health.is_moving()).then_some(absence))
}

/// Returns how long a workload is watched once its node is gone.
fn watch_time(context: &PoolContext<'_>) -> TimeDelta {
    context.settings().settle_timeout * 2
}

/// Whether this time is at least the length of a watch ago.
fn is_long_ago(context: &PoolContext<'_>, time: Option<Time>) -> bool {
    time.is_some_and(|time| context.now - time >= watch_time(context))
}

/// Returns when the workloads of this entry have recovered or are broken at the latest, or `None` if they are broken. An
/// entry can outlast that if its node is stuck, or if its controller doesn't state a scale.
pub(crate) fn deadline(context: &PoolContext<'_>, watch: &Watch) -> Option<Time> {
    let begun = watch.ended.max(watch.health.down_at).or(watch.health.ready_at)?;
    (!watch.is_broken()).then(|| later(begun, watch_time(context)))
}

/// Whether a workload got a new Pod after it broke, and runs only on nodes that are older than its rotation. Its
/// recovery then says nothing about the AMI.
pub(crate) fn is_moved_back(context: &PoolContext<'_>, watch: &Watch, workload: &Workload) -> bool {
    let Ok(replicas) = context.view.pods_of(workload) else { return false };
    let mut new_claims = context.view.claims.values().filter(|claim| claim.metadata.creation_timestamp >= Some(watch.since));
    let is_on_new_node = new_claims.any(|claim| claim.node().is_some_and(|node| replicas.ready.contains_key(node)));
    !is_on_new_node && replicas.ready_times().any(|(created, _)| Some(created) > watch.health.broken_at)
}

impl Move<'_> {
    fn verdict(&self, workload: &Workload) -> Verdict {
        let Self { context, watch, status, .. } = self;
        if self.has_recovered(workload) {
            return Verdict::default();
        }
        let now = context.now.trunc_subsecs(0);
        let lack = self.find_lack();
        let mut health = Health { down_at: self.down_since(lack.as_ref()), ..watch.health };
        let restarted = status.just_restarted(context).filter(|pod| pod.created >= watch.since);
        let restarted = if watch.unsteady.contains(workload) { None } else { restarted.min() };
        let failure = self.find_failure(health.down_at, lack.as_ref(), restarted);
        if failure.is_some() {
            health.ready_at = None;
            health.broken_at.get_or_insert(now);
        } else if watch.is_broken() || self.has_enough_elsewhere() || (watch.ended.is_some() && lack.is_none()) {
            health.ready_at.get_or_insert(now);
        }
        if is_long_ago(context, health.ready_at) {
            health = Health { broken_at: None, is_cleared: false, ..health };
        }
        if health.broken_at.is_some() && failure.is_none() && self.has_enough_elsewhere() {
            return Verdict::watched(health, Some(self.describe_recovery(workload, health.ready_at.unwrap_or(now))));
        }
        if health.broken_at.is_some() {
            let why = failure.or(lack.map(|lack| lack.why)).unwrap_or_else(|| "Its new Pods must stay Ready for settleTimeout".into());
            return Verdict::watched(health, Some(self.describe(workload, Stage::Overdue, &why)));
        }
        // Without a known scale, Pods that can't be created look like a scale-down. The last Pods stay protected.
        let may_lack_pods = !status.is_scale_known && (1..self.enough).contains(&status.replicas.existing_pods());
        if is_long_ago(context, watch.ended) && health.down_at.is_none() && !may_lack_pods && restarted.is_none() {
            return Verdict::default();
        }
        let absence = match lack {
            Some(lack) if self.is_late(&lack) => Some(self.describe(workload, Stage::Late, &lack.why)),
            Some(lack) if health.is_moving() => Some(self.describe(workload, Stage::Starting, &lack.why)),
            Some(_) | None => None,
        };
        Verdict::watched(health, absence)
    }

    /// Whether it has enough Ready Pods, and the new ones have been Ready for `settleTimeout`. That time isn't required
    /// of a workload that was already unhealthy.
    fn has_recovered(&self, workload: &Workload) -> bool {
        let is_deleted = self.watch.is_broken() && !self.status.is_scale_known && self.status.replicas.existing_pods() == 0;
        let seen_ready = self.new_ready_times().map(|ready| ready.max(self.watch.health.ready_at.unwrap_or(ready)));
        let unproven = seen_ready.filter(|ready| self.context.now - *ready < self.context.settings().settle_timeout).count();
        let is_steady = self.status.ready().saturating_sub(unproven) >= self.enough;
        is_deleted || (self.has_enough_elsewhere() && (is_steady || self.watch.ill.contains(workload)))
    }

    /// Whether it has enough Ready Pods, and none of them has yet to leave the draining node.
    fn has_enough_elsewhere(&self) -> bool {
        let old = self.context.view.claims.get(&self.watch.claim).filter(|old| old.metadata.is_deleting());
        let is_on_old_node = old.and_then(|old| old.node()).is_some_and(|node| self.status.replicas.ready.contains_key(node));
        self.status.ready() >= self.enough && !is_on_old_node
    }

    /// Returns when each new Pod that is Ready became so.
    fn new_ready_times(&self) -> impl Iterator<Item = Time> {
        self.status.replicas.ready_times().filter(|(created, _)| *created >= self.watch.since).map(|(_, ready)| ready)
    }

    /// Returns the Pod that it has lacked for longest, or `None` if it lacks none, or not because of this move.
    fn find_lack(&self) -> Option<Lack> {
        if self.status.ready() >= self.enough {
            return None;
        }
        let lack_of = |pod: &Unready| Lack { since: pod.lost_at.unwrap_or(pod.created), why: pod.to_string() };
        if let Some(pod) = self.status.replicas.unready_since(self.watch.since).min_by_key(|pod| pod.lost_at.unwrap_or(pod.created)) {
            return Some(lack_of(pod));
        }
        let ended = self.watch.ended?;
        // A StatefulSet replaces a Pod only when it is gone. Another drain may evict the new one.
        match self.status.replicas.terminating.first() {
            Some(pod) if self.status.missing_or_terminating() > 0 && self.new_ready_times().next().is_none() => Some(lack_of(pod)),
            Some(_) | None => self.status.describe_lost_pod().map(|why| Lack { since: ended, why }),
        }
    }

    /// Returns since when no new Pod has been Ready, or a Pod has not been created. Pods that are recreated again and
    /// again never get old enough to have failed.
    fn down_since(&self, lack: Option<&Lack>) -> Option<Time> {
        if lack.is_none() || (self.new_ready_times().next().is_some() && self.status.describe_lost_pod().is_none()) {
            return None;
        }
        let never_ready_since = if self.watch.health.is_moving() { self.watch.ended } else { None };
        self.watch.health.down_at.or(never_ready_since).or(Some(self.context.now.trunc_subsecs(0)))
    }

    /// Says why the workload is broken in this pass, or returns `None` if nothing shows that now.
    fn find_failure(&self, down_at: Option<Time>, lack: Option<&Lack>, restarted: Option<&Unready>) -> Option<String> {
        let Self { context, watch, status, .. } = self;
        let starting = status.replicas.unready.iter().filter(|pod| !has_failed(context, pod)).count();
        let failed = status.replicas.unready_since(watch.since).filter(|pod| has_failed(context, pod)).min();
        if let Some(pod) = failed
            && status.ready() + starting < self.enough
        {
            let may_be_slow = pod.node.is_some() && pod.lost_at.is_none();
            return Some(if may_be_slow { format!("{pod}. {}", advice::RAISE_SETTLE_TIMEOUT) } else { pod.to_string() });
        }
        if !is_long_ago(context, watch.ended) {
            return None;
        }
        // A Pod can take `settleTimeout` to start, and then crash in its first minutes.
        let is_past_its_start = |pod: &&Unready| pod.lost_at >= Some(later(pod.started, context.settings().settle_timeout * 3 / 2));
        match lack {
            Some(lack) if is_long_ago(context, down_at) => Some(lack.why.clone()),
            Some(_) | None => restarted.filter(is_past_its_start).map(ToString::to_string),
        }
    }

    /// Whether the lacking Pod is not just starting. Until the canary has passed, nothing shows that Pods start at all.
    fn is_late(&self, lack: &Lack) -> bool {
        self.context.now - lack.since >= PATIENCE || self.lacks_half() || self.watch.is_canary
    }

    fn lacks_half(&self) -> bool {
        self.status.ready() * 2 <= self.enough
    }

    /// Describes a broken workload that has enough Ready Pods again, and has shown no failure since `ready_at`.
    fn describe_recovery(&self, workload: &Workload, ready_at: Time) -> Absence {
        let end = later(self.new_ready_times().fold(ready_at, Time::max), self.context.settings().settle_timeout);
        let message =
            format!("{workload} is recovering until {}: {} of {} Pods are Ready", to_annotation(end), self.status.ready(), self.enough);
        Absence { recovers_at: Some(end), message, ..self.describe(workload, Stage::Overdue, "") }
    }

    fn failing_pods(&self) -> impl Iterator<Item = &Unready> {
        let Self { context, watch, status, .. } = self;
        let is_first_try = |pod: &Unready| watch.health.broken_at.is_none_or(|broken_at| pod.started <= broken_at);
        let unready = status.replicas.unready_since(watch.since);
        let failing = unready.filter(move |pod| is_first_try(pod) || pod.lost_at.is_some() || has_failed(context, pod));
        failing.chain(status.just_restarted(context).filter(|pod| pod.created >= watch.since))
    }

    fn describe(&self, workload: &Workload, stage: Stage, why: &str) -> Absence {
        let unready = self.status.replicas.unready_since(self.watch.since).min();
        let symptom = unready.map_or(why, |pod| &pod.symptom).to_owned();
        let why = format!("{} of {} Pods are Ready. {why}", self.status.ready(), self.enough);
        Absence {
            failing_nodes: self.failing_pods().filter_map(|pod| pod.node.clone()).collect(),
            counts: Some((self.status.ready(), self.enough)),
            symptom,
            is_down: self.lacks_half(),
            until: deadline(self.context, self.watch).max(Some(self.context.horizon())),
            ready_nodes: self.status.serving.iter().map(|(node, _)| (*node).to_owned()).collect(),
            unready_nodes: self.status.replicas.unready_since(self.watch.since).filter_map(|pod| pod.node.clone()).collect(),
            ..Absence::new(workload, self.watch, stage, &why)
        }
    }
}

/// Whether an unready Pod has had its time to start, and its lapse is no short one. That says nothing on a node that is
/// being deleted, as in a spot interruption.
fn has_failed(context: &PoolContext<'_>, pod: &Unready) -> bool {
    has_failed_after(context.settings().settle_timeout, context, pod)
}

/// The same with another time to start than `settleTimeout`.
pub(super) fn has_failed_after(time_to_start: TimeDelta, context: &PoolContext<'_>, pod: &Unready) -> bool {
    let flight = pod.node.as_ref().and_then(|node| *context.records.nodes.get(node)?);
    let is_on_deleted_node = matches!(flight, Some(Flight { stage: flights::Stage::Deleted(_), .. }));
    let is_short_lapse = pod.lost_at.is_some_and(|lost_at| context.now - lost_at < time_to_start / 5);
    context.now - pod.started >= time_to_start && !is_short_lapse && !is_on_deleted_node
}
