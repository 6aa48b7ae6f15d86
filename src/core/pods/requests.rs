//! Sums the resource requests that the Pods of a node need on another node, as the scheduler counts them.

use std::{collections::BTreeMap, fmt};

use k8s_openapi::{
    api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm},
    apimachinery::pkg::api::resource::Quantity as ApiQuantity,
};

use super::{containers_and_sidecars, is_completed, is_daemonset, is_mirror, pod_name, required_terms};
use crate::api::{
    keys,
    pod::{Container, ContainerStatus, Pod},
    quantity::{Quantity, Resources, UnreadableQuantity},
};

/// Returns whether a Pod can move to a new node: it is not a DaemonSet, mirror or completed Pod, nor pinned to a node.
pub fn moves(pod: &Pod) -> bool {
    !is_daemonset(pod) && !is_mirror(pod) && !is_completed(pod) && !is_pinned(pod)
}

/// Sums the resource requests of the Pods that can move to a new node (see [`moves`]).
pub fn requests(pods: &[Pod]) -> Result<Resources, UnreadableQuantity> {
    sum(pods.iter().filter(|pod| moves(pod)))
}

/// Sums the requests of the DaemonSet Pods. It uses running Pods rather than templates, because a LimitRange may have
/// raised the requests.
pub fn daemonset_requests(pods: &[Pod]) -> Result<Resources, UnreadableQuantity> {
    sum(pods.iter().filter(|pod| is_daemonset(pod) && !is_completed(pod)))
}

/// Sums the effective resource requests of the Pods.
fn sum<'a>(pods: impl Iterator<Item = &'a Pod>) -> Result<Resources, UnreadableQuantity> {
    let mut sum = Resources::default();
    for pod in pods {
        sum.add(&effective_requests(pod)?);
    }
    Ok(sum)
}

/// Returns the requests of one Pod, like `PodRequests` in `k8s.io/component-helpers/resource/helpers.go`. That is the
/// sum of containers and sidecars, or the highest peak of an init container with the sidecars before it. Pod-level
/// `resources` replace this, and overhead is added.
pub fn effective_requests(pod: &Pod) -> Result<Resources, UnreadableQuantity> {
    let Some(spec) = &pod.spec else { return Ok(Resources::default()) };
    let mut containers =
        spec.containers.iter().enumerate().map(|(index, container)| read_container(pod, "spec.containers", index, container, true));
    let mut running = containers.next().transpose()?.unwrap_or_default();
    for container in containers {
        running.add(&container?);
    }
    let mut sidecars = Resources::default();
    let mut peak = Resources::default();
    for (index, container) in spec.init_containers.iter().flatten().enumerate() {
        let restarts = container.restart_policy.as_deref() == Some("Always");
        let own = read_container(pod, "spec.initContainers", index, container, restarts)?;
        let mut during = sidecars.clone();
        during.add(&own);
        if restarts {
            running.add(&own);
            sidecars.add(&own);
        }
        peak.raise_to(&during);
    }
    running.raise_to(&peak);
    if let Some(resources) = &spec.resources {
        let whole = read_list(pod, format_args!("spec.resources.requests"), resources.requests.as_ref())?;
        running.0.extend(whole.0.into_iter().filter(|(resource, _)| counts_for_whole_pod(resource)));
    }
    running.add(&read_list(pod, format_args!("spec.overhead"), spec.overhead.as_ref())?);
    Ok(running)
}

/// Returns what a Pod uses of a ResourceQuota's resource, such as `requests.cpu`. It is `None` for one that counts
/// objects. For limits, only containers and sidecars count, so the result may be too low.
pub(crate) fn quota_usage(pod: &Pod, resource: &str) -> Option<Quantity> {
    if resource == "pods" || resource.starts_with("count/") {
        return None;
    }
    let Some(limited) = resource.strip_prefix("limits.") else {
        return Some(effective_requests(pod).unwrap_or_default().get(resource.trim_start_matches("requests.")));
    };
    let limit = |container: &Container| Quantity::parse(&container.resources.as_ref()?.limits.as_ref()?.get(limited)?.0);
    Some(containers_and_sidecars(pod).filter_map(limit).fold(Quantity::default(), Quantity::saturating_add))
}

/// Whether the resource can be requested at the Pod level, in `spec.resources`.
fn counts_for_whole_pod(resource: &str) -> bool {
    matches!(resource, "cpu" | "memory") || resource.starts_with("hugepages-")
}

/// Parses one of the Pod's resource lists; empty if absent. `path` locates it in an error.
fn read_list(pod: &Pod, path: fmt::Arguments<'_>, list: Option<&BTreeMap<String, ApiQuantity>>) -> Result<Resources, UnreadableQuantity> {
    let Some(list) = list else { return Ok(Resources::default()) };
    Resources::from_api(list).map_err(|error| error.within(format_args!("Pod {}: {path}", pod_name(pod))))
}

/// Returns a container's requests. A running container (`resizable`) may be in the middle of a resize, so the
/// largest of its spec, its allocation and its current resources counts. An infeasible resize doesn't count.
fn read_container(pod: &Pod, path: &str, index: usize, container: &Container, resizable: bool) -> Result<Resources, UnreadableQuantity> {
    let requests = container.resources.as_ref().and_then(|resources| resources.requests.as_ref());
    let asked = read_list(pod, format_args!("{path}[{index}].resources.requests"), requests)?;
    let Some((path, status)) = status_of(pod, &container.name).filter(|_| resizable) else { return Ok(asked) };
    let Some(resources) = &status.resources else { return Ok(asked) };
    let mut counted = if resize_is_infeasible(pod) { Resources::default() } else { asked };
    counted.raise_to(&read_list(pod, format_args!("{path}.resources.requests"), resources.requests.as_ref())?);
    counted.raise_to(&read_list(pod, format_args!("{path}.allocatedResources"), status.allocated_resources.as_ref())?);
    Ok(counted)
}

/// Returns the JSON path and the status of the container with this name.
fn status_of<'a>(pod: &'a Pod, container: &str) -> Option<(String, &'a ContainerStatus)> {
    let status = pod.status.as_ref()?;
    let lists = [("containerStatuses", &status.container_statuses), ("initContainerStatuses", &status.init_container_statuses)];
    lists.into_iter().find_map(|(path, statuses)| {
        let (index, status) = statuses.iter().flatten().enumerate().find(|(_, status)| status.name == container)?;
        Some((format!("status.{path}[{index}]"), status))
    })
}

fn resize_is_infeasible(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.into_iter().any(|condition| condition.type_ == "PodResizePending" && condition.reason.as_deref() == Some("Infeasible"))
}

/// Returns whether a Pod can only run on nodes that it names, so that it can't move to a replacement.
pub(crate) fn is_pinned(pod: &Pod) -> bool {
    let Some(spec) = &pod.spec else { return false };
    spec.node_selector.as_ref().is_some_and(|selector| selector.contains_key(keys::HOSTNAME_LABEL))
        || !named_nodes(required_terms(pod), lists_names).is_empty()
}

fn lists_names(requirement: &NodeSelectorRequirement) -> bool {
    requirement.operator == "In" && [keys::HOSTNAME_LABEL, "metadata.name"].contains(&requirement.key.as_str())
}

fn is_empty(term: &NodeSelectorTerm) -> bool {
    term.match_expressions.iter().flatten().next().is_none() && term.match_fields.iter().flatten().next().is_none()
}

/// Returns the nodes of a node affinity if each of its terms is limited to some by name, and otherwise none.
pub(super) fn named_nodes(terms: &[NodeSelectorTerm], names_nodes: impl Fn(&NodeSelectorRequirement) -> bool) -> Vec<&String> {
    // A term without any requirement matches no node at all.
    let terms = terms.iter().filter(|term| !is_empty(term));
    let naming = terms.map(|term| term.match_fields.iter().chain(&term.match_expressions).flatten().find(|one| names_nodes(one)));
    naming.collect::<Option<Vec<_>>>().into_iter().flatten().flat_map(|requirement| requirement.values.iter().flatten()).collect()
}

#[cfg(test)]
mod tests;
