//! Explains why a search has started nothing, although the NodePool's gates are open.

use super::Planning;
use crate::{
    api::state::Due,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind, Check, Shown, Urgency},
        context::PoolContext,
        notice::Notice,
        stages::select,
        state::PoolState,
        step::{Action, Command, Wait},
    },
};

/// Returns the command, and the gate if there is one, that explain why nothing starts.
pub(super) fn explain_idle(
    context: &PoolContext<'_>,
    state: &PoolState,
    planning: &Planning,
    budget_event: Option<Notice>,
) -> (Command, Option<Blocker>) {
    let in_flight = state.marks.in_flight();
    // Pods, PDBs and time end such a wait, without a change to any object of the NodePool.
    let ends_unseen = |skip: &Blocker| {
        skip.is_quiet()
            || matches!(skip.kind, BlockerKind::Work | BlockerKind::FailedRollout)
            || skip.kind.row().check == Some(Check::Replicas)
    };
    let may_end_unseen = planning.skipped.iter().any(|skip| ends_unseen(skip) || skip.kind.overridden_by().contains(&Urgency::LastMoment));
    if planning.wants_placeholder || (state.blockers.allow(Act::GoByMarks) && in_flight > 0) {
        let command = Command::new(Action::AwaitKarpenter, format!("NodeClaims that Karpenter is replacing: {in_flight}"));
        return (Command { wait: state.wait().and(Wait::poll(may_end_unseen.then(|| context.horizon()))), ..command }, None);
    }
    let weight = |blocker: &&Blocker| {
        let shown = blocker.kind.row().shown;
        (shown, (shown == Shown::Gate).then_some(blocker.kind))
    };
    let weightiest = planning.skipped.iter().min_by_key(weight);
    let gate = weightiest.filter(|blocker| blocker.kind.row().shown == Shown::Gate).cloned();
    let mut command = weightiest.and_then(command_for_blocker).unwrap_or_else(|| {
        let drifted = context.census.as_ref().and_then(|census| census.reasons.get(&Due::Drift));
        let detail = match (&budget_event, drifted.filter(|_| context.settings().drift_in_windows)) {
            (Some(event), _) => event.message.clone(),
            (None, Some(count)) => format!("drifted NodeClaims that are left to Karpenter: {count}"),
            (None, None) if let Some(wait) = weightiest => format!("no node can start yet: {}", wait.detail),
            (None, None) => "no node is eligible for replacement".into(),
        };
        Command::new(Action::Idle, detail)
    });
    command.events.extend(budget_event);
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
        Shown::Karpenter => Some(Command::new(Action::AwaitKarpenter, &blocker.detail)),
        Shown::Quiet => None,
    }
}
