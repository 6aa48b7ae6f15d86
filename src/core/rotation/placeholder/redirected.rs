//! Ends an attempt that asks the wrong NodePool for its node: a user has since changed the successor, or a sibling has stopped
//! sharing Pods.

use super::{
    ending::{Cancellation, cancel},
    launches,
    phase::Rotation,
    rolling_out,
};
use crate::{
    api::keys,
    rotation::{context::PoolContext, step::Command, surge::affinity::named_pools},
    view::Missing,
};

/// Returns the command that cancels such an attempt, reverts its rollouts, and deletes its new node if that is empty.
pub(super) fn cancel_attempt(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    let is_of_other_pool = |node: &&str| context.destination.claim_on(node).is_none();
    let foreign = rotation.replacement.as_deref().filter(is_of_other_pool);
    let host = foreign.and_then(|node| context.view.claims.values().find(|host| host.node() == Some(node)));
    let asked = match rotation.placeholder.and_then(named_pools) {
        Some(pools) => Vec::from_iter(pools.iter().map(String::as_str)),
        // The placeholder of the rollouts names only its node.
        None => Vec::from_iter(rotation.rollouts().and(host).and_then(|host| host.pool())),
    };
    let has_usable_node = rotation.replacement.is_some() && foreign.is_none();
    let Some(lost) = asked.iter().find(|pool| !context.destination.has(pool)).filter(|_| asked.len() == 1 || !has_usable_node) else {
        return Ok(None);
    };
    let mut first = rolling_out::revert_rollouts(context, claim)?;
    if let Some(host) = host
        && context.view.or_default_if_failed(launches::is_empty(context, claim, host))?
    {
        first.push(launches::delete_unused(context, claim, host));
    }
    let mut next = cancel(context, claim, Cancellation::Redirected(&describe_change(context, &asked, lost)));
    next.effects.splice(..0, first);
    Ok(Some(next))
}

/// Returns why `lost`, one of the NodePools that the attempt has asked, is no longer in the destination.
fn describe_change(context: &PoolContext<'_>, asked: &[&str], lost: &str) -> String {
    let has_other_weight = context.view.pools.get(lost).is_some_and(|pool| pool.spec.weight != context.pool.spec.weight);
    if !context.destination.is_successor && (asked.len() > 1 || has_other_weight) {
        format!("its replacement node can no longer launch in NodePool {lost}")
    } else {
        format!("the annotation {} of its NodePool has changed", keys::SUCCESSOR)
    }
}
