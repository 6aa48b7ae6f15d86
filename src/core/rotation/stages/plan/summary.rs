//! Assembles the step of a NodePool from its planned writes, and adds its action, Events, history and report.

use super::{Plan, Upkeep, running::Running, start::Planning};
use crate::{
    rotation::{
        blockers::held_event,
        context::PoolContext,
        placeholder,
        report::{assessment, data_loss, events, history, next_start, pauses, preview},
        slots::surge,
        state::PoolState,
        step::{Action, Assessment, Command, Step, Wait},
    },
    view::Missing,
};

/// Builds the step of a NodePool.
pub(super) fn build(
    mut context: PoolContext<'_>,
    mut state: PoolState,
    running: Running,
    mut planning: Planning,
    upkeep: Upkeep,
) -> Result<Plan, Missing> {
    let Running { commands, intents, slow_drains, of_slow_drains } = running;
    let Upkeep { mut bookkeeping, stalled, postponed_for, mut deferred } = upkeep;
    bookkeeping.append(of_slow_drains);
    let preview = deferred.defer(preview::build(&context)).unwrap_or_default();
    let is_data_loss_near = data_loss::is_near(&context, &mut deferred);
    let error = planning.error().or_else(|| context.view.failure(deferred.clone()).ok());
    planning.add_preview(preview.skipped);
    planning.skipped.extend(context.anchored().filter_map(|claim| held_event::of_overdue_wait(&context, claim)));
    let command = merge_commands(&context, &commands, &mut planning);
    let wait = command.wait.and(bookkeeping.wait.and(wait_for_search(&context, &planning)).and(wait_for_slot(&context, &state, &planning)));

    let mut events = command.events;
    planning.add_events(&mut events, preview.events);
    events.extend(events::pool_events(&context, &state));
    events.extend(placeholder::shortage::events(&context, &state.shortages));
    events.extend(bookkeeping.events);

    let of_start = planning.start.iter().flat_map(|start| &start.command.events);
    let intents = Vec::from_iter(intents.iter().chain([&planning.intent]));
    let history = history::next_entry(&context, &state, &planning.skipped, &intents, events.iter().chain(of_start))?;
    let held = history.as_ref().map_or(0, |entry| history::count_held(&context, &entry.history));

    let assessment = Assessment { is_data_loss_near, ..assessment::build(&context, &state, &commands, slow_drains) };
    let assessment = complete(assessment, &mut context, &mut state, &mut planning);
    next_start::add_to_events(&context, &state.recovery, &assessment, &mut events);
    let step = Step {
        history,
        assessment: Assessment { drift_stalled: stalled.nodes, drifted: stalled.drifted, held, postponed_for, ..assessment }.into(),
        before: bookkeeping.writes,
        running: commands.into_iter().map(|command| command.effects).collect(),
        start: planning.start,
        action: command.action,
        detail: command.detail,
        events,
        wait,
        error: command.error.or(error),
        is_standstill: false,
    };
    Ok(Plan { step, intent: planning.intent, deferred })
}

/// Returns the wait after an incomplete search. No object of the NodePool changes when a pass has less to read.
fn wait_for_search(context: &PoolContext<'_>, planning: &Planning) -> Wait {
    if planning.is_incomplete() { Wait::poll(context.horizon()) } else { Wait::NOTHING }
}

/// Returns the wait of a NodePool with several slots until its next start is possible.
fn wait_for_slot(context: &PoolContext<'_>, state: &PoolState, planning: &Planning) -> Wait {
    if context.max_surge() == 1 || (context.anchors.is_empty() && planning.start.is_none()) {
        return Wait::NOTHING;
    }
    let has_work = !context.candidates().is_empty() && state.blockers.gates().next().is_none();
    let is_free = has_work && surge::free_slots(context, state) > 0;
    state.wait().and(if is_free { Wait::poll(context.horizon()) } else { Wait::until(surge::next_cooldown_end(context)) })
}

/// Moves the census, the findings and the result of the search into the assessment.
fn complete(assessment: Assessment, context: &mut PoolContext<'_>, state: &mut PoolState, planning: &mut Planning) -> Assessment {
    let is_pause_too_long = pauses::lets_nodes_expire(context, &assessment);
    // Only the estimate for a broken workload reads the census again.
    let census = if state.recovery.overdue().next().is_some() { context.census.clone() } else { context.census.take() };
    let mut assessment = assessment::with_census(assessment, census.unwrap_or_default(), &planning.skipped);
    assessment.is_pause_too_long = is_pause_too_long;
    assessment.can_start = planning.start.is_some();
    assessment.gates.extend(planning.gate.take());
    assessment.findings = std::mem::take(&mut state.findings);
    assessment
}

/// Merges the commands of a NodePool's rotations into one summary, without writes. Its action is that of the first
/// rotation that does more than wait.
fn merge_commands(context: &PoolContext<'_>, running: &[Command], planning: &mut Planning) -> Command {
    let Some(first) = running.first() else { return std::mem::take(&mut planning.command) };
    let start = planning.start.iter().map(|start| &start.command).filter(|_| context.has_several() || context.taken_slots() == 0);
    let acts = |command: &&Command| !matches!(command.action, Action::AwaitSurge | Action::AwaitDrain);
    let shown = running.iter().chain(start).find(acts).unwrap_or(first);
    Command {
        events: running.iter().flat_map(|command| command.events.clone()).collect(),
        wait: running.iter().fold(planning.command.wait.clone(), |wait, command| command.wait.clone().and(wait)),
        error: running.iter().find_map(|command| command.error.clone()),
        ..Command::new(shown.action, &shown.detail)
    }
}
