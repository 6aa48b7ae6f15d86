//! The fields of a Pod that noderotation uses, named as in the Kubernetes API. Pods are never written back whole, so no
//! other field is lost. By `size_of`, the Pod of `k8s-openapi` is 3 times as large, and its container 11 times.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use k8s_openapi::{
    api::core::v1::{
        ContainerPort, LocalObjectReference, NodeAffinity, PodAffinity, PodAntiAffinity, PodCondition, PodResourceClaim,
        PodSecurityContext, ResourceRequirements, SecurityContext, Toleration, TopologySpreadConstraint,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use super::{
    keys,
    meta::{Meta, null_is_empty},
    safe_text,
    shared::Shared,
    time::{self, from_api},
};

/// The reasons of a container that has yet to be created. They stay if a volume can't be mounted, as for a missing Secret.
const CREATING: [&str; 2] = ["ContainerCreating", "PodInitializing"];
/// No container image takes longer than this to pull.
const LONGEST_CREATION: TimeDelta = TimeDelta::hours(2);

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Pod {
    pub metadata: Meta,
    pub spec: Option<PodSpec>,
    pub status: Option<PodStatus>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodSpec {
    pub affinity: Option<Shared<Affinity>>,
    pub automount_service_account_token: Option<bool>,
    #[serde(deserialize_with = "null_is_empty")]
    pub containers: Shared<Vec<Container>>,
    pub enable_service_links: Option<bool>,
    pub image_pull_secrets: Option<Vec<LocalObjectReference>>,
    pub init_containers: Option<Vec<Container>>,
    pub node_name: Option<String>,
    pub node_selector: Option<Shared<BTreeMap<String, String>>>,
    pub overhead: Option<BTreeMap<String, Quantity>>,
    pub priority_class_name: Option<String>,
    pub resource_claims: Option<Vec<PodResourceClaim>>,
    pub resources: Option<ResourceRequirements>,
    pub restart_policy: Option<String>,
    /// Set on placeholders, and never read.
    #[serde(skip_deserializing)]
    pub security_context: Option<Box<PodSecurityContext>>,
    pub termination_grace_period_seconds: Option<i64>,
    pub tolerations: Option<Shared<Vec<Toleration>>>,
    pub topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    pub volumes: Option<Vec<Volume>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Affinity {
    pub node_affinity: Option<NodeAffinity>,
    pub pod_affinity: Option<PodAffinity>,
    pub pod_anti_affinity: Option<PodAntiAffinity>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Container {
    pub name: String,
    pub image: Option<String>,
    pub ports: Option<Vec<ContainerPort>>,
    pub resources: Option<ResourceRequirements>,
    /// `Always` for a sidecar: an init container that keeps running.
    pub restart_policy: Option<String>,
    /// Set on placeholders, and never read.
    #[serde(skip_deserializing)]
    pub security_context: Option<Box<SecurityContext>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Volume {
    /// Serialized, but never read.
    #[serde(skip_deserializing)]
    pub name: Option<String>,
    pub persistent_volume_claim: Option<VolumeClaim>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VolumeClaim {
    pub claim_name: String,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodStatus {
    pub conditions: Option<Shared<Vec<PodCondition>>>,
    pub container_statuses: Option<Vec<ContainerStatus>>,
    pub init_container_statuses: Option<Vec<ContainerStatus>>,
    #[serde(deserialize_with = "safe_text::read_some")]
    pub message: Option<String>,
    pub phase: Option<String>,
    #[serde(deserialize_with = "safe_text::read_some")]
    pub reason: Option<String>,
    pub start_time: Option<Time>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ContainerStatus {
    pub name: String,
    pub allocated_resources: Option<BTreeMap<String, Quantity>>,
    pub image: String,
    pub resources: Option<ResourceRequirements>,
    pub state: Option<ContainerState>,
    pub last_state: Option<ContainerState>,
    pub restart_count: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerState {
    pub waiting: Option<ContainerStateWaiting>,
    pub terminated: Option<ContainerStateTerminated>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ContainerStateTerminated {
    pub finished_at: Option<Time>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerStateWaiting {
    #[serde(deserialize_with = "safe_text::read_some")]
    pub message: Option<String>,
    #[serde(deserialize_with = "safe_text::read_some")]
    pub reason: Option<String>,
}

impl Pod {
    /// Returns why a Pod with `do-not-disrupt` can't start, such as `ImagePullBackOff`. It then never completes.
    pub fn start_error(&self, now: time::Time) -> Option<&str> {
        let since = || self.status.as_ref()?.start_time.as_ref().map(from_api).or(self.metadata.creation_timestamp);
        self.waiting_reason().filter(|reason| !CREATING.contains(reason) || since().is_some_and(|since| now - since > LONGEST_CREATION))
    }

    /// Returns why the containers of a Pending Pod with `do-not-disrupt` wait, unless that is only for an init container.
    pub fn waiting_reason(&self) -> Option<&str> {
        let status = self.status.as_ref()?;
        if status.phase.as_deref() != Some("Pending") || self.metadata.annotation(keys::DO_NOT_DISRUPT).is_none() {
            return None;
        }
        let containers = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
        let reasons = Vec::from_iter(containers.map(|container| container.state.as_ref()?.waiting.as_ref()?.reason.as_deref()));
        let error = reasons.iter().flatten().find(|reason| !CREATING.contains(reason)).copied();
        error.or_else(|| reasons.iter().all(Option::is_some).then_some(*reasons.first()?)?)
    }
}

/// Omits unset fields, because the API server would validate each `null`.
impl Serialize for Pod {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { metadata, spec, status } = self;
        let mut object = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status});
        remove_nulls(&mut object);
        let is_set = |field: &Value| *field != json!("") && *field != json!([]) && *field != json!({});
        object["metadata"].as_object_mut().into_iter().for_each(|fields| fields.retain(|_, field| is_set(field)));
        object.serialize(serializer)
    }
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Pod as Whole;

    /// Every field that is used, as Kubernetes' own type spells it.
    fn pod() -> Value {
        let resources = json!({"limits": {"memory": "1Gi"}, "requests": {"cpu": "1"}});
        let ports = json!([{"containerPort": 80, "hostPort": 80}]);
        let container = json!({"name": "app", "image": "app", "ports": ports, "resources": resources, "restartPolicy": "Always"});
        let status = json!({
            "name": "app", "image": "app", "imageID": "", "ready": false, "restartCount": 0, "allocatedResources": {"cpu": "1"},
            "resources": resources, "state": {"waiting": {"message": "m", "reason": "r"}},
            "lastState": {"terminated": {"exitCode": 1, "finishedAt": "2026-11-30T07:00:00Z"}},
        });
        let terms = json!([{"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a"]}]}]);
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "a", "namespace": "shop", "labels": {"app": "a"}, "creationTimestamp": "2026-11-30T07:00:00Z"},
            "spec": {
                "affinity": {
                    "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}},
                    "podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]},
                    "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "kubernetes.io/hostname"}]},
                },
                "automountServiceAccountToken": false, "containers": [container], "enableServiceLinks": false,
                "imagePullSecrets": [{"name": "s"}], "initContainers": [container], "nodeName": "n", "nodeSelector": {"a": "b"},
                "overhead": {"cpu": "10m"}, "priorityClassName": "p", "resources": resources, "restartPolicy": "Always",
                "terminationGracePeriodSeconds": 0, "tolerations": [{"operator": "Exists"}],
                "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}],
                "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "c"}}],
            },
            "status": {
                "conditions": [{"type": "Ready", "status": "True"}], "containerStatuses": [status], "initContainerStatuses": [status],
                "message": "m", "phase": "Pending", "reason": "r", "startTime": "2026-11-30T07:00:00Z",
            },
        })
    }

    fn without_the_rest(mut pod: Value) -> Value {
        for statuses in ["containerStatuses", "initContainerStatuses"] {
            for key in ["imageID", "ready"] {
                pod["status"][statuses][0].as_object_mut().unwrap().remove(key);
            }
            pod["status"][statuses][0]["lastState"]["terminated"].as_object_mut().unwrap().remove("exitCode");
        }
        pod["spec"]["volumes"][0].as_object_mut().unwrap().remove("name");
        pod
    }

    #[test]
    fn every_field_is_named_as_in_kubernetes_own_type() {
        let whole: Whole = serde_json::from_value(pod()).unwrap();
        assert_eq!(serde_json::to_value(&whole).unwrap(), pod());
        let used: Pod = serde_json::from_value(pod()).unwrap();
        assert_eq!(serde_json::to_value(&used).unwrap(), without_the_rest(pod()));
    }

    #[test]
    fn whatever_else_a_pod_holds_is_passed_over_and_null_is_none() {
        let odd =
            json!({"metadata": {"name": "a"}, "spec": {"containers": null, "ephemeralContainers": 7, "hostUsers": "x"}, "status": null});
        let read: Pod = serde_json::from_value(odd).unwrap();
        assert_eq!(read.spec, Some(PodSpec::default()));
    }
}
