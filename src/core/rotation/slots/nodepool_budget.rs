//! The NodePool's `spec.disruption.budgets`. Karpenter counts marked and drifted nodes against them.

use crate::{
    api::{budget, events::Reason, karpenter::NodeClaim, marks::Marks, state::Due},
    rotation::{context::PoolContext, drain, notice::Notice},
    view::Missing,
};

/// The nodes at a time that the entries allow which aren't ours.
pub fn of_others(context: &PoolContext<'_>) -> usize {
    budget::allowed(&budget::of_others(context.pool), context.size.max(1), context.now)
}

/// The same with our entry for `driftInWindows`, which marks must pass, too.
pub fn for_first_mark(context: &PoolContext<'_>) -> usize {
    let ours = match context.config.max_in_flight {
        _ if !context.settings().drift_in_windows => usize::MAX,
        Some(_) => 1,
        None => context.at_once(),
    };
    of_others(context).min(ours)
}

/// The leaving NodeClaims without a mark of the record.
pub fn disrupted_by_others<'a>(context: &PoolContext<'a>, marks: &Marks) -> Vec<&'a NodeClaim> {
    let has_no_mark =
        |claim: &&NodeClaim| marks.claims.get(&claim.metadata.name).is_none_or(|mark| mark.due == Due::Drift || mark.is_by_placeholder());
    context.claims.iter().copied().filter(|claim| claim.is_leaving()).filter(has_no_mark).collect()
}

/// Karpenter says nothing if their drains use up the budgets.
pub fn used_up(context: &PoolContext<'_>, marks: &Marks) -> Option<Notice> {
    let others = disrupted_by_others(context, marks);
    let first = &others.first()?.metadata.name;
    let budget = of_others(context);
    if others.len() < budget || context.candidates().is_empty() {
        return None;
    }
    let message = format!(
        "Karpenter can't replace more nodes: the NodePool disruption budgets allow {budget} at a time, and that many are already being \
         disrupted, including NodeClaim {first}. Check its drain, or raise spec.disruption.budgets."
    );
    Some(context.notice(Reason::DisruptionBlocked, message))
}

/// Karpenter counts nodes that are not Ready against the budgets, and those that drain. It says nothing about it. A
/// NodeClaim stays Ready when its Node is not, so whole Nodes are read.
pub fn lasting_users(context: &PoolContext<'_>) -> Result<Vec<String>, Missing> {
    let unready = context.view.or_default(context.view.unready_nodes(context.name()).map(Some))?;
    let user = |claim: &&NodeClaim| {
        if !claim.is("Initialized") || claim.is("InstanceTerminating") {
            return None;
        }
        if drain::is_hanging(context, claim.metadata.deletion_timestamp) {
            return Some(format!("NodeClaim {} is stuck draining", claim.metadata.name));
        }
        let node = claim.node().filter(|node| unready.is_some_and(|unready| unready.contains(*node)))?;
        (!claim.metadata.is_deleting()).then(|| format!("Node {node} is not Ready"))
    };
    Ok(context.claims.iter().filter_map(user).collect())
}
