//! Makes drains take turns if their Pods differ in size. The scheduler spreads small Pods over all nodes with room, so
//! a Pod larger than half a node would lose the room launched for it, and wait for another node.

use super::phase::Rotation;
use crate::{
    api::{
        karpenter::NodeClaim,
        pod::Pod,
        quantity::Resources,
        time::{Time, later},
    },
    pods::{
        eviction::is_waited_for,
        is_placeholder, pod_name,
        requests::{effective_requests, moves},
        start_time, template, will_be_recreated,
        workload::Workload,
    },
    rotation::{context::PoolContext, destination::accepts, surge::pod::placeholder_of},
    view::Missing,
};

/// The number of passes before its timeout that an attempt reserves for its drain. An older rotation may use one of
/// them.
const LAST_PASSES: i32 = 3;

/// The Pods of a node that have no successor yet.
struct Unplaced<'a> {
    claim: &'a NodeClaim,
    /// The Pods that request more than half of any resource of the node.
    large: Vec<&'a Pod>,
    small: Vec<&'a Pod>,
}

/// Returns why this node's Pods must wait for a drain in any NodePool, so that all keep their room; `None` if they
/// needn't.
pub(super) fn reason_to_wait(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<Option<String>, Missing> {
    if context.settings().settle_timeout.is_zero() || !has_time(context, rotation) {
        return Ok(None);
    }
    match reason_for_drain(context, rotation.claim) {
        Ok(reason) => Ok(reason),
        Err(missing) => Ok(Some(format!("its drain waits for a read that has failed: {}", context.view.failure(missing)?))),
    }
}

/// Returns the old NodeClaims of the other rotations, in all NodePools.
fn others<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> impl Iterator<Item = &'a NodeClaim> {
    let names = context.records.anchored().filter(|name| *name != claim.metadata.name);
    names.filter_map(|name| Some(&**context.view.claims.get(name)?))
}

/// Returns why this drain must wait for another, so that a large Pod of either keeps its room.
fn reason_for_drain(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<String>, Missing> {
    let others = others(context, claim).filter(|other| competes_for_room(context, other));
    let (own, others) = Missing::both(unplaced(context, claim), Missing::all(others.map(|other| unplaced(context, other))))?;
    Ok(others.iter().find_map(|other| {
        let large = pod_name(large_pod_to_wait_for(context, &own, other)?);
        Some(format!(
            "its drain waits for the drain of NodeClaim {}, so that Pod {large} still fits on its replacement node",
            other.claim.metadata.name
        ))
    }))
}

/// Returns whether this rotation's drain has begun recently, or could begin in this pass. NodePools decide from the same
/// View, so none sees the drain that another begins. One NodePool begins only one drain in a pass.
fn competes_for_room(context: &PoolContext<'_>, other: &NodeClaim) -> bool {
    if let Some(deleted) = other.metadata.deletion_timestamp {
        return is_recent(context, deleted);
    }
    other.pool() != Some(context.name()) && placeholder_start(context, other).is_some_and(|since| is_recent(context, since))
}

/// Returns the large Pod for whose sake `own` waits for `other`. If neither drain has begun, the node with the large Pod
/// goes first, and the name decides if both have one.
fn large_pod_to_wait_for<'a>(context: &PoolContext<'_>, own: &Unplaced<'a>, other: &Unplaced<'a>) -> Option<&'a Pod> {
    let (ours, theirs) = (large_pod_at_risk(context, own, other), large_pod_at_risk(context, other, own));
    if other.claim.metadata.is_deleting() {
        return theirs.or(ours);
    }
    if ours.is_some() && own.claim.metadata.name < other.claim.metadata.name {
        return None;
    }
    theirs
}

/// Returns whether this drain can keep waiting without causing a rollback or an expiration.
fn has_time(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> bool {
    let end = rotation.claim.deadline().into_iter().fold(rotation.times_out_at, Time::min);
    let running = placeholder_start(context, rotation.claim);
    later(context.now, context.config.cadence * LAST_PASSES) < end && running.is_none_or(|since| is_recent(context, since))
}

/// Returns when a kubelet accepted this NodeClaim's placeholder.
fn placeholder_start(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Time> {
    start_time(placeholder_of(context.view, &claim.metadata.name)?)
}

/// Returns whether less than twice the drain estimate has passed since that time.
fn is_recent(context: &PoolContext<'_>, since: Time) -> bool {
    context.now - since < context.derivation.drain_estimate * 2
}

/// Returns the node's Pods that still need room elsewhere, split into those larger than half the node and the rest.
fn unplaced<'a>(context: &PoolContext<'a>, claim: &'a NodeClaim) -> Result<Unplaced<'a>, Missing> {
    let pods = context.view.within_limits(context.view.pods_of_claim(claim))?.unwrap_or_default().iter();
    let evicted = pods.filter(|pod| is_waited_for(pod, context.now) && !is_placeholder(pod, &context.config.placeholder.namespace));
    // A StatefulSet creates the next Pod only when the old one is gone.
    let lacks_successor = |pod: &Pod| !pod.metadata.is_deleting() || Workload::of(pod).is_some_and(|of| of.kind() == "StatefulSet");
    let room = Resources::from_raw(&claim.status.allocatable).unwrap_or_default();
    let is_large = |pod: &&Pod| {
        let request = effective_requests(pod).unwrap_or_default();
        room.0.iter().any(|(resource, room)| request.get(resource) > room.saturating_sub(request.get(resource)))
    };
    let (large, small) = evicted.filter(|pod| moves(pod) && will_be_recreated(pod) && lacks_successor(pod)).partition(is_large);
    Ok(Unplaced { claim, large, small })
}

/// Returns a large Pod of `one` whose replacement node the small Pods of `other` could fill.
fn large_pod_at_risk<'a>(context: &PoolContext<'_>, one: &Unplaced<'a>, other: &Unplaced<'_>) -> Option<&'a Pod> {
    let large = one.large.iter().copied().min_by_key(|pod| pod_name(pod))?;
    let own = context.view.pools.get(one.claim.pool()?)?;
    let mut pools = context.view.destinations(own);
    pools.retain(|pool| pool.metadata.name == context.view.destination(own).metadata.name || accepts(pool, &one.large, one.claim));
    other.small.iter().any(|pod| pools.iter().any(|pool| template::refusal(pod, pool, None).is_none())).then_some(large)
}
