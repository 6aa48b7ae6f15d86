//! Caps the placeholder's request at Karpenter's estimate. Karpenter assumes one allocatable for each instance type,
//! while a kubelet may report more. So a node can be fuller than Karpenter thinks possible, and a placeholder of that
//! size would never get a node.

use crate::api::quantity::{Quantity, Resources};

/// The placeholder's request, and its differences from the Pods' requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SurgeRequest {
    pub request: Resources,
    /// Resources that were lowered to Karpenter's estimate: the Event `SurgeClamped`.
    pub clamped: Vec<Limited>,
    /// Resources that could not be lowered, since DaemonSets leave nothing: the Event `SurgeClampRefused`.
    pub refused: Vec<Limited>,
    /// Resources that were lowered by more than the old Node's kubelet reports above Karpenter's plan: the Event
    /// `SurgeClampBandExceeded`.
    pub beyond_band: Vec<BeyondBand>,
}

/// A cap that the difference between Karpenter's estimate and the kubelet's value doesn't explain. The replacement may
/// be too small for the Pods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BeyondBand {
    pub limited: Limited,
    /// The Node's allocatable minus that of its NodeClaim; may be negative.
    pub band: Quantity,
}

/// The resources that a whole-node reservation raises.
const WHOLE: [&str; 2] = ["cpu", "memory"];

/// The IP addresses of Windows Pods on EKS. A webhook sets each Pod's request to 1, also that of the placeholder
/// (`webhooks/core/pod_webhook.go` in aws/amazon-vpc-resource-controller-k8s).
const WINDOWS_ADDRESSES: &str = "vpc.amazonaws.com/PrivateIPv4Address";

/// A resource of which the Pods request more than Karpenter expects to be free.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Limited {
    pub resource: String,
    pub wanted: Quantity,
    /// What Karpenter expects to be free on such a node after its DaemonSets; may be negative.
    pub limit: Quantity,
}

impl Limited {
    /// Returns by how much the Pods' requests exceed the limit.
    pub(crate) fn shortfall(&self) -> Quantity {
        self.wanted.saturating_sub(self.limit)
    }
}

impl SurgeRequest {
    /// Fills `beyond_band` with the resources that were lowered by more than the Node's allocatable exceeds its
    /// NodeClaim's. Resources that the Node doesn't report are left out.
    pub(crate) fn check_band(mut self, node: &Resources, allocatable: &Resources) -> Self {
        let evaluated = self.clamped.iter().filter_map(|limited| {
            let band = node.0.get(&limited.resource)?.saturating_sub(allocatable.get(&limited.resource));
            (limited.shortfall() > band).then(|| BeyondBand { limited: limited.clone(), band })
        });
        self.beyond_band = evaluated.collect();
        self
    }

    /// Whether the placeholder would reserve less than the Pods need.
    pub(crate) fn falls_short(&self) -> bool {
        !self.clamped.is_empty() || self.request.get(WINDOWS_ADDRESSES) > Quantity::units(1)
    }

    /// Raises CPU and memory to nearly all that the DaemonSets leave, so that the placeholder fits on no partly used node.
    /// A resource of which they leave nothing keeps the Pods' request. One Windows address is then enough.
    pub(crate) fn reserve_whole_node(mut self, allocatable: &Resources, daemonsets: &Resources) -> Self {
        let limits = allocatable.saturating_sub(daemonsets);
        for resource in WHOLE {
            if let Some(limit) = limits.0.get(resource).filter(|limit| limit.is_positive()) {
                let of_pods = self.request.get(resource);
                // Only an empty node is known to have what the placeholder can't request, such as all slices of a GPU.
                let free = if self.falls_short() { Quantity::default() } else { margin(resource, allocatable.get(resource), of_pods) };
                self.request.0.insert(resource.into(), limit.saturating_sub(free).max(of_pods));
            }
        }
        if let Some(addresses) = self.request.0.get_mut(WINDOWS_ADDRESSES) {
            *addresses = Quantity::units(1);
        }
        self
    }
}

/// Returns how much of a resource a whole-node placeholder leaves free: 5% of the node, in whole millicores or MiB.
/// Karpenter counts each DaemonSet that could run on the new node, even if the old one doesn't run it.
///
/// It is at most half of what the Pods request, or the placeholder would fit beside other replicas of them.
fn margin(resource: &str, allocatable: Quantity, of_pods: Quantity) -> Quantity {
    let step = if resource == "cpu" { Quantity::millis(1) } else { Quantity::units(1 << 20) };
    let margin = (allocatable.0 / 20).min(of_pods.0 / 2).max(0);
    Quantity(margin - margin % step.0)
}

/// Caps each resource at `allocatable - daemonsets`. A limit of 0 or less caps nothing, because the placeholder would
/// be empty. Neither does a resource that `allocatable` lacks.
pub(super) fn clamp(wanted: Resources, allocatable: &Resources, daemonsets: &Resources) -> SurgeRequest {
    let mut clamp = SurgeRequest::default();
    let limits = allocatable.saturating_sub(daemonsets);
    for (resource, quantity) in wanted.0 {
        let over = limits.0.get(&resource).copied().filter(|limit| quantity.is_positive() && quantity > *limit);
        if let Some(limit) = over {
            let list = if limit.is_positive() { &mut clamp.clamped } else { &mut clamp.refused };
            list.push(Limited { resource: resource.clone(), wanted: quantity, limit });
        }
        clamp.request.0.insert(resource, over.filter(|limit| limit.is_positive()).unwrap_or(quantity));
    }
    clamp
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(list: &[(&str, &str)]) -> Resources {
        Resources(list.iter().map(|(resource, text)| ((*resource).into(), Quantity::parse(text).unwrap())).collect())
    }

    fn limited(resource: &str, wanted: &str, limit: &str) -> Limited {
        Limited { resource: resource.into(), wanted: Quantity::parse(wanted).unwrap(), limit: Quantity::parse(limit).unwrap() }
    }

    #[test]
    fn more_than_karpenter_plans_with_is_lowered_to_its_plan() {
        let wanted = resources(&[("cpu", "1500m"), ("memory", "2950Mi"), ("example.com/gpu", "2"), ("hugepages-2Mi", "64Mi")]);
        let allocatable = resources(&[("cpu", "1930m"), ("memory", "3033Mi"), ("example.com/gpu", "2")]);
        let clamp = clamp(wanted, &allocatable, &resources(&[("cpu", "100m"), ("memory", "100Mi")]));
        let expected = SurgeRequest {
            request: resources(&[("cpu", "1500m"), ("memory", "2933Mi"), ("example.com/gpu", "2"), ("hugepages-2Mi", "64Mi")]),
            clamped: vec![limited("memory", "2950Mi", "2933Mi")],
            ..SurgeRequest::default()
        };
        assert_eq!(clamp, expected);
    }

    #[test]
    fn a_clamp_that_the_kubelet_does_not_explain_is_reported() {
        let wanted = resources(&[("memory", "2950Mi"), ("cpu", "2"), ("example.com/gpu", "3")]);
        let allocatable = resources(&[("cpu", "1930m"), ("memory", "3033Mi"), ("example.com/gpu", "2")]);
        let daemonsets = resources(&[("memory", "100Mi")]);
        let evaluated = |memory| {
            let node = resources(&[("memory", memory), ("cpu", "2")]);
            clamp(wanted.clone(), &allocatable, &daemonsets).check_band(&node, &allocatable).beyond_band
        };
        // 17Mi are missing: of 17Mi all is explained, of 16Mi not; the Node says nothing of the GPU.
        assert_eq!(evaluated("3050Mi"), []);
        let band = |text| Quantity::parse(text).unwrap();
        assert_eq!(evaluated("3049Mi"), [BeyondBand { limited: limited("memory", "2950Mi", "2933Mi"), band: band("16Mi") }]);
        assert_eq!(evaluated("3000Mi"), [BeyondBand { limited: limited("memory", "2950Mi", "2933Mi"), band: band("-33Mi") }]);
    }

    #[test]
    fn a_whole_node_is_nearly_all_that_karpenter_plans_with_beside_the_daemonsets() {
        let (allocatable, daemonsets) =
            (resources(&[("cpu", "1930m"), ("memory", "3033Mi")]), resources(&[("cpu", "100m"), ("memory", "100Mi")]));
        let whole = |wanted: &[(&str, &str)], daemonsets: &Resources| {
            let clamp = clamp(resources(wanted), &allocatable, daemonsets);
            clamp.reserve_whole_node(&allocatable, daemonsets).request
        };
        assert_eq!(
            whole(&[("cpu", "1"), ("example.com/gpu", "1")], &daemonsets),
            resources(&[("cpu", "1734m"), ("example.com/gpu", "1"), ("memory", "2933Mi")])
        );
        // The margin is at most half of what the Pods request, and never takes what they need.
        assert_eq!(whole(&[("cpu", "100m"), ("memory", "1Gi")], &daemonsets), resources(&[("cpu", "1780m"), ("memory", "2782Mi")]));
        assert_eq!(whole(&[("cpu", "1800m"), ("memory", "2900Mi")], &daemonsets), resources(&[("cpu", "1800m"), ("memory", "2900Mi")]));
        assert_eq!(whole(&[("cpu", "5"), ("memory", "5Gi")], &daemonsets), resources(&[("cpu", "1830m"), ("memory", "2933Mi")]));
        // DaemonSets that leave no cpu leave the request as it is.
        assert_eq!(whole(&[("cpu", "1")], &resources(&[("cpu", "2")])), resources(&[("cpu", "1"), ("memory", "3033Mi")]));
        let unknown = SurgeRequest { request: resources(&[("cpu", "1")]), ..SurgeRequest::default() };
        assert_eq!(unknown.clone().reserve_whole_node(&Resources::default(), &daemonsets), unknown);
    }

    #[test]
    fn a_placeholder_that_cannot_request_all_devices_fits_beside_no_pod() {
        let allocatable = resources(&[("cpu", "7900m"), ("example.com/gpu", "2")]);
        let cpu = |device, count| {
            let clamp = clamp(resources(&[("cpu", "400m"), (device, count)]), &allocatable, &Resources::default());
            clamp.reserve_whole_node(&allocatable, &Resources::default()).request.get("cpu")
        };
        let requests = [cpu("example.com/gpu", "2"), cpu("example.com/gpu", "4"), cpu(WINDOWS_ADDRESSES, "4")];
        assert_eq!(requests, [7700, 7900, 7900].map(Quantity::millis));
    }

    #[test]
    fn a_limit_of_nothing_leaves_the_request_whole() {
        let wanted = resources(&[("cpu", "1"), ("memory", "1Gi"), ("example.com/gpu", "0")]);
        let allocatable = resources(&[("cpu", "2"), ("memory", "512Mi"), ("example.com/gpu", "0")]);
        let daemonsets = resources(&[("cpu", "2"), ("memory", "600Mi"), ("example.com/gpu", "1")]);
        let clamp = clamp(wanted.clone(), &allocatable, &daemonsets);
        let refused = vec![limited("cpu", "1", "0"), limited("memory", "1Gi", "-88Mi")];
        assert_eq!(clamp, SurgeRequest { request: wanted, refused, ..SurgeRequest::default() });
    }

    #[test]
    fn no_allocatable_clamps_nothing() {
        let wanted = resources(&[("cpu", "1")]);
        assert_eq!(
            clamp(wanted.clone(), &Resources::default(), &resources(&[("cpu", "2")])),
            SurgeRequest { request: wanted, ..SurgeRequest::default() }
        );
    }
}
