//! The PodDisruptionBudgets of workloads, as objects.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};

use super::{NAMESPACE, Owner, Pod, Workload};
use crate::{pods::budgets::Budgets, world::pool::PoolWorld};

/// The budgets that can hold a Pod.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tightness {
    UsedUp,
    /// With a grace period, also those that nodes in flight may share.
    Shared,
}

impl Workload {
    pub fn budget(&self) -> Option<PodDisruptionBudget> {
        let max = self.spec.max_unavailable?;
        let count = |pods: u32| i32::try_from(pods).unwrap_or(i32::MAX);
        let name = Some(self.spec.name.clone());
        let labels = BTreeMap::from([("app".to_owned(), self.spec.name.clone())]);
        Some(PodDisruptionBudget {
            metadata: ObjectMeta { name, namespace: Some(NAMESPACE.into()), ..ObjectMeta::default() },
            spec: Some(PodDisruptionBudgetSpec {
                max_unavailable: Some(IntOrString::Int(count(max))),
                selector: Some(LabelSelector { match_labels: Some(labels), match_expressions: None }),
                ..PodDisruptionBudgetSpec::default()
            }),
            status: Some(PodDisruptionBudgetStatus {
                disruptions_allowed: count(self.allowed()),
                current_healthy: count(self.replicas().ready),
                expected_pods: count(self.replicas().wanted),
                desired_healthy: count(self.replicas().wanted.saturating_sub(max)),
                ..PodDisruptionBudgetStatus::default()
            }),
        })
    }
}

impl PoolWorld {
    /// Adds the budgets that can hold the Pods of a Node to those that a pass knows.
    pub fn add_budgets_on(&self, node: &str, tightness: Tightness, known: &mut BTreeMap<String, Budgets>) {
        let known = known.entry(NAMESPACE.into()).or_default();
        let may_share = tightness == Tightness::Shared
            && self.spec.pool.spec.template.spec.termination_grace_period.is_some()
            && self.view.policies.values().any(|policy| policy.settings.uses_drift());
        for id in self.host(node).into_iter().flat_map(|host| &host.pods) {
            let Some(&Pod { owner: Owner::Workload(workload), .. }) = self.pods.get(id) else { continue };
            let workload = &self.workloads[workload];
            let can_hold = workload.allowed() == 0 || (may_share && workload.allowed() < workload.spec.replicas);
            if can_hold && known.selecting(&workload.template).next().is_none() {
                workload.budget().into_iter().for_each(|budget| known.add(budget));
            }
        }
    }

    pub fn budgets(&self, namespace: &str) -> Vec<PodDisruptionBudget> {
        if namespace != NAMESPACE {
            return Vec::new();
        }
        self.workloads.iter().filter_map(Workload::budget).collect()
    }
}
