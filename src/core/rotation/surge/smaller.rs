//! Builds the smaller placeholder, which runs on the replacement node during rollouts. It keeps the room of the Pods that
//! the drain will evict from consolidation, and attracts the Pods of the rollouts, so that they test the node's AMI.
//!
//! It reserves no Pod slots, and no room for a new Pod that isn't scheduled yet. The first placeholder has no
//! anti-affinity, so a conflicting Pod can arrive before the rollouts, which costs another node. A Pod's own preferences
//! can outweigh the attraction.

use k8s_openapi::{
    api::core::v1::{
        NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodAffinity, PodAffinityTerm, PodAntiAffinity,
        WeightedPodAffinityTerm,
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};

use super::{
    pod::{placeholder, select_os},
    request::{Reservation, request},
};
use crate::{
    api::{
        deployment::Deployment,
        karpenter::{Node, NodeClaim},
        keys,
        pod::Pod,
        quantity::{Quantity, UnreadableQuantity},
    },
    pods::{fit::anti_affinity, limits},
    rotation::context::PoolContext,
};

/// Builds the smaller placeholder on the Node `replacement`, for the `evicted` Pods of `old` and the `rolled` Deployments.
pub(crate) fn build(
    context: &PoolContext<'_>,
    (claim, old): (&NodeClaim, &Node),
    replacement: &str,
    evicted: &[Pod],
    rolled: &[&Deployment],
) -> Result<Pod, UnreadableQuantity> {
    let mut request = request(Reservation::Pods, claim, old, evicted, context.claims)?.request;
    // A ResourceQuota on a resource rejects Pods that don't request it.
    for (resource, least) in [("cpu", Quantity::millis(1)), ("memory", Quantity::units(1 << 20))] {
        request.0.insert(resource.into(), request.get(resource).max(least));
    }
    let mut pod = placeholder(&context.config.placeholder, context.destination.pool, claim, &request, only_on(replacement));
    select_os(&mut pod, old);
    if let Some(affinity) = pod.spec.as_mut().and_then(|spec| spec.affinity.as_mut()) {
        affinity.pod_affinity = attraction(rolled);
        affinity.pod_anti_affinity = repulsion(evicted);
    }
    Ok(pod)
}

/// Returns the affinity to one Node. The admission policy denies `nodeName`, and Karpenter launches no node for a Pod
/// with `matchFields` (`validateNodeSelectorTerm` in its `pkg/controllers/provisioning/provisioner.go`).
fn only_on(node: &str) -> NodeAffinity {
    let name = NodeSelectorRequirement { key: "metadata.name".into(), operator: "In".into(), values: Some(vec![node.into()]) };
    let term = NodeSelectorTerm { match_expressions: None, match_fields: Some(vec![name]) };
    NodeAffinity {
        required_during_scheduling_ignored_during_execution: Some(NodeSelector { node_selector_terms: vec![term] }),
        preferred_during_scheduling_ignored_during_execution: None,
    }
}

/// Returns a preferred affinity to the Pods of these Deployments. The scheduler also applies it in reverse
/// (`processExistingPod` in Kubernetes' `pkg/scheduler/framework/plugins/interpodaffinity/scoring.go`).
fn attraction(rolled: &[&Deployment]) -> Option<PodAffinity> {
    let terms = rolled
        .iter()
        .filter_map(|deployment| Some(by_hostname(deployment.spec.selector.clone()?, vec![deployment.metadata.namespace.clone()])));
    let weighted = limits::for_placeholder(terms).into_iter().map(|term| WeightedPodAffinityTerm { weight: 100, pod_affinity_term: term });
    let weighted = Vec::from_iter(weighted);
    if weighted.is_empty() {
        return None;
    }
    Some(PodAffinity { preferred_during_scheduling_ignored_during_execution: Some(weighted), ..PodAffinity::default() })
}

/// Returns the required anti-affinity by hostname of these Pods, so that no Pod gets there that would keep them away.
fn repulsion(evicted: &[Pod]) -> Option<PodAntiAffinity> {
    let terms = limits::for_placeholder(evicted.iter().flat_map(|pod| anti_affinity(pod).iter().filter_map(|term| copy_term(pod, term))));
    if terms.is_empty() {
        return None;
    }
    Some(PodAntiAffinity { required_during_scheduling_ignored_during_execution: Some(terms), ..PodAntiAffinity::default() })
}

/// Returns a term by hostname of this Pod as a Pod in another namespace must write it. The API server has already merged
/// `matchLabelKeys` into the selector.
fn copy_term(pod: &Pod, term: &PodAffinityTerm) -> Option<PodAffinityTerm> {
    if term.topology_key != keys::HOSTNAME_LABEL {
        return None;
    }
    let mut namespaces = term.namespaces.clone().unwrap_or_default();
    if namespaces.is_empty() && term.namespace_selector.is_none() {
        namespaces.push(pod.metadata.namespace.clone());
    }
    Some(PodAffinityTerm { namespace_selector: term.namespace_selector.clone(), ..by_hostname(term.label_selector.clone()?, namespaces) })
}

fn by_hostname(selector: LabelSelector, namespaces: Vec<String>) -> PodAffinityTerm {
    PodAffinityTerm {
        label_selector: Some(selector),
        namespaces: Some(namespaces),
        topology_key: keys::HOSTNAME_LABEL.into(),
        ..PodAffinityTerm::default()
    }
}
