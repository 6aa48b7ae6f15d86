//! Whether the surge is there, which NodeClaim it brought, and whether a rollback may delete that NodeClaim.

use crate::{
    api::{
        karpenter::{Node, NodeClaim},
        keys,
        pod::Pod,
        time::Time,
    },
    pods::{fit::untolerated, is_completed, is_daemonset, is_mirror, is_placeholder},
    rotation::surge::pod::{PlaceholderState, claim_of},
};

/// The surge's node, if its placeholder runs on another Ready node of the same pool: the old node may go then. `host`
/// is the Node of the placeholder ([`PlaceholderState::node`]).
///
/// The old node's Pods must find room there. So a host isn't ready while it is deleted, drained by Karpenter or
/// cordoned, or if it got a taint that the placeholder doesn't tolerate. The error says why the old node must wait.
pub fn ready(placeholder: Option<&Pod>, host: Option<&Node>, candidate_node: &str, pool: &str) -> Result<String, String> {
    let node = match PlaceholderState::of(placeholder) {
        PlaceholderState::Running { node } => node,
        state => return Err(state.to_string()),
    };
    if node == candidate_node {
        return Err(format!("the placeholder is running on the old node {node}"));
    }
    let wrong = |what: &str| Err(format!("the placeholder's node {node} {what}"));
    let Some(host) = host.filter(|host| host.metadata.name == node) else { return wrong("does not exist") };
    if let Some(why) = unusable(host, pool) {
        return wrong(&why);
    }
    match untolerated(&host.spec.taints, placeholder) {
        Some(taint) => wrong(&format!("can't accept other Pods: it has the taint {}:{}", taint.key, taint.effect)),
        None => Ok(node),
    }
}

/// The reason why a node takes over no Pods of this pool.
pub fn unusable(host: &Node, pool: &str) -> Option<String> {
    Some(match host.metadata.label(keys::NODEPOOL_LABEL) {
        None => "belongs to no NodePool".into(),
        Some(other) if other != pool => format!("belongs to NodePool {other}"),
        Some(_) if host.metadata.is_deleting() || host.is_disrupted() => "is being deleted".into(),
        Some(_) if !host.is_ready() => "is not Ready".into(),
        Some(_) if host.spec.unschedulable => "can't accept other Pods: it is cordoned".into(),
        Some(_) => return None,
    })
}

/// Whether a claim came after the attempt began. Both times have whole seconds. The same second is too early, for
/// Karpenter takes longer to answer a placeholder.
pub fn came_after(claim: &NodeClaim, started_at: Time) -> bool {
    claim.metadata.creation_timestamp.is_some_and(|created| created > started_at)
}

/// Whether the rollback of `rotation` (the old claim's name) may delete the induced claim: it came after the attempt
/// began, and its Node has only this rotation's placeholder, DaemonSet, mirror and completed Pods. `pods` are those on
/// its Node; `namespace` is the program's. Other Pods may wait for a claim without a Node.
pub fn reapable(claim: &NodeClaim, started_at: Time, rotation: &str, pods: &[Pod], namespace: &str) -> bool {
    let is_ours = |pod: &Pod| is_placeholder(pod, namespace) && claim_of(pod) == Some(rotation);
    let is_nothing = |pod: &Pod| is_ours(pod) || is_daemonset(pod) || is_mirror(pod) || is_completed(pod);
    let is_new = claim.metadata.name != rotation && !claim.metadata.is_deleting() && came_after(claim, started_at);
    is_new && claim.node().is_some() && pods.iter().all(is_nothing)
}

#[cfg(test)]
mod tests;
