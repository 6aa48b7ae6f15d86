//! Continues the rotations in flight, and searches for another if they leave room.

use super::start::{self, Planning};
use crate::{
    effect::{ClaimWrite, Effect},
    rotation::{
        context::PoolContext,
        drain,
        placeholder::{self, awaiting_jobs},
        slots::surge,
        slow_drains,
        state::PoolState,
        step::{Action, Bookkeeping, Command, InFlight, Intent},
    },
    view::Missing,
};

/// What the rotations in flight do in this pass.
pub(super) struct Running {
    /// The command and the intent of each anchor.
    pub commands: Vec<Command>,
    pub intents: Vec<Intent>,
    /// The status of the drains that have released their slot, and their writes and Events.
    pub slow_drains: Vec<InFlight>,
    pub of_slow_drains: Bookkeeping,
}

impl Running {
    /// Plans the next command of each rotation in flight.
    pub(super) fn advance(context: &PoolContext<'_>, state: &PoolState) -> Result<Self, Missing> {
        let (next, (slow_drains, of_slow_drains)) =
            Missing::both(placeholder::next_commands(context, state), slow_drains::watch(context, state))?;
        let (commands, intents) = next.into_iter().map(|next| (next.command, next.intent)).unzip();
        Ok(Self { commands, intents, slow_drains, of_slow_drains })
    }

    /// Searches for a rotation to start, if these leave room for one.
    pub(super) fn search_beside(&self, context: &PoolContext<'_>, state: &PoolState) -> Planning {
        if self.commands.iter().any(outdates_search) || (context.taken_slots() > 0 && surge::free_slots(context, state) == 0) {
            return Planning::without_start();
        }
        let planning =
            start::search(context, state, &awaiting_jobs::finished(context, &self.commands)).unwrap_or_else(Planning::unfinished);
        // A forceful fallback starts with a drain, and a pass starts only one drain.
        let is_second_drain =
            self.commands.iter().any(|next| next.action.deletes()) && planning.start.iter().any(|start| start.command.action.deletes());
        if is_second_drain { Planning::without_start() } else { planning }
    }

    /// Whether a rotation lets Pods leave a node now or soon. A node that is only cordoned doesn't, and nor does a stuck drain.
    pub(super) fn may_pods_move(&self, context: &PoolContext<'_>) -> bool {
        context.anchors.iter().zip(&self.commands).any(|(anchor, next)| match next.action {
            Action::AwaitDrain => context.claim(&anchor.claim).is_none_or(|claim| !drain::is_overlong(context, claim)),
            _ => !placeholder::needs_no_node(context, anchor, next),
        })
    }
}

/// Whether this command changes something that a search in the same pass would rely on.
fn outdates_search(next: &Command) -> bool {
    // The gates know nothing yet of a failure in this pass, and a retry is a start itself.
    let goes_well = matches!(next.action, Action::AwaitSurge | Action::Drain | Action::AwaitDrain | Action::Complete);
    // The search would assume that a node which this step deletes is staying.
    !goes_well || next.effects.iter().any(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::Reap { .. })))
}
