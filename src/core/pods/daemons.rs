//! Finds the DaemonSet Pods of a node. A bad node image (AMI) may break only these.

use std::collections::BTreeMap;

use super::{is_daemonset, workload::is_serving};
use crate::api::{pod::Pod, safe_text::one_line};

/// Returns the DaemonSet Pods among one node's Pods, by `namespace/name` of their DaemonSet.
pub(crate) fn by_name(pods: &[Pod]) -> BTreeMap<String, &Pod> {
    let named = pods.iter().filter(|pod| is_daemonset(pod)).filter_map(|pod| {
        let owner = pod.metadata.owner_references.iter().find(|owner| owner.kind == "DaemonSet")?;
        Some((format!("{}/{:.253}", pod.metadata.namespace, one_line(&owner.name)), pod))
    });
    let mut by_name = BTreeMap::new();
    for (name, pod) in named {
        // During an update a node may have two, and the Ready one counts.
        if is_serving(pod) || !by_name.contains_key(&name) {
            by_name.insert(name, pod);
        }
    }
    by_name
}

/// Returns the Ready DaemonSet Pods among one node's Pods, each with `namespace/name` of its DaemonSet.
pub(crate) fn ready(pods: &[Pod]) -> impl Iterator<Item = (String, &Pod)> {
    by_name(pods).into_iter().filter(|(_, pod)| is_serving(pod))
}
