//! Starts the rotation of one candidate: checks the limits, does a dry run, writes the anchor, and starts the first
//! attempt. A node that has waited for its Jobs keeps its anchor.

use super::{attempt, awaiting_jobs, draining, failed, shortage};
use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim},
        state::State,
        time::format_duration,
    },
    candidates::Candidate,
    effect::PoolWrite,
    rotation::{
        blockers::{blocker::Blocker, node, replacement, table::Act},
        context::PoolContext,
        step::{Action, Command, Intent, Next, Planned},
        surge::dry_run,
    },
    view::Missing,
};

/// Returns the command that starts a rotation by placeholder or a forceful fallback, or the blocker that prevents it.
/// It must still pass [`check_by_dry_run`].
pub fn start(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim) -> Result<Result<Next, Blocker>, Missing> {
    let veto = node::veto(context, claim, Act::Drain)?;
    let why = candidate.describe(context.now);
    if veto.is_none() && !claim.awaits_jobs() && context.may_fall_back(claim) {
        let bound = format_duration(context.rules().derivation(claim).t_rot);
        let why = format!("{why}: less time is left than a rotation can take ({bound}), and forcefulFallback is enabled");
        let intent = Intent::Drain { claim: candidate.claim.clone(), replacement: None };
        return Ok(Ok(Next { command: start_fallback(context, claim, &why), intent }));
    }
    let surge = match replacement::plan_surge(context, claim)? {
        Ok(surge) => surge,
        Err(blocker) => return Ok(Err(blocker)),
    };
    if context.view.node(&candidate.node)?.is_some_and(Node::is_disrupted) {
        return Ok(Err(replacement::already_disrupting(claim)));
    }
    let why = if veto.is_some() { format!("{why}; it is held, so it is only cordoned") } else { why };
    let mut next = Command::new(Action::Start, format!("starting the rotation of {why}"));
    let from: &[State] = if claim.awaits_jobs() {
        next.effects.push(awaiting_jobs::end(context, claim));
        &[State::Pending]
    } else {
        next.effects.push(write_anchor(context, claim, false, format!("Started the rotation of {why}; reason: {}", candidate.due)));
        &[State::None, State::Failed]
    };
    let Some(hold) = veto else {
        attempt::add_attempt(context, claim, from, surge, &mut next);
        return Ok(Ok(Next { command: next, intent: Intent::Launch }));
    };
    // The cordon may end the hold, as when a database operator moves its primary. No node is launched before that.
    next.effects.extend(attempt::cordon(context, claim, from));
    if !node::may_await_jobs(context, claim, &hold) {
        return Ok(Ok(Next { command: next, intent: Intent::Cordon }));
    }
    next.effects.push(awaiting_jobs::begin(context, claim));
    Ok(Ok(Next { command: next, intent: Intent::AwaitJobs }))
}

/// Returns `start` if a dry run of its required writes succeeds, and otherwise the blocker with the rejection.
pub fn check_by_dry_run(context: &PoolContext<'_>, claim: &NodeClaim, mut start: Next) -> Result<Result<Next, Blocker>, Missing> {
    // The anchor is written first, so its rejection leaves nothing to undo.
    let needed = start.command.effects.iter().filter(|planned| !planned.instead().is_empty());
    let answer = dry_run::check_rotation(context, claim, needed.map(|planned| &planned.effect))?;
    Ok(answer.map(|events| {
        start.command.events.extend(events);
        start
    }))
}

/// Returns the command that starts a forceful fallback: it records and counts it on the NodePool, and then deletes the
/// NodeClaim without a replacement node.
fn start_fallback(context: &PoolContext<'_>, claim: &NodeClaim, why: &str) -> Command {
    let mut next = Command::new(Action::ForcefulFallback, format!("deleting {why}"));
    next.effects.push(write_anchor(context, claim, true, format!("Deleted without a replacement node: {why}")));
    next.effects.extend(draining::delete_without_replacement(context, claim));
    next
}

/// Returns the first write of a rotation, which records it in the NodePool's annotations (the anchor). It preserves the
/// pause after an earlier failure. If it is rejected, as by a policy that reserves NodePools for one tool, nothing else
/// is changed.
fn write_anchor(context: &PoolContext<'_>, claim: &NodeClaim, is_fallback: bool, message: String) -> Planned {
    let name = &claim.metadata.name;
    let is_shortage = shortage::record_of_last_failure(context, claim).is_some();
    let failed_at = if is_shortage { None } else { failed::failure_time(claim) };
    let beside = context.anchors.iter().map(|anchor| anchor.claim.clone()).collect();
    let anchor = PoolWrite::Anchor { claim: name.clone(), at: context.now, failed_at, is_fallback, beside };
    let reason = if is_fallback { Reason::ForcefulFallback } else { Reason::RotationStarted };
    Planned::on_pool(context.pool, anchor).on_landed(context.notice(reason, message).on(name))
}
