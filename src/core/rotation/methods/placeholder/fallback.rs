//! Implements the forceful fallback, which deletes a NodeClaim in the window without a replacement node. Once started
//! it continues, even if the window closes or the NodePool is frozen.

use super::{
    draining::{mirror_draining, watch_drain},
    ending::{Cancellation, cancel, delete_claim, required_write},
};
use crate::{
    api::{karpenter::NodeClaim, state::State},
    effect::{ClaimWrite, Effect},
    rotation::{
        blockers::{node, table::Act},
        context::PoolContext,
        step::{Action, Command, Planned},
    },
    view::Missing,
};

/// Returns the next command of a forceful fallback: monitor its drain, repeat an interrupted deletion, or cancel it if
/// the deletion is no longer allowed.
pub fn resume(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Command, Missing> {
    let mut next = if claim.metadata.is_deleting() {
        watch_drain(context, claim)?
    } else if context.may_fall_back(claim) {
        if let Some(hold) = node::veto(context, claim, Act::Drain)? {
            return Ok(cancel(context, claim, Cancellation::UnsafeDeletion(&hold.detail)));
        }
        let detail = format!("deleting NodeClaim {} without a replacement node", claim.metadata.name);
        Command { effects: delete(context, claim), ..Command::new(Action::ForcefulFallback, detail) }
    } else {
        let why = "no policy enables forcefulFallback, or the node is not close to its expiration";
        return Ok(cancel(context, claim, Cancellation::UnsafeDeletion(why)));
    };
    next.effects.insert(0, mirror_draining(context, &claim.metadata.name));
    Ok(next)
}

/// Returns the writes that set the NodeClaim to `draining` and delete it.
pub fn delete(context: &PoolContext<'_>, claim: &NodeClaim) -> Vec<Planned> {
    let from = &[State::None, State::Pending, State::Failed, State::Expired];
    let mark = Effect::Claim(claim.metadata.name.clone(), ClaimWrite::SetDraining { from });
    vec![required_write(context, claim, mark), delete_claim(context, claim)]
}
