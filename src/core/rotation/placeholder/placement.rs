//! Keeps the placeholder off an existing node from which the Pods would move again, that ignores their placement
//! preferences, or on which a drain would co-locate replicas that ran on different nodes.
//!
//! The scheduler binds the placeholder to any node with room before Karpenter sees it. A placeholder as large as a
//! whole node finds no such room, so Karpenter launches a node for it.

use super::{drifted, launches, phase::Rotation, ready};
use crate::{
    api::{karpenter::NodeClaim, pod::Pod, quantity::Resources},
    pods::fit,
    rotation::{
        blocker_table::Urgency,
        blockers::{colocation, overrides},
        context::PoolContext,
        notice::Notice,
        surge::affinity,
    },
    view::Missing,
};

/// Returns why the Pods should not move to this node, although it has room for the placeholder.
pub(super) fn objection(context: &PoolContext<'_>, rotation: &Rotation<'_>, host: &NodeClaim) -> Result<Option<String>, Missing> {
    let (claim, node) = (rotation.claim, host.node().unwrap_or_default());
    // A whole node only fits on one of its size that is nearly empty. Larger ones are accepted, or each would be cordoned in turn.
    let cpu = |claim: &NodeClaim| Resources::from_raw(&claim.status.allocatable).unwrap_or_default().get("cpu");
    if rotation.asks_for_whole_node() && (cpu(host) > cpu(claim) || !launches::is_possible(context, claim)) {
        return Ok(None);
    }
    // With a short lifetime, a node launched for this attempt may be due from its first second.
    let objection = if !ready::came_after(host, rotation.started) && context.is_host_due(host) {
        Some(format!("the placeholder's node {node} is also due for replacement"))
    } else if rotation.asks_for_whole_node() {
        // Drift and preferences are not worth a cordon.
        objection_of_spread(context, claim, node)?
    } else if drifted::older_host(context, rotation)?.is_some() {
        Some(format!("the placeholder's node {node} has drifted"))
    } else {
        objection_of_spread(context, claim, node)?.or(context.view.or_default_if_failed(objection_of_preferences(context, claim, node))?)
    };
    Ok(if objection.is_some() && has_pods_to_move(context, claim)? { objection } else { None })
}

/// Whether the old node runs a workload. Otherwise any host will do.
pub(super) fn has_pods_to_move(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    let is_disposable = |pod: &Pod| ready::is_disposable(pod, &claim.metadata.name, &context.config.placeholder.namespace);
    let is_empty = context.view.pods_of_claim(claim).map(|pods| pods.excess().is_none() && pods.iter().all(is_disposable));
    // A larger placeholder needs the Node, so it is read in the same round.
    Ok(!context.view.or_default_if_failed(is_empty).map_err(|missing| missing.and(context.view.node(claim.node().unwrap_or_default())))?)
}

/// Returns why this existing node should not be the replacement: it lacks a label that a moving Pod prefers. A node
/// that Karpenter launched for the placeholder is accepted, because Karpenter dropped the preference for lack of
/// capacity.
fn objection_of_preferences(context: &PoolContext<'_>, claim: &NodeClaim, host_name: &str) -> Result<Option<String>, Missing> {
    if !launches::is_possible(context, claim)
        || context.destination.claim_on(host_name).is_none_or(|host| launches::is_new(context, claim, host))
    {
        return Ok(None);
    }
    let Some(old_name) = claim.node() else { return Ok(None) };
    let nodes = Missing::both(context.view.node(old_name), context.view.node(host_name));
    let ((Some(old), Some(host)), pods) = Missing::both(nodes, context.view.pods_on(old_name))? else { return Ok(None) };
    let Some(label) = affinity::unmet_preference(context.destination.pool, claim, old, &fit::moving(pods, claim, old), host) else {
        return Ok(None);
    };
    let is_out_of_time =
        overrides::has_urgency(context, claim, Urgency::LastMoment)? || overrides::has_urgency(context, claim, Urgency::LastAttempt)?;
    Ok((!is_out_of_time)
        .then(|| format!("Node {host_name} lacks the label {label}, which a Pod's preferred affinity or topology spread uses")))
}

/// Returns why `host` should not be the replacement: it would run Pods that should stay apart, and another node can be
/// launched.
pub(super) fn objection_of_spread(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<String>, Missing> {
    let Some(colocation) = colocation::find(context, claim, host)? else { return Ok(None) };
    Ok((launches::is_possible(context, claim) && overrides::reason_for(context, claim, colocation.kind)?.is_none())
        .then_some(colocation.detail))
}

/// Returns the Event that a drain goes ahead although `host` will then run Pods that should stay apart.
pub(super) fn override_event(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<Notice>, Missing> {
    let Some(colocation) = colocation::find(context, claim, host)? else { return Ok(None) };
    Ok(Some(match overrides::reason_for(context, claim, colocation.kind)? {
        Some(urgency) => overrides::override_event(context, claim, &colocation, urgency),
        None => overrides::override_event_because(context, claim, &colocation, "no other node is available"),
    }))
}
