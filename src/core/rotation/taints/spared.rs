//! Picks the due nodes that get no taint. If only the replacement lacked it, a deploy would put all its replicas there.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use crate::{api::karpenter::NodeClaim, pods::workload::Replicas, rotation::context::PoolContext, view::Missing};

/// The number of Nodes that stay free of the taint, so that the replicas of a deploy can spread.
const FREE_NODES: usize = 2;

/// Returns those of the `avoided` Nodes that get no taint after all, so that [`FREE_NODES`] are left. They are the ones
/// that are replaced last, apart from those on which a moved Pod would come to harm. A Node that is starting or being
/// replaced is never free.
pub(super) fn pick<'a>(context: &PoolContext<'a>, avoided: &BTreeSet<&str>) -> Result<Vec<&'a str>, Missing> {
    let initialized = context.claims.iter().filter(|claim| claim.is("Initialized")).filter_map(|claim| Some((*claim, claim.node()?)));
    let staying = initialized.filter(|(_, node)| matches!(context.records.nodes.get(node), Some(None)));
    let free = staying.clone().filter(|(_, node)| !avoided.contains(node)).take(FREE_NODES).count();
    if free == FREE_NODES || avoided.is_empty() {
        return Ok(Vec::new());
    }
    let with_replicas = with_all_other_replicas(context)?;
    let oldest = context.claims.iter().min_by_key(|claim| claim.metadata.creation_timestamp);
    let due = staying.filter(|(_, node)| avoided.contains(node) && !with_replicas.contains(node));
    let due = due.filter(|(claim, _)| !oldest.is_some_and(|oldest| has_withdrawn_ami(claim, oldest)));
    let mut due = Vec::from_iter(due.map(|(_, node)| node));
    let turns = BTreeMap::from_iter(context.candidates().iter().enumerate().map(|(turn, candidate)| (candidate.node.as_str(), turn)));
    due.sort_by_key(|node| Reverse(turns.get(node).copied().unwrap_or(usize::MAX)));
    due.truncate(FREE_NODES - free);
    Ok(due)
}

/// Returns the Nodes that run all other Ready Pods of a workload that a rotation is moving. If the moved Pod joined them,
/// that Node's drain would take the workload down.
fn with_all_other_replicas<'a>(context: &PoolContext<'a>) -> Result<BTreeSet<&'a str>, Missing> {
    let view = context.view;
    let moving = Missing::all(context.replacing().map(|claim| view.or_default_if_failed(view.pods_of_claim(claim))))?;
    let workloads = moving.iter().flat_map(|pods| pods.ready_workloads());
    let replicas = Missing::all(workloads.map(|workload| view.or_default_if_failed(view.pods_of(workload).map(Some))))?;
    let is_leaving = |node: &str| matches!(context.records.nodes.get(node), Some(Some(_)));
    let only_other_node = |replicas: &'a Replicas| {
        let mut others = replicas.ready.keys().map(String::as_str).filter(|node| !is_leaving(node));
        others.next().filter(|_| others.next().is_none())
    };
    Ok(replicas.into_iter().flatten().filter_map(only_other_node).collect())
}

/// Whether the node was launched with a newer AMI or template than the NodePool's oldest, and has drifted all the same.
/// That is how a bad AMI looks after a pin or a fix.
fn has_withdrawn_ami(claim: &NodeClaim, oldest: &NodeClaim) -> bool {
    let is_newer = oldest.drifted_at().is_none_or(|drifted| Some(drifted) < claim.metadata.creation_timestamp);
    is_newer && claim.drifted_at().is_some()
}
