//! Holds a node whose drain would strand a Pod that selects nodes by name. No replacement has such a name, so placeholders
//! and the checks of their nodes leave these Pods out. Other nodes that a Pod names don't count, because the placeholder
//! may take their room.

use std::collections::BTreeSet;

use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        safe_text::{NAMED, list_first},
    },
    pods::{eviction::allows_eviction, pod_name, workload::is_pinned_replica},
    rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext},
    view::Missing,
};

/// Returns the hold of a node with such Pods. Operators pin their helpers in the same way, and recreate them afterwards, but
/// only their owner knows which kind a Pod is.
pub(crate) fn hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let pods = context.view.or_default_if_failed(context.view.pods_of_claim(claim))?;
    if pods.excess().is_some() {
        return Ok(None);
    }
    let holding = BTreeSet::from_iter(pods.iter().filter(|pod| is_pinned_replica(pod) && !allows_eviction(pod)).map(pod_name));
    let Some(pod) = holding.first().cloned() else { return Ok(None) };
    let detail = format!("Pod {} selects nodes by name, and would stay Pending after a drain", list_first(holding, NAMED));
    let remedy = format!(
        "Select nodes by another label in its Pod template. If it is a helper that its operator recreates, annotate it with {}: {} instead. \
         A real service would then stay down",
        keys::MOVE,
        keys::BY_EVICTION
    );
    Ok(Some(Blocker { remedy: Some(remedy), pod: Some(pod), ..Blocker::new(BlockerKind::PodPinned, detail) }))
}
