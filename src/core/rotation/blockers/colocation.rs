//! Finds the Pods that would share a replacement node although they should run on different nodes.

use super::ready_replicas::{DrainImpact, drain_impact, statuses_on_node};
use crate::{
    api::{karpenter::NodeClaim, pod::Pod},
    pods::{
        fit, pod_name,
        workload::{Workload, is_serving},
    },
    rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext, recovery::workload_status::majority_of},
    stored::rollouts::Record,
    view::Missing,
};

/// Returns a blocker if moving this node's Pods to `host` would co-locate too many replicas of a workload, or a Pod with
/// one that it avoids.
pub(crate) fn find(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<Blocker>, Missing> {
    let (replicas, members) =
        Missing::both(of_replicas(context, claim, host), context.view.or_default_if_failed(of_members(context, claim, host)))?;
    Ok(replicas.or(members).map(|detail| Blocker::new(BlockerKind::Gathering, detail)))
}

/// Returns a message if `host` would have all Ready Pods of a workload, or so many that the other nodes have no majority
/// of Pods that avoid each other.
fn of_replicas(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<String>, Missing> {
    for (workload, status) in context.view.or_default_if_failed(statuses_on_node(context, claim))? {
        let Some((_, on_host)) = status.serving.iter().find(|(node, _)| *node == host) else { continue };
        let DrainImpact { here, left, .. } = drain_impact(context, claim, workload, &status);
        if on_host.pods == left {
            return Ok(Some(format!("Node {host} would have all Ready Pods of {workload}")));
        }
        let (together, ready) = (on_host.pods + here, status.ready());
        if ready < together + majority_of(status.wanted) && avoids_itself(context.view.pods_of_claim(claim)?, workload) {
            return Ok(Some(format!(
                "Node {host} would have {together} of the {ready} Ready Pods of {workload}, which ask to run on different nodes"
            )));
        }
    }
    Ok(None)
}

/// Whether one of the workload's Pods among these avoids Pods with its own labels.
fn avoids_itself(pods: &[Pod], workload: &Workload) -> bool {
    pods.iter().any(|pod| fit::avoids(pod, pod) && Workload::of(pod).as_ref() == Some(workload))
}

/// Returns a message if a moving Pod avoids a Ready Pod of another workload on `host`. Some operators give each member of
/// a database its own StatefulSet.
fn of_members(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<String>, Missing> {
    if context.settings().settle_timeout.is_zero() {
        return Ok(None);
    }
    let pods = context.view.pods_of_claim(claim)?;
    let moving = with_workloads(pods.iter().filter(|pod| !pod.metadata.is_deleting() && fit::may_avoid_some(pod)));
    // No node takes Pods that exceed the limits, and comparing them would take long.
    if moving.is_empty() || pods.excess().is_some() {
        return Ok(None);
    }
    // Pods that have moved by a rollout shared the old node already.
    let rollouts = Record::of(context, claim);
    let has_moved = |pod: &Pod| rollouts.as_ref().is_some_and(|record| record.includes(pod));
    let there = with_workloads(context.view.pods_on(host)?.iter().filter(|pod| is_serving(pod) && !has_moved(pod)));
    Ok(moving.iter().find_map(|(pod, own)| {
        let (other, _) = there.iter().find(|(other, its)| its != own && fit::avoids(pod, other))?;
        Some(format!("Pod {} asks not to share a node with Pod {}, which is on Node {host}", pod_name(pod), pod_name(other)))
    }))
}

/// Returns those of these Pods that belong to a workload, each with it.
fn with_workloads<'a>(pods: impl Iterator<Item = &'a Pod>) -> Vec<(&'a Pod, Workload)> {
    pods.filter_map(|pod| Some((pod, Workload::of(pod)?))).collect()
}
