//! Rolls back an attempt that has timed out, launches only useless nodes, or was aborted by a user.

use chrono::TimeDelta;

use super::{
    attempt::{annotate, begin},
    ending::{Cancellation, cancel, rejection_event, release_anchor_and_log, release_anchor_as_canceled},
    launches,
    phase::Rotation,
    ready,
    reap::clean_up_and_reap,
    replacement::{self, Replacement},
    rolling_out, shortage, unscheduled,
};
use crate::{
    api::{
        events::Reason,
        keys,
        state::{State, next_retry_count},
        time::format_duration,
    },
    effect::{ClaimWrite, Effect, End, PoolWrite},
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, Check, Ends},
        blockers::{Holds, daemon_sets},
        context::PoolContext,
        recovery::advice::{ALLOW_ON_DEMAND, CHECK_CRONJOB},
        step::{Action, Command, Planned},
        surge::affinity,
    },
    stored::{
        failed_attempt::{FailedAttempt, FailureKind, REPEATED},
        last_failure::LastFailure,
    },
    view::Missing,
};

/// The reason for a rollback.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RollbackCause<'a> {
    /// The attempt took longer than `readyTimeout`. A closed `gate` was holding its drain.
    Timeout { gate: Option<&'a Blocker> },
    /// No pass ran for this long, and an earlier attempt was already canceled at its timeout.
    MissedPasses(TimeDelta),
    /// Karpenter would keep launching useless nodes, for this reason.
    UselessLaunches(String),
    /// A user aborted the rotation.
    Operator,
}

/// Returns the command that rolls back an attempt: it reverts the rollouts, cleans up, deletes unused new nodes, sets
/// the NodeClaim to `failed`, and counts the failure. An attempt that only waited for a hold is canceled instead.
pub(super) fn rollback(context: &PoolContext<'_>, rotation: &Rotation<'_>, cause: RollbackCause<'_>) -> Result<Command, Missing> {
    let claim = rotation.claim;
    let (name, started) = (&claim.metadata.name, rotation.started);
    let unscheduled = rotation.unscheduled_placeholder();
    let record = rotation.rollouts();
    let has_ordered = rotation.placeholder.is_some() || record.is_some() || claim.metadata.annotation(keys::SURGE_CLAIM).is_some();
    if !has_ordered && let Some(hold) = Holds::of(context, claim, Act::Drain)?.veto() {
        // Only the cordon was tried, so nothing has failed.
        return Ok(cancel(context, claim, Cancellation::StillHeld(&hold.blocker)));
    }
    if let RollbackCause::Timeout { gate } = cause
        && let Some(hold) = awaited_workload(context, rotation, gate)?
    {
        // Pods in a crash loop would end this hold just long enough for the next launch.
        if context.stored.moved.canary.failing.contains_key(name) {
            return Ok(cancel(context, claim, Cancellation::StillHeld(&hold)));
        }
        // The new node is kept for the next attempt, which starts as soon as the wait is over.
        return Ok(cancel(context, claim, Cancellation::WaitingForWorkload(&hold)));
    }
    // A gate keeps rollouts from beginning, so no Deployment is blamed while it is closed.
    let has_had_its_time = matches!(cause, RollbackCause::Timeout { gate: None });
    let failure = record.filter(|_| has_had_its_time).map_or(Ok(None), |record| rolling_out::find_failure(context, rotation, record))?;
    let (detail, why) = match &failure {
        Some(failure) => (format!("the rollouts from NodeClaim {name} did not finish within readyTimeout"), failure.why.clone()),
        None => failure_messages(context, rotation, &cause)?,
    };
    let mut next = Command::new(Action::Rollback, detail);
    // If the NodeClaim is being deleted or has left `pending`, this write fails and nothing is changed.
    next.effects.push(begin(context, claim, &[State::Pending]));
    let is_reported = failure.is_some() || next_retry_count(&claim.metadata) >= REPEATED;
    next.effects.extend(failure.map(|failure| failure.note));
    // The revert removes the Pod that shows the cause, and this pass may be killed right after it.
    if is_reported {
        next.effects.extend(store_cause_on_claim(context, rotation, &why)?);
    }
    next.effects.extend(rolling_out::revert_rollouts(context, claim)?);
    next.effects.extend(store_cause(context, rotation, &why));
    let mut claims = unscheduled.into_iter().flat_map(|pod| context.destination.claims_for(pod, claim));
    let has_new_node = claims.any(|new_claim| ready::came_after(new_claim, started) && new_claim.node().is_some());
    // A rollback that is repeated must get further than this write.
    let is_noted = context.pool.metadata.stamp(keys::NO_NODE_AT).time().is_some_and(|noted| started < noted && noted <= context.now);
    if !is_noted && !has_new_node && unscheduled.is_some() && cause != RollbackCause::Operator {
        next.effects
            .push(context.dispensable(Effect::Pool(context.name().into(), PoolWrite::NoteNoNode { claim: name.clone(), at: context.now })));
    }
    let has_timed_out = matches!(cause, RollbackCause::Timeout { .. });
    if has_timed_out
        && let Some(pod) = unscheduled
        && context.view.or_default_if_failed(unscheduled::lacks_capacity(context, claim, pod))?
    {
        next.effects.push(context.dispensable(Effect::Claim(name.clone(), ClaimWrite::NoteShortage)));
    }
    let shortage = if has_timed_out { shortage::store_shortage(context, claim)? } else { None };
    let end = if shortage.is_some() { End::Shortage { failed_at: context.now } } else { End::Failed { failed_at: context.now } };
    next.effects.extend(shortage);
    clean_up_and_reap(context, rotation, &mut next)?;
    let message = format!("Attempt {} to replace NodeClaim {name} failed and was rolled back: {why}", next_retry_count(&claim.metadata));
    let event = context.notice_on(claim, Reason::RotationFailed, message);
    // A failure is only counted once it is stored on the NodeClaim.
    let mark = Effect::Claim(name.clone(), ClaimWrite::SetFailed { at: context.now });
    let if_rejected = release_anchor_as_canceled(context, claim, Cancellation::WriteRejected);
    next.effects.push(Planned::new(mark).on_landed(event).refused(rejection_event(context, claim), if_rejected));
    next.effects.extend(release_anchor_and_log(context, claim, end));
    Ok(next)
}

/// Returns the write that stores the cause of the failure on the NodePool; `None` if this attempt has stored one. The
/// first cause is kept, because a repeated rollback has already removed the evidence.
fn store_cause(context: &PoolContext<'_>, rotation: &Rotation<'_>, why: &str) -> Option<Planned> {
    if has_stored_cause(context, rotation) {
        return None;
    }
    let name = &rotation.claim.metadata.name;
    let record = serde_json::to_string(&LastFailure::new(context.now, name, why)).ok()?;
    Some(context.dispensable(Effect::Pool(context.name().into(), PoolWrite::NoteFailure { claim: name.clone(), record })))
}

/// Whether the NodePool has the cause of this attempt's failure, so that an earlier pass has begun to roll it back.
pub(super) fn has_stored_cause(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> bool {
    let attempt = rotation.started..=context.now;
    LastFailure::of(&context.pool.metadata).is_some_and(|noted| noted.claim == rotation.claim.metadata.name && attempt.contains(&noted.at))
}

/// Returns the write that stores on the NodeClaim why its attempt has failed, for `status`; `None` if that is stored.
fn store_cause_on_claim(context: &PoolContext<'_>, rotation: &Rotation<'_>, why: &str) -> Result<Option<Planned>, Missing> {
    let claim = rotation.claim;
    let attempt = next_retry_count(&claim.metadata);
    // A repeated rollback has already removed the evidence, so the first cause is kept.
    let is_noted = FailedAttempt::read(&claim.metadata).is_some_and(|stored| stored.attempt == attempt);
    if is_noted {
        return Ok(None);
    }
    let is_launched = launches::launched_after(context, claim, rotation.started).any(|new| new.is("Launched"));
    let failed = match rotation.unscheduled_placeholder() {
        Some(pod) if !is_launched => {
            let error = context.view.or_default_if_failed(unscheduled::karpenters_error(context, pod))?;
            FailedAttempt::new(
                attempt,
                FailureKind::NoNode,
                &error.map_or(why.into(), |error| format!("Karpenter launched no node: {error}")),
            )
        }
        _ if has_unfinished_rollout(context, rotation)? => FailedAttempt::new(attempt, FailureKind::Rollout, why),
        _ => FailedAttempt::new(attempt, FailureKind::Other, why),
    };
    Ok(Some(annotate(context, claim, keys::FAILED_ATTEMPT, &failed)))
}

fn has_unfinished_rollout(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<bool, Missing> {
    let Some(record) = rotation.rollouts() else { return Ok(false) };
    Ok(!context.view.or_default_if_failed(record.staying(context, rotation.claim))?.is_empty())
}

/// Returns the blocker if the replacement is Ready, and the drain only waits for Pods elsewhere, for Jobs or for something
/// brief. The attempt itself has not failed then.
fn awaited_workload(context: &PoolContext<'_>, rotation: &Rotation<'_>, gate: Option<&Blocker>) -> Result<Option<Blocker>, Missing> {
    let claim = rotation.claim;
    if !context.view.or_default_if_failed(is_only_drain_left(context, rotation))? {
        return Ok(None);
    }
    match gate {
        Some(brief) if brief.is_quiet() => return Ok(Some(brief.clone())),
        Some(_) if rotation.rollouts().is_some() => return Ok(None),
        Some(_) | None => {}
    }
    let is_for_workload = |hold: &Blocker| {
        hold.kind.row().ends == Ends::ByItself || matches!(hold.kind.row().check, Some(Check::Workloads | Check::Replicas))
    };
    let holds = Holds::of(context, claim, Act::Drain)?;
    Ok(holds.veto().filter(|hold| is_for_workload(&hold.blocker) || hold.is_brief).map(|hold| hold.blocker.clone()))
}

/// Whether the replacement is Ready, and all rollouts that have begun have finished.
pub(super) fn is_only_drain_left(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<bool, Missing> {
    let claim = rotation.claim;
    let Some(record) = rotation.rollouts() else { return Ok(matches!(replacement::find_state(context, claim)?, Replacement::Ready(_))) };
    Ok(record.staying(context, claim)?.is_empty()
        && replacement::why_unhealthy(context, &record.node)?.is_none()
        && replacement::why_unusable(context, claim, &record.node)?.is_none()
        && daemon_sets::hold_of_broken_node(context, claim, &record.node)?.is_none())
}

/// Returns two messages for a rollback: the description of the action, and the reason for the failure.
fn failure_messages(context: &PoolContext<'_>, rotation: &Rotation<'_>, cause: &RollbackCause<'_>) -> Result<(String, String), Missing> {
    let claim = rotation.claim;
    let name = &claim.metadata.name;
    let unscheduled = rotation.unscheduled_placeholder();
    let is_full = unscheduled.is_some_and(affinity::is_reserved);
    let hint = if is_full { format!(". {ALLOW_ON_DEMAND}") } else { String::new() };
    let replacement = replacement::find_state(context, claim)?;
    let is_rolling_out = rotation.rollouts().is_some();
    let is_ready = matches!(replacement, Replacement::Ready(_));
    let waits_only_for_gate = is_rolling_out || rotation.placeholder.is_none() || is_ready;
    let rejected = rotation.rejected_hosts.iter().map(|node| daemon_sets::find_hold(context, claim, node));
    let rejected = context.view.or_default_if_failed(Missing::all(rejected))?.into_iter().flatten().next();
    let is_unusable = matches!(replacement, Replacement::Misfit(_) | Replacement::AwaitingDaemonSets(..));
    let has_waited_for_node = unscheduled.is_some() && *cause != RollbackCause::Operator;
    let missing = match replacement {
        _ if let Some(record) = rotation.rollouts()
            && let Some(why) = context.view.or_default_if_failed(replacement::why_unhealthy(context, &record.node))? =>
        {
            why
        }
        _ if is_rolling_out => "its rollouts had started, but its drain had not".into(),
        Replacement::Awaited(_) if has_waited_for_node && let Some(why) = unscheduled::describe_unjoined_node(context, claim) => why,
        Replacement::Awaited(_) if let Some(observed) = unscheduled::describe_late_node(context, claim) => observed,
        Replacement::Awaited(why) if let Some(pod) = unscheduled => {
            context.view.or_default_if_failed(unscheduled::warning(context, claim, pod))?.unwrap_or(why)
        }
        Replacement::Misfit(why) | Replacement::Awaited(why) => why,
        Replacement::AwaitingDaemonSets(_, hold) => hold.detail,
        Replacement::Ready(host) => match Holds::of(context, claim, Act::Drain)?.veto() {
            Some(hold) => format!("the old node is held: {}", hold.blocker.detail),
            None => format!("the replacement Node {host} was Ready"),
        },
    };
    let timeout = format_duration(context.settings().ready_timeout);
    let blocked = format!("the drain of NodeClaim {name} was still blocked after readyTimeout {timeout}");
    Ok(match cause {
        RollbackCause::Timeout { gate: Some(gate) } if waits_only_for_gate => {
            (blocked, format!("its drain was still blocked ({}) after readyTimeout {timeout}: {}", gate.kind, gate.detail))
        }
        RollbackCause::Timeout { .. } if is_ready && !is_rolling_out => {
            (blocked, format!("its drain was still blocked after readyTimeout {timeout}: {missing}"))
        }
        RollbackCause::Timeout { .. } => {
            let state = if is_unusable || rejected.is_some() { "usable" } else { "Ready" };
            let rejected = rejected.map(|hold| format!("{}, and ", hold.detail)).unwrap_or_default();
            (
                format!("no replacement node for NodeClaim {name} was {state} within readyTimeout {timeout}"),
                format!("no replacement node was {state} within readyTimeout {timeout}: {rejected}{missing}{hint}"),
            )
        }
        RollbackCause::MissedPasses(pause) => (
            format!("passes were missed again during the rotation of NodeClaim {name}"),
            format!(
                "passes run too rarely for readyTimeout {timeout}: none ran for {}, and an earlier attempt also ran out of time. \
                 {CHECK_CRONJOB}",
                format_duration(*pause)
            ),
        ),
        RollbackCause::UselessLaunches(why) => {
            (format!("rolling back the rotation of NodeClaim {name} to stop further launches"), why.clone())
        }
        RollbackCause::Operator => {
            (format!("rolling back the rotation of NodeClaim {name}"), format!("aborted by a user. Its state at that time: {missing}"))
        }
    })
}
