//! Computes when a node can no longer wait, from its own deadline. `last_moment` also considers competing nodes.

use chrono::TimeDelta;

use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        time::{Time, later},
    },
    rotation::context::PoolContext,
};

/// Whether a retry would be too late for the node's expiration, if the current attempt timed out.
pub(crate) fn is_last_attempt(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let Some(latest) = context.rules().start_before_expiry(claim) else { return false };
    let started = claim.metadata.stamp(keys::STARTED_AT).time().unwrap_or(context.now);
    let failed = later(started, context.settings().ready_timeout).max(context.now);
    let retry = context.rules().retry_after_failure(claim, later(failed, context.config.cadence * 2));
    context.schedule.open_from(retry).next().is_none_or(|open| open.start > latest)
}

/// Whether a node that never expires has been due for two whole windows, or for twice the schedule's period. The period
/// covers windows that never close (one day), and those that are older than the schedule's week of history.
pub(crate) fn has_waited_two_windows(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let Some(candidate) = context.rules().upcoming(&[claim]).pop().filter(|_| claim.deadline().is_none()) else { return false };
    let second = context.schedule.open_from(candidate.triggered_at).nth(1);
    let period = context.schedule.period.unwrap_or(TimeDelta::days(1));
    second.is_some_and(|second| second.end <= context.now) || context.now - candidate.triggered_at >= period * 2
}

/// Whether the last window in which this node can be replaced before its deadline has opened.
pub(crate) fn is_last_chance(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let Some(latest) = context.rules().latest_start(claim) else { return false };
    // Each search asks this for all candidates, and most have many windows left.
    let has_later_window = !context.schedule.always_open && context.schedule.next_start(context.now).is_some_and(|next| next <= latest);
    !has_later_window && last_chance(context, claim).is_some_and(|last| last <= context.now)
}

/// Returns the start of the last window in which a rotation can finish before the NodeClaim's deadline, or now if no
/// later window is in time. Returns `None` if there is no deadline.
pub(crate) fn last_chance(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Time> {
    let latest = context.rules().latest_start(claim)?;
    if context.schedule.always_open {
        return Some(later(latest, -context.config.cadence));
    }
    let mut last = context.now;
    while let Some(next) = context.schedule.next_start(last).filter(|next| *next <= latest) {
        last = next;
    }
    Some(last)
}
