//! Keeps the placeholder off an existing node that ignores the placement preferences of the moving Pods.
//!
//! The scheduler binds the placeholder to any node with room before Karpenter sees it. A placeholder as large as a
//! whole node finds no such room, so Karpenter launches a node for it.

use super::launches;
use crate::{
    api::karpenter::NodeClaim,
    pods::fit,
    rotation::{
        blockers::{overrides, table::Urgency},
        context::PoolContext,
        surge::affinity,
    },
    view::Missing,
};

/// Returns why this existing node should not be the replacement: it lacks a label that a moving Pod prefers. A node
/// that Karpenter launched for the placeholder is accepted, because Karpenter dropped the preference for lack of
/// capacity.
pub fn reason_to_reject_host(context: &PoolContext<'_>, claim: &NodeClaim, host_name: &str) -> Result<Option<String>, Missing> {
    if !launches::is_possible(context, claim) || context.claim_on(host_name).is_none_or(|host| launches::is_new(context, claim, host)) {
        return Ok(None);
    }
    let Some(old_name) = claim.node() else { return Ok(None) };
    let nodes = Missing::both(context.view.node(old_name), context.view.node(host_name));
    let ((Some(old), Some(host)), pods) = Missing::both(nodes, context.view.pods_on(old_name))? else { return Ok(None) };
    let Some(label) = affinity::unmet_preference(context.pool, claim, old, &fit::moving(pods, claim, old), host) else { return Ok(None) };
    let is_out_of_time =
        overrides::has_urgency(context, claim, Urgency::Backlog)? || overrides::has_urgency(context, claim, Urgency::LastAttempt)?;
    Ok((!is_out_of_time)
        .then(|| format!("Node {host_name} lacks the label {label}, which a Pod's preferred affinity or topology spread uses")))
}
