//! Describes the safeguards that a NodePool gives up under its generated policy.

use noderotation_core::{
    api::budget::{forbidding, general_of_others},
    policy::{ReplacementMethod, drift::keeps_nodes},
};

use super::choice::general_budget;
use crate::world::scenario::Rule;

/// Returns sentences about the safeguards and disruption budgets that the policy bypasses, or `None` if there are none.
pub(super) fn describe(Rule { pool: spec, policy, .. }: &Rule<'_>) -> Option<String> {
    let (settings, nodes) = (&(*policy)?.settings, spec.size());
    let (at_a_time, budget) = (settings.max_surge.count_in(nodes).min(nodes), general_budget(&spec.pool, nodes));
    let above_budget = format!(
        "Up to {at_a_time} of its nodes are replaced at a time, although its disruption budget allows {budget}: noderotation's deletions \
         ignore NodePool disruption budgets. With fewer, nodes would expire."
    );
    let by_karpenter = "A placeholder Pod can't be used here, so Karpenter chooses the replacement nodes. It may put all replicas of a \
                        workload on one node.";
    let by_drift = "Karpenter itself drains its nodes for a new node image (AMI). Only a PDB keeps those drains from overlapping, so a \
                    workload without one can have an outage.";
    let is_closed = forbidding(&general_of_others(&spec.pool)).is_some();
    let despite_zero = "Its disruption budget of 0 nodes doesn't stop rotations. To stop them, freeze the NodePool.";
    let sentences = [
        (is_closed && !keeps_nodes(&spec.pool, settings)).then_some(despite_zero),
        (at_a_time > budget && !is_closed).then_some(above_budget.as_str()),
        (settings.by == ReplacementMethod::Karpenter).then_some(by_karpenter),
        settings.drift_in_windows.then_some(by_drift),
    ];
    Some(Vec::from_iter(sentences.into_iter().flatten()).join(" ")).filter(|all| !all.is_empty())
}
