//! The changes that a NodePool needs for its policy, each with its price.

use serde::Serialize;
use serde_json::{Value, json};

use super::policies::LABEL;
use crate::{
    api::{
        budget::{self, NO_DRIFT, Nodes},
        karpenter::{DRIFTED, NodePool},
        keys,
        line::one_line,
    },
    policy::{Settings, Way, drift::is_forbidden},
    schedule::{allowance::allowance, window::Schedule},
};

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Change {
    pub pool: String,
    /// The lines for its manifest.
    pub manifest: String,
    /// The same as a merge patch.
    pub patch: Value,
    /// A JSON patch for the time after the first pass. Before it, its author would own the budgets.
    pub patch_afterwards: Option<Value>,
    pub cost: String,
}

/// A dump without `managedFields` doesn't tell the owner of the budgets. Any list but the default has one.
pub fn assume_owner(pool: &mut NodePool) {
    pool.budget_managers = vec![("a tool".into(), false)];
}

/// Gives the pool the label of its policy.
pub fn label(pool: &mut NodePool, policy: &str) -> Change {
    pool.metadata.labels.insert(LABEL.into(), policy.into());
    Change {
        pool: pool.metadata.name.clone(),
        manifest: format!("metadata:\n  labels:\n    {LABEL}: {policy}"),
        patch: json!({"metadata": {"labels": {LABEL: policy}}}),
        patch_afterwards: None,
        cost: "Its policy selects it by this label. No node drifts.".into(),
    }
}

/// Gives the pool the budgets that these settings need; `None` if it has them.
pub fn budgets(pool: &mut NodePool, nodes: usize, settings: &Settings, schedule: &Schedule) -> Option<Change> {
    if settings.replace_drifted {
        return (!is_forbidden(pool)).then(|| forbid_drift(pool));
    }
    let needed = if settings.by == Way::Karpenter { settings.at_once.of(nodes) } else { 1 };
    let is_enough = allowance(schedule, pool, nodes.max(1)).is_none_or(|allowed| allowed.nodes >= needed && allowed.shortened.is_none());
    let is_fit = budget::obstacle(pool).is_none() && is_enough;
    (settings.drift_in_windows && !is_fit).then(|| leave_to_passes(pool, settings.at_once))
}

fn forbid_drift(pool: &mut NodePool) -> Change {
    let others = budget::of_others(pool);
    let lines: String = others.iter().map(|entry| format!("\n      - {}", flow(entry))).collect();
    let budgets = Value::from_iter([json!({"nodes": "0", "reasons": [DRIFTED]})].into_iter().chain(others));
    pool.spec.disruption["budgets"] = budgets.clone();
    Change {
        pool: pool.metadata.name.clone(),
        manifest: format!("spec:\n  disruption:\n    budgets:\n      - {NO_DRIFT}{lines}"),
        patch: json!({"spec": {"disruption": {"budgets": budgets}}}),
        patch_afterwards: None,
        cost: "The first entry is new. No node drifts. If you ever remove the policy, remove the entry too, or no image reaches a running node."
            .into(),
    }
}

fn leave_to_passes(pool: &mut NodePool, at_once: Nodes) -> Change {
    let lost = Vec::from_iter(budget::of_others(pool).iter().map(flow)).join(", ");
    let share = at_once.to_string();
    pool.spec.disruption["budgets"] = json!([{"nodes": share}]);
    pool.budget_managers = vec![(keys::PROGRAM.into(), false)];
    Change {
        pool: pool.metadata.name.clone(),
        manifest: "spec:\n  disruption:\n    # no budgets".into(),
        patch: json!({"spec": {"disruption": {"budgets": null}}}),
        patch_afterwards: (at_once != Nodes::DEFAULT)
            .then(|| json!([{"op": "replace", "path": "/spec/disruption/budgets/0/nodes", "value": share}])),
        cost: format!(
            "Passes can keep only a list that no tool owns. {{nodes: {share}}} then holds in place of {lost}, also for consolidation. No node \
             drifts. You can add entries in the cluster after the first pass."
        ),
    }
}

/// An entry as people write it.
fn flow(entry: &Value) -> String {
    let fields = entry.as_object().into_iter().flatten().map(|(field, value)| format!("{field}: {value}"));
    format!("{{{}}}", one_line(&Vec::from_iter(fields).join(", ")))
}
