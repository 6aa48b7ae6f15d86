//! Handles the phase before the attempt on a node that keeps getting new protected Jobs: it is cordoned until they have
//! finished. The phase has an anchor, but no slot, no launch, no `readyTimeout` and no outcome.

use std::collections::BTreeSet;

use super::{
    attempt,
    ending::{Cancellation, cancel},
    phase::Rotation,
};
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        state::State,
        time::{later, to_annotation},
    },
    candidates::Candidate,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
        blockers::{Holds, jobs::LONGEST_WAIT, pool},
        context::PoolContext,
        deadline,
        notice::NODE_OF_CLAIM,
        state::PoolState,
        step::{Action, Command, Planned, Start, Wait, WaitKind},
    },
    stored::anchors,
    view::Missing,
};

/// Whether this node may wait for its Jobs, or go on waiting. A NodePool has as many waits as slots, and they leave half of
/// its anchors to those. Nodes at their last chance come first, and then the older waits.
pub(crate) fn has_place(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let others = context.anchored().filter(|other| other.awaits_jobs());
    let mut waits = Vec::from_iter(others.chain((!claim.awaits_jobs()).then_some(claim)));
    waits.sort_by_cached_key(|wait| !deadline::is_last_chance(context, wait));
    waits.iter().take(context.max_surge().min(anchors::MOST / 2)).any(|wait| wait.metadata.name == claim.metadata.name)
}

/// Returns the write that turns an attempt which starts in this pass into a wait for the node's Jobs.
pub(crate) fn begin(context: &PoolContext<'_>, claim: &NodeClaim) -> Planned {
    attempt::store_time(context, claim, keys::AWAITING_JOBS)
}

/// Returns the write that ends the wait, and gives the attempt a full `readyTimeout`.
pub(crate) fn end(context: &PoolContext<'_>, claim: &NodeClaim) -> Planned {
    attempt::restart(context, claim)
}

/// Returns the anchored NodeClaims that wait for their Jobs, or did so until they were gone.
pub(crate) fn names(context: &PoolContext<'_>) -> BTreeSet<String> {
    let waits = |name: &&String| context.claim(name).map_or(context.stored.moved.awaiting_jobs.contains(*name), NodeClaim::awaits_jobs);
    context.anchors.iter().map(|anchor| &anchor.claim).filter(waits).cloned().collect()
}

/// Returns the waiting nodes that their Jobs no longer hold. `running` has the command of each anchor.
pub(crate) fn finished(context: &PoolContext<'_>, running: &[Command]) -> Vec<Candidate> {
    let finished = context.anchors.iter().zip(running).filter(|(_, command)| command.wait_kind == WaitKind::ForStart);
    finished.filter_map(|(anchor, _)| context.rules().upcoming(&[context.claim(&anchor.claim)?]).pop()).collect()
}

/// Adds an Event with the cause to the command of each such node, unless it is the one that starts.
pub(crate) fn explain_delays(context: &PoolContext<'_>, running: &mut [Command], start: Option<&Start>, why: impl Fn() -> String) {
    for (name, command) in context.anchors.iter().map(|anchor| &anchor.claim).zip(running) {
        if command.wait_kind == WaitKind::ForStart && start.is_none_or(|start| start.candidate.claim != *name) {
            let message = format!("{NODE_OF_CLAIM} {name} has finished its Jobs, and stays cordoned until it can be replaced: {}.", why());
            *command = std::mem::take(command).waiting_on(context.notice(Reason::AwaitingJobs, message).on(name));
        }
    }
}

/// Returns the command that keeps waiting for the Jobs, or uncordons the node. Once they have finished, the search for a
/// start begins the attempt.
pub(crate) fn next_command(context: &PoolContext<'_>, state: &PoolState, rotation: &Rotation<'_>) -> Result<Command, Missing> {
    let Rotation { claim, started: cordoned_at, .. } = *rotation;
    let name = &claim.metadata.name;
    let give_up = |why: &str| Ok(cancel(context, claim, Cancellation::JobsStillRunning(why)));
    if claim.is_leaving() {
        return Ok(cancel(context, claim, Cancellation::DisruptedByKarpenter));
    }
    if rotation.is_aborted {
        return give_up("a user aborted that");
    }
    if !context.is_due(name) {
        return give_up("it is no longer due");
    }
    if let Some(gate) = pool::first_blocking(context, claim, state.stopping(Act::Drain))? {
        return Ok(cancel(context, claim, Cancellation::GateClosed(gate)));
    }
    let holds = Holds::of(context, claim, Act::Drain)?;
    let hold = holds.veto().map(|hold| &hold.blocker);
    let Some(window) = context.open_part() else {
        // A cordon late in a window says nothing about the Jobs, so the node is replaced first in the next one.
        let was_late = context.schedule.open_at(cordoned_at).is_some_and(|window| window.end - cordoned_at < cordoned_at - window.start);
        let closed = Blocker::new(BlockerKind::WindowClosed, "the window has closed before it could be replaced");
        let are_jobs_to_blame = hold.is_some() && !was_late;
        return if are_jobs_to_blame {
            give_up("the window has closed")
        } else {
            Ok(cancel(context, claim, Cancellation::GateClosed(&closed)))
        };
    };
    let limit = later(cordoned_at, LONGEST_WAIT);
    if context.now >= limit || (hold.is_some_and(|hold| hold.kind == BlockerKind::Work) && holds.jobs.is_none()) {
        return give_up(&format!("{} hours have passed since the cordon or the start of a Job", LONGEST_WAIT.num_hours()));
    }
    if !has_place(context, claim) {
        return Ok(cancel(context, claim, Cancellation::Displaced));
    }
    let mut next = Command { wait: Wait::poll(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
    next.effects = attempt::cordon(context, claim, &[State::Pending]);
    let Some(Blocker { detail, .. }) = hold else {
        let next = next.waiting("its Jobs no longer hold it, so it gets its placeholder as soon as a rotation can start".into());
        return Ok(Command { wait_kind: WaitKind::ForStart, ..next });
    };
    let until = to_annotation(limit.min(window.end));
    let message = format!("{NODE_OF_CLAIM} {name} is cordoned until its Jobs have finished, or until {until}: {detail}.");
    Ok(next.waiting_on(context.notice(Reason::AwaitingJobs, message).on(name)))
}
