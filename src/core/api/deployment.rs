//! The fields of a Deployment that noderotation uses, and whether a rollout can safely move its Pods.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{
    keys,
    meta::{Meta, null_is_empty},
    safe_text,
    time::{Time, to_annotation},
};

/// Types of volumes that two Pods on different nodes can have at once. A PersistentVolumeClaim may be of any type.
const SHAREABLE: [&str; 10] =
    ["configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "hostPath", "image", "nfs", "projected", "secret"];

/// Deployments by namespace and name.
pub type Deployments = BTreeMap<(String, String), Deployment>;

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Deployment {
    pub metadata: Meta,
    pub spec: Spec,
    pub status: Status,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Spec {
    pub min_ready_seconds: u32,
    pub replicas: Option<u32>,
    pub paused: bool,
    pub selector: Option<LabelSelector>,
    pub strategy: Strategy,
    pub template: Template,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Strategy {
    #[serde(rename = "type")]
    pub kind: Option<String>,
    pub rolling_update: RollingUpdate,
}

/// A Deployment's `spec.strategy.rollingUpdate`. Both fields default to 25%.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RollingUpdate {
    pub max_surge: Option<IntOrString>,
    pub max_unavailable: Option<IntOrString>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    pub observed_generation: Option<i64>,
    pub replicas: u32,
    pub updated_replicas: u32,
    pub available_replicas: u32,
    #[serde(deserialize_with = "null_is_empty")]
    pub conditions: Vec<Condition>,
}

/// A condition of a Deployment. Its controller sets them in `pkg/controller/deployment/progress.go` of Kubernetes.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Condition {
    pub reason: String,
    #[serde(deserialize_with = "safe_text::read")]
    pub message: String,
    pub last_transition_time: Option<Time>,
}

/// How a Deployment has opted in to rollouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptIn {
    /// [`keys::MOVE`] on its Pods.
    Annotation,
    /// [`keys::MOVE`] on its Namespace. It counts only for Pods without that annotation.
    Label,
}

/// The value of the annotation [`keys::MOVE`] in a Pod template.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MoveAnnotation {
    #[default]
    None,
    Rollout,
    Other,
}

/// A summary of a Deployment's Pod template. The template may be large, so it isn't kept.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(from = "Value")]
pub struct Template {
    /// What the template's [`keys::MOVE`] annotation requests.
    pub move_annotation: MoveAnnotation,
    /// The value of [`keys::MOVED_AT`].
    pub moved_at: Option<String>,
    /// A hash of the template without [`keys::MOVED_AT`].
    pub digest: String,
    /// Describes a part of the template that may prevent two Pods from running at once.
    pub exclusive: Option<String>,
}

impl From<Value> for Template {
    fn from(mut template: Value) -> Self {
        let annotations = template.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut);
        let moved_at = annotations.and_then(|annotations| annotations.remove(keys::MOVED_AT));
        // `moved-at` may be the only annotation. The digest must be the same before and after it is written.
        if let Some(metadata) = template.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.retain(|key, value| key != "annotations" || value.as_object().is_some_and(|annotations| !annotations.is_empty()));
        }
        template.sort_all_objects();
        Self {
            move_annotation: match &template["metadata"]["annotations"][keys::MOVE] {
                Value::Null => MoveAnnotation::None,
                value if value == keys::BY_ROLLOUT => MoveAnnotation::Rollout,
                _ => MoveAnnotation::Other,
            },
            moved_at: moved_at.as_ref().and_then(Value::as_str).map(str::to_owned),
            digest: hex::encode(&Sha256::digest(template.to_string())[..6]),
            exclusive: exclusive(&template["spec"]).map(str::to_owned),
        }
    }
}

impl Template {
    /// Returns the [`keys::MOVED_AT`] value for a rollout that starts at `at`. Its digest reveals later template
    /// changes.
    pub fn stamp(&self, at: Time) -> String {
        format!("{} {}", to_annotation(at), self.digest)
    }

    /// Whether noderotation's `moved-at` annotation is the last change to the template.
    pub fn is_unchanged_since_move(&self) -> bool {
        self.moved_at.as_ref().is_some_and(|value| value.ends_with(&self.digest))
    }

    /// Whether the template's `moved-at` annotation is that of the rollout which noderotation started at `at`.
    pub fn was_moved_at(&self, at: Time) -> bool {
        self.moved_at.as_ref().is_some_and(|value| value.starts_with(&to_annotation(at)))
    }
}

/// Describes the first part of a Pod spec that may prevent an old and a new Pod from running at once. The new Pod runs
/// on another node, so per-node rules don't count.
fn exclusive(pod: &Value) -> Option<&'static str> {
    let list = |path: &str| pod.pointer(path).and_then(Value::as_array).into_iter().flatten();
    let spans_nodes = |term: &Value| term["topologyKey"] != keys::HOSTNAME_LABEL;
    if list("/volumes").any(|volume| SHAREABLE.iter().all(|kind| volume[kind].is_null())) {
        Some("a PersistentVolumeClaim or a disk")
    } else if list("/resourceClaims").any(|claim| claim["resourceClaimName"].is_string()) {
        Some("a shared ResourceClaim")
    } else if list("/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution").any(spans_nodes) {
        Some("a required Pod anti-affinity across nodes")
    } else if list("/topologySpreadConstraints").any(|spread| spread["whenUnsatisfiable"] == "DoNotSchedule" && spans_nodes(spread)) {
        Some("a topology spread constraint with DoNotSchedule")
    } else {
        None
    }
}

impl Deployment {
    /// Pairs the Deployment with its namespace and name, as an entry of [`Deployments`].
    pub fn with_its_key(self) -> ((String, String), Self) {
        ((self.metadata.namespace.clone(), self.metadata.name.clone()), self)
    }

    /// Returns why a rollout must not be used to move this Deployment's Pods, or `None` if it can be. For example, it
    /// could leave no Ready Pod, or never finish.
    pub fn obstacle(&self, opt_in: OptIn) -> Option<String> {
        let Spec { paused, template, .. } = &self.spec;
        let owner = self.metadata.owner_references.iter().find(|owner| owner.controller == Some(true));
        let has_opted_in = template.move_annotation == MoveAnnotation::Rollout
            || (template.move_annotation == MoveAnnotation::None && opt_in == OptIn::Label);
        let (replicas, takes_all) = (self.replicas(), self.unavailable() >= self.replicas());
        Some(if !has_opted_in {
            format!("its template no longer has {}: {}", keys::MOVE, keys::BY_ROLLOUT)
        } else if replicas == 0 {
            "spec.replicas is 0".into()
        } else if !self.has_rolling_update() {
            "spec.strategy.type must be RollingUpdate".into()
        } else if takes_all && self.surge() == 0 {
            "spec.strategy.rollingUpdate.maxSurge must be at least 1, with a maxUnavailable of 0".into()
        } else if takes_all {
            format!("spec.strategy.rollingUpdate.maxUnavailable must be less than spec.replicas, which is {replicas}")
        } else if *paused {
            "it is paused".into()
        } else if owner.is_some() {
            "a controller owns it, and would revert the change".into()
        } else if opt_in == OptIn::Label && self.has_owner() {
            "it has an owner, which may revert the change".into()
        } else if let Some(exclusive) = &template.exclusive {
            format!("its template has {exclusive}, which may prevent two Pods from running at once")
        } else {
            return None;
        })
    }

    pub fn has_rolling_update(&self) -> bool {
        self.spec.strategy.kind.as_deref().is_none_or(|kind| kind == "RollingUpdate")
    }

    /// Whether an operator may manage it. A Gateway doesn't count, because its controllers tolerate a rollout.
    pub fn has_owner(&self) -> bool {
        self.metadata.owner_references.iter().any(|owner| !owner.api_version.starts_with("gateway.networking.k8s.io/"))
    }

    /// Whether the status is outdated, or the numbers of existing, updated and available Pods aren't all as desired.
    pub fn is_rolling_out(&self) -> bool {
        let Status { replicas, updated_replicas, available_replicas, .. } = self.status;
        self.is_status_stale() || [replicas, updated_replicas, available_replicas] != [self.replicas(); 3]
    }

    /// Returns when the rollout of the present template exceeded `progressDeadlineSeconds`.
    pub fn deadline_exceeded_at(&self) -> Option<Time> {
        self.condition_with("ProgressDeadlineExceeded")?.last_transition_time
    }

    /// Returns the condition with the API server's error if a Pod or the new ReplicaSet can't be created.
    pub fn creation_failure(&self) -> Option<&Condition> {
        // Kubernetes writes this one without updating `observedGeneration`: see `getNewReplicaSet` in its
        // `pkg/controller/deployment/sync.go`.
        let of_replica_set = self.status.conditions.iter().find(|condition| condition.reason == "ReplicaSetCreateError");
        self.condition_with("FailedCreate").or(of_replica_set)
    }

    /// Returns the condition with this reason, unless the status is outdated.
    fn condition_with(&self, reason: &str) -> Option<&Condition> {
        self.status.conditions.iter().find(|condition| condition.reason == reason).filter(|_| !self.is_status_stale())
    }

    fn is_status_stale(&self) -> bool {
        self.status.observed_generation < self.metadata.generation
    }

    pub fn replicas(&self) -> u32 {
        self.spec.replicas.unwrap_or(1)
    }

    /// Returns `maxUnavailable` as a number of Pods. Percentages round down, and the result is at least 1 without a
    /// surge, as in `ResolveFenceposts` of Kubernetes' `pkg/controller/deployment/util/deployment_util.go`.
    pub fn unavailable(&self) -> u32 {
        let most = self.hundredths(self.spec.strategy.rolling_update.max_unavailable.as_ref());
        let most = most.map_or(self.replicas(), |hundredths| hundredths / 100);
        if self.surge() == 0 { most.max(1) } else { most }
    }

    /// Returns the effective `maxSurge` in Pods. Kubernetes rounds a percentage up.
    fn surge(&self) -> u32 {
        self.hundredths(self.spec.strategy.rolling_update.max_surge.as_ref()).map_or(0, |hundredths| hundredths.div_ceil(100))
    }

    /// Returns the number of batches in which a rolling update replaces all Pods.
    pub fn rounds(&self) -> u32 {
        self.replicas().div_ceil(self.surge().saturating_add(self.unavailable()))
    }

    /// Converts `maxSurge` or `maxUnavailable` to hundredths of a Pod. Returns `None` if the value is invalid.
    fn hundredths(&self, value: Option<&IntOrString>) -> Option<u32> {
        match value {
            None => self.replicas().checked_mul(25),
            Some(IntOrString::Int(count)) => u32::try_from(*count).ok()?.checked_mul(100),
            Some(IntOrString::String(text)) => self.replicas().checked_mul(text.strip_suffix('%')?.parse().ok()?),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Deployments keep the digest across an upgrade. This one is from `sha256sum`.
    #[test]
    fn the_digest_is_the_start_of_the_sha_256_of_the_sorted_template() {
        let metadata = json!({"annotations": {keys::MOVED_AT: "2026-12-28T05:39:45Z 426d32bd6823"}});
        let template = Template::from(json!({"spec": {"containers": [{"name": "main", "image": "web"}]}, "metadata": metadata}));
        assert_eq!(template.digest, "426d32bd6823");
        assert!(template.is_unchanged_since_move());
    }
}
