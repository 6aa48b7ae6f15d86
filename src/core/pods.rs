//! The kinds of Pods, told apart as Karpenter does.

use k8s_openapi::api::core::v1::NodeSelectorTerm;

use crate::api::{keys, meta::Meta, pod::Pod};

pub mod budgets;
pub mod daemons;
pub mod eviction;
pub mod fit;
pub mod limits;
pub mod on_node;
pub mod preferences;
pub mod requests;
pub mod template;
pub mod workload;

/// `namespace/name`.
pub fn pod_name(pod: &Pod) -> String {
    let Meta { namespace, name, .. } = &pod.metadata;
    if namespace.is_empty() { name.clone() } else { format!("{namespace}/{name}") }
}

fn is_owned_by(pod: &Pod, api_version: &str, kind: &str) -> bool {
    pod.metadata.owner_references.iter().any(|owner| owner.api_version == api_version && owner.kind == kind)
}

/// Whether a DaemonSet runs it: every node gets its own.
pub fn is_daemonset(pod: &Pod) -> bool {
    is_owned_by(pod, "apps/v1", "DaemonSet")
}

/// Whether it is the copy of a static Pod of the node. Nobody can evict it.
pub fn is_mirror(pod: &Pod) -> bool {
    is_owned_by(pod, "v1", "Node") || pod.metadata.annotation(keys::MIRROR).is_some()
}

/// Empty if the Pod has no phase yet.
pub fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

pub fn is_completed(pod: &Pod) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed")
}

/// Whether it is a placeholder of any rotation. Placeholders live in the program's namespace; in others, anybody may
/// set the label.
pub fn is_placeholder(pod: &Pod, namespace: &str) -> bool {
    pod.metadata.namespace == namespace && pod.metadata.label(keys::SURGE_FOR).is_some()
}

pub fn node_of(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref().filter(|name| !name.is_empty())
}

/// The terms of its required node affinity. One of them must hold.
pub fn required_terms(pod: &Pod) -> &[NodeSelectorTerm] {
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.node_affinity.as_ref());
    let required = affinity.and_then(|affinity| affinity.required_during_scheduling_ignored_during_execution.as_ref());
    required.map(|required| required.node_selector_terms.as_slice()).unwrap_or_default()
}

pub fn has_volume(pod: &Pod) -> bool {
    volume_claims(pod).next().is_some()
}

/// The names of its PersistentVolumeClaims.
pub fn volume_claims(pod: &Pod) -> impl Iterator<Item = &str> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.as_str()))
}

/// Whether a drain ends it for good, because no controller owns it.
pub fn is_ownerless(pod: &Pod) -> bool {
    pod.metadata.owner_references.is_empty() && !is_mirror(pod)
}

/// Whether another Pod will take its place. A terminating Pod has its successor already, or gets none; only a
/// StatefulSet waits for its end.
pub fn comes_back(pod: &Pod) -> bool {
    !is_ownerless(pod) && (!pod.metadata.is_deleting() || is_owned_by(pod, "apps/v1", "StatefulSet"))
}

/// Whether it ends when its work is done, as the Pods of Jobs, workflows and build runners do.
pub fn runs_to_completion(pod: &Pod) -> bool {
    let policy = pod.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref());
    is_owned_by(pod, "batch/v1", "Job") || matches!(policy, Some("Never" | "OnFailure"))
}
