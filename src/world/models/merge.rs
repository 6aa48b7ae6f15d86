//! Applies merge patches to objects as the API server does, but without checking their resource version.

use noderotation_core::{
    api::{
        karpenter::{Node, NodePool},
        keys,
        meta::Meta,
    },
    effect::Patch,
};
use serde_json::json;

/// Applies the patch's labels and annotations to `meta`.
pub(super) fn metadata(meta: &mut Meta, patch: Patch) {
    for (changes, list) in [(patch.annotations, &mut meta.annotations), (patch.labels, &mut meta.labels)] {
        for (key, value) in changes {
            match value {
                Some(value) => drop(list.insert(key, value)),
                None => drop(list.remove(&key)),
            }
        }
    }
}

/// Applies the patch's taints, cordon, labels and annotations to a Node.
pub(super) fn node(node: &mut Node, mut patch: Patch) {
    if let Some(taints) = patch.taints.take() {
        node.spec.taints = taints;
    }
    node.spec.unschedulable = patch.unschedulable.unwrap_or(node.spec.unschedulable);
    metadata(&mut node.metadata, patch);
}

/// Applies the patch's disruption budgets, managed fields, labels and annotations to a NodePool.
pub(super) fn pool(pool: &mut NodePool, mut patch: Patch) {
    if let Some(budgets) = patch.budgets.take() {
        match pool.spec.disruption.as_object_mut() {
            Some(disruption) => drop(disruption.insert("budgets".into(), budgets.into())),
            None => pool.spec.disruption = json!({"budgets": budgets}),
        }
        pool.budget_managers = vec![(keys::PROGRAM.into(), false)];
    }
    if patch.managed_fields.is_some() {
        pool.budget_managers.retain(|(name, _)| name != keys::PROGRAM);
    }
    metadata(&mut pool.metadata, patch);
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn disruption_after_patch_of_budgets(disruption: Value) -> Value {
        let mut object = NodePool::default();
        object.spec.disruption = disruption;
        let mut patch = Patch::default();
        patch.budgets = Some(vec![json!({"nodes": "1"})]);
        pool(&mut object, patch);
        object.spec.disruption.clone()
    }

    #[test]
    fn a_patch_of_the_budgets_keeps_the_consolidation_settings() {
        let with = |nodes| json!({"consolidationPolicy": "WhenEmpty", "consolidateAfter": "5m", "budgets": [{"nodes": nodes}]});
        assert_eq!(disruption_after_patch_of_budgets(with("10%")), with("1"));
    }

    #[test]
    fn a_patch_of_the_budgets_replaces_a_missing_or_malformed_disruption() {
        for disruption in [Value::Null, json!("none")] {
            assert_eq!(disruption_after_patch_of_budgets(disruption), json!({"budgets": [{"nodes": "1"}]}));
        }
    }
}
