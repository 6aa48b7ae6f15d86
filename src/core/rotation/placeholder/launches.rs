//! Tracks the nodes that Karpenter launches for a placeholder. Karpenter keeps launching until the Pod is scheduled,
//! and only removes the other nodes if the NodePool consolidates.
//!
//! After the first node that is too small, the placeholder grows to a whole node, and a second one fails the attempt. The
//! first goes unnoticed if consolidation removes it before a pass sees it.

use chrono::TimeDelta;

use super::{other_rotations, phase::attempt_start, ready};
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        pod::Pod,
        quantity::Resources,
        time::{Time, later},
    },
    effect::{ClaimWrite, Effect},
    pods::{
        is_daemonset, is_pass, is_placeholder,
        requests::{daemonset_requests, effective_requests},
        template,
    },
    rotation::{
        context::PoolContext,
        step::{OnLanded, Planned},
        surge::{
            pod::{may_fit, placeholder_of},
            size,
        },
    },
    view::{Missing, NO_NODE},
};

/// The number of empty new nodes at which an attempt fails if the placeholder is still not scheduled. An agent that
/// removes an unlisted taint has until then.
const MOST: usize = 4;

/// The reason why further launches for a placeholder are useless.
pub(super) enum UselessLaunches {
    /// This Node has no room for the placeholder, although Karpenter planned it for that.
    TooSmall(String),
    /// This many new nodes are empty, and the placeholder was scheduled on none.
    TooMany(usize),
}

/// Returns the NodeClaims that were launched for any placeholder after `time`, and that no other rotation uses.
fn unassigned_claims<'a>(context: &PoolContext<'a>, claim: &NodeClaim, time: Time) -> impl Iterator<Item = &'a NodeClaim> {
    let claims = context.destination.claims.iter().copied();
    let new = claims
        .filter(move |new_claim| new_claim.is_for_placeholder() && ready::came_after(new_claim, time) && !new_claim.metadata.is_deleting());
    new.filter(|new_claim| new_claim.node().is_none_or(|node| other_rotations::using_node(context, claim, node).is_none()))
}

/// Returns the NodeClaims that may have been launched after `time` for this rotation's placeholder, and that no other
/// rotation uses.
pub(super) fn launched_after<'a>(context: &PoolContext<'a>, claim: &NodeClaim, time: Time) -> impl Iterator<Item = &'a NodeClaim> {
    let placeholder = placeholder_of(context.view, &claim.metadata.name).filter(|_| context.shares_launches());
    unassigned_claims(context, claim, time).filter(move |new_claim| placeholder.is_none_or(|placeholder| may_fit(new_claim, placeholder)))
}

/// Returns the time after which a node launched for a placeholder counts as new to this attempt. With several placeholders it
/// is earlier than the attempt, which may get an older attempt's node or delete those that others left.
fn new_since(context: &PoolContext<'_>, claim: &NodeClaim) -> Time {
    let started = attempt_start(context.now, &claim.metadata);
    if context.shares_launches() { later(started, -context.settings().ready_timeout) } else { started }
}

/// Returns whether `new_claim` was launched during the attempt to replace `claim`, and no other rotation uses it.
pub(super) fn is_new(context: &PoolContext<'_>, claim: &NodeClaim, new_claim: &NodeClaim) -> bool {
    let since = if new_claim.is_for_placeholder() { new_since(context, claim) } else { attempt_start(context.now, &claim.metadata) };
    ready::came_after(new_claim, since) && new_claim.node().is_none_or(|node| other_rotations::using_node(context, claim, node).is_none())
}

/// Returns whether a further node can be expected: no attempt has met a shortage, and the limits have room.
pub(super) fn is_possible(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    claim.metadata.annotation(keys::SHORTAGE).is_none() && is_within_limits(context, claim)
}

/// Returns whether the limits have room for a further node like this one.
pub(super) fn is_within_limits(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    context.destination.spare_in(&size::pools_for(context, claim)).holds(claim)
}

/// Returns whether a node is still starting, or became initialized so recently that the scheduler may not have seen it.
pub(super) fn is_on_its_way(context: &PoolContext<'_>, new_claim: &NodeClaim) -> bool {
    match new_claim.condition("Initialized") {
        Some(initialized) => initialized.last_transition_time.is_some_and(|since| context.now - since < TimeDelta::seconds(30)),
        None => new_claim.is("Launched"),
    }
}

/// Returns why further launches for this unscheduled placeholder are useless; `None` if they may still succeed.
pub(super) fn find_useless(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<Option<UselessLaunches>, Missing> {
    let created = placeholder.metadata.creation_timestamp.unwrap_or(context.now);
    let empty = empty_since(context, claim, created)?;
    Ok(match first_too_small(context, &empty, placeholder)? {
        Some(node) => Some(UselessLaunches::TooSmall(node)),
        None => (empty.len() >= MOST).then_some(UselessLaunches::TooMany(empty.len())),
    })
}

/// Returns an empty Node of this attempt that has no room for this placeholder, which doesn't exist yet. Karpenter would
/// launch the same instance type again, because it doesn't count a DaemonSet that selects a label which nodes get later.
pub(super) fn find_too_small(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<Option<String>, Missing> {
    first_too_small(context, &empty_since(context, claim, attempt_start(context.now, &claim.metadata))?, placeholder)
}

/// Returns the initialized, empty NodeClaims that were launched for this rotation's placeholder after `time`.
fn empty_since<'a>(context: &PoolContext<'a>, claim: &NodeClaim, time: Time) -> Result<Vec<&'a NodeClaim>, Missing> {
    let is_for_another = |new_claim: &NodeClaim| is_on_its_way(context, new_claim) && other_rotations::may_await(context, claim, new_claim);
    let initialized = launched_after(context, claim, time).filter(|new_claim| new_claim.is("Initialized") && !is_for_another(new_claim));
    filter_claims(initialized, |new_claim| is_empty(context, claim, new_claim))
}

/// Returns the Node of the first of these NodeClaims that has no room for the placeholder.
fn first_too_small(context: &PoolContext<'_>, new: &[&NodeClaim], placeholder: &Pod) -> Result<Option<String>, Missing> {
    let too_small = filter_claims(new.iter().copied(), |new_claim| is_too_small(context, new_claim, placeholder))?;
    Ok(too_small.first().and_then(|new_claim| new_claim.node()).map(str::to_owned))
}

/// Returns the NodeClaims that were launched for this attempt and that nothing else needs. It returns none if the Pods
/// or Nodes that would show that can't be read.
pub(super) fn unused<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<&'a NodeClaim>, Missing> {
    // Karpenter may have planned the Pods of a disrupted node on them. Pods of a rotation's drain have a replacement
    // node, but may be scheduled on any Ready node.
    let of_neighbors = || context.neighbors().iter().flat_map(|pool| context.view.claims_of(pool));
    let leaving = || context.claims.iter().copied().chain(of_neighbors()).filter(|other| other.is_leaving());
    let has_host = |other: &NodeClaim| context.anchors.iter().any(|its| its.claim == other.metadata.name && its.surge_path.is_some());
    if !leaving().all(has_host) {
        return Ok(Vec::new());
    }
    let is_draining = leaving().next().is_some();
    let is_wanted =
        |new_claim: &NodeClaim| (is_draining && new_claim.is("Initialized")) || other_rotations::may_await(context, claim, new_claim);
    filter_claims(unassigned_claims(context, claim, new_since(context, claim)).filter(|new_claim| !is_wanted(new_claim)), |new_claim| {
        if !new_claim.is("Initialized") && may_be_awaited(context)? {
            return Ok(false);
        }
        if new_claim.node().is_some() { is_empty(context, claim, new_claim) } else { Ok(!may_have_joined(context, new_claim)?) }
    })
    .or_else(|missing| context.view.failure(missing).map(|_| Vec::new()))
}

/// Returns whether a Node that no NodeClaim names yet may belong to this one. It can already run Pods.
fn may_have_joined(context: &PoolContext<'_>, new_claim: &NodeClaim) -> Result<bool, Missing> {
    let nodes = context.view.nodes_of_pool(new_claim.pool().unwrap_or_default())?.values().map(|node| &node.metadata);
    let mut unnamed = nodes.filter(|node| !context.records.nodes.contains_key(&node.name));
    Ok(unnamed.any(|node| node.creation_timestamp >= new_claim.metadata.creation_timestamp))
}

/// Returns whether both NodeClaims have the same instance type.
pub(super) fn is_of_same_type(one: &NodeClaim, other: &NodeClaim) -> bool {
    let kind = one.metadata.label(keys::INSTANCE_TYPE_LABEL);
    kind.is_some() && kind == other.metadata.label(keys::INSTANCE_TYPE_LABEL)
}

/// Returns the write that deletes `new_claim`, an unused NodeClaim that was launched for the rotation of `claim`.
pub(super) fn delete_unused(context: &PoolContext<'_>, claim: &NodeClaim, new_claim: &NodeClaim) -> Planned {
    let write = ClaimWrite::Reap { uid: new_claim.metadata.uid.clone(), had_node: new_claim.node().is_some() };
    let reap = Effect::Claim(new_claim.metadata.name.clone(), write);
    let log =
        format!("deleted the unused NodeClaim {}, which was launched for the rotation of {}", new_claim.metadata.name, claim.metadata.name);
    context.dispensable(reap).gone_is_fine().on_landed(OnLanded::Log(log))
}

/// Returns whether `new_claim` was launched for the attempt to replace `claim`, and its Node runs only that rotation's
/// placeholder, passes, and DaemonSet, mirror or completed Pods.
pub(super) fn is_empty(context: &PoolContext<'_>, claim: &NodeClaim, new_claim: &NodeClaim) -> Result<bool, Missing> {
    let Some(node) = new_claim.node() else { return Ok(false) };
    Ok(ready::reapable(
        new_claim,
        new_since(context, claim),
        &claim.metadata.name,
        context.view.pods_on(node)?,
        &context.config.placeholder.namespace,
    ))
}

/// Returns whether another Pod may be waiting for a node of the destination. A disruption in any NodePool waits for all
/// nodes of its plan.
fn may_be_awaited(context: &PoolContext<'_>) -> Result<bool, Missing> {
    if context.view.claims.values().any(|other| other.is_leaving() && !other.metadata.is_deleting()) {
        return Ok(true);
    }
    let namespace = &context.config.placeholder.namespace;
    let is_work = |pod: &&Pod| !is_daemonset(pod) && !is_placeholder(pod, namespace) && !is_pass(pod, namespace);
    let is_accepted = |pod: &Pod| context.destination.pools.iter().any(|pool| template::refusal(pod, pool, None).is_none());
    Ok(context.view.pods_on(NO_NODE)?.iter().filter(is_work).any(is_accepted))
}

/// Returns whether a new node has too little CPU or memory for the placeholder in addition to its DaemonSets.
fn is_too_small(context: &PoolContext<'_>, new_claim: &NodeClaim, placeholder: &Pod) -> Result<bool, Missing> {
    let name = new_claim.node().unwrap_or_default();
    let (node, pods) = Missing::both(context.view.node(name), context.view.pods_on(name))?;
    let lacks_room = || {
        let allocatable = Resources::from_raw(&node?.status.allocatable).ok()?;
        let mut needed = effective_requests(placeholder).ok()?;
        needed.add(&daemonset_requests(pods).ok()?);
        Some(["cpu", "memory"].into_iter().any(|resource| allocatable.0.get(resource).is_some_and(|room| needed.get(resource) > *room)))
    };
    Ok(lacks_room().unwrap_or_default())
}

/// Returns the NodeClaims for which `holds` is true. If it lacks data for several, all of that is requested together.
fn filter_claims<'a>(
    claims: impl Iterator<Item = &'a NodeClaim>,
    holds: impl Fn(&NodeClaim) -> Result<bool, Missing>,
) -> Result<Vec<&'a NodeClaim>, Missing> {
    Ok(Missing::all(claims.map(|claim| Ok(holds(claim)?.then_some(claim))))?.into_iter().flatten().collect())
}
