//! The writes that end a rotation, whatever its state: marks and placeholder go, the anchor is released, the outcome is
//! counted. And the consequences of a refusal.

use chrono::TimeDelta;

use crate::{
    api::{events::Reason, karpenter::NodeClaim, state::State},
    effect::{ClaimWrite, Effect, End, NodeWrite, Owner, PoolWrite},
    rotation::{
        context::PoolContext,
        notice::Notice,
        step::{Action, Command, OnLanded, Planned},
        surge::{self, pod::placeholders_of},
    },
};

/// Deletes the old NodeClaim, so that Karpenter drains its node. If that is refused, the rotation is given up.
pub fn delete_claim(context: &PoolContext<'_>, claim: &NodeClaim) -> Planned {
    let meta = &claim.metadata;
    let message = format!("The API server rejected the deletion of NodeClaim {}", meta.name);
    let notice = context.notice(Reason::DeleteRefused, message).on(meta.name.clone());
    let delete = Effect::Claim(meta.name.clone(), ClaimWrite::Delete { uid: meta.uid.clone() });
    Planned::new(delete).gone_is_fine().refused(notice, step_aside(context, claim))
}

/// The reason of a rotation that ends with a refusal.
pub const REFUSED: &str = "the API server rejected one of its writes";

/// Tells that the API server refuses a write of this rotation. Its words are added.
pub fn refusal(context: &PoolContext<'_>, claim: &NodeClaim) -> Notice {
    let name = &claim.metadata.name;
    let message = format!("The API server rejected a write that the rotation of NodeClaim {name} requires");
    context.notice(Reason::SurgeRefused, message).on(name.clone())
}

pub fn restore(context: &PoolContext<'_>, node: &str, claim: &str) -> Planned {
    context.dispensable(Effect::Node(node.into(), NodeWrite::Restore { owner: Owner::Claim(claim.into()) })).gone_is_fine()
}

pub fn cleanup(context: &PoolContext<'_>, claim: &str) -> Vec<Planned> {
    let placeholders = placeholders_of(context.view, claim).map(|name| surge::delete(context, name, claim));
    placeholders.chain(context.nodes_for(claim).into_iter().map(|node| restore(context, node, claim))).collect()
}

/// Releases the anchor. The signature of the pass goes with the last one.
pub fn release(context: &PoolContext<'_>, claim: &str, end: End, say: impl Into<OnLanded>) -> Vec<Planned> {
    let cooldown = if context.max_surge() > 1 { context.settings().cooldown_after } else { TimeDelta::zero() };
    let release = Planned::on_pool(context.pool, PoolWrite::Release { claim: claim.into(), end, at: context.now, cooldown }).on_landed(say);
    let is_last = context.anchors.iter().all(|anchor| anchor.claim == claim);
    std::iter::once(release).chain(is_last.then(|| Planned::on_pool(context.pool, PoolWrite::ForgetWriter).gone_is_fine())).collect()
}

/// Releases the anchor on a claim that is still there.
pub fn released(context: &PoolContext<'_>, claim: &NodeClaim, end: End) -> Vec<Planned> {
    let (name, how) = (&claim.metadata.name, if end == End::NoRetry { " without an outcome" } else { "" });
    release(context, name, end, OnLanded::Log(format!("removed the rotation of NodeClaim {name} from the NodePool's annotations{how}")))
}

/// Cleans up, then releases the anchor.
pub fn end(context: &PoolContext<'_>, claim: &NodeClaim, end: End) -> Vec<Planned> {
    cleanup(context, &claim.metadata.name).into_iter().chain(released(context, claim, end)).collect()
}

/// Undoes a rotation that can't go on, for this reason, without an outcome.
pub fn give_up(context: &PoolContext<'_>, claim: &NodeClaim, why: &str) -> Vec<Planned> {
    undo(context, claim, ClaimWrite::Clear, why)
}

/// The move that gives a rotation up.
pub fn leave(context: &PoolContext<'_>, claim: &NodeClaim, why: &str) -> Command {
    Command {
        effects: give_up(context, claim, why),
        ..Command::new(Action::Release, format!("canceling the rotation of NodeClaim {}: {why}", claim.metadata.name))
    }
}

/// A write without which the rotation can't go on.
pub fn needed(context: &PoolContext<'_>, claim: &NodeClaim, effect: Effect) -> Planned {
    Planned::new(effect).refused(refusal(context, claim), step_aside(context, claim))
}

/// Undoes a rotation after a refusal. The API server may refuse the same write for ever.
pub fn step_aside(context: &PoolContext<'_>, claim: &NodeClaim) -> Vec<Planned> {
    back_off(context, claim, REFUSED)
}

/// Undoes a rotation without an outcome. Other nodes go first for a while.
pub fn back_off(context: &PoolContext<'_>, claim: &NodeClaim, why: &str) -> Vec<Planned> {
    let from = &[State::None, State::Pending, State::Draining, State::Failed];
    undo(context, claim, ClaimWrite::BackOff { from, at: context.now }, why)
}

fn undo(context: &PoolContext<'_>, claim: &NodeClaim, last: ClaimWrite, why: &str) -> Vec<Planned> {
    let name = &claim.metadata.name;
    let mut undo = cleanup(context, name);
    undo.extend(claim.node().filter(|node| !context.nodes_for(name).contains(node)).map(|node| restore(context, node, name)));
    undo.push(context.dispensable(Effect::Claim(name.clone(), last)).gone_is_fine());
    undo.extend(given_up(context, claim, why));
    undo
}

/// Releases the anchor without an outcome, and says so, because the start was announced.
pub fn given_up(context: &PoolContext<'_>, claim: &NodeClaim, why: &str) -> Vec<Planned> {
    let name = &claim.metadata.name;
    let message = format!("The rotation of NodeClaim {name} was canceled: {why}.");
    let notice = context.notice(Reason::RotationReleased, message);
    release(context, name, End::WithoutOutcome, notice)
}
