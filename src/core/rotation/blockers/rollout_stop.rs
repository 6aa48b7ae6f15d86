//! Stops a NodePool for the rest of its window after two rollouts in a row have failed on their new nodes. The next node may
//! have a StatefulSet, which would be evicted onto the same AMI. Nothing is down, so this is no halt.
//!
//! One failure doesn't stop it, and nor do retries, or a Deployment that can never roll would starve a healthy NodePool.

use std::collections::BTreeSet;

use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        safe_text::{NAMED, list_first, one_line},
        time::{Time, later, to_annotation},
    },
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        recovery::advice,
        rollouts::{self, TRIED_AGAIN},
    },
    stored::failed_attempt::{FailedAttempt, FailureKind},
};

/// Returns the blocker of such a NodePool. It follows from the NodeClaims alone.
pub(crate) fn blocker(context: &PoolContext<'_>) -> Option<Blocker> {
    if context.settings().settle_timeout.is_zero() {
        return None;
    }
    // An attempt continues after its window has closed, and must not drain then either.
    let window_of = |claim: &NodeClaim| context.schedule.open_at(claim.metadata.stamp(keys::STARTED_AT).time()?);
    let window = context.window().or_else(|| context.anchored().find_map(window_of))?;
    let since = if context.schedule.always_open { later(context.now, -TRIED_AGAIN) } else { window.start };
    let mut failures = Vec::from_iter(context.claims.iter().filter_map(|claim| Some((counted_failure(context, claim, since)?, *claim))));
    failures.sort_by_key(|(failed_at, _)| *failed_at);
    let [.., (first_at, first), _] = failures[..] else { return None };
    let until = match context.window() {
        _ if context.schedule.always_open => later(first_at, TRIED_AGAIN),
        Some(open) => open.end,
        None => context.schedule.next_start(context.now).unwrap_or(window.end),
    };
    let names = BTreeSet::from_iter(failures.iter().flat_map(|(_, claim)| rollouts::failed(claim)));
    let names = list_first(names.into_iter().map(one_line), NAMED);
    let why = format!("the rollouts of Deployments {names} have failed in a row, so nothing starts until {}", to_annotation(until));
    let detail = format!("{why}. {}, then run `noderotation rotate {}`", advice::PIN, first.node().unwrap_or_default());
    Some(Blocker { until: Some(until), ..Blocker::new(BlockerKind::TwoFailedRollouts, detail) })
}

/// Returns when the node's first attempt failed, if a rollout's Pod failed on its node from `since` on, and no rotation has
/// succeeded after that. A retry that was requested in that time stands for the first attempt, whose record it replaces.
fn counted_failure(context: &PoolContext<'_>, claim: &NodeClaim, since: Time) -> Option<Time> {
    let failed_at = claim.metadata.stamp(keys::FAILED_AT).time()?;
    let last_success = context.pool.metadata.stamp(keys::LAST_ROTATION_AT).time();
    let is_recent = (since..=context.horizon()).contains(&failed_at) && last_success <= Some(failed_at);
    let was_canceled = claim.metadata.stamp(keys::BACKED_OFF_AT).time() == Some(failed_at);
    if !is_recent || was_canceled {
        return None;
    }
    let FailedAttempt { attempt, kind, why } = FailedAttempt::last(&claim.metadata)?;
    let is_first = attempt == 1 || context.rules().is_requested_after(claim, since);
    (is_first && kind == FailureKind::Rollout && advice::is_about_pod_on_node(&why)).then_some(failed_at)
}
