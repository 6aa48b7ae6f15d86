//! Checks the findings about NodePools that share Pods by weight. A placeholder selects its own NodePool, so weights
//! don't apply to it.

use super::{Code, Finding};
use crate::{
    api::{
        karpenter::{NodeClaim, NodePool},
        keys,
        state::anchor,
    },
    headroom::{Spare, full, overflow, remedy},
    pods::template::Rules,
    policy::{ReplacementMethod, Settings},
};

/// Returns the findings that arise from the weights of other NodePools: `FullPoolOverflows` and `CheaperPoolHasRoom`.
/// `claims` is empty if only the number of `nodes` is known.
pub fn of_weights(pool: &NodePool, settings: &Settings, pools: &[&NodePool], nodes: usize, claims: &[&NodeClaim]) -> Vec<Finding> {
    if settings.by != ReplacementMethod::Placeholder || pool.spec.replicas.is_some() || pool.successor().is_some() {
        return Vec::new();
    }
    let found = [(Code::FullPoolOverflows, overflows(pool, pools, nodes, claims)), (Code::CheaperPoolHasRoom, cheaper(pool, pools, nodes))];
    found.into_iter().filter_map(|(code, message)| Some(Finding::new(code, message?))).collect()
}

/// Returns a warning if the NodePool is at its limits, and its Pods overflow to one with a lower weight.
fn overflows(pool: &NodePool, pools: &[&NodePool], nodes: usize, claims: &[&NodeClaim]) -> Option<String> {
    // A replacement that is under way takes the last room only for a while.
    overflow(pool, pools).filter(|_| anchor(&pool.metadata).is_none())?;
    let spare = Spare::of(pool, claims);
    let holds_none = !claims.is_empty() && !claims.iter().any(|claim| claim.metadata.is_deleting() || spare.holds(claim));
    let is_full = holds_none || full(pool, nodes).is_some();
    is_full.then(|| {
        format!("the NodePool is at its limits, so no replacement node can launch, and its nodes will expire. {}", remedy(pool, pools))
    })
}

/// Returns a warning if this NodePool is on-demand, while one with a higher weight has room for spot or reserved nodes.
fn cheaper(pool: &NodePool, pools: &[&NodePool], nodes: usize) -> Option<String> {
    let is_cheap = |pool: &NodePool| Rules::of(pool, keys::CAPACITY_TYPE_LABEL).choices().any(|value| value != keys::ON_DEMAND);
    let has_higher_weight = |other: &NodePool| other.spec.weight.unwrap_or_default() > pool.spec.weight.unwrap_or_default();
    let is_preferred =
        |other: &&NodePool| has_higher_weight(other) && is_cheap(other) && other.may_take_pods_of(pool) && full(other, 0).is_none();
    let preferred = pools.iter().copied().filter(is_preferred).min_by(|one, other| one.cmp_by_weight(other))?;
    (nodes > 0 && !is_cheap(pool)).then(|| {
        format!(
            "NodePool {} has a higher weight and room for cheaper nodes, but placeholders launch on-demand replacements in this \
             NodePool: set surge.by to Karpenter, which tries the higher weight first",
            preferred.metadata.name
        )
    })
}
