//! Builds the Pods and PDBs of synthetic workloads.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::{
        core::v1::{ContainerPort, ResourceRequirements, Toleration},
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::OwnerReference},
};
use noderotation_core::api::{
    json,
    karpenter::NodePool,
    keys,
    meta::Meta,
    pod::{Container, Pod, PodSpec, Volume, VolumeClaim},
    time::Time,
};
use serde_json::json;

use super::pod_template::pod_status;
use crate::world::{
    fleet::{Health, NAMESPACE, PodBehavior, WorkloadSpec, build_pdb},
    size::Size,
};

impl WorkloadSpec {
    /// Builds the workload's Pod number `ordinal`, which tolerates the NodePool's taints. Only a StatefulSet's Pods
    /// differ in their spec.
    pub fn pod(&self, pool: &NodePool, ordinal: u32) -> Pod {
        let owner = match self.job {
            Some(_) => ("batch/v1", "Job"),
            None => ("apps/v1", if self.sticky { "StatefulSet" } else { "ReplicaSet" }),
        };
        let tolerated = pool.spec.template.spec.taints.iter().map(|taint| Some(taint.key.clone()));
        let tolerated = tolerated.chain(self.tolerates_all.then_some(None));
        let mut pod = ready_pod(owner, (NAMESPACE, &self.name), self.request, tolerated);
        pod.metadata.name = format!("{}-{ordinal}", self.name);
        pod.metadata.labels.insert("app".into(), self.name.clone());
        if let Some(way) = self.moves_by {
            pod.metadata.annotations.insert(keys::MOVE.into(), way.into());
        }
        if self.is_protected || self.moves_by == Some(keys::BY_DRAIN) {
            pod.metadata.annotations.insert(keys::DO_NOT_DISRUPT.into(), "true".into());
        }
        if self.is_deployment || self.moves_by == Some(keys::BY_ROLLOUT) {
            pod.metadata.labels.insert("pod-template-hash".into(), "1".into());
            pod.metadata.owner_references.iter_mut().for_each(|replica_set| replica_set.name += "-1");
        }
        let spec = pod.spec.get_or_insert_default();
        let own_pool = self.selects_pool.then(|| (keys::NODEPOOL_LABEL.into(), pool.metadata.name.clone()));
        let own_label = self.node_label.clone().map(|label| (label, "true".into()));
        spec.node_selector = Some(own_pool.into_iter().chain(own_label).collect());
        spec.termination_grace_period_seconds = Some(self.grace_period);
        spec.restart_policy = self.job.map(|_| "Never".into());
        spec.containers[0].ports =
            self.host_port.map(|port| vec![ContainerPort { container_port: port, host_port: Some(port), ..Default::default() }]);
        spec.volumes = self.sticky.then(|| {
            let claim = VolumeClaim { claim_name: format!("data-{}-{ordinal}", self.name) };
            vec![Volume { name: Some("data".into()), persistent_volume_claim: Some(claim) }]
        });
        if self.spreads {
            let own = json!({"matchLabels": {"app": self.name}});
            let soft =
                json!([{"maxSkew": 1, "topologyKey": keys::HOSTNAME_LABEL, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": own}]);
            spec.topology_spread_constraints = json::from_value(&soft).ok();
        }
        if self.apart {
            let labels = BTreeMap::from_iter(pod.metadata.labels.iter());
            let own = json!([{"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": labels}}]);
            spec.affinity = json::from_value(&json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": own}})).ok();
        }
        pod
    }

    /// Returns the simulated start, shutdown and run times of the workload's Pods.
    pub fn behavior(&self) -> PodBehavior {
        PodBehavior { ready_after: self.ready_after.clone(), stop: self.grace, job: self.job, health: Health::Sound }
    }

    /// Builds the workload's PodDisruptionBudget, if it has one.
    pub(super) fn budget(&self) -> Option<PodDisruptionBudget> {
        Some(build_pdb(NAMESPACE, &self.name, ("app", &self.name), self.max_unavailable?))
    }
}

/// Builds one Pod that stands for all DaemonSets on a node.
pub(super) fn daemon_set_pod(requests: Size) -> Pod {
    ready_pod(("apps/v1", "DaemonSet"), ("kube-system", "agent"), requests, [None])
}

/// Builds a Ready Pod with the given owner and requests. `tolerated` lists the keys of tolerated taints; `None`
/// tolerates all.
fn ready_pod(
    (version, kind): (&str, &str),
    (namespace, name): (&str, &str),
    size: Size,
    tolerated: impl IntoIterator<Item = Option<String>>,
) -> Pod {
    let (api_version, kind, uid) = (version.into(), kind.into(), format!("owner-{name}"));
    let owner = OwnerReference { api_version, kind, name: name.into(), uid, controller: Some(true), block_owner_deletion: None };
    let resources = Some(ResourceRequirements { requests: Some(size.requests(Quantity)), ..Default::default() });
    let containers = vec![Container { name: "app".into(), image: Some("app".into()), resources, ..Default::default() }].into();
    let tolerations = tolerated.into_iter().map(|key| Toleration { key, operator: Some("Exists".into()), ..Default::default() });
    Pod {
        metadata: Meta { namespace: namespace.into(), owner_references: vec![owner].into(), ..Meta::default() },
        spec: Some(PodSpec { containers, tolerations: Some(tolerations.collect()), ..PodSpec::default() }),
        status: Some(pod_status("Running", true, Time::UNIX_EPOCH)),
    }
}
