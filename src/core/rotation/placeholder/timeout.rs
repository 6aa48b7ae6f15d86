//! Decides how an attempt ends at `readyTimeout`. One that only lacked passes keeps its new node, and must get past the
//! gates again before it drains: the window may have closed, and the node may have turned out bad meanwhile.

use chrono::{SubsecRound, TimeDelta};

use super::{
    abandon, attempt,
    ending::{Cancellation, cancel},
    phase::Rotation,
    replacement::{self, Replacement},
    rollback::{self, RollbackCause, rollback},
    rolling_out,
    rollout_progress::TRIES,
};
use crate::{
    api::{
        keys,
        state::next_retry_count,
        time::{format_duration, later},
    },
    pods::workload::last_transition_to,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
        blockers::{Holds, pool},
        context::PoolContext,
        state::PoolState,
        step::{Action, Command, Planned, Wait},
        surge::{dry_run, pod::PlaceholderState},
    },
    stored::{failed_attempt::ExcusedTimeout, rollouts::Record},
    view::Missing,
};

/// Returns the command for an attempt that has timed out. `gate` is what blocks its drain, if anything.
pub(super) fn time_out(
    context: &PoolContext<'_>,
    state: &PoolState,
    rotation: &Rotation<'_>,
    gate: Option<&Blocker>,
) -> Result<Command, Missing> {
    let unblocked_rollouts = if gate.is_none() { rotation.rollouts() } else { None };
    if let Some(pause) = long_pause(context)
        && context.view.or_default_if_failed(has_only_lacked_passes(context, rotation, gate))?
    {
        if was_excused_before(rotation) {
            return rollback(context, rotation, RollbackCause::MissedPasses(pause));
        }
        let why = format!("no pass ran for {}, and readyTimeout ended meanwhile", format_duration(pause));
        if let Some(record) = unblocked_rollouts
            && pool::first_blocking(context, rotation.claim, state.stopping(Act::Retry))?.is_none()
        {
            return Ok(restart_rollouts(context, rotation, record, &why));
        }
        return cancel_once(context, rotation, &why);
    }
    if let Some(record) = unblocked_rollouts
        && let Some(command) = abandon::step_at_timeout(context, rotation, record)?
    {
        return Ok(command);
    }
    // With several slots, other drains can go first again and again.
    let may_cancel = !was_excused_before(rotation) || (context.has_several() && !was_replacement_late(context, rotation));
    if gate.is_none() && may_cancel && context.view.or_default_if_failed(could_drain(context, rotation))? {
        return cancel_once(context, rotation, "its drain could only have begun after readyTimeout");
    }
    rollback(context, rotation, RollbackCause::Timeout { gate })
}

/// Returns the time since the last pass, if passes were missed or it is longer than a whole attempt.
fn long_pause(context: &PoolContext<'_>) -> Option<TimeDelta> {
    let pause = context.last_pass().map_or(context.config.cadence, |last| TimeDelta::seconds((context.now - last).num_seconds()));
    (pause > context.config.longest_pause().min(context.settings().ready_timeout)).then_some(pause)
}

/// Whether the attempt's next step was up to a pass, and not to Karpenter, a kubelet or a Deployment.
fn has_only_lacked_passes(context: &PoolContext<'_>, rotation: &Rotation<'_>, gate: Option<&Blocker>) -> Result<bool, Missing> {
    // A rollback deletes the empty node of a halted NodePool, and an interrupted one has already removed its evidence.
    if gate.is_some_and(|gate| gate.kind == BlockerKind::NewNodesBad) || rollback::has_stored_cause(context, rotation) {
        return Ok(false);
    }
    if let Some(record) = rotation.rollouts() {
        return Ok(!has_pending_rollout(context, rotation, record)? && replacement::why_unhealthy(context, &record.node)?.is_none());
    }
    Ok(match rotation.placeholder_state {
        PlaceholderState::Missing | PlaceholderState::Terminating | PlaceholderState::Terminal { .. } => true,
        PlaceholderState::Unbound | PlaceholderState::Bound { .. } => false,
        PlaceholderState::Running { .. } => match replacement::find_state(context, rotation.claim)? {
            Replacement::Ready(_) | Replacement::Misfit(_) => true,
            Replacement::AwaitingDaemonSets(..) | Replacement::Awaited(_) => false,
        },
    })
}

/// Whether a Deployment still has Pods on the old node, although no pass would have started its rollout again.
fn has_pending_rollout(context: &PoolContext<'_>, rotation: &Rotation<'_>, record: &Record) -> Result<bool, Missing> {
    let staying = record.staying(context, rotation.claim)?;
    if !context.config.rollouts || record.tries >= TRIES {
        return Ok(!staying.is_empty());
    }
    let deployments = Missing::all(staying.iter().map(|opted| opted.deployment(context)))?;
    Ok(deployments.into_iter().flatten().any(|deployment| deployment.spec.template.was_moved_at(record.since)))
}

/// Whether the old node would be drained in this pass, if the attempt had time left.
fn could_drain(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<bool, Missing> {
    let claim = rotation.claim;
    Ok(rollback::is_only_drain_left(context, rotation)?
        && Holds::of(context, claim, Act::Drain)?.veto().is_none()
        && dry_run::check_deletion(context, claim)?.is_none())
}

/// Whether the placeholder became Ready too late for any pass to begin the drain. Then the launch has used up
/// `readyTimeout`, and not the wait for other drains.
fn was_replacement_late(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> bool {
    let ready_at = rotation.placeholder.and_then(|pod| last_transition_to("True", pod));
    ready_at.is_some_and(|ready_at| later(ready_at, context.config.cadence) > rotation.times_out_at)
}

/// Whether another timeout was excused since the NodeClaim's last failure. Without that limit, slow passes would cancel
/// each attempt until the node expires, and no alert would fire.
fn was_excused_before(rotation: &Rotation<'_>) -> bool {
    let claim = &rotation.claim.metadata;
    let stored = ExcusedTimeout::of(claim);
    stored.is_some_and(|stored| stored.excused_attempt == next_retry_count(claim) && stored.timed_from != rotation.timed_from())
}

/// Returns the write that records this timeout as excused.
fn excuse(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Planned {
    let record = ExcusedTimeout { excused_attempt: next_retry_count(&rotation.claim.metadata), timed_from: rotation.timed_from() };
    attempt::annotate(context, rotation.claim, keys::FAILED_ATTEMPT, &record)
}

/// Returns the command that cancels the attempt, and reverts its unfinished rollouts.
fn cancel_once(context: &PoolContext<'_>, rotation: &Rotation<'_>, why: &str) -> Result<Command, Missing> {
    let mut first = vec![excuse(context, rotation)];
    first.extend(rolling_out::revert_rollouts(context, rotation.claim)?);
    let mut next = cancel(context, rotation.claim, Cancellation::TimedOutWithoutFault(why));
    next.effects.splice(..0, first);
    Ok(next)
}

/// Returns the command that gives the rollouts a new `readyTimeout`. A cancellation would unprotect the replacement until
/// the next attempt, and consolidation can evict the rolled Pods from it within that minute.
fn restart_rollouts(context: &PoolContext<'_>, rotation: &Rotation<'_>, record: &Record, why: &str) -> Command {
    let restarted = Record { since: context.now.trunc_subsecs(0), ..record.clone() };
    let effects = vec![excuse(context, rotation), rolling_out::store_record(context, rotation.claim, &restarted)];
    let next = Command { effects, wait: Wait::poll(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
    next.waiting(format!("the rotation of NodeClaim {} gets a new readyTimeout: {why}", rotation.claim.metadata.name))
}
