//! Reduces the memory of listed objects by dropping fields that no rule uses and sharing equal values. A cluster has
//! thousands of objects, each of several kilobytes.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashSet},
    hash::Hash,
};

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use noderotation_core::api::{
    karpenter::{Node, NodeClaim, RawResources, Requirement},
    keys,
    meta::{Meta, StringMap},
    pod::{ContainerState, ContainerStateWaiting, ContainerStatus, Pod, PodSpec, PodStatus},
    shared::Shared,
    time::to_api,
};
use serde::Deserialize;

/// The conditions of a Pod that rules read.
const POD_CONDITIONS: [&str; 4] = ["Ready", "PodScheduled", "DisruptionTarget", RESIZE_PENDING];
const RESIZE_PENDING: &str = "PodResizePending";

/// Reduces the memory that listed objects take: drops unused fields, and stores equal labels, sizes and containers only
/// once.
#[derive(Default)]
pub(crate) struct Compactor {
    labels: Interner<StringMap>,
    requirements: Interner<Vec<Requirement>>,
    resources: Interner<RawResources>,
    /// The spec of the previous Pod. Lists are sorted by name, so the Pods of one workload are adjacent.
    sibling: RefCell<PodSpec>,
}

impl Compactor {
    /// Returns the NodeClaim without unused metadata, sharing equal values with earlier objects.
    pub(crate) fn compact_claim(&self, mut claim: NodeClaim) -> NodeClaim {
        // The hostname is unique, and would prevent sharing the labels.
        claim.metadata.labels.remove(keys::HOSTNAME_LABEL);
        (claim.metadata.finalizers, claim.metadata.owner_references) = Default::default();
        keep_annotations(&mut claim.metadata, [keys::HASH, keys::HASH_VERSION]);
        claim.status.conditions.shrink_to_fit();
        self.labels.share(&mut claim.metadata.labels);
        self.labels.share(&mut claim.metadata.annotations);
        self.requirements.share(&mut claim.spec.requirements);
        self.resources.share(&mut claim.status.capacity);
        self.resources.share(&mut claim.status.allocatable);
        claim
    }

    /// Returns the Node without unused annotations, sharing equal values with earlier objects.
    pub(crate) fn compact_node(&self, mut node: Node) -> Node {
        drop_unused_annotations(&mut node.metadata);
        self.labels.share(&mut node.metadata.annotations);
        self.resources.share(&mut node.status.allocatable);
        node
    }

    /// Returns the Pod without unused annotations, volumes and status, sharing equal values with earlier Pods.
    pub(crate) fn compact_pod(&self, mut pod: Pod) -> Pod {
        drop_unused_annotations(&mut pod.metadata);
        self.labels.share(&mut pod.metadata.labels);
        self.labels.share(&mut pod.metadata.annotations);
        let waiting_reason = pod.waiting_reason().map(str::to_owned);
        if let Some(spec) = &mut pod.spec {
            pod.status.iter_mut().for_each(|of_pod| compact_status(of_pod, spec, waiting_reason.as_deref()));
            retain_and_shrink(spec.volumes.as_mut(), |volume| *volume != Default::default());
            let mut sibling = self.sibling.borrow_mut();
            share_if_equal(&mut spec.containers, &sibling.containers);
            share_if_equal(&mut spec.tolerations, &sibling.tolerations);
            share_if_equal(&mut spec.affinity, &sibling.affinity);
            share_if_equal(&mut spec.node_selector, &sibling.node_selector);
            sibling.clone_from(spec);
        }
        pod
    }
}

/// The set of distinct values seen so far, so that equal values can share one allocation.
#[derive(Default)]
struct Interner<T>(RefCell<HashSet<Shared<T>>>);

impl<T: Eq + Hash> Interner<T> {
    /// Replaces `value` with a shared copy of an equal value seen earlier, or remembers it if it is new.
    fn share(&self, value: &mut Shared<T>) {
        let mut seen = self.0.borrow_mut();
        match seen.get(value) {
            Some(known) => *value = known.clone(),
            None => drop(seen.insert(value.clone())),
        }
    }
}

/// Replaces `value` with a clone of `other` if they are equal, so that both share one allocation.
fn share_if_equal<T: PartialEq + Clone>(value: &mut T, other: &T) {
    if value == other {
        value.clone_from(other);
    }
}

/// Drops all annotations of a Node or Pod except those that noderotation reads.
fn drop_unused_annotations(metadata: &mut Meta) {
    keep_annotations(metadata, [keys::DO_NOT_DISRUPT, keys::MIRROR]);
}

/// Keeps only noderotation's own annotations and those in `used`. Builds a new map, because `retain` would not free
/// memory.
fn keep_annotations(metadata: &mut Meta, used: [&str; 2]) {
    let is_used = |key: &str| key.starts_with(keys::PREFIX) || used.contains(&key);
    let kept = metadata.annotations.iter().filter(|(key, _)| is_used(key));
    metadata.annotations = kept.map(|(key, value)| (key.clone(), value.clone())).collect();
}

/// Removes the unused items of an optional list, and frees their memory.
fn retain_and_shrink<T>(items: Option<&mut Vec<T>>, is_used: impl FnMut(&T) -> bool) {
    if let Some(items) = items {
        items.retain(is_used);
        items.shrink_to_fit();
    }
}

/// Drops unused Pod conditions, and the statuses of containers that are not being resized. Of a container that
/// waits, only the reason is kept.
fn compact_status(status: &mut PodStatus, spec: &PodSpec, waiting_reason: Option<&str>) {
    retain_and_shrink(status.conditions.as_deref_mut(), |condition| POD_CONDITIONS.contains(&condition.type_.as_str()));
    let is_pending = status.conditions.iter().flatten().any(|condition| condition.type_ == RESIZE_PENDING);
    let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let asked: BTreeMap<_, _> = containers.filter_map(|one| Some((&one.name, one.resources.as_ref()?.requests.as_ref()?))).collect();
    for statuses in [&mut status.container_statuses, &mut status.init_container_statuses] {
        retain_and_shrink(statuses.as_mut(), |one| {
            let mut has = one.resources.iter().flat_map(|resources| &resources.requests).chain(&one.allocated_resources);
            is_pending || has.any(|has| asked.get(&one.name) != Some(&has))
        });
    }
    if let Some(reason) = waiting_reason {
        let waiting = Some(ContainerStateWaiting { reason: Some(reason.into()), message: None });
        let state = Some(ContainerState { waiting, terminated: None });
        status.container_statuses.get_or_insert_default().push(ContainerStatus { state, ..ContainerStatus::default() });
    }
}

/// The fields of a PodDisruptionBudget that noderotation reads.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct PartialPdb {
    metadata: Meta,
    spec: Option<PodDisruptionBudgetSpec>,
    status: Option<PodDisruptionBudgetStatus>,
}

impl From<PartialPdb> for PodDisruptionBudget {
    fn from(PartialPdb { metadata: Meta { name, namespace, generation, creation_timestamp, .. }, spec, status }: PartialPdb) -> Self {
        let creation_timestamp = creation_timestamp.map(to_api);
        let metadata = ObjectMeta { name: Some(name), namespace: Some(namespace), generation, creation_timestamp, ..ObjectMeta::default() };
        Self { metadata, spec, status }
    }
}

#[cfg(test)]
mod tests {
    use noderotation_core::{
        effect::{Fresh, apply},
        testing::writes::on_a_claim,
    };
    use serde_json::{Value, json};

    use super::*;

    fn claim(name: &str, cpu: &str, metadata: Value) -> NodeClaim {
        let conditions = ["Launched", "Registered", "Initialized", "Ready", "Drained"];
        let conditions = conditions.map(|kind| json!({"type": kind, "status": "True", "reason": "x"}));
        let mut claim = json!({
            "metadata": {"name": name, "labels": {"karpenter.sh/nodepool": "web", "team": "a", "kubernetes.io/hostname": name}},
            "spec": {"requirements": [{"key": "zone", "operator": "In", "values": ["a"]}]},
            "status": {
                "conditions": conditions, "capacity": {"cpu": cpu}, "allocatable": {"cpu": "7"},
            },
        });
        for (field, value) in metadata.as_object().unwrap() {
            claim["metadata"][field] = value.clone();
        }
        serde_json::from_value(claim).unwrap()
    }

    #[test]
    fn a_claim_keeps_the_used_fields_and_shares_equal_ones_with_others() {
        let compactor = Compactor::default();
        let annotations = json!({"annotations": {"noderotation.io/state": "pending", "karpenter.sh/nodepool-hash": "1"}});
        let [a, b, c] =
            [("a", "8"), ("b", "8"), ("c", "16")].map(|(name, cpu)| compactor.compact_claim(claim(name, cpu, annotations.clone())));
        assert_eq!((a.pool(), a.metadata.labels.len()), (Some("web"), 2));
        assert_eq!(a.metadata.annotations.keys().collect::<Vec<_>>(), ["karpenter.sh/nodepool-hash", "noderotation.io/state"]);
        assert_eq!(a.status.conditions.len(), 5, "a rule may read any of them");
        assert!(std::ptr::eq(&*a.spec.requirements, &*c.spec.requirements) && std::ptr::eq(&*a.metadata.labels, &*c.metadata.labels));
        assert!(std::ptr::eq(&*a.status.capacity, &*b.status.capacity));
    }

    #[test]
    fn a_pod_keeps_the_annotations_that_are_used() {
        let annotations = json!({keys::DO_NOT_DISRUPT: "1h", keys::SURGE_FOR: "a", keys::MIRROR: "x", "example.com/notes": "x"});
        let pod = serde_json::from_value(json!({"metadata": {"name": "p", "annotations": annotations}})).unwrap();
        assert_eq!(Compactor::default().compact_pod(pod).metadata.annotations.len(), 3);
    }

    #[test]
    fn an_evicted_pod_keeps_the_condition_that_shows_it() {
        let conditions = ["DisruptionTarget", "ContainersReady"].map(|kind| json!({"type": kind, "status": "True"}));
        let pod = serde_json::from_value(json!({"spec": {"containers": []}, "status": {"conditions": conditions}})).unwrap();
        let kept = Compactor::default().compact_pod(pod).status.unwrap().conditions.unwrap();
        assert_eq!(Vec::from_iter(kept.iter().map(|condition| &condition.type_)), ["DisruptionTarget"]);
    }

    #[test]
    fn siblings_share_their_containers_and_a_resize_still_counts() {
        let compactor = Compactor::default();
        let pod = |asked: &str, has: &str| {
            let container = |cpu| json!([{"name": "app", "resources": {"requests": {"cpu": cpu}}}]);
            let pod = json!({"spec": {"containers": container(asked)}, "status": {"containerStatuses": container(has)}});
            let Pod { spec, status, .. } = compactor.compact_pod(serde_json::from_value(pod).unwrap());
            (spec.unwrap().containers, status.unwrap().container_statuses.unwrap().len())
        };
        let [first, same, resized] = [pod("2", "2"), pod("2", "2"), pod("1", "2")];
        assert!(std::ptr::eq(&*first.0, &*same.0) && first.0 != resized.0);
        assert_eq!((same.1, resized.1), (0, 1));
    }

    #[test]
    fn what_is_kept_is_all_that_a_write_is_judged_by() {
        let (effects, states) = on_a_claim();
        let claims = states.into_iter().filter_map(|(state, claim)| Some((state, claim?)));
        for (state, claim) in claims {
            let whole: NodeClaim = serde_json::from_value(claim).unwrap();
            let slim = Compactor::default().compact_claim(whole.clone());
            let [whole, slim] = [whole, slim].map(|claim| Fresh::NodeClaim(claim.into()));
            for effect in &effects {
                assert_eq!(apply(effect, Some(&slim), "p"), apply(effect, Some(&whole), "p"), "{effect} on one that is {state}");
            }
        }
    }
}
