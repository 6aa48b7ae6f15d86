//! Reads the desired replicas and `minReadySeconds` of workloads from their ReplicaSets and StatefulSets.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, OwnerReference};
use serde::Deserialize;

use super::meta::Meta;

/// Annotations with the desired replicas of a ReplicaSet's owner. During a rollout, the ReplicaSets together have more.
const DESIRED: [&str; 2] = ["deployment.kubernetes.io/desired-replicas", "rollout.argoproj.io/desired-replicas"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Controller {
    ReplicaSet,
    StatefulSet,
}

impl Controller {
    /// Returns the controller that directly owns the Pods of a workload of this kind, or `None` for an unknown kind.
    pub fn of(kind: &str) -> Option<Self> {
        match kind {
            "Deployment" | "Rollout" | "ReplicaSet" => Some(Self::ReplicaSet),
            "StatefulSet" => Some(Self::StatefulSet),
            _ => None,
        }
    }

    pub fn kind(self) -> &'static str {
        match self {
            Self::ReplicaSet => "ReplicaSet",
            Self::StatefulSet => "StatefulSet",
        }
    }
}

/// The desired replicas of the workloads in one namespace, by kind and name.
pub type Scales = BTreeMap<(String, String), usize>;

/// The `minReadySeconds` of the workloads that set it, by namespace, kind and name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MinReady(pub BTreeMap<(String, String, String), u32>);

impl MinReady {
    /// Returns the workload's `minReadySeconds`, or 0 if none is known.
    pub fn get(&self, namespace: &str, kind: &str, name: &str) -> u32 {
        if self.0.is_empty() {
            return 0;
        }
        self.0.get(&(namespace.into(), kind.into(), name.into())).copied().unwrap_or_default()
    }

    /// Records the object's `minReadySeconds` for it and for the Deployment or Rollout that owns it. An object without
    /// replicas is skipped, because its value may be outdated.
    pub fn add(&mut self, kind: &str, object: &Scalable) {
        let Some(seconds) = object.spec.min_ready_seconds.filter(|seconds| *seconds > 0 && object.replicas() > 0) else { return };
        let owner = object.owner().map(|owner| (owner.kind.as_str(), &owner.name));
        for (kind, name) in owner.into_iter().chain([(kind, &object.metadata.name)]) {
            let known = self.0.entry((object.metadata.namespace.clone(), kind.into(), name.clone())).or_default();
            *known = seconds.max(*known);
        }
    }
}

/// The used fields of a Deployment, a ReplicaSet or a StatefulSet.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Scalable {
    pub metadata: Meta,
    spec: Spec,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    replicas: Option<usize>,
    min_ready_seconds: Option<u32>,
    selector: Option<LabelSelector>,
}

impl Scalable {
    pub fn replicas(&self) -> usize {
        self.spec.replicas.unwrap_or(1)
    }

    pub fn selector(&self) -> Option<&LabelSelector> {
        self.spec.selector.as_ref()
    }

    /// Returns the Deployment or Argo Rollout that controls this object.
    fn owner(&self) -> Option<&OwnerReference> {
        let mut controllers = self.metadata.owner_references.iter().filter(|owner| owner.controller == Some(true));
        controllers.find(|owner| ["Deployment", "Rollout"].contains(&owner.kind.as_str()))
    }

    /// Records the desired replicas of this ReplicaSet or StatefulSet in `scales`. A ReplicaSet counts for the
    /// Deployment or Argo Rollout that owns it.
    pub fn add_to(self, scales: &mut Scales, controller: Controller) {
        let replicas = self.replicas();
        let above = self.owner().filter(|_| controller == Controller::ReplicaSet);
        if above.is_none_or(|above| above.kind != "Deployment") {
            scales.insert((controller.kind().into(), self.metadata.name.clone()), replicas);
        }
        let Some(above) = above else { return };
        let wanted = scales.entry((above.kind.clone(), above.name.clone())).or_default();
        // A scaled-down ReplicaSet keeps an outdated annotation.
        let desired = DESIRED.iter().find_map(|key| self.metadata.annotation(key)?.parse().ok()).filter(|_| replicas > 0);
        *wanted = desired.map_or(wanted.saturating_add(replicas), |desired: usize| desired.max(*wanted));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_deployment_wants_as_many_pods_during_a_rollout_as_before() {
        let owner = json!([{"apiVersion": "apps/v1", "kind": "Deployment", "name": "cart", "uid": "1", "controller": true}]);
        let mut scales = Scales::new();
        for (replicas, desired) in [(0, "9"), (3, "3"), (1, "3")] {
            let metadata = json!({"name": "cart-x", "ownerReferences": owner, "annotations": {DESIRED[0]: desired}});
            let set: Scalable = serde_json::from_value(json!({"metadata": metadata, "spec": {"replicas": replicas}})).unwrap();
            set.add_to(&mut scales, Controller::ReplicaSet);
        }
        assert_eq!(scales, Scales::from([(("Deployment".into(), "cart".into()), 3)]));
    }

    #[test]
    fn a_deployment_has_the_min_ready_seconds_of_its_replicasets_that_have_pods() {
        let owner = json!([{"apiVersion": "apps/v1", "kind": "Deployment", "name": "cart", "uid": "1", "controller": true}]);
        let mut min_ready = MinReady::default();
        for (replicas, seconds) in [(0, 600), (2, 240)] {
            let metadata = json!({"name": "cart-x", "namespace": "shop", "ownerReferences": owner});
            let set = json!({"metadata": metadata, "spec": {"replicas": replicas, "minReadySeconds": seconds}});
            min_ready.add("ReplicaSet", &serde_json::from_value(set).unwrap());
        }
        assert_eq!(["cart", "other"].map(|name| min_ready.get("shop", "Deployment", name)), [240, 0]);
    }
}
