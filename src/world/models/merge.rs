//! Applies a merge patch to an object, whatever its version, as the API server does.

use serde_json::json;

use crate::{
    api::{
        karpenter::{Node, NodePool},
        keys,
        meta::Meta,
    },
    effect::Patch,
};

pub fn metadata(meta: &mut Meta, patch: Patch) {
    for (changes, list) in [(patch.annotations, &mut meta.annotations), (patch.labels, &mut meta.labels)] {
        for (key, value) in changes {
            match value {
                Some(value) => drop(list.insert(key, value)),
                None => drop(list.remove(&key)),
            }
        }
    }
}

pub fn node(node: &mut Node, mut patch: Patch) {
    if let Some(taints) = patch.taints.take() {
        node.spec.taints = taints;
    }
    node.spec.unschedulable = patch.unschedulable.unwrap_or(node.spec.unschedulable);
    metadata(&mut node.metadata, patch);
}

pub fn pool(pool: &mut NodePool, mut patch: Patch) {
    if let Some(budgets) = patch.budgets.take() {
        pool.spec.disruption = json!({"budgets": budgets});
        pool.budget_managers = vec![(keys::PROGRAM.into(), false)];
    }
    if patch.managed_fields.is_some() {
        pool.budget_managers.retain(|(name, _)| name != keys::PROGRAM);
    }
    metadata(&mut pool.metadata, patch);
}
