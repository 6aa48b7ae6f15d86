//! Finds the holds that a node's Pods cause: `do-not-disrupt` annotations, PDBs and local volumes.

use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use super::{remedy, volumes, waiver};
use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim, NodePool},
        keys,
        pod::Pod,
        time::{Time, later, to_annotation},
    },
    pods::{
        budgets::{STARTING, awaits_a_successor, exhausted_at, in_namespace_of},
        eviction::{self, Cause, HeldPod},
        fit, is_pass, is_placeholder, limits, pod_name, template,
        workload::{Unready, Workload, is_serving},
    },
    policy::successor,
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        notice::{NODE_OF_CLAIM, Notice},
        rollouts,
    },
    view::{Missing, Unread},
};

/// Returns the hold of a node whose Pods can't all be evicted now, or whose Pods or PDBs can't be read.
pub(crate) fn hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    eviction_hold(context, claim).or_else(|missing| hold_for_unreadable_fact(context, claim, missing).map(Some))
}

/// Returns a blocker if one of the node's Pods, or its volume, allows no new node of the NodePool. No deadline overrides
/// it, because a drain would only bring a lasting outage forward.
pub(super) fn unschedulable_pod_blocker(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let (name, node) = (&claim.metadata.name, claim.node().unwrap_or_default());
    let (Some(node), pods) = Missing::both(context.view.node(node), context.view.pods_on(node))? else { return Ok(None) };
    let refusal = |pod| why_refused(context, context.destination.pool, (claim, node), pod);
    let refused = Missing::all(fit::moving(pods, claim, node).into_iter().map(|pod| Ok(refusal(pod)?.map(|why| (pod_name(pod), why)))))?;
    let Some((pod, why)) = refused.into_iter().flatten().min() else { return Ok(None) };
    let detail = format!("Pod {pod} can't be scheduled on any new node of {}: {why}", context.destination.describe());
    let outlook = claim.deadline().map(|at| format!(" Unless that changes, the node will expire on {}.", to_annotation(at)));
    let message = format!("NodeClaim {name} is skipped, because {detail}.{}", outlook.unwrap_or_default());
    let event = context.notice(Reason::PodFitsNoNewNode, message).on(name).explaining(BlockerKind::FitsNoNewNode);
    Ok(Some(Blocker::new(BlockerKind::FitsNoNewNode, detail).with_event(Notice { pod: Some(pod), ..event })))
}

/// Returns why no new node of `pool` could run this Pod of an old node, with the remedy.
fn why_refused(
    context: &PoolContext<'_>,
    pool: &NodePool,
    (claim, node): (&NodeClaim, &Node),
    pod: &Pod,
) -> Result<Option<String>, Missing> {
    let has_new_taint = || pool.spec.template.spec.taints.iter().any(|taint| !claim.spec.taints.contains(taint));
    let is_retired = || context.pool.successor().is_none() && has_new_taint();
    match template::refusal(pod, pool, Some(claim)) {
        Some(why) if is_retired() => Ok(Some(format!("it {why}. Change the Pod's scheduling constraints. {}", successor::offer()))),
        Some(why) => Ok(Some(format!("it {why}. Change the Pod's scheduling constraints, or move it to another NodePool"))),
        // `hold` reports Pods that exceed a limit, and volumes that can't be read.
        None if context.view.pods_of_claim(claim)?.excess().is_some() => Ok(None),
        None => context.view.or_default_if_failed(volumes::describe_unattachable_volume(context, pool, (claim, node), pod)),
    }
}

/// Converts cluster data that failed to load, or exceeds a size limit, into a hold for the node. Returns `Err` if the
/// data can still be read.
pub(super) fn hold_for_unreadable_fact(context: &PoolContext<'_>, claim: &NodeClaim, missing: Missing) -> Result<Blocker, Missing> {
    let (need, unread) = context.view.unread(missing)?;
    let kind = match unread {
        Unread::OverLimit(_) | Unread::Forbidden(_) => BlockerKind::OverLimit,
        Unread::Failed(_) | Unread::Postponed(_) => BlockerKind::Unreadable,
    };
    Ok(unchecked_node_hold(context, claim, kind, &format!("{need}: {unread}")))
}

/// Returns a hold, with a remedy, if `do-not-disrupt`, a PDB or a local volume blocks the eviction of one of the node's
/// Pods.
fn eviction_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let Blocking { held, obstacle } = match blocking_pods(context, claim)? {
        Ok(blocking) => blocking,
        Err(excess) => return Ok(Some(unchecked_node_hold(context, claim, BlockerKind::OverLimit, &excess))),
    };
    let Some(first) = held.first() else { return Ok(None) };
    let until = spared_until(context, claim, &held);
    let working = held.iter().find(|held| until.is_some() && held.would_lose_work(context.now));
    let ownerless = held.iter().find(|held| held.would_be_lost(claim.spec.grace(), context.now));
    let (kind, deciding) = match (held.iter().find(|held| held.would_lose_data()), ownerless) {
        (Some(with_data), _) => (BlockerKind::LocalVolume, with_data),
        (None, Some(ownerless)) => (BlockerKind::NoOwner, ownerless),
        _ if working.is_some() || held.iter().all(HeldPod::ends_by_itself) => (BlockerKind::Work, working.unwrap_or(first)),
        _ => (BlockerKind::Protection, first),
    };
    let pod = pod_name(deciding.pod);
    let mut detail = eviction::describe(&held);
    detail.extend((kind == BlockerKind::NoOwner).then(|| format!(". Nothing would recreate Pod {pod}, because it has no owner")));
    detail.extend(context.view.or_default_if_failed(unready_replica(context, &held))?.map(|unready| format!(". {unready}")));
    let until = until.filter(|_| kind == BlockerKind::Work);
    let remedy = obstacle.or_else(|| remedy::for_held_pods(context, claim, &held, until.is_some()));
    Ok(Some(Blocker { until, remedy, pod: Some(pod), ..Blocker::new(kind, detail) }))
}

/// Returns until when a drain would be forced before the node's deadline, and so kill Jobs that expiration lets finish. It is
/// `None` if that time has passed, if no drain is forced, or if no Pod would lose work.
fn spared_until(context: &PoolContext<'_>, claim: &NodeClaim, held: &[HeldPod<'_>]) -> Option<Time> {
    let until = later(claim.deadline()?, -claim.spec.grace()?);
    (context.now < until && held.iter().any(|held| held.would_lose_work(context.now))).then_some(until)
}

/// Returns an unready Pod that has used up the PDB of a Ready one. `ready_replicas` reads the same Pods, unless it is off.
fn unready_replica<'a>(context: &PoolContext<'a>, held: &[HeldPod<'_>]) -> Result<Option<&'a Unready>, Missing> {
    if context.settings().settle_timeout.is_zero() {
        return Ok(None);
    }
    let awaits_replica = |held: &&HeldPod<'_>| is_serving(held.pod) && held.holds.iter().any(|hold| hold.cause == Cause::BudgetUsedUp);
    let Some(workload) = held.iter().filter(awaits_replica).find_map(|held| Workload::of(held.pod)) else { return Ok(None) };
    Ok(context.view.pods_of(&workload)?.unready.iter().min())
}

/// The Pods that would block a node's drain.
pub(super) struct Blocking<'a> {
    pub held: Vec<HeldPod<'a>>,
    /// Why one of them blocks it although it has opted in to eviction.
    obstacle: Option<String>,
}

/// Returns the Pods that would block the node's drain, or the size limit that its Pods or PDBs exceed.
pub(super) fn blocking_pods<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Result<Blocking<'a>, String>, Missing> {
    let not_evicted = rollouts::not_evicted(context, claim)?;
    let (pods, all) = (context.view.pods_of_claim(claim)?, &context.view.facts.budgets);
    if let Some(excess) = pods.excess() {
        return Ok(Err(excess.into()));
    }
    let volumes = Missing::all(pods.iter().map(|pod| Ok((pod, volumes::describe_local_volume(context, pod)?))));
    let ((), volumes) = Missing::both(context.view.budgets_of(pods), volumes)?;
    if let Some(excess) = limits::exceeded_by_pdbs(pods, all) {
        return Ok(Err(excess));
    }
    let others = volumes.into_iter().filter(|(pod, _)| !is_own(context, pod));
    let evicted = others.filter(|(pod, _)| !not_evicted.iter().any(|other| std::ptr::eq(*other, *pod)));
    let mut held = eviction::holding_within(evicted, all, context.drain_period(claim));
    // Other rotations use up PDBs during a wait for Jobs. That must not end the wait, as a protected service would.
    if claim.metadata.annotation(keys::AWAITING_JOBS).is_some() && held.iter().any(HeldPod::ends_by_itself) {
        held.retain(|held| held.ends_by_itself() || held.holds.iter().any(|hold| hold.cause != Cause::BudgetUsedUp));
    }
    let obstacle = waiver::apply(context, &mut held)?;
    Ok(Ok(Blocking { held, obstacle }))
}

/// Whether the Pod is a placeholder or runs a pass. Neither holds a node, even with `do-not-disrupt`: a rotation deletes
/// its placeholder, and a pass ends within three minutes.
pub(crate) fn is_own(context: &PoolContext<'_>, pod: &Pod) -> bool {
    let namespace = &context.config.placeholder.namespace;
    is_placeholder(pod, namespace) || is_pass(pod, namespace)
}

/// Builds the hold and the `NodeUnjudged` Event for a node whose Pods or PDBs can't be checked.
fn unchecked_node_hold(context: &PoolContext<'_>, claim: &NodeClaim, kind: BlockerKind, why: &str) -> Blocker {
    let name = &claim.metadata.name;
    let message = format!("{NODE_OF_CLAIM} {name} is skipped, because noderotation can't check whether it is safe to drain: {why}.");
    Blocker::new(kind, why).with_event(context.notice(Reason::NodeUnjudged, message).on(name))
}

/// Whether the node is held only by PDBs that will allow a disruption once their Pods are healthy again.
pub(crate) fn is_held_only_by_recovering_pdbs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    let pods = context.view.pods_on(claim.node().unwrap_or_default()).unwrap_or_default();
    let can_allow = |budget: &PodDisruptionBudget| {
        budget.status.as_ref().is_some_and(|status| status.expected_pods > status.desired_healthy)
            || awaits_a_successor(budget, context.now)
    };
    let volumes = pods.iter().map(|pod| (pod, volumes::describe_local_volume(context, pod).unwrap_or_default()));
    let other_holds = || eviction::holding_within(volumes, &Default::default(), context.drain_period(claim));
    matches!(hold.kind, BlockerKind::Work | BlockerKind::Protection | BlockerKind::NoOwner)
        && pdbs_of(context, claim).all(can_allow)
        && other_holds().is_empty()
}

/// Whether the node is held only because recently moved Pods exhaust its PDBs. That applies for five minutes after any
/// disruption, and up to `readyTimeout` while rotations in any NodePool are moving Pods.
pub(crate) fn is_held_by_moved_pods(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    if !is_held_only_by_recovering_pdbs(context, claim, hold) {
        return false;
    }
    let longest = pdbs_of(context, claim).filter_map(exhausted_at).min().map(|since| context.now - since);
    let is_rotation_moving_pods = || context.view.pools.values().any(|pool| has_moved_pods(context, pool));
    longest.is_none_or(|longest| longest <= context.settings().ready_timeout)
        && (longest.is_some_and(|longest| longest < STARTING) || is_rotation_moving_pods())
}

/// Whether a rotation is moving Pods in this NodePool, or has finished within the last five minutes.
fn has_moved_pods(context: &PoolContext<'_>, pool: &NodePool) -> bool {
    let pool = &pool.metadata;
    let just_now = later(context.now, -STARTING)..=context.horizon();
    let has_drain_begun = |name: &String| context.view.has_drain_begun(name);
    let stored = &context.records.pools[pool.name.as_str()];
    stored.anchors.iter().any(|anchor| anchor.state.is_some())
        || pool.stamp(keys::LAST_ROTATION_AT).time().is_some_and(|at| just_now.contains(&at))
        || stored.slow_drains.claims.keys().any(has_drain_begun)
}

/// Returns the PDBs that select the node's Pods. The Pods and PDBs must have been read already.
fn pdbs_of<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> impl Iterator<Item = &'a PodDisruptionBudget> {
    let view = context.view;
    let pods = view.pods_on(claim.node().unwrap_or_default()).unwrap_or_default();
    pods.iter().flat_map(|pod| in_namespace_of(pod, &view.facts.budgets).selecting(pod))
}
