//! The end of an operator's request to restart a pool. The census makes its nodes due.

use crate::{
    api::{events::Reason, keys, time::to_annotation},
    effect::PoolWrite,
    rotation::{
        scene::Scene,
        step::{Move, Planned},
    },
};

/// Tells how many nodes are left, or removes the request.
pub fn progress(scene: &Scene<'_>) -> Move {
    let (mut next, pool) = (Move::default(), &scene.pool.metadata);
    let Some(at) = pool.stamp(keys::RESTART_REQUESTED).time().filter(|at| *at <= scene.now && scene.policy.is_some()) else { return next };
    let left = scene.claims.iter().filter(|claim| claim.metadata.creation_timestamp < Some(at)).count();
    let at = to_annotation(at);
    if left > 0 {
        let message = format!("The pool is being restarted: {left} of {} NodeClaims are from before {at}", scene.claims.len());
        next.tell(scene.notice(Reason::RestartPending, message).on(at));
    } else {
        let end =
            PoolWrite::Note { key: keys::RESTART_REQUESTED, from: pool.annotation(keys::RESTART_REQUESTED).map(str::to_owned), to: None };
        let notice = scene.notice(Reason::RestartCompleted, format!("The pool is restarted: no NodeClaim is from before {at}"));
        next.effects.push(Planned::on_pool(scene.pool, end).say(notice));
    }
    next
}
