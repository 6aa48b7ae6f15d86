//! The start of one candidate's rotation: headroom, dry run, anchor, and at once the first attempt.

use super::{attempt, fallback, neighbours, replacement::started, shortage};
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
        blockers::{blocker::Blocker, node, replacement, table::Act},
        context::PoolContext,
        step::{Action, Command, Planned},
        surge::dry_run,
    },
    view::Missing,
};

/// Whether this node waits for another rotation of the pool. It may be that one's host. Or that one has been waiting long
/// for a node with the same labels, and a further placeholder would take the node that comes at last.
pub fn must_queue(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    if claim.node().is_some_and(|node| neighbours::on(context, claim, node).is_some()) {
        return true;
    }
    let is_late = |other: &NodeClaim| context.now - started(context.now, &other.metadata) > context.settings().ready_timeout / 2;
    neighbours::unbound(context, claim).into_iter().any(|(other, placeholder)| neighbours::has_labels(claim, placeholder) && is_late(other))
}

pub fn start(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim) -> Result<Result<Command, Blocker>, Missing> {
    let veto = node::veto(context, claim, Act::Drain)?;
    let why = candidate.describe(context.now);
    if veto.is_none() && context.may_fall_back(claim) {
        let bound = format_duration(context.rules().derivation(claim).t_rot);
        let why = format!("{why}: less time is left than a rotation can take (t_rot {bound}), and forcefulFallback is enabled");
        return tried(context, claim, start_fallback(context, claim, &why));
    }
    let surge = match replacement::surge(context, claim)? {
        Ok(surge) => surge,
        Err(blocker) => return Ok(Err(blocker)),
    };
    if context.view.node(&candidate.node)?.is_some_and(Node::is_disrupted) {
        return Ok(Err(replacement::disrupting(claim)));
    }
    let mut next = Command::new(Action::Start, format!("starting the rotation of {why}"));
    next.effects.push(anchored(context, claim, false, format!("Started the rotation of {why}; reason: {}", candidate.due)));
    let from = &[State::None, State::Failed];
    match veto {
        None => attempt::attempt(context, claim, from, surge, &mut next),
        // The cordon may lift the hold: a database's operator moves its primary then. No node is bought before that.
        Some(_) => next.effects.extend(attempt::cordon(context, claim, from)),
    }
    tried(context, claim, next)
}

/// The start, if the API server agrees to the writes that it can't do without.
fn tried(context: &PoolContext<'_>, claim: &NodeClaim, mut start: Command) -> Result<Result<Command, Blocker>, Missing> {
    // The anchor comes first, so its refusal leaves nothing to undo.
    let needed = start.effects.iter().filter(|planned| !planned.instead().is_empty());
    let answer = dry_run::rotation(context, claim, needed.map(|planned| &planned.effect))?;
    Ok(answer.map(|events| {
        start.events.extend(events);
        start
    }))
}

/// Anchor, mode, mirror and total in one write, then the deletion.
fn start_fallback(context: &PoolContext<'_>, claim: &NodeClaim, why: &str) -> Command {
    let mut next = Command::new(Action::ForcefulFallback, format!("deleting {why}"));
    next.effects.push(anchored(context, claim, true, format!("Deleted without a replacement node: {why}")));
    next.effects.extend(fallback::delete(context, claim));
    next
}

/// The first write. It keeps the pause after an earlier failure, if that had one. If it is refused, as by a policy that keeps NodePools
/// to one tool, nothing else is touched.
fn anchored(context: &PoolContext<'_>, claim: &NodeClaim, is_fallback: bool, message: String) -> Planned {
    let (name, has_failed) = (&claim.metadata.name, State::of(&claim.metadata) == State::Failed && retry_count(&claim.metadata) > 0);
    let failed_at =
        claim.metadata.stamp(keys::FAILED_AT).time().filter(|_| has_failed && shortage::caused_last_failure(context, claim).is_none());
    let beside = context.anchors.iter().map(|anchor| anchor.claim.clone()).collect();
    let anchor = PoolWrite::Anchor { claim: name.clone(), at: context.now, failed_at, is_fallback, beside };
    let reason = if is_fallback { Reason::ForcefulFallback } else { Reason::RotationStarted };
    Planned::on_pool(context.pool, anchor).on_landed(context.notice(reason, message).on(name))
}
