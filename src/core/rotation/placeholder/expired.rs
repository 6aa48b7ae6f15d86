//! `expired`: somebody else deleted the claim before its rotation could finish.

use super::ending::end;
use crate::{
    api::{events::Reason, karpenter::NodeClaim, state::State},
    effect::{ClaimWrite, Effect, End},
    rotation::{scene::Scene, step::Move},
};

/// Marks the claim first. Only the pass whose write lands tells it, and cleans up.
pub fn expire(scene: &Scene<'_>, claim: &NodeClaim) -> Move {
    let name = &claim.metadata.name;
    let from: &'static [State] =
        if State::of(&claim.metadata) == State::Failed { &[State::Failed] } else { &[State::None, State::Pending] };
    let message = format!("NodeClaim {name} was deleted by someone else while its rotation was in flight");
    let say = scene.notice_on(claim, Reason::RotationExpired, message);
    let mark = scene.dispensable(Effect::Claim(name.clone(), ClaimWrite::MarkExpired { from })).say(say);
    let effects = std::iter::once(mark).chain(end(scene, claim, End::Expired)).collect();
    Move { effects, ..Move::new("expire", format!("NodeClaim {name} was deleted by someone else before its rotation could finish")) }
}

/// Finishes the cleanup of a pass that died.
pub fn clean_up(scene: &Scene<'_>, claim: &NodeClaim) -> Move {
    let detail = format!("cleans up after NodeClaim {}, which was deleted by someone else", claim.metadata.name);
    Move { effects: end(scene, claim, End::Expired), ..Move::new("expire", detail) }
}
