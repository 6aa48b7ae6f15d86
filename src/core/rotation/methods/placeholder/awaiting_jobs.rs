//! Handles the phase before the attempt on a node that keeps getting new protected Jobs: it is cordoned until they have
//! finished. The phase has an anchor and a slot, but launches nothing, has no `readyTimeout`, and has no outcome.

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
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
        blockers::{
            jobs::{self, LONGEST_WAIT},
            node, pool,
        },
        context::PoolContext,
        notice::NODE_OF_CLAIM,
        state::PoolState,
        step::{Action, Command, Planned, Wait},
    },
    view::Missing,
};

/// What the search for a start has found about a NodePool's waits.
#[derive(Clone, Copy)]
pub(crate) struct Queue<'a> {
    /// A node that needs the slot of the youngest wait.
    pub rival: Option<&'a str>,
    /// What keeps a node whose Jobs have finished from starting.
    pub delay: Option<&'a str>,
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

/// Returns the command that keeps waiting for the Jobs, or uncordons the node. Once they have finished, the search for a
/// start begins the attempt.
pub(crate) fn next_command(
    context: &PoolContext<'_>,
    state: &PoolState,
    rotation: &Rotation<'_>,
    queue: Queue<'_>,
) -> Result<Command, Missing> {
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
    let Some(window) = context.open_part() else {
        // A cordon late in a window says nothing about the Jobs, so the node is replaced first in the next one.
        let was_late = context.schedule.open_at(cordoned_at).is_some_and(|window| window.end - cordoned_at < cordoned_at - window.start);
        let closed = Blocker::new(BlockerKind::WindowClosed, "the window has closed before its Jobs had finished");
        return if was_late { Ok(cancel(context, claim, Cancellation::GateClosed(&closed))) } else { give_up("the window has closed") };
    };
    let mut next = Command { wait: Wait::until(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
    next.effects = attempt::cordon(context, claim, &[State::Pending]);
    let hold = node::veto(context, claim, Act::Drain)?;
    let limit = later(cordoned_at, LONGEST_WAIT);
    if context.now >= limit || (hold.as_ref().is_some_and(|hold| hold.kind == BlockerKind::Work) && jobs::outlook(context, claim).is_none())
    {
        return give_up(&format!("{} hours have passed since the cordon or the start of a Job", LONGEST_WAIT.num_hours()));
    }
    let is_youngest = context.anchored().filter(|other| other.awaits_jobs()).last().is_some_and(|last| last.metadata.name == *name);
    if let Some(rival) = queue.rival.filter(|_| is_youngest) {
        return Ok(cancel(context, claim, Cancellation::SlotNeededBy(rival)));
    }
    let Some(why) = hold.as_ref().map(|hold| hold.detail.as_str()).or(queue.delay) else {
        return Ok(next.waiting("its Jobs no longer hold it, so it gets its placeholder as soon as a rotation can start".into()));
    };
    let until = to_annotation(limit.min(window.end));
    let message = format!("{NODE_OF_CLAIM} {name} is cordoned until its Jobs have finished, or until {until}: {why}.");
    Ok(next.waiting_on(context.notice(Reason::AwaitingJobs, message).on(name)))
}
