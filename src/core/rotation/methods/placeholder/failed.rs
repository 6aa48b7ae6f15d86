//! `failed` with an anchor. Only a pass that died leaves that: after the failure and before its count, or after the
//! anchor of a retry and before its attempt.

use super::{attempt, ending::end, shortage};
use crate::{
    api::{
        anchors::Anchor,
        karpenter::NodeClaim,
        keys,
        last_failure::last_counted_at,
        state::{State, retry_count},
        time::{Time, parse_annotation},
    },
    effect::End,
    rotation::{
        blockers::{node, replacement, table::Act},
        context::PoolContext,
        step::{Action, Command},
    },
    view::Missing,
};

pub fn count(context: &PoolContext<'_>, claim: &NodeClaim, failed_at: Time) -> Command {
    let is_shortage = shortage::caused_last_failure(context, claim).is_some();
    let effects = end(context, claim, if is_shortage { End::Shortage { failed_at } } else { End::Failed { failed_at } });
    Command {
        effects,
        ..Command::new(Action::Account, format!("counting the failed attempt to replace NodeClaim {}", claim.metadata.name))
    }
}

/// The time of a failure that no release has counted: it is later than every one that was counted before this rotation.
/// A stamp in the future counts only against another stamp in the future.
pub fn uncounted(context: &PoolContext<'_>, anchor: &Anchor, claim: &NodeClaim) -> Option<Time> {
    // A claim that only stepped aside has no retries.
    let failed_at = claim.metadata.stamp(keys::FAILED_AT).time().filter(|_| retry_count(&claim.metadata) > 0)?;
    let is_to_come = |time: Time| time > context.horizon();
    let counted = anchor.failures_counted_at.as_deref().map_or_else(|| last_counted_at(&context.pool.metadata), parse_annotation);
    let counted = counted.filter(|counted| !is_to_come(*counted) || is_to_come(failed_at));
    counted.is_none_or(|counted| failed_at > counted).then_some(failed_at.min(context.now))
}

/// Tries again if the backoff is over, and a surge is possible.
pub fn retry(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Command, Missing> {
    if context.rules().backoff_until(claim).is_none()
        && node::veto(context, claim, Act::Retry)?.is_none()
        && let Ok(surge) = replacement::surge(context, claim)?
    {
        let mut next = Command::new(Action::Retry, format!("retrying the rotation of NodeClaim {}", claim.metadata.name));
        attempt::attempt(context, claim, &[State::Failed], surge, &mut next);
        return Ok(next);
    }
    Ok(release(context, claim))
}

pub fn release(context: &PoolContext<'_>, claim: &NodeClaim) -> Command {
    let detail = format!("ending the failed rotation of NodeClaim {}: it can't be retried now", claim.metadata.name);
    Command { effects: end(context, claim, End::NoRetry), ..Command::new(Action::Release, detail) }
}
