//! The anchor names no claim that this pool has.

use super::ending::{cleanup, release};
use crate::{
    api::{
        events::Reason,
        karpenter::{NodeClaim, NodePool},
        keys,
        time::{format_duration, to_annotation},
    },
    effect::{Effect, End, Ended, PoolWrite},
    rotation::{
        notice::{Notice, Regarding},
        scene::Scene,
        step::{Move, Say},
    },
};

/// The claim is gone: the rotation is complete if it was draining, else the claim has expired. The release decides that
/// from the very copy of the NodePool that it changes.
pub fn complete(scene: &Scene<'_>, name: &str) -> Move {
    if let Some(why) = scene.view.why_unreadable("NodeClaim", name) {
        let error = Some(format!("NodeClaim {name}: {why}"));
        return Move { error, ..Move::new("hold", format!("NodeClaim {name} can't be read")) };
    }
    let effects = cleanup(scene, name).into_iter().chain(release(scene, name, End::Gone, Say::Found(outcome))).collect();
    Move { effects, ..Move::new("complete", format!("NodeClaim {name} is gone")) }
}

/// The Event about the outcome that a release has counted on this copy of the NodePool.
fn outcome(pool: &NodePool, release: &Effect) -> Option<Notice> {
    let Effect::Pool(name, PoolWrite::Release { claim, end, at }) = release else { return None };
    if end.counts(pool) == Ended::Expired {
        let message = format!("NodeClaim {claim} was gone before its rotation could finish");
        return Some(Notice::new(Reason::RotationExpired, Regarding::gone(claim), name, message));
    }
    let meta = &pool.metadata;
    let wait = meta.annotation(keys::SURGE_WAIT).map_or("without a surge".into(), |wait| format!("surge {wait}"));
    let drain = meta.stamp(keys::DRAINING_AT).time().filter(|since| since <= at);
    let drain = drain.map_or("drain of unknown length".into(), |since| format!("drain {}", format_duration(*at - since)));
    let message = format!("NodeClaim {claim} was rotated at {}: {wait}, {drain}", to_annotation(*at));
    Some(Notice::new(Reason::RotationCompleted, Regarding::pool(meta), name, message).on(claim))
}

/// The claim belongs to another pool: only the anchor goes.
pub fn foreign(scene: &Scene<'_>, claim: &NodeClaim) -> Move {
    let name = &claim.metadata.name;
    let of = claim.pool().unwrap_or("no pool");
    let detail = format!("the anchor names NodeClaim {name}, which belongs to {of}: released without outcome");
    let notice = scene.notice(Reason::StateUnreadable, detail.clone()).on(keys::ACTIVE_ROTATION);
    let effects = release(scene, name, End::WithoutOutcome, notice).into();
    Move { effects, ..Move::new("release", detail) }
}
