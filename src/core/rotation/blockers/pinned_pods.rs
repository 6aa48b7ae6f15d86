//! Holds a node whose drain would strand a Pod that selects nodes by name. No replacement has such a name, so placeholders
//! and the checks of their nodes leave these Pods out. Other nodes that a Pod names don't count, because the placeholder
//! may take their room.

use crate::{
    api::{karpenter::NodeClaim, keys},
    pods::{eviction::allows_eviction, pod_name, workload::is_pinned_replica},
    rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext},
    view::Missing,
};

/// Returns the hold of a node with such a Pod. Its last chance overrides it, because operators pin their helpers in the
/// same way, and recreate them afterwards.
pub(crate) fn hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let pods = context.view.or_default_if_failed(context.view.pods_of_claim(claim))?;
    if pods.excess().is_some() {
        return Ok(None);
    }
    let holding = pods.iter().filter(|pod| is_pinned_replica(pod) && !allows_eviction(pod));
    let Some(pod) = holding.min_by_key(|pod| pod_name(pod)) else { return Ok(None) };
    let detail = format!(
        "Pod {} selects nodes by name, and would stay Pending after a drain (select nodes by another label in its Pod template)",
        pod_name(pod)
    );
    let remedy = format!(
        "If it is a helper that its operator recreates, annotate it with {}: {}. A real service would stay down. To accept that outage, \
         run `noderotation rotate {}`",
        keys::MOVE,
        keys::BY_EVICTION,
        claim.node().unwrap_or_default()
    );
    Ok(Some(Blocker { remedy: Some(remedy), pod: Some(pod_name(pod)), ..Blocker::new(BlockerKind::PodPinned, detail) }))
}

/// Whether the node has such a Pod, even one that doesn't hold it. Karpenter finds no other node for that Pod, so it
/// refuses a mark.
pub(crate) fn is_any_on(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    Ok(context.view.or_default_if_failed(context.view.pods_of_claim(claim))?.iter().any(is_pinned_replica))
}
