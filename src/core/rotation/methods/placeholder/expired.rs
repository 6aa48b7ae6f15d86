//! Handles the state `expired`: the NodeClaim expired or was deleted by someone else before its rotation finished.

use super::ending::clean_up_and_release_anchor;
use crate::{
    api::{events::Reason, karpenter::NodeClaim, state::State},
    effect::{ClaimWrite, Effect, End},
    rotation::{
        context::PoolContext,
        step::{Action, Command},
    },
};

/// Returns the command that sets the NodeClaim to `expired`, cleans up, and counts the expiration. The state is written
/// first, so that only one pass reports it.
pub fn expire(context: &PoolContext<'_>, claim: &NodeClaim) -> Command {
    let name = &claim.metadata.name;
    let from: &'static [State] =
        if State::of(&claim.metadata) == State::Failed { &[State::Failed] } else { &[State::None, State::Pending] };
    let message = format!("NodeClaim {name} expired or was deleted by someone else while its rotation was in progress");
    let event = context.notice_on(claim, Reason::RotationExpired, message);
    let set_expired = context.dispensable(Effect::Claim(name.clone(), ClaimWrite::SetExpired { from })).on_landed(event);
    let effects = std::iter::once(set_expired).chain(clean_up_and_release_anchor(context, claim, End::Expired)).collect();
    Command {
        effects,
        ..Command::new(Action::Expire, format!("NodeClaim {name} expired or was deleted by someone else before its rotation finished"))
    }
}

/// Returns the command that finishes an interrupted cleanup of an `expired` NodeClaim, and counts the expiration.
pub fn clean_up(context: &PoolContext<'_>, claim: &NodeClaim) -> Command {
    let detail = format!("cleaning up after NodeClaim {}, which expired or was deleted by someone else", claim.metadata.name);
    Command { effects: clean_up_and_release_anchor(context, claim, End::Expired), ..Command::new(Action::Expire, detail) }
}
