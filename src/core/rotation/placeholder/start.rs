//! Starts the rotation of one candidate: checks the limits, does a dry run, writes the anchor, and starts the first
//! attempt. A node that has waited for its Jobs keeps its anchor.

use super::{attempt, awaiting_jobs, draining, failed, fallback, shortage};
use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim},
        keys,
        state::State,
    },
    candidates::Candidate,
    effect::PoolWrite,
    rotation::{
        blocker::Blocker,
        blocker_table::Act,
        blockers::{Holds, replacement},
        context::PoolContext,
        notice::CORDONED_FOR_PRIMARIES,
        step::{Action, Command, Intent, Next, Planned},
        surge::{dry_run, size::Surge},
    },
    view::Missing,
};

/// Returns the command that starts to replace a node that the search has chosen, or the blocker that prevents it. The
/// command must still pass [`check_by_dry_run`].
///
/// | The node | What starts |
/// |---|---|
/// | has no time or no room for a replacement, and `forcefulFallback` is on | Its drain |
/// | can be drained | An attempt, with a placeholder |
/// | is held, and was chosen because it is urgent, keeps getting Jobs, or runs primaries | Only a cordon |
pub(crate) fn start(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim) -> Result<Result<Next, Blocker>, Missing> {
    let holds = Holds::of(context, claim, Act::Drain)?;
    if holds.veto().is_none()
        && !claim.awaits_jobs()
        && let Some(reason) = fallback::reason(context, claim)?
    {
        return Ok(Ok(start_fallback(context, candidate, claim, &reason)));
    }
    // A node that can't get a replacement is not cordoned either.
    let surge = match replacement::plan_surge(context, claim)? {
        Ok(surge) => surge,
        Err(blocker) => return Ok(Err(blocker)),
    };
    if context.view.node(&candidate.node)?.is_some_and(Node::is_disrupted) {
        return Ok(Err(replacement::already_disrupting(claim)));
    }
    Ok(Ok(match holds.veto() {
        None => start_attempt(context, candidate, claim, surge),
        Some(_) => start_cordon(context, candidate, claim, &holds),
    }))
}

/// Returns `start` if a dry run of its required writes succeeds, and otherwise the blocker with the rejection.
pub(crate) fn check_by_dry_run(context: &PoolContext<'_>, claim: &NodeClaim, mut start: Next) -> Result<Result<Next, Blocker>, Missing> {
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
fn start_fallback(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim, reason: &str) -> Next {
    let why = format!("{}: {reason}, and forcefulFallback is enabled", candidate.describe(context.now));
    let mut command = Command::new(Action::ForcefulFallback, format!("deleting {why}"));
    command.effects.push(write_anchor(context, claim, true, format!("Deleted without a replacement node: {why}")));
    command.effects.extend(draining::delete_without_replacement(context, claim));
    Next { command, intent: Intent::Drain { claim: candidate.claim.clone(), replacement: None } }
}

/// Returns the command that cordons the node and creates its placeholder.
fn start_attempt(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim, surge: Surge) -> Next {
    let mut command = take_slot(context, candidate, claim, &candidate.describe(context.now));
    attempt::add_attempt(context, claim, states_before_start(claim), surge, &mut command);
    Next { command, intent: Intent::Launch }
}

/// Returns the command that cordons a held node. That may end the hold, as when Jobs finish or a database operator moves
/// its primary. No node is launched before then.
fn start_cordon(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim, holds: &Holds) -> Next {
    let why = if holds.may_switch_over() { CORDONED_FOR_PRIMARIES } else { "it is held, so it is only cordoned" };
    let mut command = take_slot(context, candidate, claim, &format!("{}; {why}", candidate.describe(context.now)));
    command.effects.extend(attempt::cordon(context, claim, states_before_start(claim)));
    // That uses up the node's one try, however the attempt ends.
    command.effects.extend(holds.may_switch_over().then(|| attempt::store_time(context, claim, keys::BACKED_OFF_AT)));
    if !holds.needs_cordon() {
        return Next { command, intent: Intent::Cordon };
    }
    command.effects.push(awaiting_jobs::begin(context, claim));
    Next { command, intent: Intent::AwaitJobs }
}

/// Returns a command with only the first write of a start: the anchor. A node that has waited for its Jobs has one, so
/// that wait ends instead.
fn take_slot(context: &PoolContext<'_>, candidate: &Candidate, claim: &NodeClaim, description: &str) -> Command {
    let write = if claim.awaits_jobs() {
        awaiting_jobs::end(context, claim)
    } else {
        write_anchor(context, claim, false, format!("Started the rotation of {description}; reason: {}", candidate.due))
    };
    Command { effects: vec![write], ..Command::new(Action::Start, format!("starting the rotation of {description}")) }
}

/// Returns the states in which a start expects the NodeClaim. Its write fails in any other.
fn states_before_start(claim: &NodeClaim) -> &'static [State] {
    if claim.awaits_jobs() { &[State::Pending] } else { &[State::None, State::Failed] }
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
