//! Plans the writes of one NodePool, as the third stage. [`plan`] lists the steps, and each module below has one of them.

use chrono::TimeDelta;

use crate::{
    rotation::{
        context::PoolContext,
        placeholder::awaiting_jobs,
        postponement,
        report::{
            missed_windows, one_off_window, restart,
            stalled_drift::{self, Stalled},
        },
        slow_drains,
        state::PoolState,
        step::{Bookkeeping, Intent, Step},
        taints::{self, Taints},
    },
    view::Missing,
};

mod moves;
mod rejections;
mod running;
mod start;
mod summary;

use running::Running;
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
pub(crate) fn plan(context: PoolContext<'_>, state: PoolState) -> Result<Plan, Missing> {
    let (mut running, taints) = Missing::both(Running::advance(&context, &state), taints::plan(&context, &state))?;
    let mut planning = running.search_beside(&context, &state);
    let of_moves = moves::record(&context, &state, &mut running, &mut planning)?;
    awaiting_jobs::explain_delays(&context, &mut running.commands, planning.start.as_ref(), || planning.describe_delay(&context, &state));
    let of_taints = place_taints(&context, &state, &taints, &running, &mut planning);
    let upkeep = Upkeep::plan(&context, &state, &planning, [of_moves, of_taints]);
    summary::build(context, state, running, planning, upkeep)
}

/// Plans the taints of due nodes while Pods may move, and otherwise their removal. If only the start lets Pods move, the
/// taints become its first writes, so that `admit` drops both together.
fn place_taints(
    context: &PoolContext<'_>,
    state: &PoolState,
    taints: &Taints<'_>,
    running: &Running,
    planning: &mut Planning,
) -> Bookkeeping {
    // The record says that there are taints before a Node has one, so that a later pass looks for them.
    let mut bookkeeping = slow_drains::store(context, state, taints.is_any_left);
    match &mut planning.start {
        _ if running.may_pods_move(context) => bookkeeping.writes.extend(taints.while_moving(context)),
        Some(start) if !matches!(planning.intent, Intent::AwaitJobs | Intent::Cordon) => {
            start.command.effects.splice(..0, taints.while_moving(context));
        }
        Some(_) | None => bookkeeping.writes.extend(taints.at_rest(context)),
    }
    bookkeeping
}

/// The writes that precede those of the rotations, and what planning them has found.
struct Upkeep {
    bookkeeping: Bookkeeping,
    stalled: Stalled,
    postponed_for: Option<TimeDelta>,
    /// What the search, these writes and the findings still need.
    deferred: Missing,
}

impl Upkeep {
    /// Adds the other annotations of the NodePool to the writes `of_rotations`. Each has its own write, so a pass can be
    /// killed between any two.
    fn plan(context: &PoolContext<'_>, state: &PoolState, planning: &Planning, of_rotations: [Bookkeeping; 2]) -> Self {
        let mut deferred = Missing(&state.deferred.0 | &planning.unread.0);
        let mut stalled = stalled_drift::watch(context, state, &mut deferred);
        let postponed_for = planning.is_postponed(context).then(|| postponement::continued(context));

        let mut bookkeeping = Bookkeeping::default();
        bookkeeping.writes.extend(deferred.defer(missed_windows::plan_write(context, state)).flatten());
        of_rotations.into_iter().for_each(|part| bookkeeping.append(part));
        bookkeeping.append(state.drift_watch.bookkeeping.clone());
        bookkeeping.append(std::mem::take(&mut stalled.bookkeeping));
        bookkeeping.writes.extend(rejections::update(context, planning, &mut deferred));
        bookkeeping.writes.extend(postponement::store(context, postponed_for));
        bookkeeping.append(restart::progress(context));
        bookkeeping.append(one_off_window::bookkeeping(context));
        Self { bookkeeping, stalled, postponed_for, deferred }
    }
}
