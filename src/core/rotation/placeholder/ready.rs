//! Checks whether a placeholder's node is ready to take over, and whether a rollback may delete a new NodeClaim.

use crate::{
    api::{
        karpenter::{Node, NodeClaim},
        keys,
        pod::Pod,
        time::Time,
    },
    pods::{fit::untolerated, is_placeholder, leaves_node_empty},
    rotation::surge::pod::{PlaceholderState, claim_of},
};

/// Returns the replacement Node if the placeholder is running on another Ready node of one of `pools`.
/// `host` is the placeholder's Node ([`PlaceholderState::node`]).
///
/// The old node's Pods must be schedulable there, so a host is not ready while it is being deleted, disrupted by
/// Karpenter or cordoned, or has a taint that the placeholder doesn't tolerate. The error says why the old node must
/// wait.
pub(super) fn ready<'a>(
    placeholder: Option<&Pod>,
    host: Option<&'a Node>,
    candidate_node: &str,
    pools: &[&str],
) -> Result<&'a Node, String> {
    let node = match PlaceholderState::of(placeholder) {
        PlaceholderState::Running { node } => node,
        state => return Err(state.to_string()),
    };
    if node == candidate_node {
        return Err(format!("the placeholder is running on the old node {node}"));
    }
    let wrong = |what: &str| Err(format!("the placeholder's node {node} {what}"));
    let Some(host) = host.filter(|host| host.metadata.name == node) else { return wrong("does not exist") };
    if let Some(why) = unusable(host, pools) {
        return wrong(&why);
    }
    match untolerated(&host.spec.taints, placeholder) {
        Some(taint) => wrong(&format!("can't accept other Pods: it has the taint {}:{}", taint.key, taint.effect)),
        None => Ok(host),
    }
}

/// Returns why a Node can't be the replacement, which must be in one of `pools`; `None` if it can.
pub(crate) fn unusable(host: &Node, pools: &[&str]) -> Option<String> {
    Some(match host.metadata.label(keys::NODEPOOL_LABEL) {
        None => "belongs to no NodePool".into(),
        Some(other) if !pools.contains(&other) => format!("belongs to NodePool {other}"),
        Some(_) if host.metadata.is_deleting() || host.is_disrupted() => "is being deleted".into(),
        Some(_) if !host.is_ready() => "is not Ready".into(),
        Some(_) if host.spec.unschedulable => "can't accept other Pods: it is cordoned".into(),
        Some(_) => return None,
    })
}

/// Returns whether a NodeClaim was created after `started_at`. Both times have whole seconds. The same second is too
/// early, because Karpenter takes longer to react to a placeholder.
pub(crate) fn came_after(claim: &NodeClaim, started_at: Time) -> bool {
    claim.metadata.creation_timestamp.is_some_and(|created| created > started_at)
}

/// Returns whether the rollback of `rotation` (the old NodeClaim's name) may delete `claim`: it was created after the
/// attempt started, and its Node runs only this rotation's placeholder, passes, and DaemonSet, mirror or completed Pods.
/// If the deletion ends this pass, the next one finishes the rollback.
///
/// `pods` are those on its Node, and `namespace` is that of the placeholders. A NodeClaim without a Node is kept,
/// because other Pods may be waiting for it.
pub(crate) fn reapable(claim: &NodeClaim, started_at: Time, rotation: &str, pods: &[Pod], namespace: &str) -> bool {
    let is_new = claim.metadata.name != rotation && !claim.metadata.is_deleting() && came_after(claim, started_at);
    is_new && claim.node().is_some() && pods.iter().all(|pod| is_disposable(pod, rotation, namespace))
}

/// Returns whether a node with only such Pods is empty for `rotation`.
pub(super) fn is_disposable(pod: &Pod, rotation: &str, namespace: &str) -> bool {
    let is_own_placeholder = is_placeholder(pod, namespace) && claim_of(pod) == Some(rotation);
    is_own_placeholder || leaves_node_empty(pod, namespace)
}

#[cfg(test)]
mod tests;
