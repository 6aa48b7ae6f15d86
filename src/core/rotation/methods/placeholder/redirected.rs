//! Ends an attempt that asks the wrong NodePool for its node, because a user has since named a successor, or another, or none.

use super::{
    ending::{Cancellation, cancel},
    launches,
    phase::Rotation,
    rolling_out,
};
use crate::{
    api::keys,
    pods::required_terms,
    rotation::{context::PoolContext, step::Command},
    view::Missing,
};

/// Returns the command that cancels such an attempt, reverts its rollouts, and deletes its new node if that is empty.
pub(super) fn cancel_attempt(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    let is_of_other_pool = |node: &&str| context.destination.claim_on(node).is_none();
    let foreign = rotation.replacement.as_deref().filter(is_of_other_pool);
    let host = foreign.and_then(|node| context.view.claims.values().find(|host| host.node() == Some(node)));
    let terms = rotation.placeholder.into_iter().flat_map(required_terms).flat_map(|term| term.match_expressions.iter().flatten());
    let asked = terms.filter(|term| term.key == keys::NODEPOOL_LABEL).find_map(|term| term.values.as_ref()?.first());
    // The placeholder of the rollouts names only its node.
    let pool = asked.map(String::as_str).or_else(|| rotation.rollouts().and(host)?.pool());
    if pool.is_none_or(|pool| pool == context.destination.name()) {
        return Ok(None);
    }
    let mut first = rolling_out::revert_rollouts(context, claim)?;
    if let Some(host) = host
        && context.view.or_default_if_failed(launches::is_empty(context, claim, host))?
    {
        first.push(launches::delete_unused(context, claim, host));
    }
    let mut next = cancel(context, claim, Cancellation::Redirected);
    next.effects.splice(..0, first);
    Ok(Some(next))
}
