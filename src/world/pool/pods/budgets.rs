//! The PodDisruptionBudgets of workloads, as objects.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};

use super::{NAMESPACE, Replicas, Workload};
use crate::{api::shared::Shared, pods::budgets::Budgets, world::pool::PoolWorld};

/// The budgets that can hold a Pod.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tightness {
    UsedUp,
    /// With a grace period, also those that nodes in flight may share.
    Shared,
}

/// The last object of a budget, with the numbers that it was made of.
#[derive(Clone)]
pub(super) struct ShownBudget {
    max_unavailable: u32,
    replicas: Replicas,
    object: Shared<PodDisruptionBudget>,
}

impl Workload {
    fn shown_budget(&self) -> Option<Shared<PodDisruptionBudget>> {
        let (max_unavailable, replicas) = (self.spec.max_unavailable?, self.replicas());
        let mut shown = self.shown_budget.borrow_mut();
        if shown.as_ref().is_none_or(|shown| shown.max_unavailable != max_unavailable || shown.replicas != replicas) {
            *shown = Some(ShownBudget { max_unavailable, replicas, object: self.budget()?.into() });
        }
        shown.as_ref().map(|shown| shown.object.clone())
    }

    fn budget(&self) -> Option<PodDisruptionBudget> {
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
    /// Adds the budgets that can hold Pods of these workloads to those that a pass knows.
    pub fn add_budgets_of(&self, workloads: impl Iterator<Item = usize>, tightness: Tightness, known: &mut Budgets) {
        let may_share = tightness == Tightness::Shared
            && self.spec.pool.spec.template.spec.termination_grace_period.is_some()
            && self.view.policies.values().any(|policy| policy.settings.uses_drift());
        for workload in workloads.map(|index| &self.workloads[index]) {
            let can_hold = workload.allowed() == 0 || (may_share && workload.allowed() < workload.spec.replicas);
            if can_hold && known.selecting(&workload.template).next().is_none() {
                workload.shown_budget().into_iter().for_each(|budget| known.add(budget));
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
