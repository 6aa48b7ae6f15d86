//! The nodes that Karpenter launches for a placeholder. It goes on until one takes the Pod, and removes the others only
//! if the pool consolidates.

use chrono::TimeDelta;

use super::{neighbours, ready, replacement::started};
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
        is_daemonset, is_placeholder,
        requests::{daemonset_requests, effective_requests},
        template,
    },
    rotation::{
        context::PoolContext,
        step::{OnLanded, Planned},
        surge::pod::placeholder_of,
    },
    view::{Missing, NO_NODE},
};

/// An attempt ends when so many nodes are there, and none has taken the placeholder. An agent that removes an unlisted
/// taint has that long.
const MOST: usize = 4;

pub enum InVain {
    /// This Node has no room for the placeholder, although Karpenter planned it for that.
    TooSmall(String),
    TooMany(usize),
}

/// The NodeClaims that came for placeholders after this time, and that no other rotation has.
fn untaken<'a>(context: &PoolContext<'a>, claim: &NodeClaim, time: Time) -> impl Iterator<Item = &'a NodeClaim> {
    let claims = context.claims.iter().copied();
    let new = claims.filter(move |came| came.is_for_placeholder() && ready::came_after(came, time) && !came.metadata.is_deleting());
    new.filter(|came| came.node().is_none_or(|node| neighbours::on(context, claim, node).is_none()))
}

/// Those of them that may have come for the placeholder of this rotation.
pub fn after<'a>(context: &PoolContext<'a>, claim: &NodeClaim, time: Time) -> impl Iterator<Item = &'a NodeClaim> {
    let placeholder = placeholder_of(context.view, &claim.metadata.name).filter(|_| context.has_several());
    untaken(context, claim, time).filter(move |came| placeholder.is_none_or(|placeholder| neighbours::suits(came, placeholder)))
}

/// Nodes that came for placeholders after this time are new to the attempt. Among several, it may get the node of an
/// older one, and removes those that others had to leave.
fn since(context: &PoolContext<'_>, claim: &NodeClaim) -> Time {
    let started = started(context.now, &claim.metadata);
    if context.has_several() { later(started, -context.settings().ready_timeout) } else { started }
}

/// Whether a node is new to the attempt, and no other rotation has it.
pub fn is_new(context: &PoolContext<'_>, claim: &NodeClaim, came: &NodeClaim) -> bool {
    let since = if came.is_for_placeholder() { since(context, claim) } else { started(context.now, &claim.metadata) };
    ready::came_after(came, since) && came.node().is_none_or(|node| neighbours::on(context, claim, node).is_none())
}

/// Whether a node is starting, or the scheduler may not have seen it yet.
pub fn is_on_its_way(context: &PoolContext<'_>, came: &NodeClaim) -> bool {
    match came.condition("Initialized") {
        Some(initialized) => initialized.last_transition_time.is_some_and(|since| context.now - since < TimeDelta::seconds(30)),
        None => came.is("Launched"),
    }
}

/// The reason why further launches for this unbound placeholder are of no use.
pub fn in_vain(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<Option<InVain>, Missing> {
    let created = placeholder.metadata.creation_timestamp.unwrap_or(context.now);
    let is_for_another = |came: &NodeClaim| is_on_its_way(context, came) && neighbours::may_await(context, claim, came);
    let initialized = after(context, claim, created).filter(|came| came.is("Initialized") && !is_for_another(came));
    let empty = keep(initialized, |came| is_empty(context, claim, came))?;
    let too_small = keep(empty.iter().copied(), |came| is_too_small(context, came, placeholder))?;
    Ok(match too_small.first().and_then(|came| came.node()) {
        Some(node) => Some(InVain::TooSmall(node.into())),
        None => (empty.len() >= MOST).then_some(InVain::TooMany(empty.len())),
    })
}

/// The NodeClaims that came for this attempt, and serve nobody else. One that can't be judged stays.
pub fn unused<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<&'a NodeClaim>, Missing> {
    // The Pods of a leaving node may be planned on them. Those of our own drains have a host, but may go to any Ready node.
    let leaving = || context.claims.iter().filter(|other| other.is_leaving());
    let has_host = |other: &NodeClaim| context.anchors.iter().any(|its| its.claim == other.metadata.name && its.surge_path.is_some());
    if context.marks.prelaunched().next().is_some() || !leaving().all(|other| has_host(other)) {
        return Ok(Vec::new());
    }
    let is_draining = leaving().next().is_some();
    let is_wanted = |came: &NodeClaim| (is_draining && came.is("Initialized")) || neighbours::may_await(context, claim, came);
    keep(untaken(context, claim, since(context, claim)).filter(|came| !is_wanted(came)), |came| {
        let is_awaited = !came.is("Initialized") && may_be_awaited(context)?;
        Ok(!is_awaited && (came.node().is_none() || is_empty(context, claim, came)?))
    })
    .or_else(|missing| context.view.failure(missing).map(|_| Vec::new()))
}

pub fn is_of_same_type(one: &NodeClaim, other: &NodeClaim) -> bool {
    let kind = one.metadata.label(keys::INSTANCE_TYPE_LABEL);
    kind.is_some() && kind == other.metadata.label(keys::INSTANCE_TYPE_LABEL)
}

pub fn reap(context: &PoolContext<'_>, claim: &NodeClaim, came: &NodeClaim) -> Planned {
    let reap = Effect::Claim(came.metadata.name.clone(), ClaimWrite::Reap { uid: came.metadata.uid.clone() });
    let log =
        format!("deleted the unused NodeClaim {}, which was launched for the rotation of {}", came.metadata.name, claim.metadata.name);
    context.dispensable(reap).gone_is_fine().on_landed(OnLanded::Log(log))
}

/// Whether the Node of a new NodeClaim has no other Pods than its own and the placeholder.
pub fn is_empty(context: &PoolContext<'_>, claim: &NodeClaim, came: &NodeClaim) -> Result<bool, Missing> {
    let Some(node) = came.node() else { return Ok(false) };
    Ok(ready::reapable(
        came,
        since(context, claim),
        &claim.metadata.name,
        context.view.pods_on(node)?,
        &context.config.placeholder.namespace,
    ))
}

/// Whether another Pod may wait for a node of this pool. A disruption in any pool waits for all nodes of its plan.
fn may_be_awaited(context: &PoolContext<'_>) -> Result<bool, Missing> {
    if context.view.claims.values().any(|other| other.is_leaving() && !other.metadata.is_deleting()) {
        return Ok(true);
    }
    let is_work = |pod: &&Pod| !is_daemonset(pod) && !is_placeholder(pod, &context.config.placeholder.namespace);
    Ok(context.view.pods_on(NO_NODE)?.iter().filter(is_work).any(|pod| template::refusal(pod, context.pool, None).is_none()))
}

fn is_too_small(context: &PoolContext<'_>, came: &NodeClaim, placeholder: &Pod) -> Result<bool, Missing> {
    let name = came.node().unwrap_or_default();
    let (node, pods) = Missing::both(context.view.node(name), context.view.pods_on(name))?;
    let lacks_room = || {
        let allocatable = Resources::from_raw(&node?.status.allocatable).ok()?;
        let mut needed = effective_requests(placeholder).ok()?;
        needed.add(&daemonset_requests(pods).ok()?);
        Some(["cpu", "memory"].into_iter().any(|resource| allocatable.0.get(resource).is_some_and(|room| needed.get(resource) > *room)))
    };
    Ok(lacks_room().unwrap_or_default())
}

/// A filter that asks for the facts of all NodeClaims at once.
fn keep<'a>(
    claims: impl Iterator<Item = &'a NodeClaim>,
    holds: impl Fn(&NodeClaim) -> Result<bool, Missing>,
) -> Result<Vec<&'a NodeClaim>, Missing> {
    Ok(Missing::all(claims.map(|claim| Ok(holds(claim)?.then_some(claim))))?.into_iter().flatten().collect())
}
