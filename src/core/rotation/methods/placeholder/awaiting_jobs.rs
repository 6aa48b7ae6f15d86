//! Handles the phase before the attempt on a node that keeps getting new protected Jobs: it is cordoned until they have
//! finished. The phase has an anchor and a slot, but launches nothing, has no `readyTimeout`, and has no outcome.

use std::collections::BTreeSet;

use super::{
    attempt,
    ending::{Cancellation, cancel, required_write},
    other_rotations,
    phase::Rotation,
    shortage,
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
            jobs::{self, LONGEST_WAIT},
            node, pool, replacement,
            table::{Act, BlockerCode},
        },
        context::PoolContext,
        notice::{NODE_OF_CLAIM, Notice},
        report::drain_warnings,
        slots::{canary, starts::Slots},
        state::PoolState,
        step::{Action, Command, Planned, Wait},
    },
    view::Missing,
};

/// Returns the write that turns an attempt which starts in this pass into a wait for the node's Jobs.
pub fn begin(context: &PoolContext<'_>, claim: &NodeClaim) -> Planned {
    store_time(context, claim, keys::AWAITING_JOBS)
}

/// Whether this command ends such a wait, and starts the attempt.
pub fn is_ended_by(command: &Command) -> bool {
    stores(command, keys::STARTED_AT)
}

fn stores(command: &Command, wanted: &str) -> bool {
    command.effects.iter().any(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::Note { key, .. }) if key == wanted))
}

/// Returns the anchored NodeClaims that wait for their Jobs, or did so until they were gone.
pub fn names(context: &PoolContext<'_>) -> BTreeSet<String> {
    let waits = |name: &&String| context.claim(name).map_or(context.stored.moved.awaiting_jobs.contains(*name), NodeClaim::awaits_jobs);
    context.anchors.iter().map(|anchor| &anchor.claim).filter(waits).cloned().collect()
}

/// Returns the command that keeps waiting for the Jobs, starts the attempt once they have finished, or uncordons the
/// node. `rival` is a node that needs the slot of the NodePool's youngest wait.
pub fn next_command(
    context: &PoolContext<'_>,
    state: &PoolState,
    rotation: &Rotation<'_>,
    rival: Option<&str>,
) -> Result<Command, Missing> {
    let Rotation { claim, started: cordoned_at, .. } = *rotation;
    let name = &claim.metadata.name;
    let give_up = |why: &str| Ok(cancel(context, claim, Cancellation::JobsStillRunning(why)));
    if claim.is_leaving() {
        return Ok(cancel(context, claim, Cancellation::DisruptedByKarpenter));
    }
    if context.is_aborted(name) {
        return give_up("a user aborted that");
    }
    if let Some(gate) = pool::first_blocking(context, claim, state.stopping(Act::Drain))? {
        return Ok(cancel(context, claim, Cancellation::GateClosed(gate)));
    }
    let Some(window) = context.open_part() else {
        // A cordon late in a window says nothing about the Jobs, so the node is replaced first in the next one.
        let was_late = context.schedule.open_at(cordoned_at).is_some_and(|window| window.end - cordoned_at < cordoned_at - window.start);
        let closed = Blocker::new(BlockerCode::WindowClosed, "the window has closed before its Jobs had finished");
        return if was_late { Ok(cancel(context, claim, Cancellation::GateClosed(&closed))) } else { give_up("the window has closed") };
    };
    let mut next = Command { wait: Wait::until(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
    next.effects = attempt::cordon(context, claim, &[State::Pending]);
    let hold = match try_to_end_wait(context, state, claim)? {
        Err(hold) => hold,
        Ok(warning) => {
            next.events.extend(drain_warnings::notices(context, claim).into_iter().chain(warning));
            next.effects.push(store_time(context, claim, keys::STARTED_AT));
            return Ok(next.waiting("its Jobs no longer hold it, so the next pass creates its placeholder".into()));
        }
    };
    let limit = later(cordoned_at, LONGEST_WAIT);
    if context.now >= limit || (hold.code == BlockerCode::Work && jobs::outlook(context, claim).is_none()) {
        return give_up(&format!("{} hours have passed since the cordon or the start of a Job", LONGEST_WAIT.num_hours()));
    }
    let is_youngest = context.anchored().filter(|other| other.awaits_jobs()).last().is_some_and(|last| last.metadata.name == *name);
    if let Some(rival) = rival.filter(|_| is_youngest) {
        return Ok(cancel(context, claim, Cancellation::SlotNeededBy(rival)));
    }
    let until = to_annotation(limit.min(window.end));
    let message = format!("{NODE_OF_CLAIM} {name} is cordoned until its Jobs have finished, or until {until}: {}.", hold.detail);
    Ok(next.waiting_on(context.notice(Reason::AwaitingJobs, message).on(name)))
}

/// Returns what still holds the node, or else the warning of its start, if it has one. Other nodes ignore it while it
/// waits, so it now passes the checks of any start.
fn try_to_end_wait(context: &PoolContext<'_>, state: &PoolState, claim: &NodeClaim) -> Result<Result<Option<Notice>, Blocker>, Missing> {
    if let Some(hold) = node::veto(context, claim, Act::Drain)? {
        return Ok(Err(hold));
    }
    // Two waits that ended in one pass wouldn't see each other.
    let older = context.anchored().take_while(|other| other.metadata.name != claim.metadata.name).filter(|other| other.awaits_jobs());
    let is_older_free = Missing::all(older.map(|other| node::veto(context, other, Act::Drain)))?.contains(&None);
    if is_older_free || canary::placeholder_limit(context, state) == 0 || other_rotations::must_queue(context, claim) {
        return Ok(Err(Blocker::new(BlockerCode::OwnDrains, "another node is replaced first")));
    }
    let mut slots = Slots::new(context, state)?;
    let blockers = [
        pool::first_blocking(context, claim, state.stopping(Act::Retry))?.cloned(),
        shortage::blocker_for(context, &state.shortages, claim)?,
        slots.canary_blocker(claim)?,
        replacement::plan_surge(context, claim)?.err(),
    ];
    match blockers.into_iter().flatten().next() {
        Some(blocker) => Ok(Err(blocker)),
        None => slots.reserve_placeholder(claim),
    }
}

/// Returns the write that stores the present time in this annotation of the NodeClaim.
fn store_time(context: &PoolContext<'_>, claim: &NodeClaim, key: &'static str) -> Planned {
    let write = ClaimWrite::Note { key, value: to_annotation(context.now) };
    required_write(context, claim, Effect::Claim(claim.metadata.name.clone(), write))
}
