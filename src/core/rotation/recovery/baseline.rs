//! Counts the Ready Pods of a node's workloads when its rotation begins, and again before its drain.

use std::{
    borrow::Cow,
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use chrono::{SubsecRound, TimeDelta};

use super::{verdict, workload_status::WorkloadStatus};
use crate::{
    api::{
        budget,
        karpenter::NodeClaim,
        pod::Pod,
        time::{Time, later},
    },
    pods::{
        is_ready, may_never_complete,
        on_node::OnNode,
        template,
        workload::{Unready, Workload, is_pinned_replica, is_serving},
    },
    rotation::context::PoolContext,
    stored::moved::{DRAIN, Drained, Moved},
    view::{Missing, NO_NODE},
};

/// A drain that began between passes may have begun this many cadences ago, even if the last pass is more recent.
const PASSES: i32 = 3;
/// The maximum number of new nodes that are searched for the Pods of a drain that began between passes.
const NEW_NODES: usize = 20;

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

/// Records the current Ready Pod counts of these nodes' workloads in `moved`. Returns the workloads
/// that can't be tracked because of a size limit.
pub(crate) fn record_counts<'a>(
    context: &PoolContext<'_>,
    moved: &mut Moved,
    claims: impl IntoIterator<Item = &'a NodeClaim>,
    is_canary: bool,
) -> Result<Vec<Workload>, Missing> {
    let (claims, now) = (Vec::from_iter(claims), context.now.trunc_subsecs(0));
    // Karpenter can begin a drain while the pass reads. The new Pods are then older than the pass's last look at the clock.
    let first_counted = claims.iter().filter(|claim| !moved.drains.contains_key(&claim.metadata.name));
    let disrupted = first_counted.filter_map(|claim| claim.condition("DisruptionReason")?.last_transition_time).min();
    let since = disrupted.map_or(now, |at| at.max(earliest_unseen(context)).min(now));
    let counted = claims.into_iter().map(|claim| {
        let pods = context.view.pods_of_claim(claim)?;
        // Karpenter can begin its drain after the NodeClaims were listed, and no later pass would count this node.
        let evicted = Vec::from_iter(pods.iter().filter(|pod| claim.is_leaving() && is_evicted_while_ready(pod)));
        let mut workloads = watched_workloads(context, pods).into_owned();
        workloads.extend(evicted.iter().copied().filter_map(Workload::of));
        let serving = Vec::from_iter(pods.iter().filter(|pod| is_serving(pod)).chain(evicted));
        Ok((claim.metadata.name.as_str(), count_ready_pods(context, &workloads, &serving, now)?))
    });
    Ok(store_counts(moved, Missing::all(counted)?, since, is_canary))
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

/// Whether the Pod is still Ready, but terminating after an eviction. A scale-down or a deploy sets no `DisruptionTarget`.
fn is_evicted_while_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let is_evicted = conditions.any(|condition| condition.type_ == "DisruptionTarget" && condition.status == "True");
    is_evicted && pod.metadata.is_deleting() && is_ready(pod)
}

/// Returns how many bytes [`record_counts`] adds to the record for a node that starts now.
pub(crate) fn bytes_to_record(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<usize, Missing> {
    let mut alone = Moved::default();
    if !context.settings().settle_timeout.is_zero() {
        record_counts(context, &mut alone, [claim], false)?;
    }
    Ok(alone.bytes())
}

/// Returns the earliest time at which a replacement can have begun if this pass is the first to record it. Passes
/// whose writes to the NodePool have failed neither recorded it, nor renewed the budget for drift.
pub(crate) fn earliest_unseen(context: &PoolContext<'_>) -> Time {
    let by_cadence = later(context.now.trunc_subsecs(0), -(context.config.cadence * PASSES).min(TimeDelta::hours(1)));
    let last_renewal = budget::closing_time(context.pool, context.now).map(|closing| later(closing, -context.config.drift_budget_period()));
    context.last_pass().into_iter().chain(last_renewal).fold(by_cadence, Time::min)
}

/// Records estimated counts for a node whose drain began before any pass could count its workloads.
///
/// Karpenter can drain a drifted node between two passes. Its workloads are then assumed to be those with a Pod that is
/// still on the node, or that was created since the last pass and runs on one of the NodePool's newest nodes or waits for one.
pub(crate) fn record_estimated_counts(context: &PoolContext<'_>, moved: &mut Moved, name: &str, is_canary: bool) -> Result<(), Missing> {
    let since = earliest_unseen(context);
    // Pods also land on drifted nodes with room, and a pinned AMI makes the bad nodes drift.
    let mut new = context.claims.to_vec();
    new.sort_by_key(|claim| Reverse(claim.metadata.creation_timestamp));
    let new_nodes = new.into_iter().filter_map(NodeClaim::node).take(NEW_NODES);
    // A failed read leaves workloads unwatched. Blocking on it could let nodes expire.
    let pods_on = |node| context.view.or_default_if_failed(context.view.pods_on(node));
    let old_node = context.claim(name).and_then(NodeClaim::node);
    let (old_pods, new_pods) = Missing::both(Missing::all(old_node.map(pods_on)), Missing::all(new_nodes.chain([NO_NODE]).map(pods_on)))?;
    let new_pods = new_pods.into_iter().flatten().filter(|pod| pod.metadata.creation_timestamp >= Some(since));
    let new_pods = new_pods.filter(|pod| template::refusal(pod, context.destination.pool, None).is_none());
    let old_pods = old_pods.into_iter().flatten();
    let mut counts = count_ready_pods(context, &old_pods.clone().chain(new_pods).filter_map(Workload::of).collect(), &[], since)?;
    // A StatefulSet creates the next Pod only when the old one is gone.
    let ending = old_pods.filter(|pod| pod.metadata.is_deleting()).filter_map(Workload::of);
    for ending in ending.filter(|workload| workload.kind() == "StatefulSet") {
        counts.iter_mut().filter(|(workload, _)| *workload == ending).flat_map(|(_, count)| count).for_each(|count| count.ready += 1);
    }
    store_counts(moved, vec![(name, counts)], since, is_canary);
    Ok(())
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

/// Stores each NodeClaim's Ready Pod counts in `moved`. Returns the workloads that have no count, or exceed the
/// record's size limit.
///
/// A recount only adds workloads and raises counts, because Pods may have left the node since the first one.
fn store_counts(moved: &mut Moved, counted: Vec<(&str, Counts)>, since: Time, is_canary: bool) -> Vec<Workload> {
    if counted.is_empty() {
        return Vec::new();
    }
    let mut room = moved.room();
    let mut unwatched = Vec::new();
    for (claim, counts) in counted {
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
    }
    unwatched
}

#[cfg(test)]
mod tests;
