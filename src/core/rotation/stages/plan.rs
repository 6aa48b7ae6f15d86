//! Plans the writes of one NodePool, as the third stage. Rotations in flight continue, new ones start, and the NodePool
//! disruption budget for drift gets the remaining slots.

use crate::{
    api::karpenter::{DRIFTED, NodeClaim},
    effect::{ClaimWrite, Effect},
    policy::ReplacementMethod,
    rotation::{
        blocker_table::BlockerKind,
        blockers::{held_event, override_events},
        context::PoolContext,
        drain,
        methods::{
            drift,
            karpenter::{self, Followed},
            placeholder::{self, awaiting_jobs},
        },
        notice::Notice,
        postponement, recovery,
        report::{assessment, events, history, missed_windows, next_start, one_off_window, pauses, preview, restart, stalled_drift},
        slots::{
            cluster::{self, DriftBudget},
            count::{self, Method},
            surge,
        },
        state::PoolState,
        step::{Action, Assessment, Bookkeeping, Command, Intent, Planned, Start, Step, Wait},
        taints,
    },
    stored::{encoded::Encoded, marks::Marks, moved::Moved},
    view::Missing,
};

mod rejections;
mod start;

use start::Planning;

/// The step of one NodePool: all its writes in order, its Events, and the report about it.
pub(crate) struct Plan {
    pub step: Step,
    /// What its start does.
    pub intent: Intent,
    /// What the search for new work and the reports still need. The step is safe without it.
    pub deferred: Missing,
}

/// Plans the step of one NodePool. The error has what its rotations in flight and its safeguards still need.
pub(crate) fn plan(mut context: PoolContext<'_>, mut state: PoolState) -> Result<Plan, Missing> {
    let running = placeholder::next_commands(&context, &state);
    let taints = taints::plan(&context, &state);
    let followed = karpenter::follow(&context, &state, taints.as_ref().is_ok_and(|taints| taints.is_any_left));
    let (running, (followed, taints)) = Missing::both(running, Missing::both(followed, taints))?;
    let (mut running, intents): (Vec<_>, Vec<_>) = running.into_iter().map(|next| (next.command, next.intent)).unzip();
    let Followed { marks, flights, bookkeeping: of_marks, prelaunch } = followed;
    let mut planning = search_if_room(&context, &state, &marks, &running).unwrap_or_else(Planning::unfinished);
    let (guard, for_drift) =
        Missing::both(drift::guard::protect_held_nodes(&context, &state), count::free_slots(&context, &state, Method::Drift))?;
    let moved = Moved { protected: guard.protected, awaiting_jobs: awaiting_jobs::names(&context), ..state.recovery.moved.clone() };
    let changed = context.stored.moved.changed_to(&moved);
    let of_recovery = recovery::bookkeeping::plan(&context, &state.recovery, changed.as_ref());
    let mut moved = changed.unwrap_or_else(|| context.stored.moved.clone());
    prepare_drains(&context, &state, &mut moved, &mut running, &intents, &mut planning)?;
    awaiting_jobs::explain_delays(&context, &mut running, planning.start.as_ref(), || planning.describe_delay(&context, &state));
    let mut deferred = Missing(&state.deferred.0 | &planning.unread.0);
    let preview = deferred.defer(preview::build(&context)).unwrap_or_default();
    let settlement = deferred.defer(missed_windows::plan_write(&context, &state)).flatten();
    let for_drift = drift_budget(&context, &state, &running, &planning, if guard.closes_budget { 0 } else { for_drift });
    let is_moving = may_pods_move(&context, &state, &running, for_drift.opened);
    let taint_writes = if is_moving { taints.while_moving(&context) } else { taint_with_start(&context, &taints, &mut planning) };
    let budget = drift::plan_budget(&context, &state, for_drift);
    let stalled = stalled_drift::watch(&context, &state, &mut deferred);
    let postponed_for = planning.is_postponed(&context).then(|| postponement::continued(&context));

    // A pass can be killed between two writes, so each must be safe without the later ones.
    // No other write depends on the count of missed windows.
    let mut bookkeeping = Bookkeeping { writes: Vec::from_iter(settlement), ..Bookkeeping::default() };
    // The budget closes before marks are removed. Otherwise Karpenter could disrupt a drifted node in their place.
    bookkeeping.append(budget.bookkeeping);
    // The record lists a drifted node before it is protected. The sweep unprotects all that it doesn't list.
    bookkeeping.append(of_recovery);
    bookkeeping.append(Bookkeeping { writes: guard.writes, events: guard.events, ..Bookkeeping::default() });
    // The record of marks says that there are taints before a Node has one, so that a later pass looks for them.
    bookkeeping.append(of_marks);
    bookkeeping.writes.extend(taint_writes);
    // Each of these writes its own annotation, so their order doesn't matter.
    bookkeeping.append(state.drift_watch.bookkeeping.clone());
    bookkeeping.append(stalled.bookkeeping);
    bookkeeping.writes.extend(rejections::update(&context, &planning, &mut deferred));
    bookkeeping.writes.extend(postponement::store(&context, postponed_for));
    bookkeeping.append(restart::progress(&context));
    bookkeeping.append(one_off_window::bookkeeping(&context));

    if guard.closes_budget || planning.is_incomplete() {
        // No object of the NodePool changes when a Pod becomes available, or a pass has less to read.
        bookkeeping.wait = bookkeeping.wait.and(Wait::poll(context.horizon()));
    }
    bookkeeping.wait = bookkeeping.wait.and(wait_for_slot(&context, &state, &planning));

    let error = planning.error().or_else(|| context.view.failure(deferred.clone()).ok());
    planning.add_preview(preview.skipped);
    planning.skipped.extend(context.anchored().filter_map(|claim| held_event::of_overdue_wait(&context, claim)));
    let command = merge_commands(&context, &running, &mut planning);
    let mut events = command.events.clone();
    planning.add_events(&mut events, preview.events);
    events.extend([pool_events(&context, &state, &planning), bookkeeping.events].concat());
    let of_start = planning.start.iter().flat_map(|start| &start.command.events);
    let intents = Vec::from_iter(intents.iter().chain([&planning.intent]));
    let history = history::next_entry(&context, &state, &planning.skipped, &intents, events.iter().chain(of_start))?;
    let held = history.as_ref().map_or(0, |entry| history::count_held(&context, &entry.history));
    let assessment = assessment::build(&context, &state, &running, flights, budget.state);
    let assessment = complete(assessment, &mut context, &mut state, &mut planning);
    next_start::add_to_events(&context, &state.recovery, &assessment, &mut events);
    let step = Step {
        history,
        assessment: Assessment { drift_stalled: stalled.nodes, drifted: stalled.drifted, held, postponed_for, ..assessment }.into(),
        before: bookkeeping.writes,
        running: running.into_iter().map(|command| command.effects).collect(),
        opening: if planning.is_incomplete() { None } else { budget.opening },
        start: planning.start,
        after: prelaunch,
        action: command.action,
        detail: command.detail,
        events,
        wait: Wait::and(command.wait, bookkeeping.wait),
        error: command.error.or(error),
        is_standstill: false,
    };
    Ok(Plan { step, intent: planning.intent, deferred })
}

/// Returns how many of these slots the rotations of this step leave to the NodePool disruption budget for drift.
fn drift_budget(context: &PoolContext<'_>, state: &PoolState, running: &[Command], planning: &Planning, slots: usize) -> DriftBudget {
    // An open budget would let a new AMI in before any pass has seen it.
    let is_waiting = |claim: &&NodeClaim| (claim.is(DRIFTED) || claim.is_marked()) && !claim.metadata.is_deleting();
    let adds_marks = planning.start.is_some() && matches!(planning.intent, Intent::Mark(_));
    if !adds_marks && !context.claims.iter().any(is_waiting) {
        return DriftBudget { kept: 0, opened: 0, slots: 0 };
    }
    // Karpenter only counts a rotation by placeholder once its node is draining.
    let by_placeholder = placeholder::surging(context).max(usize::from(planning.wants_placeholder));
    // A node that can't be read might have started.
    let unread = planning.skipped.iter().filter(|skip| skip.kind == BlockerKind::Unreadable).count();
    let slots = if releases_drifted_node(context, running) { 0 } else { slots.saturating_sub(by_placeholder + unread) };
    let started = planning.start.as_ref().map_or(0, |start| start.slots);
    cluster::drift_budget(context, &state.marks, slots, started)
}

/// Puts the taints before a start that lets Pods move, so that `admit` drops both together. Without such a start, it
/// returns the writes that remove all taints.
fn taint_with_start(context: &PoolContext<'_>, taints: &taints::Taints<'_>, planning: &mut Planning) -> Vec<Planned> {
    match &mut planning.start {
        Some(start) if !matches!(planning.intent, Intent::AwaitJobs | Intent::Cordon) => {
            start.command.effects.splice(..0, taints.while_moving(context));
            Vec::new()
        }
        Some(_) | None => taints.at_rest(context),
    }
}

/// Whether a rotation in flight, a mark, or a NodePool disruption budget of so many nodes lets Pods leave a node now or
/// soon. A node that is only cordoned doesn't, and nor does a stuck drain.
fn may_pods_move(context: &PoolContext<'_>, state: &PoolState, running: &[Command], for_drift: usize) -> bool {
    let is_advancing = |name: &str| context.claim(name).is_none_or(|claim| !drain::is_overlong(context, claim));
    let by_placeholder = context.anchors.iter().zip(running).any(|(anchor, next)| match next.action {
        Action::AwaitDrain => is_advancing(&anchor.claim),
        _ => !placeholder::needs_no_node(context, anchor, next),
    });
    let by_karpenter = state.marks.claims.iter().any(|(name, mark)| mark.is_in_flight() && is_advancing(name));
    by_placeholder || by_karpenter || (for_drift > 0 && context.drifted().any(|claim| !claim.is_leaving()))
}

/// Whether a rotation of a drifted node ends without its drain. Karpenter could replace that node at once, before the
/// next pass has checked its holds and recorded it.
fn releases_drifted_node(context: &PoolContext<'_>, running: &[Command]) -> bool {
    let mut ending =
        running.iter().zip(context.anchors).filter(|(command, _)| matches!(command.action, Action::Release | Action::Rollback));
    ending.any(|(_, anchor)| context.claim(&anchor.claim).is_some_and(|claim| claim.drifted_at().is_some() && !claim.is_leaving()))
}

/// Returns the Events about the NodePool as a whole: its conditions, its capacity shortages, and what the search for a
/// rotation to start has found.
fn pool_events(context: &PoolContext<'_>, state: &PoolState, planning: &Planning) -> Vec<Notice> {
    let mut events = events::pool_events(context, state);
    events.extend(placeholder::shortage::events(context, &state.shortages));
    events.extend(planning.finding.iter().map(|finding| Notice::of_finding(finding, &context.pool.metadata)));
    events
}

/// Extends the commands that let Pods move in this pass: each first records the workloads of its nodes. One that lets
/// drains start also reports the safeguards that are overridden. A start that lacks facts for this is dropped.
fn prepare_drains(
    context: &PoolContext<'_>,
    state: &PoolState,
    moved: &mut Encoded<Moved>,
    running: &mut [Command],
    intents: &[Intent],
    planning: &mut Planning,
) -> Result<(), Missing> {
    let mut prepare = |command: &mut Command, intent: &Intent, claim: &String| {
        if *intent == Intent::Nothing {
            return Ok(());
        }
        let names = if let Intent::Mark(names) = intent { names } else { std::slice::from_ref(claim) };
        let claims = Vec::from_iter(names.iter().filter_map(|name| context.claim(name)));
        if intent.starts_drains() {
            let events = Missing::all(claims.iter().map(|claim| override_events::for_node(context, state, claim)))?;
            command.events.extend(events.into_iter().flatten());
        }
        recovery::bookkeeping::record_before(intent, context, &state.recovery, moved, &claims, command)
    };
    for ((command, intent), anchor) in running.iter_mut().zip(intents).zip(context.anchors) {
        prepare(command, intent, &anchor.claim)?;
    }
    if let Some(Start { command, candidate, .. }) = &mut planning.start
        && let Err(unread) = prepare(command, &planning.intent, &candidate.claim)
    {
        *planning = Planning::unfinished(unread);
    }
    Ok(())
}

/// Searches for a rotation to start, if the running rotations leave room for one.
fn search_if_room(context: &PoolContext<'_>, state: &PoolState, marks: &Encoded<Marks>, running: &[Command]) -> Result<Planning, Missing> {
    if running.iter().any(outdates_search) || (context.taken_slots() > 0 && !has_room_for_start(context, state, running)) {
        return Ok(Planning::without_start(context));
    }
    let planning = start::search(context, state, marks, &awaiting_jobs::finished(context, running))?;
    // A forceful fallback starts with a drain, and a pass starts only one drain.
    let is_second_drain =
        running.iter().any(|next| next.action.deletes()) && planning.start.iter().any(|start| start.command.action.deletes());
    Ok(if is_second_drain { Planning::without_start(context) } else { planning })
}

/// Whether this command changes something that a search in the same pass would rely on.
fn outdates_search(next: &Command) -> bool {
    // The gates know nothing yet of a failure in this pass, and a retry is a start itself.
    let goes_well = matches!(next.action, Action::AwaitSurge | Action::Drain | Action::AwaitDrain | Action::Complete);
    // The search would assume that a node which this step deletes is staying.
    !goes_well || next.effects.iter().any(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::Reap { .. })))
}

/// Returns whether another rotation may start in addition to the running ones.
fn has_room_for_start(context: &PoolContext<'_>, state: &PoolState, running: &[Command]) -> bool {
    match context.settings().by {
        ReplacementMethod::Placeholder => surge::free_slots(context, state) > 0,
        // The wait for a held node may take days, and must not stop a large NodePool.
        ReplacementMethod::Karpenter => context.taken_slots() == 1 && placeholder::needs_no_node(context, &context.anchors[0], &running[0]),
    }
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
    assessment.findings.extend(planning.finding.take());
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
