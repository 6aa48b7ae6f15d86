//! Classifies Pods as Karpenter's `pkg/utils/pod/scheduling.go` does. The submodules evaluate evictions, scheduling,
//! requests and workloads.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use k8s_openapi::{api::core::v1::NodeSelectorTerm, apimachinery::pkg::apis::meta::v1::OwnerReference};

use crate::api::{
    keys,
    meta::Meta,
    pod::{Container, Pod},
    time::{Time, from_api},
};

pub mod budgets;
pub(crate) mod daemons;
pub mod eviction;
pub mod fit;
pub(crate) mod limits;
pub mod local_volumes;
pub(crate) mod on_node;
pub(crate) mod preferences;
pub mod requests;
pub mod template;
pub mod workload;

/// Returns the Pod's name as `namespace/name`.
pub fn pod_name(pod: &Pod) -> String {
    let Meta { namespace, name, .. } = &pod.metadata;
    if namespace.is_empty() { name.clone() } else { format!("{namespace}/{name}") }
}

fn is_owned_by(pod: &Pod, api_version: &str, kind: &str) -> bool {
    pod.metadata.owner_references.iter().any(|owner| owner.api_version == api_version && owner.kind == kind)
}

/// Returns whether a DaemonSet owns the Pod.
pub fn is_daemonset(pod: &Pod) -> bool {
    is_owned_by(pod, "apps/v1", "DaemonSet")
}

/// Returns whether this is the mirror Pod of a static Pod, which can't be evicted.
pub fn is_mirror(pod: &Pod) -> bool {
    is_owned_by(pod, "v1", "Node") || pod.metadata.annotation(keys::MIRROR).is_some()
}

/// Returns the Pod's `status.phase`, or an empty string if it has none yet.
pub fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

/// Returns when a kubelet accepted the Pod, if one has.
pub(crate) fn start_time(pod: &Pod) -> Option<Time> {
    pod.status.as_ref()?.start_time.as_ref().map(from_api)
}

pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

pub fn is_completed(pod: &Pod) -> bool {
    matches!(phase(pod), "Succeeded" | "Failed")
}

/// Returns whether the Pod is a placeholder of any rotation. It must be in noderotation's `namespace`, because anyone
/// can set the label elsewhere.
pub fn is_placeholder(pod: &Pod, namespace: &str) -> bool {
    pod.metadata.namespace == namespace && pod.metadata.label(keys::SURGE_FOR).is_some()
}

/// Returns whether the Pod belongs to a Job of noderotation's CronJob, which is in `namespace`.
pub(crate) fn is_pass(pod: &Pod, namespace: &str) -> bool {
    pod.metadata.namespace == namespace
        && pod.metadata.label("app.kubernetes.io/name") == Some(keys::PROGRAM)
        && is_owned_by(pod, "batch/v1", "Job")
}

/// Whether a node with only such Pods is empty. `namespace` is that of the passes.
pub fn leaves_node_empty(pod: &Pod, namespace: &str) -> bool {
    is_pass(pod, namespace) || is_daemonset(pod) || is_mirror(pod) || is_completed(pod)
}

/// Returns the containers that run for as long as the Pod does.
fn containers_and_sidecars(pod: &Pod) -> impl Iterator<Item = &Container> {
    let first = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten());
    let sidecars = first.filter(|container| container.restart_policy.as_deref() == Some("Always"));
    pod.spec.iter().flat_map(|spec| spec.containers.iter()).chain(sidecars)
}

/// Returns the name of the Node that the Pod is scheduled on, if any.
pub fn node_of(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref().filter(|name| !name.is_empty())
}

/// Returns the terms of the Pod's required node affinity. A node must match one of them.
pub fn required_terms(pod: &Pod) -> &[NodeSelectorTerm] {
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.node_affinity.as_ref());
    let required = affinity.and_then(|affinity| affinity.required_during_scheduling_ignored_during_execution.as_ref());
    required.map(|required| required.node_selector_terms.as_slice()).unwrap_or_default()
}

/// Returns the Node that the Pod's required affinity names by `matchFields`, as that of a DaemonSet's Pod does.
pub fn pinned_node(pod: &Pod) -> Option<&str> {
    let name = required_terms(pod).first()?.match_fields.as_ref()?.first()?;
    name.values.as_ref()?.first().map(String::as_str)
}

/// Whether the Pod gets devices, such as GPUs, by a ResourceClaim. Its requests don't show those. A DaemonSet's Pod doesn't
/// count, because each node has one.
pub(crate) fn claims_devices(pod: &Pod) -> bool {
    !is_daemonset(pod) && pod.spec.iter().flat_map(|spec| &spec.resource_claims).any(|claims| !claims.is_empty())
}

/// Whether the Pod uses a PersistentVolumeClaim.
pub fn has_volume(pod: &Pod) -> bool {
    volume_claims(pod).next().is_some()
}

/// Returns the names of the Pod's PersistentVolumeClaims.
pub fn volume_claims(pod: &Pod) -> impl Iterator<Item = &str> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.as_str()))
}

/// Whether the Pod has no owner and is no mirror Pod, so that nothing recreates it after a drain.
pub fn is_ownerless(pod: &Pod) -> bool {
    pod.metadata.owner_references.is_empty() && !is_mirror(pod)
}

/// Returns whether a controller will create a new Pod when this one is gone. A terminating Pod already has its
/// successor or gets none, except in a StatefulSet.
pub fn will_be_recreated(pod: &Pod) -> bool {
    !is_ownerless(pod) && (!pod.metadata.is_deleting() || is_owned_by(pod, "apps/v1", "StatefulSet"))
}

/// Returns whether the Pod exits when its work is done, as those of Jobs, workflows and CI runners do.
pub fn runs_to_completion(pod: &Pod) -> bool {
    let policy = pod.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref());
    is_owned_by(pod, "batch/v1", "Job") || matches!(policy, Some("Never" | "OnFailure"))
}

/// Returns whether a Pod that could run to completion may be a service instead, such as an idle CI runner or a notebook: it
/// has run for 6 hours, and no Job controls it.
pub fn may_never_complete(pod: &Pod, now: Time) -> bool {
    let has_run_long = start_time(pod).is_some_and(|started| now - started >= TimeDelta::hours(6));
    runs_to_completion(pod) && has_run_long && controller(pod).is_none_or(|owner| owner.kind != "Job")
}

/// Whether the Pod has all these labels.
pub(crate) fn has_labels(pod: &Pod, labels: &BTreeMap<String, String>) -> bool {
    labels.iter().all(|(key, value)| pod.metadata.label(key) == Some(value))
}

/// Returns the node of each of these Pods that is in this namespace, has these labels, and isn't terminating. It is empty
/// for an unscheduled one.
pub fn nodes_of_pods_with<'a>(pods: impl IntoIterator<Item = &'a Pod>, namespace: &str, labels: &BTreeMap<String, String>) -> Vec<String> {
    let counted =
        pods.into_iter().filter(|pod| pod.metadata.namespace == namespace && has_labels(pod, labels) && !pod.metadata.is_deleting());
    counted.map(|pod| node_of(pod).unwrap_or_default().to_owned()).collect()
}

fn controller(pod: &Pod) -> Option<&OwnerReference> {
    pod.metadata.owner_references.iter().find(|owner| owner.controller == Some(true))
}
