//! Finds the moved workloads that have not recovered. Their remaining Ready Pods need protection in every NodePool.

use std::collections::BTreeSet;

use chrono::TimeDelta;

use super::workload_status::WorkloadStatus;
use crate::{
    api::time::Time,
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

/// Compares a workload with its count before a drain, and describes what is missing. Returns `None` if it has
/// recovered. A workload whose Pods can't be read counts as not recovered.
pub fn check_workload(context: &PoolContext<'_>, baseline: &Baseline) -> Result<Option<Absence>, Missing> {
    let Baseline { workload, claim, ready: before, since, is_overdue, .. } = baseline;
    let absent = |why: String| Absence {
        workload: workload.clone(),
        stage: if *is_overdue { Stage::Overdue } else { Stage::Late },
        since: None,
        message: format!("{workload} has not recovered from the drain of NodeClaim {claim}: {why}"),
        ready_nodes: BTreeSet::new(),
        unready_nodes: BTreeSet::new(),
    };
    let status = match WorkloadStatus::read(context, workload) {
        Ok(Some(status)) if status.ready() < status.enough(*before) => status,
        Ok(_) => return Ok(None),
        Err(missing) => return Ok(Some(absent(context.view.failure(missing)?))),
    };
    let ready = status.ready();
    let ended = || (!context.view.claims.contains_key(&**claim)).then(|| baseline.ended.unwrap_or(context.now));
    let unready = status.replicas.unready_since(*since).min().map(|pod| (pod.created, pod.to_string()));
    let Some((missing_since, pod)) = unready.or_else(|| ended().zip(status.describe_lost_pod())) else { return Ok(None) };
    let is_starting = is_starting(context, baseline, ready, missing_since);
    if is_starting && is_left_to_another_drain(context, baseline, ready, missing_since) {
        return Ok(None);
    }
    let absent = absent(format!("{ready} of {} Pods are Ready. {pod}", status.enough(*before)));
    Ok(Some(Absence {
        stage: if is_starting { Stage::Starting } else { absent.stage },
        since: Some(missing_since),
        ready_nodes: status.serving.iter().map(|(node, _)| (*node).to_owned()).collect(),
        unready_nodes: status.replicas.unready_since(*since).filter_map(|pod| pod.node.clone()).collect(),
        ..absent
    }))
}

/// Whether a drain has moved the Ready Pods of this workload, and their successors are Ready.
pub fn has_moved(context: &PoolContext<'_>, baseline: &Baseline) -> Result<bool, Missing> {
    let Some(status) = WorkloadStatus::read(context, &baseline.workload)? else { return Ok(true) };
    let old_node = context.view.claims.get(&*baseline.claim).and_then(|claim| claim.node());
    let has_left = status.serving.iter().all(|(node, _)| Some(*node) != old_node);
    Ok(has_left && status.ready() >= status.enough(baseline.ready))
}

/// Whether the missing Pods count as starting normally: they are young, and most Pods are Ready. This never applies
/// before the canary has passed, because nothing shows yet that Pods start on new nodes.
fn is_starting(context: &PoolContext<'_>, baseline: &Baseline, ready: usize, missing_since: Time) -> bool {
    let is_young = context.now - missing_since < PATIENCE;
    let are_most_ready = ready * 2 > baseline.ready;
    is_young && are_most_ready && !baseline.is_canary && !baseline.is_overdue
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

/// Returns a workload that has a Ready Pod among these Pods, and is slow to recover from an earlier drain. One that has
/// exceeded `settleTimeout` is preferred.
pub fn worst_among(context: &PoolContext<'_>, pods: &OnNode) -> Result<Option<Absence>, Missing> {
    let absent = absences(context, pods.ready_workloads().iter())?;
    Ok(absent.into_iter().filter(|absence| absence.stage != Stage::Starting).max_by_key(|absence| absence.stage))
}

/// Returns the workloads that have not recovered from a drain in any NodePool.
pub fn in_all_pools(context: &PoolContext<'_>) -> Result<Vec<Absence>, Missing> {
    absences(context, context.moved_workloads())
}

/// Returns one entry for each of these workloads that has not recovered, with its most severe stage over all drains.
fn absences<'a>(context: &PoolContext<'_>, workloads: impl Iterator<Item = &'a Workload>) -> Result<Vec<Absence>, Missing> {
    let absent = workloads.map(|workload| {
        let found = Missing::all(context.baselines_of(workload).map(|baseline| check_workload(context, baseline)))?;
        Ok(found.into_iter().flatten().max_by_key(|absence| absence.stage))
    });
    Ok(Missing::all(absent)?.into_iter().flatten().collect())
}
