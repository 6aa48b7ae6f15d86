//! Decides how an attempt ends at `readyTimeout`. One that only lacked passes is canceled, and keeps its new node. It
//! doesn't drain at once, because the window may have closed, and the node may have turned out bad meanwhile.

use chrono::TimeDelta;
use serde::{Deserialize, Serialize};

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
        time::{Time, format_duration},
    },
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerCode},
        blockers::node,
        context::PoolContext,
        rollouts::Record,
        step::Command,
        surge::{dry_run, pod::PlaceholderState},
    },
    view::Missing,
};

/// An attempt that was canceled at its timeout. It is stored in `failed-attempt`, where other readers find no failure.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct CanceledAttempt {
    /// The number that it would have had as a failure.
    canceled_attempt: u32,
    started_at: Time,
}

/// Returns the command for an attempt that has timed out. `gate` is what blocks its drain, if anything.
pub fn time_out(context: &PoolContext<'_>, rotation: &Rotation<'_>, gate: Option<&Blocker>) -> Result<Command, Missing> {
    let unblocked_rollouts = if gate.is_none() { rotation.rollouts() } else { None };
    if let Some(record) = unblocked_rollouts
        && let Some(eviction) = rolling_out::evict_if_out_of_time(context, rotation.claim, record)?
    {
        return Ok(eviction);
    }
    if let Some(pause) = long_pause(context)
        && context.view.or_default(has_only_lacked_passes(context, rotation, gate))?
    {
        if was_canceled_before(rotation) {
            return rollback(context, rotation, RollbackCause::MissedPasses(pause));
        }
        let why = format!("no pass ran for {}, and readyTimeout ended meanwhile", format_duration(pause));
        return cancel_once(context, rotation, &why);
    }
    if let Some(record) = unblocked_rollouts
        && let Some(command) = abandon::step_at_timeout(context, rotation, record)?
    {
        return Ok(command);
    }
    // With several slots, other drains can go first again and again.
    let may_cancel = context.has_several() || !was_canceled_before(rotation);
    if gate.is_none() && may_cancel && context.view.or_default(could_drain(context, rotation))? {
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
    if gate.is_some_and(|gate| gate.code == BlockerCode::NewNodesBad) || rollback::has_stored_cause(context, rotation) {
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
        && node::veto(context, claim, Act::Drain)?.is_none()
        && dry_run::check_deletion(context, claim)?.is_none())
}

/// Whether another attempt since the NodeClaim's last failure was canceled at its timeout. Without that limit, slow
/// passes would cancel each attempt until the node expires, and no alert would fire.
fn was_canceled_before(rotation: &Rotation<'_>) -> bool {
    let claim = &rotation.claim.metadata;
    let stored = claim.annotation(keys::FAILED_ATTEMPT).and_then(|text| serde_json::from_str::<CanceledAttempt>(text).ok());
    stored.is_some_and(|stored| stored.canceled_attempt == next_retry_count(claim) && stored.started_at != rotation.started)
}

/// Returns the command that cancels the attempt, and records that for the next one.
fn cancel_once(context: &PoolContext<'_>, rotation: &Rotation<'_>, why: &str) -> Result<Command, Missing> {
    let claim = rotation.claim;
    let record = CanceledAttempt { canceled_attempt: next_retry_count(&claim.metadata), started_at: rotation.started };
    let mut first = vec![attempt::annotate(context, claim, keys::FAILED_ATTEMPT, &record)];
    first.extend(rolling_out::revert_rollouts(context, claim)?);
    let mut next = cancel(context, claim, Cancellation::TimedOutWithoutFault(why));
    next.effects.splice(..0, first);
    Ok(next)
}
