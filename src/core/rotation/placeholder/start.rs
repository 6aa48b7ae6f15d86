//! The start of one candidate's rotation: headroom, rehearsal, anchor, and at once the first attempt.

use super::{
    attempt::{self, Sizing},
    fallback, rehearsal,
};
use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim},
        keys,
        state::{State, retry_count},
        time::format_duration,
    },
    candidates::Candidate,
    effect::PoolWrite,
    rotation::{
        held,
        scene::Scene,
        step::{Gate, GateCode, Move, Planned},
        turns::why,
    },
    view::Missing,
};

pub fn start(scene: &Scene<'_>, candidate: &Candidate, claim: &NodeClaim) -> Result<Move, Missing> {
    let (veto, why) = (held::veto(scene, claim)?, why(scene.now, candidate));
    if veto.is_none() && scene.may_fall_back(claim) {
        let bound = format_duration(scene.rules().derivation(claim).t_rot);
        let why = format!("{why}: less than t_rot {bound} is left, and forcefulFallback is enabled");
        return rehearsal::start(scene, claim, start_fallback(scene, claim, candidate, &why));
    }
    if let Some(passed) = held::irreplaceable(scene, claim)? {
        return Ok(passed);
    }
    let surge = match attempt::surge(scene, claim)? {
        Sizing::Done(surge) => surge,
        Sizing::Failed(error) => return Ok(Move::failed(error)),
    };
    if let Some(obstacle) = &surge.obstacle {
        let message = format!("NodeClaim {} is not replaced: {obstacle}. Lower minValues to 1, or remove it.", candidate.claim);
        return Ok(Move::refused(scene.notice(Reason::RequirementDropped, message).on(&candidate.claim)));
    }
    if let Some(shortfall) = &surge.shortfall {
        return Ok(no_headroom(scene, claim, shortfall));
    }
    if scene.view.node(&candidate.node)?.is_some_and(Node::is_disrupted) {
        return Ok(Move::idle());
    }
    let mut next = Move { starts: Some(candidate.clone()), ..Move::new("start", format!("starts the rotation of {why}")) };
    next.effects.push(anchored(scene, claim, false, format!("Rotation of {why}; reason: {}", candidate.due)));
    let from = &[State::None, State::Failed];
    match veto {
        None => attempt::attempt(scene, claim, from, surge, &mut next),
        // The cordon may lift the hold: a database's operator moves its primary then. No node is bought before that.
        Some(_) => next.effects.extend(attempt::hold(scene, claim, from)),
    }
    rehearsal::start(scene, claim, next)
}

/// Anchor, mode, mirror and total in one write, then the deletion.
fn start_fallback(scene: &Scene<'_>, claim: &NodeClaim, candidate: &Candidate, why: &str) -> Move {
    let mut next = Move::new("forceful-fallback", format!("deletes {why}"));
    next.effects.push(anchored(scene, claim, true, format!("Deleted without a surge: {why}")));
    next.effects.extend(fallback::delete(scene, claim));
    next.starts = Some(candidate.clone());
    next
}

/// The first write. It keeps the pause after an earlier failure. If it is refused, as by a policy that keeps NodePools
/// to one tool, nothing else is touched.
fn anchored(scene: &Scene<'_>, claim: &NodeClaim, is_fallback: bool, message: String) -> Planned {
    let (name, has_failed) = (&claim.metadata.name, State::of(&claim.metadata) == State::Failed && retry_count(&claim.metadata) > 0);
    let failed_at = claim.metadata.stamp(keys::FAILED_AT).time().filter(|_| has_failed);
    let anchor = PoolWrite::Anchor { claim: name.clone(), at: scene.now, failed_at, is_fallback };
    let reason = if is_fallback { Reason::ForcefulFallback } else { Reason::RotationStarted };
    Planned::on_pool(scene.pool, anchor).say(scene.notice(reason, message).on(name))
}

fn no_headroom(scene: &Scene<'_>, claim: &NodeClaim, shortfall: &str) -> Move {
    let detail = format!("the surge for {} does not fit spec.limits: {shortfall}", claim.metadata.name);
    let message = format!("No rotation starts: {detail}. Raise the limits of NodePool {} by at least one node.", scene.name());
    let mut next = Move::gated(Gate::new(GateCode::Headroom, detail));
    next.tell(scene.notice(Reason::InsufficientHeadroom, message));
    next
}
