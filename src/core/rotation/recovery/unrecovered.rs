//! Finds the moved workloads that have not recovered. Their remaining Ready Pods need protection in every NodePool.

use chrono::TimeDelta;

use super::{
    watch,
    workload_status::{Successors, WorkloadStatus},
};
use crate::{
    api::time::{Time, later},
    pods::{on_node::OnNode, workload::Workload},
    rotation::{
        context::PoolContext,
        records::Baseline,
        state::{Absence, Stage},
    },
    view::Missing,
};

/// A Pod that isn't Ready at this age is late.
const PATIENCE: TimeDelta = TimeDelta::minutes(2);

/// How far a rotation has moved one workload.
pub enum Progress {
    /// Its Pods have not left the node yet.
    Staying,
    /// It lacks Ready Pods.
    Absent(Absence),
    /// It has enough Ready Pods on other nodes, or lacks them for another reason.
    Moved,
}

impl Progress {
    pub fn into_absence(self) -> Option<Absence> {
        match self {
            Self::Absent(absence) => Some(absence),
            Self::Staying | Self::Moved => None,
        }
    }
}

/// Compares a workload with its count before a drain. One whose Pods can't be read counts as lacking them.
pub fn progress(context: &PoolContext<'_>, baseline: &Baseline) -> Result<Progress, Missing> {
    let old = context.view.claims.get(&*baseline.claim);
    let ended = old.is_none().then(|| baseline.ended.unwrap_or(context.now));
    let status = match WorkloadStatus::read(context, &baseline.workload) {
        Ok(Some(status)) => status,
        Ok(None) => return Ok(Progress::Moved),
        Err(missing) => {
            let until = ended.map(|ended| later(ended, context.settings().settle_timeout));
            return Ok(Progress::Absent(absence_until(context, baseline, until, &context.view.failure(missing)?)));
        }
    };
    let has_enough = status.ready() >= status.enough(baseline.ready);
    if !has_enough && let Some(absence) = find_absence(context, baseline, &status, ended) {
        return Ok(Progress::Absent(absence));
    }
    let is_on_old_node = status.serving.iter().any(|(node, _)| Some(*node) == old.and_then(|old| old.node()));
    Ok(if old.is_none() || (has_enough && !is_on_old_node) { Progress::Moved } else { Progress::Staying })
}

/// Describes a workload that lacks Ready Pods, or returns `None` if this drain isn't the cause. `ended` is when its node
/// was gone.
fn find_absence(context: &PoolContext<'_>, baseline: &Baseline, status: &WorkloadStatus<'_>, ended: Option<Time>) -> Option<Absence> {
    let (settle_timeout, successors) = (context.settings().settle_timeout, Successors { since: baseline.since, until: None });
    let failed = status.failed_pod(context, successors, baseline.ready);
    let has_ready_successor = successors.count_ready_after(status.replicas, Time::MIN_UTC) > 0;
    // Another drain may evict the successor before it is Ready.
    let evicted_again = if ended.is_some() && !has_ready_successor { status.unreplaced_pod() } else { None };
    let unready = failed.or_else(|| successors.unready(status.replicas).min()).or(evicted_again);
    let (since, pod) = unready.map(|pod| (pod.created, pod.to_string())).or_else(|| ended.zip(status.describe_lost_pod()))?;
    let is_starting = failed.is_none() && is_starting(context, baseline, status.ready(), since);
    if is_starting && is_left_to_another_drain(context, baseline, status.ready(), since) {
        return None;
    }
    // Each Pod gets its own timeout, but Pods that are recreated repeatedly can't keep a finished drain open forever.
    let newest = successors.unready(status.replicas).map(|pod| pod.started).max().max(evicted_again.map(|_| context.now));
    let timeout = ended.map(|ended| later(newest.map_or(ended, |newest| newest.min(later(ended, settle_timeout))), settle_timeout));
    if failed.is_none() && unready.is_some() && has_ready_successor && timeout.is_some_and(|timeout| timeout <= context.now) {
        // Its Pods do start, so something else keeps replacing them, such as a long deploy.
        return None;
    }
    let until = if failed.is_some() { Some(context.now) } else { timeout };
    let absence = absence_until(context, baseline, until, &status.describe(baseline.ready, &pod));
    let stage = if is_starting && !absence.is_overdue() { Stage::Starting } else { absence.stage };
    Some(status.locate(successors, Absence { stage, since: Some(since), ..absence }))
}

/// Describes a workload that is late, and that is broken from `until` on.
fn absence_until(context: &PoolContext<'_>, baseline: &Baseline, until: Option<Time>, why: &str) -> Absence {
    if until.is_some_and(|until| until <= context.now) {
        return Absence::new(&baseline.workload, &baseline.claim, Stage::Overdue, why);
    }
    Absence { until, ..Absence::new(&baseline.workload, &baseline.claim, Stage::Late, why) }
}

/// Whether the missing Pods count as starting normally: they are young, and most Pods are Ready. This never applies
/// before the canary has passed, because nothing shows yet that Pods start on new nodes.
fn is_starting(context: &PoolContext<'_>, baseline: &Baseline, ready: usize, missing_since: Time) -> bool {
    let is_young = context.now - missing_since < PATIENCE;
    let are_most_ready = ready * 2 > baseline.ready;
    is_young && are_most_ready && !baseline.is_canary
}

/// Whether the drain `own` is finished, and a later drain that is still running accounts for the missing Pods.
///
/// While a large NodePool drains, a workload with many replicas always has a starting Pod. A finished drain would
/// otherwise never complete.
fn is_left_to_another_drain(context: &PoolContext<'_>, own: &Baseline, ready: usize, missing_since: Time) -> bool {
    let deleted = |baseline: &Baseline| context.view.claims.get(&*baseline.claim)?.metadata.deletion_timestamp;
    let watches = |other: &Baseline| ready < other.ready && deleted(other).is_some_and(|at| other.since.max(at) <= missing_since);
    deleted(own).is_none() && context.baselines_of(&own.workload).any(watches)
}

/// Returns a workload that has a Ready Pod among these Pods, and is broken or slow to recover from an earlier drain. A
/// broken one is preferred.
pub fn worst_among(context: &PoolContext<'_>, pods: &OnNode) -> Result<Option<Absence>, Missing> {
    let broken = Missing::all(pods.ready_workloads().iter().map(|workload| watch::absence_of(context, workload)));
    let (absent, broken) = Missing::both(absences(context, pods.ready_workloads().iter()), broken)?;
    let absent = absent.into_iter().chain(broken.into_iter().flatten());
    Ok(absent.filter(|absence| absence.stage != Stage::Starting).max_by_key(|absence| absence.stage))
}

/// Returns the workloads that are broken or lack Pods after a drain in any NodePool.
pub fn in_all_pools(context: &PoolContext<'_>) -> Result<Vec<Absence>, Missing> {
    let (absent, broken) = Missing::both(absences(context, context.moved_workloads()), watch::all_absences(context))?;
    Ok([absent, broken].concat())
}

/// Describes each drain after which one of these workloads still lacks Pods.
fn absences<'a>(context: &PoolContext<'_>, workloads: impl Iterator<Item = &'a Workload>) -> Result<Vec<Absence>, Missing> {
    let baselines = workloads.flat_map(|workload| context.baselines_of(workload));
    Ok(Missing::all(baselines.map(|baseline| progress(context, baseline)))?.into_iter().filter_map(Progress::into_absence).collect())
}
