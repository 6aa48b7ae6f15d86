//! Plans the step of a NodePool whose rotations or watched workloads the pass could not read within its limits. It takes
//! the place of `plan`, and only stops Karpenter and stores the verdicts that are known.

use super::{observe, plan::Plan};
use crate::{
    api::history::History,
    rotation::{
        blockers::{canary::halt_gate, gates},
        context::PoolContext,
        methods::{drift, karpenter},
        postponement,
        recovery::{self, progress},
        report::{assessment, events, history, stalled_drift},
        slots::cluster::DriftBudget,
        state::PoolState,
        step::{Action, Assessment, Command, Intent, Step, Wait},
    },
    view::Missing,
};

/// Returns the step of a NodePool that can't be followed because of this limit. It makes the pass fail.
pub fn plan(context: PoolContext<'_>, limit: &str) -> Plan {
    let mut state =
        PoolState { marks: context.marks.clone(), recovery: progress::observe_partly(&context), ..observe::from_lists(&context) };
    state.blockers.0 = context.policy.map(|policy| gates::find_all(&context, policy, &state)).unwrap_or_default();
    state.blockers.0.extend(halt_gate(&context, &state.recovery));
    let detail = format!("its rotations and moved workloads were not checked, so nothing starts or drains: {limit}");
    let postponed_for = Some(postponement::continued(&context));

    // The budget closes before marks are removed. Otherwise Karpenter could disrupt a drifted node in their place.
    let budget = drift::plan_budget(&context, &state, DriftBudget { kept: 0, opened: 0, slots: 0 });
    let mut bookkeeping = budget.bookkeeping;
    let (marked, unmarking) = karpenter::withdraw(&context, "its node was not checked");
    bookkeeping.writes.extend(unmarking);
    let changed = context.stored.moved.changed_to(&state.recovery.moved);
    bookkeeping.append(recovery::bookkeeping::plan(&context, &state.recovery, changed.as_ref()));
    bookkeeping.writes.extend(postponement::store(&context, postponed_for));
    bookkeeping.events.extend(events::pool_events(&context, &state));

    let stalled = stalled_drift::watch(&context, &state, &mut Missing::default());
    let held = History::of(&context.pool.metadata).map_or(0, |stored| history::count_held(&context, &stored));
    let running = vec![Command::new(Action::Undecided, "").waiting("it was not checked".into()); context.anchors.len()];
    let wait = Wait::until(context.horizon());
    let assessment = Assessment {
        drift_stalled: stalled.nodes,
        drifted: stalled.drifted,
        held,
        limit_reached: Some(limit.into()),
        postponed_for,
        ..assessment::build(context, state, &[], &running, marked, budget.state)
    };
    let step = Step {
        history: None,
        before: bookkeeping.writes,
        running: vec![Vec::new(); running.len()],
        start: None,
        after: Vec::new(),
        opening: None,
        assessment: assessment.into(),
        action: Action::Undecided,
        detail: detail.clone(),
        events: bookkeeping.events,
        wait,
        error: Some(detail),
    };
    Plan { step, intent: Intent::Nothing, deferred: Missing::default() }
}
