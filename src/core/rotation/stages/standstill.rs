//! Plans the step of a NodePool whose rotations or watched workloads the pass could not read within its limits. It takes
//! the place of `plan`, and only stores the verdicts that are known. After a failed read, such a step
//! also rolls back the attempts that have timed out or were aborted.

use chrono::TimeDelta;

use super::{observe, plan::Plan};
use crate::{
    rotation::{
        blockers::{canary::halt_gate, gates},
        context::PoolContext,
        placeholder, postponement,
        recovery::{self, progress},
        report::{assessment, data_loss, events, history, stalled_drift},
        slow_drains,
        state::{PoolState, SlowDrainProgress},
        step::{Action, Assessment, Command, InFlight, Intent, Step, Wait},
    },
    view::Missing,
};

const UNCHECKED: &str = "it was not checked";

/// Returns the step of a NodePool that can't be followed because of this limit. It makes the pass fail.
pub(crate) fn plan(context: PoolContext<'_>, limit: &str) -> Plan {
    let running = vec![unchecked(); context.anchors.len()];
    let postponed_for = Some(postponement::continued(&context));
    let mut plan = stand_still(context, limit, running, postponed_for);
    plan.step.assessment.limit_reached = Some(limit.into());
    plan
}

/// Returns the step of a NodePool that can't be followed because of this failed read; `None` if no attempt must be rolled
/// back. It makes the pass fail.
pub(in crate::rotation) fn roll_back(context: PoolContext<'_>, why: &str) -> Result<Option<Plan>, Missing> {
    let rollbacks = Missing::all(context.anchors.iter().map(|anchor| placeholder::rollback_if_due(&context, anchor, why)))?;
    if rollbacks.iter().all(Option::is_none) {
        return Ok(None);
    }
    let running = rollbacks.into_iter().map(|rollback| rollback.unwrap_or_else(unchecked)).collect();
    Ok(Some(stand_still(context, why, running, None)))
}

fn unchecked() -> Command {
    Command::new(Action::Undecided, "").waiting(UNCHECKED.into())
}

fn stand_still(context: PoolContext<'_>, why: &str, running: Vec<Command>, postponed_for: Option<TimeDelta>) -> Plan {
    let slow_drains = SlowDrainProgress { draining: context.slow_drains.claims.clone(), finished: Vec::new() };
    let mut state = PoolState { slow_drains, recovery: progress::observe_partly(&context), ..observe::from_lists(&context) };
    state.unsolved = context.records.unsolved_of(context.pool).clone();
    state.blockers.0 = context.policy.map(|policy| gates::find_all(&context, policy, &state)).unwrap_or_default();
    state.blockers.0.extend(halt_gate(&context, &state.recovery));
    let detail = format!("its rotations and moved workloads were not checked, so nothing starts or drains: {why}");

    let changed = context.stored.moved.changed_to(&state.recovery.moved);
    let mut bookkeeping = recovery::bookkeeping::plan(&context, &state.recovery, changed.as_ref());
    bookkeeping.writes.extend(postponement::store(&context, postponed_for));
    bookkeeping.events.extend(events::pool_events(&context, &state));

    let stalled = stalled_drift::watch(&context, &state, &mut Missing::default());
    let held = context.records.history_of(context.pool).map_or(0, |stored| history::count_held(&context, stored));
    bookkeeping.events.extend(running.iter().flat_map(|command| command.events.clone()));
    let wait = Wait::poll(context.horizon());
    let slow = slow_drains::without_anchor(&context, &state).map(|(_, flight)| InFlight { waiting_for: UNCHECKED.into(), ..flight });
    let assessment = assessment::build(&context, &state, &running, slow.collect());
    let assessment = Assessment {
        is_data_loss_near: data_loss::is_near(&context, &mut Missing::default()),
        findings: state.findings,
        drift_stalled: stalled.nodes,
        drifted: stalled.drifted,
        held,
        postponed_for,
        ..assessment::with_census(assessment, context.census.unwrap_or_default(), &[])
    };
    let step = Step {
        history: None,
        before: bookkeeping.writes,
        running: running.into_iter().map(|command| command.effects).collect(),
        start: None,
        assessment: assessment.into(),
        action: Action::Undecided,
        detail: detail.clone(),
        events: bookkeeping.events,
        wait,
        error: Some(detail),
        is_standstill: true,
    };
    Plan { step, intent: Intent::Nothing, deferred: Missing::default() }
}
