//! Implements `driftInWindows`: entries in the NodePool disruption budgets let Karpenter replace drifted nodes only
//! while a rotation may start, and passes are running. `replaceDrifted` writes no entries; its nodes are candidates like any other.

pub(crate) mod endless;
pub(crate) mod guard;

use chrono::{DurationRound, TimeDelta};
use serde_json::Value;

use crate::{
    api::{
        budget::{self, Nodes, Obstacle},
        events::Reason,
        keys,
        safe_text::one_line,
        time::{Time, later},
    },
    effect::{Effect, PoolWrite},
    policy::ReplacementMethod,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
        blockers::policy::unclear_policy_blocker,
        context::PoolContext,
        notice::Notice,
        slots::cluster::DriftBudget,
        state::PoolState,
        step::{Awaited, Bookkeeping, Drift, Opening, Planned, Wait},
    },
    schedule::findings::drift_not_held,
};

/// The planned changes to noderotation's entries in the NodePool disruption budgets.
#[derive(Default)]
pub(crate) struct BudgetPlan {
    pub state: Drift,
    /// The writes that close, narrow or remove the entries.
    pub bookkeeping: Bookkeeping,
    /// The write that lets Karpenter replace more drifted nodes.
    pub opening: Option<Opening>,
}

/// The state that noderotation's entries in the NodePool disruption budgets should have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WantedBudget {
    NoEntries,
    Closed,
    Open { until: Time },
}

/// Plans the writes that open, close or remove noderotation's NodePool disruption budget for drift.
pub(crate) fn plan_budget(context: &PoolContext<'_>, state: &PoolState, numbers: DriftBudget) -> BudgetPlan {
    let wanted = wanted_entries(context, state);
    let mut next = BudgetPlan { state: drift_state(context, state, wanted), ..BudgetPlan::default() };
    if wanted != WantedBudget::NoEntries {
        let closing = if let WantedBudget::Open { until } = wanted { Wait::until(until) } else { Wait::NOTHING };
        next.bookkeeping.wait = state.wait().and(closing);
        next.bookkeeping.events.extend(kept_entries_event(context).into_iter().chain(unreadable_policy_event(context)));
    } else if !has_traces(context) {
        return next;
    }
    match (budget::obstacle(context.pool), wanted) {
        (None | Some(Obstacle::Owned(_) | Obstacle::Full), WantedBudget::NoEntries) => remove(context, &mut next),
        (Some(obstacle), _) => {
            next.state = Drift::NotHeld;
            next.bookkeeping.events.push(not_held_event(context, &obstacle));
            // A full list has no room for the entry that closes the window.
            if budget::has_ours(context.pool) { close(context, &mut next) } else { remove(context, &mut next) }
        }
        (None, WantedBudget::Closed) => close(context, &mut next),
        (None, WantedBudget::Open { until }) => open_until(context, until, numbers, &mut next),
    }
    next
}

/// Returns whether noderotation's NodePool disruption budgets should be absent or allow no drift, or until when they may
/// allow it.
fn wanted_entries(context: &PoolContext<'_>, state: &PoolState) -> WantedBudget {
    let settings = context.settings();
    let has_ours = || budget::has_ours(context.pool);
    if unclear_policy_blocker(context).is_some_and(|blocker| blocker.stops(Act::OpenDrift)) {
        let is_asked = settings.drift_in_windows || context.tied.iter().any(|policy| policy.settings.drift_in_windows);
        return if has_ours() || is_asked { WantedBudget::Closed } else { WantedBudget::NoEntries };
    }
    if is_closed_for_successor(context) {
        return WantedBudget::Closed;
    }
    let is_stopped = state.blockers.stopping(Act::OpenDrift).any(Blocker::closes_pool);
    if settings.drift_in_windows {
        let open = context.open_part().filter(|_| !is_stopped);
        return open.map_or(WantedBudget::Closed, |open| WantedBudget::Open { until: open.end });
    }
    // Marks must be removed before our entries are. Otherwise Karpenter would replace the marked nodes at once.
    let marks_must_go = settings.by != ReplacementMethod::Karpenter || is_stopped;
    let has_marks = || context.claims.iter().any(|claim| claim.is_marked() && !claim.metadata.is_deleting());
    if marks_must_go && has_marks() && has_ours() { WantedBudget::Closed } else { WantedBudget::NoEntries }
}

/// Whether the policy has `driftInWindows`, but placeholders replace the drifted nodes. Karpenter would choose their NodePool.
fn is_closed_for_successor(context: &PoolContext<'_>) -> bool {
    context.pool.successor().is_some() && context.policy.is_some_and(|policy| policy.settings.drift_in_windows)
}

/// Returns the state of drift handling that `status` and metrics show.
fn drift_state(context: &PoolContext<'_>, state: &PoolState, wanted: WantedBudget) -> Drift {
    match wanted {
        _ if state.drift_watch.is_endless => Drift::Endless,
        WantedBudget::Open { .. } => Drift::Open,
        WantedBudget::Closed if is_closed_for_successor(context) => Drift::ByPlaceholder,
        WantedBudget::Closed => Drift::Closed,
        WantedBudget::NoEntries if context.settings().replace_drifted => Drift::ByPlaceholder,
        WantedBudget::NoEntries => Drift::Off,
    }
}

/// Returns whether the NodePool still has noderotation's disruption budgets, its field ownership of them, or its
/// annotations about them.
fn has_traces(context: &PoolContext<'_>) -> bool {
    let pool = context.pool;
    let has_record = [keys::DRIFT_BUDGETS, keys::BUDGETS_PUT_BACK].iter().any(|key| pool.metadata.annotation(key).is_some());
    has_record || pool.shares_budgets() || budget::has_ours(pool)
}

/// Adds the writes to `next` that remove noderotation's NodePool disruption budgets, and give up its field ownership of
/// `spec.disruption.budgets`.
fn remove(context: &PoolContext<'_>, next: &mut BudgetPlan) {
    next.bookkeeping.writes.extend(write_if_changed(context, Vec::new()));
    if budget::has_ours(context.pool) || context.pool.shares_budgets() {
        next.bookkeeping.writes.push(context.dispensable(Effect::Pool(context.name().into(), PoolWrite::DisownBudgets)));
    }
}

/// Adds the write to `next` that replaces noderotation's NodePool disruption budgets with one that allows no drift.
fn close(context: &PoolContext<'_>, next: &mut BudgetPlan) {
    next.bookkeeping.writes.extend(write_if_changed(context, vec![budget::for_drift(Nodes::Count(0))]));
}

/// Returns when the next renewal of an open budget is due, and when the budget closes without one.
///
/// Both lie on a grid of half the period, so that not every pass writes. Karpenter resets the NodePool's condition
/// `NodeRegistrationHealthy` at each write (`pkg/controllers/nodepool/registrationhealth/controller.go`).
fn renewal_and_closing(context: &PoolContext<'_>) -> (Time, Time) {
    let period = context.config.drift_budget_period();
    let step = TimeDelta::minutes((period.num_minutes() / 2).max(1));
    let last_step = context.now.duration_trunc(step).unwrap_or(context.now);
    (later(last_step, step), later(last_step, period))
}

/// Adds the writes to `next` that let Karpenter replace drifted nodes for a few minutes, and at most until `end`. A write
/// that lowers or renews the NodePool disruption budget goes into `bookkeeping`, and one that raises it into `opening`,
/// which is sent last.
fn open_until(context: &PoolContext<'_>, end: Time, numbers: DriftBudget, next: &mut BudgetPlan) {
    let (renewal, closing) = renewal_and_closing(context);
    let entries = |nodes: usize| {
        // Only a pass notices a bad AMI, so this entry closes the budget if passes stop.
        let closing = (nodes > 0).then(|| budget::closing_at(closing.min(end)));
        let nodes = Nodes::Count(u32::try_from(nodes).unwrap_or(u32::MAX));
        std::iter::once(budget::for_drift(nodes)).chain(closing).collect::<Vec<_>>()
    };
    let DriftBudget { kept, opened, slots } = numbers;
    let present = budget::allowed(budget::all(context.pool), context.size.max(1), context.now);
    if kept <= present {
        next.bookkeeping.writes.extend(write_if_changed(context, entries(kept)));
    }
    let write = if slots > 0 {
        Some(write_entries(context, entries(opened)))
    } else {
        write_if_changed(context, entries(kept)).filter(|_| kept > present)
    };
    next.opening = write.map(|write| Opening { slots, write });
    if opened > 0 {
        next.bookkeeping.wait = next.bookkeeping.wait.clone().and(Wait::until(renewal));
    }
    if context.config.max_in_flight.is_some() && context.claims.iter().any(|claim| claim.drifted_at().is_some()) {
        next.bookkeeping.wait.on = Awaited::Slot;
    }
}

/// Returns the write that sets noderotation's NodePool disruption budgets; `None` if the NodePool already has them.
fn write_if_changed(context: &PoolContext<'_>, entries: Vec<Value>) -> Option<Planned> {
    PoolWrite::Budgets { entries: entries.clone() }.changes(context.pool).then(|| write_entries(context, entries))
}

/// Returns the write that sets noderotation's entries in the NodePool disruption budgets.
fn write_entries(context: &PoolContext<'_>, entries: Vec<Value>) -> Planned {
    let refusal = context.notice(Reason::DriftNotHeld, "The API server rejected the update of spec.disruption.budgets".into());
    Planned::new(Effect::Pool(context.name().into(), PoolWrite::Budgets { entries })).refused(refusal, Vec::new())
}

/// Returns the `DriftNotHeld` Event, which explains why noderotation can't write the NodePool disruption budgets.
fn not_held_event(context: &PoolContext<'_>, obstacle: &Obstacle) -> Notice {
    let message = if context.settings().drift_in_windows {
        drift_not_held(context.pool, context.settings(), context.schedule, context.now, obstacle)
    } else if let Obstacle::PutBack(_) = obstacle {
        format!(
            "noderotation has stopped updating the NodePool disruption budgets, because {obstacle}. These entries may block all \
             drift: remove them from the NodePool's manifest"
        )
    } else {
        format!("driftInWindows has no effect, because {obstacle}")
    };
    context.notice(Reason::DriftNotHeld, message)
}

/// Returns an Event about NodePool disruption budgets that look like noderotation's, but are kept because no record
/// says that it wrote them.
fn kept_entries_event(context: &PoolContext<'_>) -> Option<Notice> {
    let entries: Vec<Value> = budget::lookalikes(context.pool).into_iter().cloned().collect();
    let is_of_others = matches!(budget::obstacle(context.pool), Some(Obstacle::Owned(_)));
    (!entries.is_empty() && !is_of_others).then(|| {
        let message = format!(
            "These NodePool disruption budgets were kept, because there is no record that noderotation wrote them: {}. Earlier \
             versions of noderotation wrote such entries. Remove them unless they are yours.",
            one_line(&Value::from(entries).to_string())
        );
        context.notice(Reason::BudgetKept, message)
    })
}

/// Returns an Event if an unreadable policy blocks drift. Other problems with policies have Events of their own.
fn unreadable_policy_event(context: &PoolContext<'_>) -> Option<Notice> {
    let blocker = unclear_policy_blocker(context).filter(|blocker| blocker.kind == BlockerKind::PolicyUnreadable)?;
    Some(context.notice(Reason::PolicyInvalid, format!("Drifted nodes are not replaced, because {}", blocker.detail)).on("drift"))
}
