//! Records the workloads that rotations move, before any of their Pods leaves its node.

use super::{running::Running, start::Planning};
use crate::{
    rotation::{
        blockers::override_events,
        context::PoolContext,
        placeholder::awaiting_jobs,
        recovery::bookkeeping,
        state::PoolState,
        step::{Bookkeeping, Command, Intent, Start},
    },
    stored::moved::Moved,
    view::Missing,
};

/// Returns the write that stores what `observe` has found out about earlier moves, and extends the commands that let Pods
/// move in this pass: each first records the workloads of its node. One that starts a drain also reports the safeguards that
/// are overridden. A start that lacks facts for this is dropped.
pub(super) fn record(
    context: &PoolContext<'_>,
    state: &PoolState,
    running: &mut Running,
    planning: &mut Planning,
) -> Result<Bookkeeping, Missing> {
    let changed = context.stored.moved.changed_to(&Moved { awaiting_jobs: awaiting_jobs::names(context), ..state.recovery.moved.clone() });
    let of_earlier_moves = bookkeeping::plan(context, &state.recovery, changed.as_ref());
    let mut moved = changed.unwrap_or_else(|| context.stored.moved.clone());
    let mut prepare = |command: &mut Command, intent: &Intent, name: &str| {
        let Some(claim) = context.claim(name).filter(|_| *intent != Intent::Nothing) else { return Ok(()) };
        if intent.starts_drain() {
            command.events.extend(override_events::for_node(context, state, claim)?);
        }
        bookkeeping::record_before(intent, context, &state.recovery, &mut moved, claim, command)
    };
    for ((command, intent), anchor) in running.commands.iter_mut().zip(&running.intents).zip(context.anchors) {
        prepare(command, intent, &anchor.claim)?;
    }
    if let Some(Start { command, candidate, .. }) = &mut planning.start
        && let Err(unread) = prepare(command, &planning.intent, &candidate.claim)
    {
        *planning = Planning::unfinished(unread);
    }
    Ok(of_earlier_moves)
}
