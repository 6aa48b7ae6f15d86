//! Decides whether a rollout that an attempt has recorded can still finish.

use super::phase::Rotation;
use crate::{
    api::deployment::{Deployment, OptIn},
    rotation::{
        context::PoolContext,
        rollouts::{
            self, OptedIn,
            best_effort::{self, Deploy},
        },
    },
    stored::rollouts::{Abandoned, Abandonment, Record},
    view::Missing,
};

/// How often a rollout is started. A pass may die before its write, but a tool that reverts the template would cause a
/// rollout on each try.
pub(super) const TRIES: u8 = 2;

/// The state of a recorded rollout whose old Pods are still on the node.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) enum RolloutProgress {
    /// It is in progress, and fails at the timeout. A Deployment that opted in by annotation has no other state.
    #[default]
    Awaited,
    /// A healthy deploy by the owner has replaced it.
    OwnerDeploys,
    /// It can't happen, with the reason for the Event.
    Impossible(Abandonment, String),
}

/// Returns the progress of each Deployment's rollout, in the order of `pods`. One that can't be read counts as awaited.
pub(super) fn progress_of_all(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    record: &Record,
    pods: &[OptedIn<'_>],
) -> Result<Vec<RolloutProgress>, Missing> {
    Missing::all(pods.iter().map(|pod| context.view.or_default_if_failed(progress(context, rotation, record, pod))))
}

/// Returns the progress of a Deployment in `record` that still has Ready Pods on the old node.
fn progress(context: &PoolContext<'_>, rotation: &Rotation<'_>, record: &Record, opted: &OptedIn<'_>) -> Result<RolloutProgress, Missing> {
    // An owner who has asked for a rollout must not get an eviction in its place.
    if opted.opt_in() == OptIn::Annotation {
        return Ok(RolloutProgress::Awaited);
    }
    // This pass may not read Deployments.
    if !context.config.rollouts {
        return Ok(RolloutProgress::Awaited);
    }
    if best_effort::has_opted_out(context, opted)? {
        return Ok(RolloutProgress::Impossible(Abandonment::OptedOut, Abandonment::OptedOut.describe()));
    }
    let Some(deployment) = opted.deployment(context)? else { return Ok(RolloutProgress::Awaited) };
    if rollouts::may_abandon(rotation.claim, opted) {
        if is_reverted(deployment, record)
            && let Some(abandonment) = reason_not_to_restart(context, rotation, record, opted)
        {
            return Ok(RolloutProgress::Impossible(abandonment, abandonment.describe()));
        }
        if let Some(error) = best_effort::quota_error(context, opted, deployment, record.since)? {
            return Ok(RolloutProgress::Impossible(Abandonment::QuotaFull, format!("{} ({error})", Abandonment::QuotaFull.describe())));
        }
    }
    let deploy = best_effort::classify_deploy(context, opted, deployment, rotation.started)?;
    let is_owner_deploying = deployment.is_rolling_out() && deploy == Deploy::Progressing;
    Ok(if is_owner_deploying { RolloutProgress::OwnerDeploys } else { RolloutProgress::Awaited })
}

/// Returns why a rollout whose template was reverted is given up; `None` if it gets another try.
fn reason_not_to_restart(context: &PoolContext<'_>, rotation: &Rotation<'_>, record: &Record, opted: &OptedIn<'_>) -> Option<Abandonment> {
    let abandoned = abandoned_in_this_attempt(context, rotation);
    if abandoned.is_some_and(|stored| stored.deployments.get(&opted.name()) == Some(&Abandonment::QuotaFull)) {
        // An earlier pass reverted it, and was interrupted before it updated the record.
        return Some(Abandonment::QuotaFull);
    }
    (record.tries >= TRIES || rotation.has_timed_out).then_some(Abandonment::Reverted)
}

/// Returns the rollouts that the present attempt has given up as impossible, as stored on the NodeClaim.
pub(super) fn abandoned_in_this_attempt(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Option<Abandoned> {
    Abandoned::read(rotation.claim, context.horizon()).filter(|abandoned| abandoned.at >= rotation.started)
}

/// Returns whether the Deployment's template lacks this attempt's annotation while no rollout is in progress.
pub(super) fn is_reverted(deployment: &Deployment, record: &Record) -> bool {
    !deployment.spec.template.was_moved_at(record.since) && !deployment.is_rolling_out()
}
