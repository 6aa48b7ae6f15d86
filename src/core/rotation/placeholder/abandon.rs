//! Abandons impossible rollouts of Deployments that are opted in by a Namespace label, without failing the attempt.
//! `rollouts/best_effort.rs` has the rules.
//!
//! Outside a window, an impossible rollout cancels a timed-out attempt instead of leading to an eviction, unless the node
//! has no time for another.

use chrono::SubsecRound;

use super::{
    attempt,
    ending::{Cancellation, cancel},
    launches,
    phase::Rotation,
    rolling_out,
    rollout_progress::{RolloutProgress, abandoned_in_this_attempt, progress_of_all},
};
use crate::{
    api::keys,
    rotation::{
        blocker_table::{Act, Check},
        blockers::{Hold, Holds},
        context::PoolContext,
        rollouts::{OptedIn, best_effort::abandoned_event},
        step::{Action, Command, Wait},
    },
    stored::rollouts::{Abandoned, Abandonment, Record},
    view::Missing,
};

/// Returns the command that gives up the impossible rollouts and leaves their Pods to the drain; `None` if there are
/// none. `staying` are the Deployments that still have Ready Pods on the old node.
pub(super) fn abandon_impossible_rollouts(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    record: &Record,
    staying: &[OptedIn<'_>],
) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    let mut next = Command { wait: Wait::poll(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
    let mut rest = record.clone();
    let mut abandoned = abandoned_in_this_attempt(context, rotation).map(|earlier| earlier.deployments).unwrap_or_default();
    let mut reverts = Vec::new();
    for (opted, progress) in staying.iter().zip(progress_of_all(context, rotation, record, staying)?) {
        let RolloutProgress::Impossible(abandonment, why) = progress else { continue };
        // A reverted template needs no write, and the admission policy rejects one after an opt-out.
        if abandonment == Abandonment::QuotaFull {
            reverts.push(record.revert(context, opted));
        }
        rest.deployments.remove(&opted.name());
        abandoned.insert(opted.name(), abandonment);
        next.events.push(abandoned_event(context, claim, opted, &why));
    }
    if rest == *record {
        return Ok(None);
    }
    let now = context.now.trunc_subsecs(0);
    if staying.iter().all(|opted| !rest.deployments.contains(&opted.name())) {
        // The drain starts in the next pass, which must not find the attempt timed out.
        rest.since = now;
    }
    // The reasons are stored first: a pass that finds only the reverted template would start the rollout again.
    next.effects.push(attempt::annotate(context, claim, keys::ROLLOUTS_ABANDONED, &Abandoned { at: now, deployments: abandoned }));
    next.effects.extend(reverts);
    next.effects.push(rolling_out::store_record(context, claim, &rest));
    Ok(Some(
        next.waiting(format!("some rollouts from NodeClaim {} are not possible, so the drain will evict those Pods", claim.metadata.name)),
    ))
}

/// Returns the command for an attempt whose rollouts have timed out: give up the impossible rollouts, or cancel the
/// rotation. It is `None` if neither applies.
pub(super) fn step_at_timeout(context: &PoolContext<'_>, rotation: &Rotation<'_>, record: &Record) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    let staying = context.view.or_default_if_failed(record.staying(context, claim))?;
    if staying.is_empty() {
        return cancel_if(context, rotation, |_| true);
    }
    let progress = progress_of_all(context, rotation, record, &staying)?;
    if progress.contains(&RolloutProgress::Awaited) {
        return Ok(None);
    }
    let cause = if progress.contains(&RolloutProgress::OwnerDeploys) {
        Cancellation::OwnerDeploying
    } else if context.open_part().is_none() {
        // Giving up restarts the timeout, so after missed passes the eviction could come at any hour.
        Cancellation::TimedOutWithoutFault("a rollout is not possible, and its Pods are not evicted after the window")
    } else {
        return abandon_impossible_rollouts(context, rotation, record, &staying);
    };
    let mut next = cancel(context, claim, cause);
    next.effects.splice(..0, rolling_out::revert_rollouts(context, claim)?);
    Ok(Some(next))
}

/// Returns the command that cancels the rotation if a rollout was given up as impossible, and Pods that can't be
/// evicted now hold the node. Without the Namespace label, the attempt would not have started.
pub(super) fn cancel_if_held(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<Option<Command>, Missing> {
    cancel_if(context, rotation, |hold| hold.blocker.kind.row().check == Some(Check::Pods) && !hold.blocker.fails_pass() && !hold.is_brief)
}

/// Returns the command that cancels the rotation if this attempt has given up a rollout as impossible, and the drain
/// has a blocker that `ends_attempt` accepts.
fn cancel_if(context: &PoolContext<'_>, rotation: &Rotation<'_>, ends_attempt: impl Fn(&Hold) -> bool) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    if abandoned_in_this_attempt(context, rotation).is_none() {
        return Ok(None);
    }
    let holds = Holds::of(context, claim, Act::Drain)?;
    let Some(hold) = holds.veto().filter(|hold| ends_attempt(hold)) else { return Ok(None) };
    let mut next = cancel(context, claim, Cancellation::HeldWithoutRollout(&hold.blocker));
    next.effects.splice(..0, launches::unused(context, claim)?.into_iter().map(|unused| launches::delete_unused(context, claim, unused)));
    Ok(Some(next))
}
