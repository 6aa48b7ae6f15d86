//! Models Kubernetes' disruption controller: keeps the status of each PodDisruptionBudget in line with the Pods that it
//! selects.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus},
    apimachinery::pkg::{apis::meta::v1::Condition, util::intstr::IntOrString},
};
use noderotation_core::{
    api::{
        pod::Pod,
        shared::Shared,
        time::{Time, to_api},
    },
    pods::{
        budgets::Budgets as InNamespace,
        eviction::{has_failed_to_sync, refusal},
        phase,
    },
};

use crate::world::fleet::{desired_healthy, has_computed_status};

/// All PodDisruptionBudgets of the simulated cluster.
#[derive(Clone, Default)]
pub(super) struct Pdbs {
    all: Vec<Shared<PodDisruptionBudget>>,
    /// For each namespace, the selectors of its PDBs, and the index into `all` of each name.
    namespaces: BTreeMap<String, (InNamespace, BTreeMap<String, usize>)>,
}

impl Pdbs {
    /// Adds a PDB, unless it exists. Must be called before its Pods are added: without a computed status, it counts
    /// them from 0.
    pub(super) fn add(&mut self, mut budget: Shared<PodDisruptionBudget>) {
        let (selectors, indices) = self.namespaces.entry(budget.metadata.namespace.clone().unwrap_or_default()).or_default();
        let name = budget.metadata.name.clone().unwrap_or_default();
        if indices.contains_key(&name) {
            return;
        }
        if !has_computed_status(&budget) {
            budget.status = Some(PodDisruptionBudgetStatus { observed_generation: budget.metadata.generation, ..Default::default() });
        }
        indices.insert(name, self.all.len());
        selectors.add(budget.clone());
        self.all.push(budget);
    }

    /// Returns the indices of the PDBs that select this Pod.
    pub(super) fn selecting(&self, pod: &Pod) -> Vec<usize> {
        let Some((selectors, indices)) = self.namespaces.get(&pod.metadata.namespace) else { return Vec::new() };
        selectors.selecting(pod).filter_map(|budget| indices.get(budget.metadata.name.as_ref()?).copied()).collect()
    }

    /// Resets a PDB to the given object, whose status already counts all its Pods, including those that are not
    /// simulated.
    pub(super) fn restore(&mut self, budget: &Shared<PodDisruptionBudget>) {
        let meta = &budget.metadata;
        if let Some(index) = self.index(meta.namespace.as_deref().unwrap_or_default(), meta.name.as_deref().unwrap_or_default()) {
            self.all[index] = budget.clone();
        }
    }

    /// Returns the index of the PDB with this namespace and name.
    pub(super) fn index(&self, namespace: &str, name: &str) -> Option<usize> {
        self.namespaces.get(namespace)?.1.get(name).copied()
    }

    pub(super) fn in_namespace(&self, namespace: &str) -> impl Iterator<Item = &Shared<PodDisruptionBudget>> {
        self.namespaces.get(namespace).into_iter().flat_map(|(_, indices)| indices.values()).map(|index| &self.all[*index])
    }

    /// Adds `expected` and `healthy` Pods to the status of these PDBs, and recomputes the allowed disruptions. Skips
    /// PDBs that fail to sync.
    pub(super) fn count(&mut self, indices: &[usize], expected: i32, healthy: i32, now: Time) {
        for index in indices {
            let budget = &mut self.all[*index];
            if has_failed_to_sync(budget).is_some() {
                continue;
            }
            let mut status = budget.status.take().unwrap_or_default();
            status.expected_pods += expected;
            status.current_healthy += healthy;
            status.desired_healthy = desired_healthy(budget, status.expected_pods);
            status.disruptions_allowed = (status.current_healthy - status.desired_healthy).max(0);
            let is_allowed = if status.disruptions_allowed > 0 { "True" } else { "False" };
            if status.conditions.iter().flatten().all(|condition| condition.status != is_allowed) {
                status.conditions = Some(vec![disruption_allowed(is_allowed, now)]);
            }
            budget.status = Some(status);
        }
    }

    /// Changes `maxUnavailable` of a PDB, and recomputes its status.
    pub(super) fn set_max_unavailable(&mut self, index: usize, pods: i32, now: Time) {
        self.all[index].spec.get_or_insert_default().max_unavailable = Some(IntOrString::Int(pods));
        self.count(&[index], 0, 0, now);
    }

    /// Whether the Eviction API rejects the eviction of a Pod that the PDBs at `indices` select.
    pub(super) fn reject_eviction(&self, indices: &[usize], pod: &Pod) -> bool {
        match indices {
            _ if phase(pod) == "Pending" => false,
            [] => false,
            [index] => refusal(pod, &self.all[*index]).is_some(),
            _ => true,
        }
    }

    /// Returns whether Karpenter considers a Pod with these PDBs permanently blocked: it has several, or one that never
    /// allows a disruption (Karpenter's `pkg/utils/pdb/pdb.go`).
    pub(super) fn block_permanently(&self, indices: &[usize]) -> bool {
        let [index] = indices else { return !indices.is_empty() };
        let Some(spec) = &self.all[*index].spec else { return false };
        let share = |text: &str| Some(IntOrString::String(text.into()));
        [Some(IntOrString::Int(0)), share("0%")].contains(&spec.max_unavailable) || spec.min_available == share("100%")
    }
}

/// Builds a PDB's `DisruptionAllowed` condition.
fn disruption_allowed(status: &str, since: Time) -> Condition {
    Condition {
        type_: "DisruptionAllowed".into(),
        status: status.into(),
        last_transition_time: to_api(since),
        reason: String::new(),
        message: String::new(),
        observed_generation: None,
    }
}
