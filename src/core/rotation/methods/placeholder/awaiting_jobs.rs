//! Handles the first part of `pending` for a node that keeps getting new protected Jobs: it is cordoned until they have
//! finished. No node is launched before that, and `readyTimeout` doesn't run.

use super::{
    attempt,
    ending::{Cancellation, cancel, required_write},
    replacement::attempt_start,
};
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        state::State,
        time::{later, to_annotation},
    },
    effect::{ClaimWrite, Effect},
    rotation::{
        blockers::{
            blocker::Blocker,
            jobs::LONGEST_WAIT,
            node, pool,
            table::{Act, BlockerCode},
        },
        context::PoolContext,
        notice::{NODE_OF_CLAIM, Notice},
        slots::starts::Slots,
        state::PoolState,
        step::{Action, Command, Planned, Start, Wait},
    },
    view::Missing,
};

/// Returns the write that turns an attempt which starts in this pass into a wait for the node's Jobs.
pub fn begin(context: &PoolContext<'_>, claim: &NodeClaim) -> Planned {
    store_time(context, claim, keys::AWAITING_JOBS)
}

/// Whether this start only cordons a node until its Jobs have finished.
pub fn is_begun_by(start: &Start) -> bool {
    start
        .command
        .effects
        .iter()
        .any(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::Note { key: keys::AWAITING_JOBS, .. })))
}

/// Returns the command that keeps waiting for the Jobs, starts the attempt once they have finished, or uncordons the
/// node.
pub fn next_command(context: &PoolContext<'_>, state: &PoolState, claim: &NodeClaim) -> Result<Command, Missing> {
    let name = &claim.metadata.name;
    let give_up = |why: &str| Ok(cancel(context, claim, Cancellation::JobsStillRunning(why)));
    if let Some(gate) = pool::first_blocking(context, claim, state.stopping(Act::Drain))? {
        return Ok(cancel(context, claim, Cancellation::GateClosed(gate)));
    }
    let Some(window) = context.open_part() else { return give_up("the window has closed") };
    let mut next = Command { wait: Wait::until(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
    next.effects = attempt::cordon(context, claim, &[State::Pending]);
    let hold = match try_to_end_wait(context, state, claim)? {
        Err(hold) => hold,
        Ok(warning) => {
            next.events.extend(warning);
            next.effects.push(store_time(context, claim, keys::STARTED_AT));
            return Ok(next.waiting("its Jobs no longer hold it, so the next pass creates its placeholder".into()));
        }
    };
    let limit = later(attempt_start(context.now, &claim.metadata), LONGEST_WAIT);
    if context.now >= limit {
        return give_up(&format!("{} hours have passed", LONGEST_WAIT.num_hours()));
    }
    if let Some(rival) = state.rival.as_ref().filter(|rival| rival.waiting == *name) {
        return Ok(cancel(context, claim, Cancellation::SlotNeededBy(&rival.claim)));
    }
    let until = to_annotation(limit.min(window.end));
    let message = format!("{NODE_OF_CLAIM} {name} is cordoned until its Jobs have finished, or until {until}: {}.", hold.detail);
    Ok(next.waiting_on(context.notice(Reason::AwaitingJobs, message).on(name)))
}

/// Returns what still holds the node, or else the warning of its start, if it has one. Other nodes ignore it while it
/// waits, so it now has to respect their PDBs like a node that starts.
fn try_to_end_wait(context: &PoolContext<'_>, state: &PoolState, claim: &NodeClaim) -> Result<Result<Option<Notice>, Blocker>, Missing> {
    if let Some(hold) = node::veto(context, claim, Act::Drain)? {
        return Ok(Err(hold));
    }
    // Two waits that ended in one pass wouldn't see each other.
    let older = context.anchored().take_while(|other| other.metadata.name != claim.metadata.name);
    for other in older.filter(|other| other.awaits_jobs()) {
        if node::veto(context, other, Act::Drain)?.is_none() {
            return Ok(Err(Blocker::new(BlockerCode::OwnDrains, format!("NodeClaim {} goes first", other.metadata.name))));
        }
    }
    Slots::new(context, state)?.reserve_placeholder(claim)
}

/// Returns the write that stores the present time in this annotation of the NodeClaim.
fn store_time(context: &PoolContext<'_>, claim: &NodeClaim, key: &'static str) -> Planned {
    let write = ClaimWrite::Note { key, value: to_annotation(context.now) };
    required_write(context, claim, Effect::Claim(claim.metadata.name.clone(), write))
}
