//! Evaluates the NodePool's `spec.disruption.budgets`. Karpenter counts marked and drifted nodes against them.

use crate::{
    api::{budget, events::Reason, karpenter::NodeClaim, state::Due},
    rotation::{context::PoolContext, drain, notice::Notice},
    stored::marks::Marks,
    view::Missing,
};

/// Returns how many nodes can be disrupted at a time under the budget entries that noderotation doesn't manage.
pub(crate) fn allowed_by_user_entries(context: &PoolContext<'_>) -> usize {
    budget::allowed(&budget::of_others(context.pool), context.size.max(1), context.now)
}

/// Returns how many nodes can be disrupted at a time when the first mark is set. This includes noderotation's own entry
/// for `driftInWindows`, which also limits marks.
pub(crate) fn allowed_for_first_mark(context: &PoolContext<'_>) -> usize {
    let own_entry = match context.config.max_in_flight {
        _ if !context.settings().drift_in_windows => usize::MAX,
        Some(_) => 1,
        None => context.at_once(),
    };
    allowed_by_user_entries(context).min(own_entry)
}

/// Returns the NodeClaims that are being disrupted or deleted, except those that Karpenter replaces because a pass
/// marked them.
pub(crate) fn disrupted_by_others<'a>(context: &PoolContext<'a>, marks: &Marks) -> Vec<&'a NodeClaim> {
    let has_no_mark =
        |claim: &&NodeClaim| marks.claims.get(&claim.metadata.name).is_none_or(|mark| mark.due == Due::Drift || mark.is_by_placeholder());
    context.claims.iter().copied().filter(|claim| claim.is_leaving()).filter(has_no_mark).collect()
}

/// Returns a `DisruptionBlocked` Event if nodes are due, but other disruptions exhaust the NodePool disruption budgets.
/// Karpenter doesn't report that.
pub(crate) fn exhausted_event(context: &PoolContext<'_>, marks: &Marks) -> Option<Notice> {
    let others = disrupted_by_others(context, marks);
    let first = &others.first()?.metadata.name;
    let budget = allowed_by_user_entries(context);
    if others.len() < budget || context.candidates().is_empty() {
        return None;
    }
    let message = format!(
        "Karpenter can't replace more nodes: the NodePool disruption budgets allow {budget} at a time, and that many are already being \
         disrupted, including NodeClaim {first}. Check its drain, or raise spec.disruption.budgets."
    );
    Some(context.notice(Reason::DisruptionBlocked, message))
}

/// Describes each node that consumes the NodePool disruption budgets indefinitely, because it is not Ready or stuck
/// draining.
///
/// Karpenter counts such nodes without reporting them (`NodePoolStatsFromNodes` in its
/// `pkg/controllers/disruption/helpers.go`). A NodeClaim stays Ready when its Node is not, so this reads full Node
/// objects.
pub(crate) fn lasting_consumers(context: &PoolContext<'_>) -> Result<Vec<String>, Missing> {
    let unready = context.view.or_default_if_failed(context.view.unready_nodes(context.name()).map(Some))?;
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
