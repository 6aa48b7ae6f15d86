//! Handles a `failed` NodeClaim that still has an anchor. Only an interrupted pass leaves that: between a failure or
//! a backoff and the release of the anchor, or between the anchor of a retry and its attempt.

use super::{attempt, ending::clean_up_and_release_anchor, shortage};
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        state::{State, retry_count},
        time::{Time, parse_annotation},
    },
    effect::End,
    rotation::{
        blocker_table::Act,
        blockers::{Holds, replacement},
        context::PoolContext,
        step::{Action, Command},
    },
    stored::{anchors::Anchor, last_failure::last_counted_at},
    view::Missing,
};

/// Returns the command that finishes an interrupted rollback: it cleans up, removes the rotation from the NodePool's
/// annotations, and counts the failure.
pub(super) fn count_failure(context: &PoolContext<'_>, claim: &NodeClaim, failed_at: Time) -> Command {
    let is_shortage = shortage::record_of_last_failure(context, claim).is_some();
    let effects =
        clean_up_and_release_anchor(context, claim, if is_shortage { End::Shortage { failed_at } } else { End::Failed { failed_at } });
    Command {
        effects,
        ..Command::new(Action::Account, format!("counting the failed attempt to replace NodeClaim {}", claim.metadata.name))
    }
}

/// Returns when the NodeClaim's last attempt failed. A canceled rotation also leaves it `failed`, but is no failure.
pub(super) fn failure_time(claim: &NodeClaim) -> Option<Time> {
    if State::of(&claim.metadata) != State::Failed {
        return None;
    }
    let failed_at = claim.metadata.stamp(keys::FAILED_AT).time()?;
    let was_canceled = claim.metadata.stamp(keys::BACKED_OFF_AT).time() == Some(failed_at);
    // Older releases don't write `backed-off-at`. Without a retry count, no attempt has ever failed.
    if was_canceled || retry_count(&claim.metadata) == 0 {
        return None;
    }
    Some(failed_at)
}

/// Returns the time of the NodeClaim's failure if it has not been counted, that is, if it is later than all failures
/// counted before this rotation. A counted time in the future only covers a failure that is also in the future.
pub(super) fn uncounted_failure_time(context: &PoolContext<'_>, anchor: &Anchor, claim: &NodeClaim) -> Option<Time> {
    let failed_at = failure_time(claim)?;
    let is_in_future = |time: Time| time > context.horizon();
    let counted = anchor.failures_counted_at.as_deref().map_or_else(|| last_counted_at(&context.pool.metadata), parse_annotation);
    let counted = counted.filter(|counted| !is_in_future(*counted) || is_in_future(failed_at));
    counted.is_none_or(|counted| failed_at > counted).then_some(failed_at.min(context.now))
}

/// Returns the command that starts another attempt if the backoff is over and a surge is possible, and otherwise ends
/// the rotation.
pub(super) fn retry(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Command, Missing> {
    if context.rules().backoff_until(claim).is_none()
        && Holds::of(context, claim, Act::Retry)?.veto().is_none()
        && let Ok(surge) = replacement::plan_surge(context, claim)?
    {
        let mut next = Command::new(Action::Retry, format!("retrying the rotation of NodeClaim {}", claim.metadata.name));
        attempt::add_attempt(context, claim, &[State::Failed], surge, &mut next);
        return Ok(next);
    }
    Ok(end_without_retry(context, claim))
}

/// Returns the command that cleans up after a failed rotation and removes it from the NodePool's annotations, without
/// counting the failure again.
pub(super) fn end_without_retry(context: &PoolContext<'_>, claim: &NodeClaim) -> Command {
    let detail = format!("ending the failed rotation of NodeClaim {}: it can't be retried now", claim.metadata.name);
    Command { effects: clean_up_and_release_anchor(context, claim, End::NoRetry), ..Command::new(Action::Release, detail) }
}
