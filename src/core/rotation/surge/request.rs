//! The size of the placeholder.

use crate::{
    api::{
        karpenter::{Node, NodeClaim},
        pod::Pod,
        quantity::{Resources, UnreadableQuantity},
    },
    pods::requests,
};

mod clamp;

pub use clamp::{BeyondBand, Limited, SurgeRequest};

/// How much room a surge reserves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reservation {
    /// The requests of the old node's Pods.
    Pods,
    /// Everything that Karpenter plans with on such a node: `surge.wholeNodeReservation`.
    WholeNode,
}

/// The placeholder's request: the requests of the Pods on the old Node, clamped to Karpenter's plan. `pods` are all
/// Pods of the Node.
pub fn request(reservation: Reservation, claim: &NodeClaim, node: &Node, pods: &[Pod]) -> Result<SurgeRequest, UnreadableQuantity> {
    let mut wanted = requests::requests(pods)?;
    let daemonsets = requests::daemonset_requests(pods)?;
    let read =
        |raw, kind, name: &str| Resources::from_raw(raw).map_err(|error| error.within(format_args!("{kind} {name}: status.allocatable")));
    let allocatable = read(&claim.status.allocatable, "NodeClaim", &claim.metadata.name)?;
    let reported = read(&node.status.allocatable, "Node", &node.metadata.name)?;
    // A Pod with `spec.nodeName` may request anything. It runs without a device that its node doesn't have.
    let is_offered = |resource: &str| [&allocatable, &reported].iter().any(|list| list.get(resource).is_positive());
    wanted.0.retain(|resource, _| reported.0.is_empty() || matches!(resource.as_str(), "cpu" | "memory") || is_offered(resource));
    let request = clamp::clamp(wanted, &allocatable, &daemonsets).judge_band(&reported, &allocatable);
    Ok(match reservation {
        Reservation::Pods => request,
        Reservation::WholeNode => request.reserve_whole_node(&allocatable, &daemonsets),
    })
}

/// Whether the Pods are many for their requests: twice as many as their share of the node's cpu and memory. A smaller
/// node that just holds their requests may lack Pod slots.
pub fn is_crowded(claim: &NodeClaim, request: &Resources, pods: usize) -> bool {
    let Ok(node) = Resources::from_raw(&claim.status.allocatable) else { return false };
    let value = |list: &Resources, resource| i128::from(list.get(resource).value());
    let (slots, pods) = (value(&node, "pods"), i128::try_from(pods).unwrap_or_default());
    let is_many = |resource| pods * value(&node, resource) > 2 * slots * value(request, resource);
    slots > 0 && is_many("cpu") && is_many("memory")
}

#[cfg(test)]
mod tests;
