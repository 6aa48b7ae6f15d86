//! Holds by the Pods of a node: their protection, their PodDisruptionBudgets and their volumes.

use chrono::TimeDelta;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use super::{blocker::Blocker, remedy, table::BlockerCode, volumes, waiver};
use crate::{
    api::{
        events::Reason,
        karpenter::{NodeClaim, NodePool},
        keys,
        time::{Time, from_api, later},
    },
    pods::{budgets::beside, eviction, fit, is_placeholder, limits, pod_name, template},
    rotation::{context::PoolContext, notice::NODE_OF_CLAIM, rollouts},
    view::{Missing, Unread},
};

/// Moved Pods may still be starting for this long after their drain.
const STARTING: TimeDelta = TimeDelta::minutes(5);

/// The one that drains the node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Drainer {
    /// It knows nothing of `noderotation.io/move`.
    Karpenter,
    Pass,
}

pub fn hold(context: &PoolContext<'_>, claim: &NodeClaim, drainer: Drainer) -> Result<Option<Blocker>, Missing> {
    judge(context, claim, drainer).or_else(|missing| unread(context, claim, missing).map(Some))
}

/// Whether only a pass can drain the node, because a Pod has waived its hold.
pub fn needs_waiver(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    let pods = context.view.or_default(context.view.pods_of_claim(claim))?;
    Ok(pods.iter().any(eviction::has_opted_in) && hold(context, claim, Drainer::Karpenter)?.is_some())
}

/// A Pod that no new node of the pool could take.
pub fn irreplaceable(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let (name, node) = (&claim.metadata.name, claim.node().unwrap_or_default());
    let (Some(node), pods) = Missing::both(context.view.node(node), context.view.pods_on(node))? else { return Ok(None) };
    let moving = fit::moving(pods, claim, node).into_iter();
    let refused = moving.filter_map(|pod| template::refusal(pod, context.pool, Some(claim)).map(|why| (pod_name(pod), why))).min();
    Ok(refused.map(|(pod, why)| {
        let message = format!(
            "NodeClaim {name} is skipped, because Pod {pod} can't be scheduled on any new node of the NodePool: it {why}. Change the \
             Pod's scheduling constraints, or move it to another NodePool."
        );
        Blocker::of_event(BlockerCode::FitsNoNewNode, context.notice(Reason::PodFitsNoNewNode, message).on(name))
    }))
}

/// The hold of a node with a fact that will not come.
pub(super) fn unread(context: &PoolContext<'_>, claim: &NodeClaim, missing: Missing) -> Result<Blocker, Missing> {
    let (need, unread) = context.view.unread(missing)?;
    let code = match unread {
        Unread::OverLimit(_) => BlockerCode::OverLimit,
        Unread::Failed(_) => BlockerCode::Unreadable,
    };
    Ok(unjudged(context, claim, code, &format!("{need}: {unread}")))
}

fn judge(context: &PoolContext<'_>, claim: &NodeClaim, drainer: Drainer) -> Result<Option<Blocker>, Missing> {
    let not_evicted = match drainer {
        Drainer::Karpenter => Vec::new(),
        Drainer::Pass => rollouts::not_evicted(context, claim)?,
    };
    let (pods, all) = (context.view.pods_of_claim(claim)?, &context.view.facts.budgets);
    let over_limit = |why: &str| Ok(Some(unjudged(context, claim, BlockerCode::OverLimit, why)));
    if let Some(why) = pods.excess() {
        return over_limit(why);
    }
    let volumes = Missing::all(pods.iter().map(|pod| Ok((pod, volumes::local(context, pod)?))));
    let ((), volumes) = Missing::both(context.view.budgets_of(pods), volumes)?;
    if let Some(why) = limits::of_budgets(pods, all) {
        return over_limit(&why);
    }
    // A placeholder is protected, too, but its rotation removes it.
    let others = volumes.into_iter().filter(|(pod, _)| !is_placeholder(pod, &context.config.placeholder.namespace));
    let evicted = others.filter(|(pod, _)| !not_evicted.iter().any(|other| std::ptr::eq(*other, *pod)));
    let mut held = eviction::holding(evicted, all, context.now);
    let obstacle = if drainer == Drainer::Pass { waiver::apply(context, &mut held)? } else { None };
    if held.is_empty() {
        return Ok(None);
    }
    let code = if held.iter().all(eviction::HeldPod::ends_by_itself) { BlockerCode::Work } else { BlockerCode::Protection };
    Ok(Some(Blocker { remedy: obstacle.or_else(|| remedy::of(context, claim, &held)), ..Blocker::new(code, eviction::describe(&held)) }))
}

fn unjudged(context: &PoolContext<'_>, claim: &NodeClaim, code: BlockerCode, why: &str) -> Blocker {
    let name = &claim.metadata.name;
    let message = format!("{NODE_OF_CLAIM} {name} is skipped, because noderotation can't check whether it is safe to drain: {why}.");
    Blocker::new(code, why).with_event(context.notice(Reason::NodeUnjudged, message).on(name))
}

/// Whether only PodDisruptionBudgets hold a node, which allow a disruption as soon as their Pods are healthy again.
pub fn is_passing(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    let pods = context.view.pods_on(claim.node().unwrap_or_default()).unwrap_or_default();
    let can_allow = |budget: &PodDisruptionBudget| {
        budget.status.as_ref().is_some_and(|status| status.expected_pods > status.desired_healthy) || awaits_a_successor(context, budget)
    };
    let volumes = pods.iter().map(|pod| (pod, volumes::local(context, pod).unwrap_or_default()));
    let other_holds = || eviction::holding(volumes, &Default::default(), context.now);
    matches!(hold.code, BlockerCode::Work | BlockerCode::Protection)
        && budgets_of(context, claim).all(can_allow)
        && other_holds().is_empty()
}

/// With `minAvailable`, Kubernetes expects only the Pods that exist, so one less between an evicted Pod and its successor.
/// Such a budget has allowed a disruption until just now.
fn awaits_a_successor(context: &PoolContext<'_>, budget: &PodDisruptionBudget) -> bool {
    let Some((created, used_up)) = budget.metadata.creation_timestamp.as_ref().map(from_api).zip(used_up_at(budget)) else { return false };
    let counts_pods = budget.spec.as_ref().is_some_and(|spec| spec.min_available.is_some());
    counts_pods && used_up - created > STARTING && context.now - used_up < STARTING
}

fn used_up_at(budget: &PodDisruptionBudget) -> Option<Time> {
    let mut conditions = budget.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let used_up = conditions.find(|condition| condition.type_ == "DisruptionAllowed" && condition.status == "False");
    used_up.map(|condition| from_api(&condition.last_transition_time))
}

/// Whether moved Pods use up those budgets for a moment: anybody's that may still be starting, or those of our own drains,
/// in any pool.
pub fn is_by_moved_pods(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    if !is_passing(context, claim, hold) {
        return false;
    }
    let longest = budgets_of(context, claim).filter_map(used_up_at).min().map(|since| context.now - since);
    let is_ours = || context.view.pools.values().any(|pool| has_moved_pods(context, pool));
    longest.is_none_or(|longest| longest <= context.settings().ready_timeout)
        && (longest.is_some_and(|longest| longest < STARTING) || is_ours())
}

/// Whether a node of the pool drains for a rotation, or has just done so.
fn has_moved_pods(context: &PoolContext<'_>, pool: &NodePool) -> bool {
    let pool = &pool.metadata;
    let just_now = later(context.now, -STARTING)..=context.horizon();
    let is_going = |name: &String| context.view.has_drain_begun(name);
    let stored = &context.records.pools[pool.name.as_str()];
    stored.anchors.iter().any(|anchor| anchor.state.is_some())
        || pool.stamp(keys::LAST_ROTATION_AT).time().is_some_and(|at| just_now.contains(&at))
        || stored.marks.claims.keys().any(is_going)
}

/// The budgets of the Pods on a judged node.
fn budgets_of<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> impl Iterator<Item = &'a PodDisruptionBudget> {
    let view = context.view;
    let pods = view.pods_on(claim.node().unwrap_or_default()).unwrap_or_default();
    pods.iter().flat_map(|pod| beside(pod, &view.facts.budgets).selecting(pod))
}
