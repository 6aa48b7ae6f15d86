//! The writes that end a rotation, whatever its state: marks and placeholder go, the anchor is released, the outcome is
//! counted. And the consequences of a refusal.

use super::pod::placeholders_of;
use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, state::State},
    effect::{ClaimWrite, Effect, End, NodeWrite, Owner, PlaceholderWrite, PoolWrite},
    rotation::{
        notice::Notice,
        scene::Scene,
        step::{Move, Planned, Say},
    },
};

/// Deletes the old NodeClaim, so that Karpenter drains its node. If that is refused, the rotation is given up.
pub fn delete_claim(scene: &Scene<'_>, claim: &NodeClaim) -> Planned {
    let meta = &claim.metadata;
    let message = format!("The deletion of NodeClaim {} is refused", meta.name);
    let notice = scene.notice(Reason::DeleteRefused, message).on(meta.name.clone());
    let delete = Effect::Claim(meta.name.clone(), ClaimWrite::Delete { uid: meta.uid.clone() });
    Planned::new(delete).gone_is_fine().refused(Some(notice), step_aside(scene, claim))
}

/// The reason of a rotation that ends with a refusal.
pub const REFUSED: &str = "the API server refused one of its writes";

/// Tells that the API server refuses a write of this rotation. Its words are added.
pub fn refusal(scene: &Scene<'_>, claim: &NodeClaim) -> Notice {
    let name = &claim.metadata.name;
    let message = format!("The API server refuses a write that the rotation of NodeClaim {name} needs");
    scene.notice(Reason::SurgeRefused, message).on(name.clone())
}

pub fn delete_placeholder(scene: &Scene<'_>, name: &str, claim: &str) -> Planned {
    let namespace = scene.config.placeholder.namespace.clone();
    scene.dispensable(Effect::Placeholder(PlaceholderWrite::Delete { namespace, name: name.into(), claim: claim.into() })).gone_is_fine()
}

pub fn restore(scene: &Scene<'_>, node: &str, claim: &str) -> Planned {
    scene.dispensable(Effect::Node(node.into(), NodeWrite::Restore { owner: Owner::Claim(claim.into()) })).gone_is_fine()
}

pub fn cleanup(scene: &Scene<'_>, claim: &str) -> Vec<Planned> {
    let placeholders = placeholders_of(scene.view, claim).map(|name| delete_placeholder(scene, name, claim));
    let marked = scene.view.marked.values().filter(|node| node.metadata.annotation(keys::SURGE_FOR) == Some(claim));
    placeholders.chain(marked.map(|node| restore(scene, &node.metadata.name, claim))).collect()
}

/// Releases the anchor, and removes the signature of the pass.
pub fn release(scene: &Scene<'_>, claim: &str, end: End, say: impl Into<Say>) -> [Planned; 2] {
    let release = PoolWrite::Release { claim: claim.into(), end, at: scene.now };
    [Planned::on_pool(scene.pool, release).say(say), Planned::on_pool(scene.pool, PoolWrite::ForgetWriter).gone_is_fine()]
}

/// Releases the anchor on a claim that is still there.
pub fn released(scene: &Scene<'_>, claim: &NodeClaim, end: End) -> [Planned; 2] {
    let (name, how) = (&claim.metadata.name, if end == End::NoRetry { " without an outcome" } else { "" });
    release(scene, name, end, Say::Log(format!("released the anchor on NodeClaim {name}{how}")))
}

/// Cleans up, then releases the anchor.
pub fn end(scene: &Scene<'_>, claim: &NodeClaim, end: End) -> Vec<Planned> {
    cleanup(scene, &claim.metadata.name).into_iter().chain(released(scene, claim, end)).collect()
}

/// Undoes a rotation that can't go on, for this reason, without an outcome.
pub fn give_up(scene: &Scene<'_>, claim: &NodeClaim, why: &str) -> Vec<Planned> {
    undo(scene, claim, ClaimWrite::Clear, why)
}

/// The move that gives a rotation up.
pub fn leave(scene: &Scene<'_>, claim: &NodeClaim, why: &str) -> Move {
    Move { effects: give_up(scene, claim, why), ..Move::new("release", format!("leaves NodeClaim {} alone: {why}", claim.metadata.name)) }
}

/// Undoes a rotation after a refusal. The API server may refuse the same write for ever.
pub fn step_aside(scene: &Scene<'_>, claim: &NodeClaim) -> Vec<Planned> {
    back_off(scene, claim, REFUSED)
}

/// Undoes a rotation without an outcome. Other nodes go first for a while.
pub fn back_off(scene: &Scene<'_>, claim: &NodeClaim, why: &str) -> Vec<Planned> {
    let from = &[State::None, State::Pending, State::Draining, State::Failed];
    undo(scene, claim, ClaimWrite::BackOff { from, at: scene.now }, why)
}

fn undo(scene: &Scene<'_>, claim: &NodeClaim, last: ClaimWrite, why: &str) -> Vec<Planned> {
    let name = &claim.metadata.name;
    let mut undo = cleanup(scene, name);
    let listed = |node: &str| scene.view.marked.get(node).is_some_and(|node| node.metadata.annotation(keys::SURGE_FOR) == Some(name));
    undo.extend(claim.node().filter(|node| !listed(node)).map(|node| restore(scene, node, name)));
    undo.push(scene.dispensable(Effect::Claim(name.clone(), last)).gone_is_fine());
    undo.extend(given_up(scene, claim, why));
    undo
}

/// Releases the anchor without an outcome, and says so, because the start was announced.
pub fn given_up(scene: &Scene<'_>, claim: &NodeClaim, why: &str) -> [Planned; 2] {
    let name = &claim.metadata.name;
    let message = format!("The rotation of NodeClaim {name} is given up: {why}.");
    let notice = scene.notice(Reason::RotationReleased, message);
    release(scene, name, End::WithoutOutcome, notice)
}
