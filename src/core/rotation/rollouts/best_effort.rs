//! Contains the rules for Deployments that are opted in only by the label of their Namespace. Their owners have not
//! asked for a rollout, so an impossible one is abandoned, and the Pods are evicted. `placeholder/abandon.rs` has the
//! writes.

use chrono::TimeDelta;

use super::opted_in::OptedIn;
use crate::{
    api::{
        deployment::{Deployment, MoveAnnotation, OptIn},
        events::Reason,
        karpenter::NodeClaim,
        keys, quota,
        safe_text::shell_word,
        time::Time,
    },
    pods::requests::quota_usage,
    rotation::{context::PoolContext, notice::Notice},
    stored::rollouts::Abandonment,
    view::Missing,
};

/// How long a full ResourceQuota may block the new Pod. Other Pods of the Namespace may be about to end.
const QUOTA_WAIT: TimeDelta = TimeDelta::minutes(3);
/// A deploy whose Pod is still not Ready at this age is stuck, whatever its `progressDeadlineSeconds`.
const STUCK_AFTER: TimeDelta = TimeDelta::hours(1);

/// The patch that sets the strategy `Recreate`. The API server rejects that next to the default `rollingUpdate`.
const RECREATE: &str = r#"{"spec":{"strategy":{"type":"Recreate","rollingUpdate":null}}}"#;

impl Abandonment {
    /// Returns the reason as a phrase for an Event about the Deployment.
    pub fn describe(self) -> String {
        match self {
            Self::Reverted => format!(
                "its Pod template doesn't keep {}: a tool reverts the annotation, or the API server rejects it. With Argo CD, sync with \
                 ServerSideApply=true, or omit an empty annotations key from the Pod template (docs/gitops.md#after-a-rollout)",
                keys::MOVED_AT
            ),
            Self::QuotaFull => "a full ResourceQuota blocks its new Pod".into(),
            Self::OptedOut => "it has opted out of rollouts".into(),
        }
    }
}

/// Returns the error of a full ResourceQuota once it has blocked the new Pod for long enough to give up the rollout
/// that noderotation began at `since`.
///
/// It is `None` while another new Pod is not Ready: the successor of an evicted Pod might not become Ready either.
pub(crate) fn quota_error<'a>(
    context: &PoolContext<'_>,
    opted: &OptedIn<'_>,
    deployment: &'a Deployment,
    since: Time,
) -> Result<Option<&'a str>, Missing> {
    let Some(failure) = deployment.creation_failure() else { return Ok(None) };
    // Admission may have made the new Pod larger than the old one.
    let fits = quota::fits_successors(&failure.message, opted.pods.len(), |resource| quota_usage(opted.pod, resource));
    if !quota::is_full(&failure.message) || !fits {
        return Ok(None);
    }
    let blocked_since = failure.last_transition_time.unwrap_or(since).max(since);
    let has_waited = context.now - blocked_since >= QUOTA_WAIT.min(context.settings().ready_timeout / 2);
    let has_unready_pod = context.view.pods_of(&opted.workload)?.unready_since(since).next().is_some();
    Ok((has_waited && !has_unready_pod).then_some(&failure.message))
}

/// Returns whether a Deployment has since opted out, in one of the [`ways_to_opt_out`]. The old Pod doesn't show a change of
/// its template.
pub(crate) fn has_opted_out(context: &PoolContext<'_>, opted: &OptedIn<'_>) -> Result<bool, Missing> {
    if !context.config.rollouts {
        return Ok(false);
    }
    let is_labeled = || Ok(context.view.rollout_namespaces()?.contains(opted.workload.namespace()));
    let is_covered = if opted.opt_in() == OptIn::Label { is_labeled() } else { Ok(true) };
    let (is_covered, deployment) = Missing::both(is_covered, opted.deployment(context))?;
    let by_owner = deployment
        .is_some_and(|deployment| deployment.spec.template.move_annotation == MoveAnnotation::Other || !deployment.has_rolling_update());
    Ok(by_owner || !is_covered)
}

/// Says how to end the hold of this Deployment, and at what risk.
pub(crate) fn ways_to_opt_out(opted: &OptedIn<'_>) -> String {
    let (workload, namespace, key) = (&opted.workload, opted.workload.namespace(), keys::MOVE);
    let by_label =
        if opted.opt_in() == OptIn::Label { format!(", or `kubectl label namespace {namespace} {key}-`") } else { String::new() };
    format!(
        "Without a rollout, {workload} loses its old Pod, and stays down unless a new one becomes Ready. To accept that risk, add \
         {key}: {} to the annotations of its Pod template, which restarts the Pod, or run `kubectl patch deployment {} -n \
         {namespace} --type=merge -p '{RECREATE}'`{by_label}",
        keys::BY_EVICTION,
        shell_word(workload.name()),
    )
}

/// The state of a Deployment that is rolling out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deploy {
    /// The owner's deploy is healthy so far.
    Progressing,
    /// The owner's deploy had exceeded its progress deadline before the attempt, so noderotation is not the cause.
    FailedEarlier,
    /// The rollout is noderotation's own, or a deploy whose trouble noderotation may have caused.
    Unfinished,
}

/// Classifies a Deployment's ongoing rollout as the owner's healthy deploy, one that failed before the attempt, or
/// unfinished.
pub(crate) fn classify_deploy(
    context: &PoolContext<'_>,
    opted: &OptedIn<'_>,
    deployment: &Deployment,
    attempt_start: Time,
) -> Result<Deploy, Missing> {
    let template = &deployment.spec.template;
    let includes_our_rollout =
        template.moved_at.as_deref().is_some_and(|stamp| opted.pod.metadata.annotation(keys::MOVED_AT) != Some(stamp));
    if includes_our_rollout && template.is_unchanged_since_move() {
        return Ok(Deploy::Unfinished);
    }
    let replicas = context.view.within_limits(context.view.pods_of(&opted.workload))?;
    let is_stuck = replicas.is_some_and(|replicas| replicas.unready.iter().any(|pod| context.now - pod.created > STUCK_AFTER));
    Ok(match deployment.deadline_exceeded_at() {
        Some(at) if at <= attempt_start && !includes_our_rollout => Deploy::FailedEarlier,
        Some(_) => Deploy::Unfinished,
        None if is_stuck => Deploy::Unfinished,
        None => Deploy::Progressing,
    })
}

/// Returns the Event that a Deployment's Pods are evicted because its rollout was given up, for the reason `why`.
pub(crate) fn abandoned_event(context: &PoolContext<'_>, claim: &NodeClaim, opted: &OptedIn<'_>, why: &str) -> Notice {
    let (workload, node) = (&opted.workload, claim.node().unwrap_or_default());
    let message = format!("{workload} is evicted from Node {node} despite the label {} on its Namespace: {why}.", keys::MOVE);
    opted.notice(context, Reason::RolloutAbandoned, message)
}
