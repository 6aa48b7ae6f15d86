//! Models rolling updates of Deployments. A new template creates all new Pods at once, and each one that becomes Ready
//! terminates an old one.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString};
use noderotation_core::api::{
    deployment::{Deployment, RollingUpdate, Spec, Status, Strategy, Template},
    keys,
    meta::Meta,
};
use serde_json::json;

use super::{
    World,
    pods::{Owner, Phase},
};

impl World {
    /// Returns the workload index of the Deployment with this name.
    fn deployment_named(&self, namespace: &str, name: &str) -> Option<usize> {
        let mut all = self.workload_named.iter();
        all.find(|(known, _)| known.name() == name && known.namespace() == namespace && known.kind() == "Deployment")
            .map(|(_, index)| *index)
    }

    /// Builds the Deployment object with this name from the current state of its simulated Pods.
    pub(super) fn deployment(&self, namespace: &str, name: &str) -> Option<Deployment> {
        let index = self.deployment_named(namespace, name)?;
        let workload = &self.workloads[index];
        let replicas = u32::try_from(self.active_pods(index).len()).unwrap_or(u32::MAX);
        let pod = &workload.template.object;
        let template = json!({"metadata": {"annotations": {keys::MOVE: pod.metadata.annotation(keys::MOVE)}}, "spec": pod.spec});
        let template = Template { moved_at: workload.moved_at.clone(), ..template.into() };
        let mut deployment =
            self.deployments.get(&(namespace.into(), name.into())).cloned().unwrap_or_else(|| synthetic_deployment(namespace, name));
        deployment.spec.selector.get_or_insert_with(|| {
            let labels = pod.metadata.labels.iter().map(|(key, value)| (key.to_string(), value.clone()));
            LabelSelector { match_labels: Some(labels.collect()), match_expressions: None }
        });
        // The status is derived from the simulated Pods.
        deployment.metadata.generation = None;
        deployment.spec.replicas = Some(workload.wanted);
        deployment.spec.template = template;
        let updated_replicas = u32::try_from(self.by_template(index).0.len()).unwrap_or(u32::MAX);
        deployment.status = Status { replicas, updated_replicas, available_replicas: workload.ready, ..Status::default() };
        Some(deployment)
    }

    /// Sets the rollout annotation of a Deployment's Pod template to `moved_at`, and starts the rolling update.
    pub(super) fn change_deployment(&mut self, namespace: &str, name: &str, moved_at: Option<String>) {
        let Some(index) = self.deployment_named(namespace, name) else { return };
        self.workloads[index].moved_at = moved_at;
        let (present, outdated) = self.by_template(index);
        let home = outdated.first().and_then(|id| self.pods[id].home.clone());
        let wanted = if self.workloads[index].is_refused { 0 } else { self.workloads[index].wanted as usize };
        for _ in present.len()..wanted {
            let id = self.create_pod(index, &Arc::clone(&self.workloads[index].template));
            self.pods.get_mut(&id).into_iter().for_each(|pod| pod.home.clone_from(&home));
            self.ask_karpenter();
        }
        self.end_surplus(index);
    }

    /// Continues the rolling update of the workload whose Pod `ready` has just become Ready.
    pub(super) fn continue_rollout(&mut self, ready: u32) {
        if let Some(&Owner::Workload(index)) = self.pods.get(&ready).map(|pod| &pod.owner) {
            self.end_surplus(index);
        }
    }

    /// Terminates the Pods that a rolling update no longer needs. Old Pods remain only in place of updated ones that
    /// aren't Ready.
    fn end_surplus(&mut self, index: usize) {
        let wanted = self.workloads[index].wanted as usize;
        if (self.workloads[index].ready as usize) < wanted || self.workloads[index].pods.len() <= wanted {
            return;
        }
        let (present, outdated) = self.by_template(index);
        let awaited = wanted.saturating_sub(present.iter().filter(|id| self.pods[id].phase == Phase::Ready).count());
        present.into_iter().skip(wanted).chain(outdated.into_iter().skip(awaited)).for_each(|id| self.terminate_without_replacement(id));
    }

    /// Splits a workload's non-terminating Pods into those of the current template and the outdated ones, each with
    /// Ready Pods first.
    fn by_template(&self, index: usize) -> (Vec<u32>, Vec<u32>) {
        let mut living = self.active_pods(index);
        living.sort_by_key(|id| self.pods[id].phase != Phase::Ready);
        let moved_at = self.workloads[index].moved_at.as_deref();
        living.into_iter().partition(|id| self.pods[id].object.metadata.annotation(keys::MOVED_AT) == moved_at)
    }

    /// Returns the IDs of a workload's Pods that are not terminating.
    fn active_pods(&self, index: usize) -> Vec<u32> {
        self.workloads[index].pods.iter().copied().filter(|id| self.pods.get(id).is_some_and(|pod| pod.phase != Phase::Ending)).collect()
    }
}

/// Builds a synthetic Deployment with `maxSurge: 100%` and `maxUnavailable: 0`.
fn synthetic_deployment(namespace: &str, name: &str) -> Deployment {
    let rolling_update = RollingUpdate { max_surge: Some(IntOrString::String("100%".into())), max_unavailable: Some(IntOrString::Int(0)) };
    Deployment {
        metadata: Meta { namespace: namespace.into(), name: name.into(), ..Meta::default() },
        spec: Spec { strategy: Strategy { kind: None, rolling_update }, ..Spec::default() },
        status: Status::default(),
    }
}
