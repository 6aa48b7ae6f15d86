//! Describes the safeguards that a NodePool gives up under its generated policy.

use noderotation_core::{
    api::budget::{forbidding, general_of_others},
    policy::drift::keeps_nodes,
};

use super::{
    choice::general_budget,
    unserved::{Cause, Service},
};
use crate::world::scenario::Rule;

/// Returns sentences about the safeguards and disruption budgets that the policy bypasses, or `None` if there are none.
pub(super) fn describe(Rule { pool: spec, policy, .. }: &Rule<'_>, service: Service) -> Option<String> {
    let (settings, nodes) = (&(*policy)?.settings, spec.size());
    let (at_a_time, budget) = (settings.max_surge.count_in(nodes).min(nodes), general_budget(&spec.pool, nodes));
    let above_budget = format!(
        "Up to {at_a_time} of its nodes are replaced at a time, although its disruption budget allows {budget}: noderotation's deletions \
         ignore NodePool disruption budgets. With fewer, nodes would expire."
    );
    let by_fallback = "spec.limits leaves no room for a replacement node, so forcefulFallback drains each node at its last chance. Its Pods \
                       wait for the new node, and a new node image (AMI) only comes when a node is replaced for its age.";
    let is_closed = forbidding(&general_of_others(&spec.pool)).is_some();
    let despite_zero = "Its disruption budget of 0 nodes doesn't stop rotations. To stop them, freeze the NodePool.";
    let sentences = [
        (is_closed && !keeps_nodes(&spec.pool, settings)).then_some(despite_zero),
        (at_a_time > budget && !is_closed).then_some(above_budget.as_str()),
        (settings.forceful_fallback && service.cause() == Some(Cause::Full)).then_some(by_fallback),
    ];
    Some(Vec::from_iter(sentences.into_iter().flatten()).join(" ")).filter(|all| !all.is_empty())
}
