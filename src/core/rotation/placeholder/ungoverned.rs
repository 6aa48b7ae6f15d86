//! Undoes a rotation whose NodePool no longer has exactly one valid policy. The anchor is released last, because only
//! the anchor leads a later pass here again.

use super::{
    ending::{cleanup_writes, release_anchor, restore_node},
    rolling_out,
};
use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, state::State},
    effect::{ClaimWrite, Effect, End},
    rotation::{
        context::PoolContext,
        step::{Action, Command},
    },
    view::Missing,
};

/// Returns the command that undoes the rotation of NodeClaim `name` without counting it, because the NodePool no longer
/// has exactly one valid policy. A drain that has started continues, and the NodeClaim may already be gone.
pub(super) fn end_without_policy(context: &PoolContext<'_>, name: &str, why: &str) -> Result<Command, Missing> {
    let end = match context.claim(name) {
        Some(claim) if !claim.metadata.is_deleting() => format!("the rotation of NodeClaim {name} is rolled back"),
        Some(_) => format!("the drain of NodeClaim {name} continues, but its outcome is not counted"),
        None => format!("NodeClaim {name} no longer exists, and its rotation is not counted"),
    };
    let detail = format!("{why}: {end}");
    let mut next = Command::new(Action::GovernanceLost, detail.clone());
    let claim = context.claim(name);
    next.effects = claim.map_or(Ok(Vec::new()), |claim| rolling_out::revert_rollouts(context, claim))?;
    next.effects.extend(cleanup_writes(context, name));
    let unlabelled = |node: &&str| context.view.marked.get(*node).is_some_and(|node| node.metadata.annotation(keys::SURGE_FOR).is_none());
    next.effects.extend(claim.and_then(NodeClaim::node).filter(unlabelled).map(|node| restore_node(context, node, name)));
    // A drain is irreversible.
    let is_leaving = |claim: &NodeClaim| match State::of(&claim.metadata) {
        State::Draining => claim.metadata.is_deleting(),
        State::Expired => true,
        State::None | State::Pending | State::Failed => false,
    };
    if !claim.is_none_or(is_leaving) {
        next.effects.push(context.dispensable(Effect::Claim(name.into(), ClaimWrite::Clear)).gone_is_fine());
    }
    let notice = context.notice(Reason::GovernanceLost, detail);
    next.effects.extend(release_anchor(context, name, End::WithoutOutcome, notice));
    Ok(next)
}
