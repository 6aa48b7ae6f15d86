//! Counts the Ready Pods of a node's workloads when its rotation begins, and again before its drain.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use chrono::SubsecRound;

use super::{verdict, workload_status::WorkloadStatus};
use crate::{
    api::{
        karpenter::NodeClaim,
        pod::Pod,
        time::{Time, later},
    },
    pods::{
        may_never_complete,
        on_node::OnNode,
        workload::{Unready, Workload, is_pinned_replica, is_serving},
    },
    rotation::context::PoolContext,
    stored::moved::{DRAIN, Drained, Moved},
    view::Missing,
};

/// The count for each workload, or `None` if its Pods exceed a size limit.
type Counts = Vec<(Workload, Option<Count>)>;

#[derive(Clone, Copy)]
struct Count {
    ready: usize,
    /// Whether its failure says nothing about the new nodes: the workload is already broken, lacks a Ready Pod or is crashing
    /// for a reason other than a rotation, or has a Pod that is pinned to the old node.
    is_degraded: bool,
    /// Whether all its Pods have been Ready for `settleTimeout`.
    is_steady: bool,
}

/// Records the current Ready Pod counts of this node's workloads in `moved`. Returns the workloads that can't be tracked
/// because of a size limit.
pub(crate) fn record_counts(
    context: &PoolContext<'_>,
    moved: &mut Moved,
    claim: &NodeClaim,
    is_canary: bool,
) -> Result<Vec<Workload>, Missing> {
    let (pods, now) = (context.view.pods_of_claim(claim)?, context.now.trunc_subsecs(0));
    let serving = Vec::from_iter(pods.iter().filter(|pod| is_serving(pod)));
    let counts = count_ready_pods(context, &watched_workloads(context, pods), &serving, now)?;
    Ok(store_counts(moved, &claim.metadata.name, counts, now, is_canary))
}

/// Returns the workloads with a Ready Pod on a node that are watched after its drain. That includes long-running Pods which
/// an operator recreates, although they hold no node.
pub(super) fn watched_workloads<'a>(context: &PoolContext<'_>, pods: &'a OnNode) -> Cow<'a, BTreeSet<Workload>> {
    let mut workloads = Cow::Borrowed(pods.ready_workloads());
    for pod in pods.iter().filter(|pod| may_never_complete(pod, context.now) && is_serving(pod)) {
        workloads.to_mut().extend(Workload::of_recreated(pod));
    }
    workloads
}

/// Returns how many bytes [`record_counts`] adds to the record for a node that starts now.
pub(crate) fn bytes_to_record(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<usize, Missing> {
    let mut alone = Moved::default();
    if !context.settings().settle_timeout.is_zero() {
        record_counts(context, &mut alone, claim, false)?;
    }
    Ok(alone.bytes())
}

/// Returns how many Ready Pods each workload had at `since`.
///
/// Each unready Pod created since then stands for one that was Ready. Pods that are still starting after another drain
/// count too, or one of them would hide the loss of a Pod from this node.
///
/// Karpenter can evict a Pod after it was found `serving` on the node. It counts as Ready, even if its successor doesn't exist yet.
fn count_ready_pods(context: &PoolContext<'_>, workloads: &BTreeSet<Workload>, serving: &[&Pod], since: Time) -> Result<Counts, Missing> {
    let pinned = BTreeSet::from_iter(serving.iter().copied().filter(|pod| is_pinned_replica(pod)).filter_map(Workload::of));
    Missing::all(workloads.iter().map(|workload| {
        let Some(status) = WorkloadStatus::read(context, workload)? else { return Ok((workload.clone(), None)) };
        let was_ready = |name: &str| serving.iter().any(|pod| pod.metadata.name == name && pod.metadata.namespace == workload.namespace());
        let just_evicted = status.replicas.terminating.iter().filter(|terminating| was_ready(&terminating.pod)).count();
        let ready = status.ready() + status.replicas.unready_since(since).count().max(just_evicted);
        let is_old = |pod: &Unready| pod.lost_at >= Some(later(pod.started, context.settings().settle_timeout));
        let is_unhealthy = ready < status.wanted || status.just_restarted(context).any(is_old);
        let is_degraded = is_still_broken(context, workload)?
            || (is_unhealthy && !context.records.is_in_doubt(context.view, workload))
            || pinned.contains(workload);
        let settled = status.replicas.ready_times().filter(|(_, ready)| context.now - *ready >= context.settings().settle_timeout);
        let (earlier, is_steady) = (context.baselines_of(workload), settled.count() >= ready);
        Ok((workload.clone(), Some(Count { ready: earlier.map(|earlier| earlier.ready).fold(ready, usize::max), is_degraded, is_steady })))
    }))
}

/// Whether an earlier move has broken this workload. The stored record can't tell, because the workload's next node starts
/// in the very pass that finds it recovered.
fn is_still_broken(context: &PoolContext<'_>, workload: &Workload) -> Result<bool, Missing> {
    let broken = context.records.watches().filter(|watch| watch.is_broken());
    let verdicts = broken.filter_map(|watch| Some(verdict::of(context, watch, &(workload.clone(), watch.pods_of(workload)?))));
    Ok(Missing::all(verdicts)?.iter().flat_map(|verdict| &verdict.absence).any(|absence| absence.is_overdue()))
}

/// Stores a NodeClaim's Ready Pod counts in `moved`. Returns the workloads that have no count, or exceed the
/// record's size limit.
///
/// A recount only adds workloads and raises counts, because Pods may have left the node since the first one.
fn store_counts(moved: &mut Moved, claim: &str, counts: Counts, since: Time, is_canary: bool) -> Vec<Workload> {
    let mut room = moved.room();
    let mut unwatched = Vec::new();
    if !moved.drains.contains_key(claim) {
        room = room.saturating_sub(DRAIN + claim.len());
    }
    let mut drained = moved.drains.remove(claim).unwrap_or(Drained { since, ..Drained::default() });
    drained.is_canary |= is_canary;
    let mut workloads = BTreeMap::from_iter(drained.workloads.iter().cloned());
    for (workload, count) in counts {
        let is_newly_ill = count.is_some_and(|count| count.is_degraded) && !drained.ill.contains(&workload);
        // Later counts may already see the new Pods.
        let is_new = !workloads.contains_key(&workload);
        let is_unsteady = is_new && count.is_some_and(|count| !count.is_steady);
        let bytes = workload.bytes() * (usize::from(is_new) + usize::from(is_newly_ill) + usize::from(is_unsteady));
        match count {
            Some(Count { ready, is_degraded, .. }) if bytes <= room => {
                room -= bytes;
                drained.unsteady.extend(is_unsteady.then(|| workload.clone()));
                if is_degraded {
                    drained.ill.insert(workload.clone());
                } else {
                    drained.ill.remove(&workload);
                }
                workloads.entry(workload).and_modify(|earlier| *earlier = ready.max(*earlier)).or_insert(ready);
            }
            Some(_) | None => unwatched.push(workload),
        }
    }
    if !workloads.is_empty() {
        drained.workloads = Vec::from_iter(workloads).into();
        moved.drains.insert(claim.into(), drained);
    }
    unwatched
}

#[cfg(test)]
mod tests;
