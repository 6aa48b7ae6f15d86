//! Determines whether the replacement of an old node exists and can take over its Pods.
//!
//! The placeholder only proves that the node has room. The Pods are checked against its labels, taints, Pod count and
//! host ports, and their anti-affinity and topology spread by hostname.

use super::{launches, phase::Rotation, ready};
use crate::{
    api::{
        karpenter::{Node, NodeClaim},
        pod::Pod,
    },
    pods::fit,
    rotation::{
        blocker::Blocker,
        blockers::{daemon_sets, volumes},
        context::PoolContext,
        surge::{
            pod::{PlaceholderState, placeholder_of},
            request::unknown_to_karpenter,
            size,
        },
    },
    stored::rollouts::Record,
    view::Missing,
};

/// The taints that follow from a Node's conditions, without their prefix `node.kubernetes.io/`. A NodePool's own taints
/// may have that prefix too. See <https://kubernetes.io/docs/concepts/scheduling-eviction/taint-and-toleration/>.
const CONDITION_TAINTS: [&str; 6] = ["not-ready", "unreachable", "network-unavailable", "memory-pressure", "disk-pressure", "pid-pressure"];

/// The state of a rotation's replacement node.
pub(super) enum Replacement {
    /// This Node can take over.
    Ready(String),
    /// This Node can take over once its DaemonSet Pods are Ready, and EKS no longer reports it as broken.
    AwaitingDaemonSets(String, Blocker),
    /// The placeholder's node is Ready, but can't run the Pods that must move, for this reason.
    Misfit(String),
    /// There is no usable node yet, for this reason.
    Awaited(String),
}

/// Returns whether the replacement, which is the node that the placeholder runs on, can take over the old node's Pods,
/// or why it can't yet.
pub(super) fn find_state(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Replacement, Missing> {
    // The attempt must still reach its rollback.
    read_state(context, claim).or_else(|missing| context.view.failure(missing).map(Replacement::Awaited))
}

fn read_state(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Replacement, Missing> {
    let placeholder = placeholder_of(context.view, &claim.metadata.name);
    let host = match PlaceholderState::of(placeholder) {
        PlaceholderState::Running { node } => context.view.node(&node)?,
        _ => None,
    };
    let host = match ready::ready(placeholder, host, claim.node().unwrap_or_default(), &Vec::from_iter(context.destination.names())) {
        Ok(host) => host,
        Err(message) => return Ok(Replacement::Awaited(message)),
    };
    let node = host.metadata.name.clone();
    // A CSI driver starts after its node, so this is no reason to ask for another.
    if let Some(why) = volumes::describe_volume_refused_by(context, claim, host)? {
        return Ok(Replacement::Awaited(format!("the placeholder's node {node} can't run the Pods of the old node yet: {why}")));
    }
    Ok(match Missing::both(reason_pods_do_not_fit(context, claim, host), daemon_sets::find_hold(context, claim, &node))? {
        (None, None) => Replacement::Ready(node),
        (None, Some(hold)) => Replacement::AwaitingDaemonSets(node, hold),
        (Some(why), _) => Replacement::Misfit(format!("the placeholder's node {node} can't run the Pods of the old node: {why}")),
    })
}

/// Returns whether another Node of the NodePool is annotated for this rotation and can take over its Pods.
///
/// Permission to annotate NodePools and NodeClaims is not enough to forge that. Nodes that never became usable have the
/// annotation too.
pub(super) fn has_usable_reserved_node(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<bool, Missing> {
    for name in &rotation.reserved_hosts {
        if context.view.or_default_if_failed(why_unusable(context, rotation.claim, name).map(|why| why.is_none()))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns why this Node can't take over the old node's Pods; `None` if it can.
pub(super) fn why_unusable(context: &PoolContext<'_>, claim: &NodeClaim, node: &str) -> Result<Option<String>, Missing> {
    if !context.destination.claim_on(node).is_some_and(|host| host.is("Initialized") && !host.metadata.is_deleting()) {
        return Ok(Some("its NodeClaim is deleted or not initialized".into()));
    }
    let Some(host) = context.view.node(node)? else { return Ok(Some("it does not exist".into())) };
    if let Some(why) = ready::unusable(host, &Vec::from_iter(context.destination.names())) {
        return Ok(Some(format!("it {why}")));
    }
    Ok(volumes::describe_volume_refused_by(context, claim, host)?.or(reason_pods_do_not_fit(context, claim, host)?))
}

/// Returns a message if this Node is NotReady or under pressure, and not being deleted.
pub(super) fn why_unhealthy(context: &PoolContext<'_>, node: &str) -> Result<Option<String>, Missing> {
    let Some(host) = context.view.node(node)? else { return Ok(None) };
    if host.metadata.is_deleting() || context.destination.claim_on(node).is_none_or(|claim| claim.metadata.is_deleting()) {
        return Ok(None);
    }
    if !host.is_ready() {
        return Ok(Some(format!("the replacement Node {node} is not Ready")));
    }
    let is_of_condition = |key: &&String| key.strip_prefix("node.kubernetes.io/").is_some_and(|name| CONDITION_TAINTS.contains(&name));
    let taint = host.spec.taints.iter().map(|taint| &taint.key).find(is_of_condition);
    Ok(taint.map(|key| format!("the replacement Node {node} has the taint {key}")))
}

/// Returns why the old node's Pods can't run on `host`; `None` if they can.
fn reason_pods_do_not_fit(context: &PoolContext<'_>, claim: &NodeClaim, host: &Node) -> Result<Option<String>, Missing> {
    let Some(old) = claim.node() else { return Ok(None) };
    let pods = Missing::both(context.view.pods_on(old), context.view.pods_on(&host.metadata.name));
    let (old, (pods, there)) = Missing::both(context.view.node(old), pods)?;
    if let Some(excess) = pods.excess().or_else(|| there.excess()) {
        return Ok(Some(excess.into()));
    }
    let Some(old) = old else { return Ok(None) };
    let namespace = &context.config.placeholder.namespace;
    let (moving, staying) = (fit::moving(pods, claim, old), fit::staying(there, namespace));
    // DaemonSets get their slots first on a new node, so no node of this size has enough if they lack one on the old node.
    let is_full = fit::lack_of_slots(1, old, &fit::staying(pods, namespace)).is_some();
    let excused = if is_full { size::pending_daemonset_pods(context, claim)?.len() } else { 0 };
    // The placeholder shows that the host has room for all other resources.
    let lack = |resource: &String| fit::lack_of(resource, &moving, host, &staying);
    Ok(fit::lack_of_slots(moving.len().saturating_sub(excused), host, &staying)
        .filter(|_| !is_empty_and_of_old_type(context, claim, host, &staying))
        .or_else(|| fit::first_refusal(&moving, host, &staying))
        .or_else(|| unknown_to_karpenter(claim, old).iter().find_map(lack))
        .or_else(|| fit::lack_of_devices(&moving, &staying).filter(|_| !are_own(context, claim, &staying))))
}

/// Whether `host` has the old node's instance type, and runs no workload but those that this attempt has moved there.
/// No other node would have more Pod slots then, as after `maxPods` was lowered.
fn is_empty_and_of_old_type(context: &PoolContext<'_>, claim: &NodeClaim, host: &Node, staying: &[&Pod]) -> bool {
    context.destination.claim_on(&host.metadata.name).is_some_and(|host| launches::is_of_same_type(host, claim))
        && are_own(context, claim, staying)
}

/// Whether each of these Pods is no workload, or was moved by a rollout of this attempt.
pub(super) fn are_own(context: &PoolContext<'_>, claim: &NodeClaim, pods: &[&Pod]) -> bool {
    let rollouts = Record::of(context, claim);
    let is_disposable = |pod: &Pod| ready::is_disposable(pod, &claim.metadata.name, &context.config.placeholder.namespace);
    pods.iter().all(|pod| is_disposable(pod) || rollouts.as_ref().is_some_and(|record| record.includes(pod)))
}
