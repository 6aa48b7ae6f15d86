//! `failed` with an anchor. Only a pass that died leaves that: after the failure and before its count, or after the
//! anchor of a retry and before its attempt.

use super::{
    attempt::{self, Sizing},
    ending::end,
};
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        state::{State, retry_count},
        time::Time,
    },
    effect::End,
    rotation::{held, scene::Scene, step::Move},
    view::Missing,
};

pub fn count(scene: &Scene<'_>, claim: &NodeClaim) -> Move {
    let effects = end(scene, claim, End::Failed { failed_at: uncounted(scene, claim).unwrap_or(scene.now) });
    Move { effects, ..Move::new("account", format!("counts the failed attempt on NodeClaim {}", claim.metadata.name)) }
}

/// The time of a failure that no release has counted: it is later than every counted one. A stamp in the future counts
/// only against another stamp in the future.
pub fn uncounted(scene: &Scene<'_>, claim: &NodeClaim) -> Option<Time> {
    // A claim that only stepped aside has no retries.
    let failed_at = claim.metadata.stamp(keys::FAILED_AT).time().filter(|_| retry_count(&claim.metadata) > 0)?;
    let is_to_come = |time: Time| time > scene.horizon();
    let counted = scene.pool.metadata.stamp(keys::LAST_FAILURE_AT).time();
    let counted = counted.filter(|counted| !is_to_come(*counted) || is_to_come(failed_at));
    counted.is_none_or(|counted| failed_at > counted).then_some(failed_at.min(scene.now))
}

/// Tries again if the backoff is over, and a surge is possible.
pub fn retry(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Move, Missing> {
    if scene.rules().backoff_until(claim).is_none()
        && held::veto(scene, claim)?.is_none()
        && held::irreplaceable(scene, claim)?.is_none()
        && let Sizing::Done(surge) = attempt::surge(scene, claim)?
        && surge.shortfall.is_none()
        && surge.obstacle.is_none()
    {
        let mut next = Move::new("retry", format!("tries NodeClaim {} again", claim.metadata.name));
        attempt::attempt(scene, claim, &[State::Failed], surge, &mut next);
        return Ok(next);
    }
    Ok(release(scene, claim))
}

pub fn release(scene: &Scene<'_>, claim: &NodeClaim) -> Move {
    let detail = format!("releases the anchor on the failed NodeClaim {}: no retry is due", claim.metadata.name);
    Move { effects: end(scene, claim, End::NoRetry), ..Move::new("release", detail) }
}
