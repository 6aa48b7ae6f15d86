//! Keeps the placeholder off an existing node that ignores the placement preferences of the moving Pods, or on which a
//! drain would co-locate replicas that ran on different nodes.
//!
//! The scheduler binds the placeholder to any node with room before Karpenter sees it. A placeholder as large as a
//! whole node finds no such room, so Karpenter launches a node for it.

use super::launches;
use crate::{
    api::{karpenter::NodeClaim, quantity::Resources},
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

/// Returns why this existing node should not be the replacement: it lacks a label that a moving Pod prefers. A node
/// that Karpenter launched for the placeholder is accepted, because Karpenter dropped the preference for lack of
/// capacity.
pub(super) fn objection_of_preferences(context: &PoolContext<'_>, claim: &NodeClaim, host_name: &str) -> Result<Option<String>, Missing> {
    if !launches::is_possible(context, claim) || context.claim_on(host_name).is_none_or(|host| launches::is_new(context, claim, host)) {
        return Ok(None);
    }
    let Some(old_name) = claim.node() else { return Ok(None) };
    let nodes = Missing::both(context.view.node(old_name), context.view.node(host_name));
    let ((Some(old), Some(host)), pods) = Missing::both(nodes, context.view.pods_on(old_name))? else { return Ok(None) };
    let Some(label) = affinity::unmet_preference(context.pool, claim, old, &fit::moving(pods, claim, old), host) else { return Ok(None) };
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

/// The same for a whole-node placeholder on a node that is no larger than the old one. The room that it leaves for
/// DaemonSets can be enough for a small replica.
pub(super) fn objection_despite_whole_node(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<String>, Missing> {
    let cpu = |claim: &NodeClaim| Resources::from_raw(&claim.status.allocatable).unwrap_or_default().get("cpu");
    if context.claim_on(host).is_none_or(|host| cpu(host) > cpu(claim)) {
        return Ok(None);
    }
    objection_of_spread(context, claim, host)
}

/// Returns the Event that a drain goes ahead although `host` will then run Pods that should stay apart.
pub(super) fn override_event(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<Notice>, Missing> {
    let Some(colocation) = colocation::find(context, claim, host)? else { return Ok(None) };
    Ok(Some(match overrides::reason_for(context, claim, colocation.kind)? {
        Some(urgency) => overrides::override_event(context, claim, &colocation, urgency),
        None => overrides::override_event_because(context, claim, &colocation, "no other node is available"),
    }))
}
