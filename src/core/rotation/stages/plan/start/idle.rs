//! Explains why a search has started nothing, although the NodePool's gates are open.

use super::Planning;
use crate::rotation::{
    blocker::Blocker,
    blocker_table::{BlockerKind, Check, Shown, Urgency},
    context::PoolContext,
    stages::select,
    state::PoolState,
    step::{Action, Command, Wait},
};

/// Returns the command, and the gate if there is one, that explain why nothing starts. `lacks_slot` says that a node could
/// start otherwise.
pub(super) fn explain_idle(
    context: &PoolContext<'_>,
    state: &PoolState,
    planning: &Planning,
    lacks_slot: bool,
) -> (Command, Option<Blocker>) {
    // Pods, PDBs and time end such a wait, without a change to any object of the NodePool.
    let ends_unseen = |skip: &Blocker| {
        skip.is_quiet()
            || matches!(skip.kind, BlockerKind::Work | BlockerKind::FailedRollout)
            || skip.kind.row().check == Some(Check::Replicas)
    };
    let may_end_unseen = planning.skipped.iter().any(|skip| ends_unseen(skip) || skip.kind.overridden_by().contains(&Urgency::LastMoment));
    if lacks_slot {
        let command = Command::new(Action::Idle, format!("no node can start yet: {}", planning.describe_delay(context, state)));
        return (Command { wait: state.wait().and(Wait::poll(may_end_unseen.then(|| context.horizon()))), ..command }, None);
    }
    let weight = |blocker: &&Blocker| {
        let shown = blocker.kind.row().shown;
        (shown, (shown == Shown::Gate).then_some(blocker.kind))
    };
    let weightiest = planning.skipped.iter().min_by_key(weight);
    let gate = weightiest.filter(|blocker| blocker.kind.row().shown == Shown::Gate).cloned();
    let mut command = weightiest.and_then(command_for_blocker).unwrap_or_else(|| {
        let detail =
            weightiest.map_or("no node is eligible for replacement".into(), |wait| format!("no node can start yet: {}", wait.detail));
        Command::new(Action::Idle, detail)
    });
    let has_more = context.candidates().len() > select::IN_A_PASS && gate.is_none();
    command.wait = state.wait().and(Wait::poll((has_more || may_end_unseen).then(|| context.horizon())));
    (command, gate)
}

/// Returns the command that shows this blocker as the reason why nothing starts; `None` if it isn't shown.
fn command_for_blocker(blocker: &Blocker) -> Option<Command> {
    match blocker.kind.row().shown {
        Shown::Error => Some(Command::new(Action::Undecided, &blocker.detail)),
        Shown::Gate => Some(Command::gated(&blocker.clone())),
        Shown::Unread | Shown::Held => Some(Command::new(Action::Idle, &blocker.event.as_ref()?.message)),
        Shown::Quiet => None,
    }
}
