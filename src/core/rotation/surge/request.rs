//! Computes the resource request of the placeholder.

use super::pod::needs_limit;
use crate::{
    api::{
        karpenter::{Node, NodeClaim},
        pod::Pod,
        quantity::{Resources, UnreadableQuantity},
    },
    pods::requests,
};

mod clamp;
mod memory_estimate;

pub(crate) use clamp::{BeyondBand, Limited, SurgeRequest};

/// How much room a surge reserves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reservation {
    /// The requests of the old node's Pods.
    Pods,
    /// Nearly all CPU and memory that Karpenter expects such a node to have free: `surge.wholeNodeReservation`.
    WholeNode,
}

/// Returns the placeholder's request: the sum of the requests on the old Node, capped at what Karpenter expects such a
/// node to have free. `pods` are all Pods on the Node, and `claims` all NodeClaims of its NodePool.
pub(crate) fn request(
    reservation: Reservation,
    claim: &NodeClaim,
    node: &Node,
    pods: &[Pod],
    claims: &[&NodeClaim],
) -> Result<SurgeRequest, UnreadableQuantity> {
    let mut wanted = requests::requests(pods)?;
    let daemonsets = requests::daemonset_requests(pods)?;
    let read =
        |raw, kind, name: &str| Resources::from_raw(raw).map_err(|error| error.within(format_args!("{kind} {name}: status.allocatable")));
    let allocatable = read(&claim.status.allocatable, "NodeClaim", &claim.metadata.name)?;
    let reported = read(&node.status.allocatable, "Node", &node.metadata.name)?;
    // A Pod with `spec.nodeName` may request anything. It runs without a device that its node doesn't have.
    let is_offered = |resource: &str| [&allocatable, &reported].iter().any(|list| list.get(resource).is_positive());
    wanted.0.retain(|resource, _| reported.0.is_empty() || matches!(resource.as_str(), "cpu" | "memory") || is_offered(resource));
    let unknown = unknown_to_karpenter(claim, node);
    wanted.0.retain(|resource, _| !unknown.contains(resource));
    let allocatable = memory_estimate::allocatable(claim, allocatable, &reported, claims);
    let request = clamp::clamp(wanted, &allocatable, &daemonsets).check_band(&reported, &allocatable);
    Ok(match reservation {
        Reservation::Pods => request,
        Reservation::WholeNode => request.reserve_whole_node(&allocatable, &daemonsets),
    })
}

/// Returns the hugepages and extended resources that the Node offers, and that Karpenter didn't expect of its instance
/// type, such as the devices of a DaemonSet. Karpenter launches no node for a Pod that requests one.
pub(in crate::rotation) fn unknown_to_karpenter(claim: &NodeClaim, node: &Node) -> Vec<String> {
    let [expected, offered] = [&claim.status.allocatable, &node.status.allocatable].map(|raw| Resources::from_raw(raw).unwrap_or_default());
    if expected.0.is_empty() {
        return Vec::new();
    }
    let is_unknown =
        |resource: &&String| needs_limit(resource) && offered.get(resource).is_positive() && !expected.get(resource).is_positive();
    offered.0.keys().filter(is_unknown).cloned().collect()
}

/// Returns whether the cheapest instance that fits this request may have too low a Pod limit for so many Pods.
///
/// A Pod can't request Pod slots, and no object shows the limits of other instance types. On AWS the smallest have 4,
/// and nearly all have 4 for each CPU or GiB.
pub(crate) fn is_crowded(request: &Resources, pods: usize) -> bool {
    const SLOTS: i64 = 4;
    let size = request.get("cpu").value().min(request.get("memory").value() >> 30).max(1);
    i64::try_from(pods).is_ok_and(|pods| pods > size.saturating_mul(SLOTS))
}

#[cfg(test)]
mod tests;
