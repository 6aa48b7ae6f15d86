//! The number of Pods that ReplicaSets and StatefulSets want.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde::Deserialize;

use super::meta::Meta;

/// During a rollout, the ReplicaSets together have more Pods than their owner wants. These annotations have its number.
const DESIRED: [&str; 2] = ["deployment.kubernetes.io/desired-replicas", "rollout.argoproj.io/desired-replicas"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Controller {
    ReplicaSet,
    StatefulSet,
}

impl Controller {
    /// The controller of the Pods of a workload of this kind; `None` for the kinds of operators.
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

/// The wanted Pods of the workloads of one namespace, by kind and name.
pub type Scales = BTreeMap<(String, String), usize>;

/// The used fields of a Deployment, a ReplicaSet or a StatefulSet.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Scalable {
    pub metadata: Meta,
    spec: Spec,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Spec {
    replicas: Option<usize>,
    selector: Option<LabelSelector>,
}

impl Scalable {
    pub fn replicas(&self) -> usize {
        self.spec.replicas.unwrap_or(1)
    }

    pub fn selector(&self) -> Option<&LabelSelector> {
        self.spec.selector.as_ref()
    }

    pub fn add_to(self, scales: &mut Scales, controller: Controller) {
        let replicas = self.replicas();
        let owners = self.metadata.owner_references.iter();
        let above =
            owners.filter(|owner| owner.controller == Some(true)).find(|owner| ["Deployment", "Rollout"].contains(&owner.kind.as_str()));
        let above = above.filter(|_| controller == Controller::ReplicaSet);
        if above.is_none_or(|above| above.kind != "Deployment") {
            scales.insert((controller.kind().into(), self.metadata.name.clone()), replicas);
        }
        let Some(above) = above else { return };
        let wanted = scales.entry((above.kind.clone(), above.name.clone())).or_default();
        // An old ReplicaSet without Pods keeps the number of its last day.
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
}
