//! Asks once for a larger node if a new one of the old size has too few Pod slots. That happens if the old node is full and
//! a DaemonSet's Pod is Pending for it, because DaemonSets get their slots first on a new node.

use super::{
    attempt, launches,
    phase::Rotation,
    rollback::{RollbackCause, rollback},
};
use crate::{
    api::karpenter::NodeClaim,
    pods::fit,
    rotation::{
        context::PoolContext,
        step::Command,
        surge::{
            self,
            pod::placeholder_name,
            size::{self, Sizing},
        },
    },
    view::Missing,
};

/// Returns the command for a placeholder of a whole node whose new node lacks Pod slots: it asks for a larger node, or
/// rolls back if it already has. It is `None` if the node has enough, or is older than the attempt.
pub fn next_command(context: &PoolContext<'_>, rotation: &Rotation<'_>, next: &Command) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    let Some(node) = rotation.replacement.as_deref() else { return Ok(None) };
    if !context.claim_on(node).is_some_and(|host| launches::is_new(context, claim, host)) {
        return Ok(None);
    }
    let Some(lack) = lack_of_slots(context, claim, node)? else { return Ok(None) };
    if size::asks_for_larger_node(context, claim)? {
        let why = format!("even the larger node {node} has too few Pod slots: {lack}. Raise maxPods, or run fewer Pods on the old node");
        return rollback(context, rotation, RollbackCause::UselessLaunches(why)).map(Some);
    }
    let Sizing::Done(surge) = size::larger_surge(context, claim)? else { return Ok(None) };
    let name = &claim.metadata.name;
    let mut next = next.clone();
    next.effects.push(surge::delete(context, &placeholder_name(name), name));
    // The useless nodes count toward the limits.
    next.effects.extend(launches::unused(context, claim)?.into_iter().map(|unused| launches::delete_unused(context, claim, unused)));
    next.effects.push(attempt::create_placeholder(context, claim, &surge));
    Ok(Some(next.waiting(format!("the new node {node} is too small: {lack}, so the placeholder is recreated for a larger node"))))
}

fn lack_of_slots(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<String>, Missing> {
    let view = context.view;
    let (Some(old), Some(node)) = (view.node(claim.node().unwrap_or_default())?, view.node(host)?) else { return Ok(None) };
    let moving = fit::moving(view.pods_of_claim(claim)?, claim, old);
    Ok(fit::lack_of_slots(&moving, node, &fit::staying(view.pods_on(host)?, &context.config.placeholder.namespace)))
}
