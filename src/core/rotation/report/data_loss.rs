//! Finds out whether an imminent expiration destroys data. No other is worth a page at night.

use crate::{
    api::time::{Time, later},
    rotation::{
        blockers::{checks::BATCH_SIZE, volumes},
        context::PoolContext,
    },
    view::Missing,
};

/// Whether a node expires in less time than a rotation can take, and has a local volume or can't be checked. What the check
/// still needs is added to `deferred`.
pub(crate) fn is_near(context: &PoolContext<'_>, deferred: &mut Missing) -> bool {
    let soon = later(context.now, context.derivation.t_rot);
    let first = context.census.as_ref().and_then(|census| census.next_deadline);
    // Forecasts have no metrics.
    context.config.history.is_some() && first.is_some_and(|first| first < soon) && deferred.defer(are_all_safe(context, soon)) != Some(true)
}

/// Whether no node that expires before `soon` has data to lose. Only the first few are read, so the others count as safe if
/// the cluster has no local volumes.
fn are_all_safe(context: &PoolContext<'_>, soon: Time) -> Result<bool, Missing> {
    let staying = context.claims.iter().filter(|claim| !claim.metadata.is_deleting() && claim.node().is_some());
    let mut expiring = Vec::from_iter(staying.filter(|claim| claim.deadline().is_some_and(|deadline| deadline < soon)));
    expiring.sort_by_key(|claim| claim.deadline());
    let of_first = expiring.iter().take(BATCH_SIZE).map(|claim| volumes::has_no_data_to_lose(context, claim));
    let of_others = (expiring.len() > BATCH_SIZE).then(|| context.view.local_volumes().map(|local| local.by_node.is_empty()));
    let answers = Missing::all(of_first.chain(of_others).map(|answer| context.view.or_default_if_failed(answer)))?;
    Ok(!answers.contains(&false))
}
