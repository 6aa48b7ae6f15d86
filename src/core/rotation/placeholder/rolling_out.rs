//! Handles the last part of `pending` if Pods move by a rollout: the replacement is Ready, and the drain waits until these
//! Pods have left. They get a `readyTimeout` of their own. `room` replaces the placeholder meanwhile.

use std::collections::BTreeSet;

use chrono::SubsecRound;

use super::{
    ending::required_write,
    phase::Rotation,
    rollout_progress::{RolloutProgress, TRIES, is_reverted, progress_of_all},
    room,
};
use crate::{
    api::{
        deployment::Deployment,
        events::Reason,
        karpenter::NodeClaim,
        keys,
        safe_text::{NAMED, list_first},
        time::{Time, later, to_annotation},
    },
    effect::{ClaimWrite, Effect},
    rotation::{
        context::PoolContext,
        recovery::advice,
        rollouts::{self, OptedIn},
        step::{Command, Intent, Next, OnLanded, Planned, Wait},
    },
    stored::rollouts::{Abandonment, Record},
    view::{Answer, Missing},
};

/// Adds the writes to `next` that record and start the rollouts of these Deployments, once the replacement `node` is
/// Ready.
pub(super) fn begin(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    node: &str,
    pods: &[OptedIn<'_>],
    next: Command,
) -> Result<Next, Missing> {
    let deployments = pods.iter().map(OptedIn::name).collect();
    let record = Record { since: context.now.trunc_subsecs(0), node: node.into(), deployments, tries: 0 };
    wait(context, rotation, &record, pods, next)
}

/// Returns the write that stores the record of rollouts on the NodeClaim.
pub(super) fn store_record(context: &PoolContext<'_>, claim: &NodeClaim, record: &Record) -> Planned {
    let record = serde_json::to_string(record).unwrap_or_default();
    let is_first = claim.metadata.annotation(keys::ROLLOUTS).is_none();
    let write = Effect::Claim(claim.metadata.name.clone(), ClaimWrite::NoteRollouts { record, is_first });
    required_write(context, claim, write)
}

/// Returns the write that removes that record.
pub(super) fn remove_record(context: &PoolContext<'_>, claim: &NodeClaim) -> Planned {
    required_write(context, claim, Effect::Claim(claim.metadata.name.clone(), ClaimWrite::ClearRollouts))
}

/// Makes `next` wait for the recorded rollouts. It shrinks the placeholder to make room, and starts the rollouts that have
/// not started. A Deployment that can no longer have one leaves the record, unless its owner's deploy moves the Pod.
pub(super) fn wait(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    record: &Record,
    pods: &[OptedIn<'_>],
    mut next: Command,
) -> Result<Next, Missing> {
    let claim = rotation.claim;
    let readable = pods.iter().filter(|_| context.config.rollouts);
    let found = Missing::all(readable.map(|pod| Ok((pod, context.view.or_default_if_failed(pod.deployment(context))?))))?;
    let mut rest = record.clone();
    let mut writes = Vec::new();
    for (pod, deployment) in found {
        let Some(deployment) = deployment.filter(|deployment| !deployment.spec.template.was_moved_at(record.since)) else { continue };
        if deployment.is_rolling_out() {
            continue;
        }
        // If a fact can't be read, the next pass checks again.
        match context.view.or_default_if_failed(rollouts::lasting_obstacle(context, pod, deployment).map(Some))? {
            None => {}
            Some(None) => writes.extend((record.tries < TRIES).then(|| roll_out(context, claim, pod, record.since))),
            Some(Some(why)) => {
                rest.deployments.remove(&pod.name());
                next.events.extend(rollouts::skipped(context, claim, pod, &why));
            }
        }
    }
    rest.tries += u8::from(!writes.is_empty());
    next.effects.extend((rotation.rollouts() != Some(&rest)).then(|| store_record(context, claim, &rest)));
    room::reserve(context, rotation, &rest, &mut next)?;
    let intent = if writes.is_empty() { Intent::Nothing } else { Intent::RollOut };
    next.effects.extend(writes);
    next.wait = Wait::poll(context.horizon());
    let workloads = list_first(BTreeSet::from_iter(pods.iter().map(|pod| &pod.workload)), NAMED);
    let until = to_annotation(later(record.since, context.settings().ready_timeout));
    let command = next.waiting(format!("Node {} is Ready. Until {until}, the drain waits for the rollouts of {workloads}", record.node));
    Ok(Next { command, intent })
}

/// Returns the write that starts the rollout of a Deployment.
fn roll_out(context: &PoolContext<'_>, claim: &NodeClaim, pod: &OptedIn<'_>, at: Time) -> Planned {
    let (workload, node) = (&pod.workload, claim.node().unwrap_or_default());
    let started = pod.notice(
        context,
        Reason::RolloutStarted,
        format!("Started a rollout to move {workload} off Node {node}, which is being replaced."),
    );
    pod.optional_write(context, pod.roll_out(at)).on_landed(started)
}

/// Returns the writes that revert the rollouts whose old Pods are still on the node.
///
/// Without the permission for that, or if the Pods can't be read, the rollouts continue and are stored as failed, so that
/// they hold the node. A retry would otherwise evict the Pod of one that is stuck.
pub(crate) fn revert_rollouts(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Vec<Planned>, Missing> {
    let Some(record) = Record::of(context, claim) else { return Ok(Vec::new()) };
    let continuing = || Ok(vec![store_as_failed(context, claim, &record.deployments)]);
    if !context.config.rollouts {
        return continuing();
    }
    let Some(staying) = context.view.or_default_if_failed(record.staying(context, claim).map(Some))? else { return continuing() };
    let writes = Vec::from_iter(staying.iter().map(|pod| record.revert(context, pod)));
    if is_rejected_for_abort(context, claim, &writes)? { continuing() } else { Ok(writes) }
}

/// Returns whether the rotation is aborted, and a dry run of these writes is rejected. `abort` sends them with its
/// user's permissions.
fn is_rejected_for_abort(context: &PoolContext<'_>, claim: &NodeClaim, writes: &[Planned]) -> Result<bool, Missing> {
    if !context.config.rehearse || !context.is_aborted(&claim.metadata.name) {
        return Ok(false);
    }
    let answers = Missing::all(writes.iter().map(|planned| context.view.dry_run(planned.effect.clone())))?;
    Ok(answers.iter().any(|answer| matches!(answer, Answer::Refused { .. })))
}

/// Returns the write that stores these Deployments' rollouts as failed, which makes them hold the node.
fn store_as_failed(context: &PoolContext<'_>, claim: &NodeClaim, names: &BTreeSet<String>) -> Planned {
    let all: BTreeSet<&str> = rollouts::failed(claim).into_iter().chain(names.iter().map(String::as_str)).collect();
    let write = ClaimWrite::NoteFailedRollouts { deployments: Vec::from_iter(all).join(",") };
    context.dispensable(Effect::Claim(claim.metadata.name.clone(), write))
}

/// The rollouts that did not finish in time: the write that records them, and the message.
pub(super) struct TimedOutRollouts {
    pub note: Planned,
    pub why: String,
}

/// Returns the write and the message about the rollouts that have failed by their timeout; `None` if all old Pods have
/// left the node, or stay for another reason.
pub(super) fn find_failure(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    record: &Record,
) -> Result<Option<TimedOutRollouts>, Missing> {
    let claim = rotation.claim;
    let pods = match record.staying(context, claim) {
        Ok(pods) if pods.is_empty() => return Ok(None),
        Ok(pods) => pods,
        Err(missing) => {
            return Ok(Some(TimedOutRollouts {
                note: store_as_failed(context, claim, &record.deployments),
                why: context.view.failure(missing)?,
            }));
        }
    };
    let progress = progress_of_all(context, rotation, record, &pods)?;
    let pods =
        Vec::from_iter(pods.into_iter().zip(progress).filter_map(|(pod, progress)| (progress == RolloutProgress::Awaited).then_some(pod)));
    if pods.is_empty() {
        return Ok(None);
    }
    let event = |pod: &OptedIn<'_>| {
        let why = why_unfinished(context, pod, record)?;
        let message = format!("{} keeps its old Pod, because {why}", pod.workload);
        Ok(pod.notice(context, Reason::RolloutFailed, message))
    };
    let events = Missing::all(pods.iter().map(event))?;
    // Only one cause is stored, and a Pod that failed on its node may show a bad AMI.
    let first = events.iter().map(|event| &event.message).min_by_key(|message| (!advice::is_about_pod_on_node(message), *message));
    let mut why = first.cloned().unwrap_or_default();
    if events.len() > 1 {
        why += &format!(". In all, {} rollouts have failed", events.len());
    }
    Ok(Some(TimedOutRollouts {
        note: store_as_failed(context, claim, &pods.iter().map(OptedIn::name).collect()).on_landed(OnLanded::Events(events)),
        why,
    }))
}

/// Returns why a rollout has not finished.
fn why_unfinished(context: &PoolContext<'_>, pod: &OptedIn<'_>, record: &Record) -> Result<String, Missing> {
    let deployment = if context.config.rollouts { context.view.or_default_if_failed(pod.deployment(context)) } else { Ok(None) };
    let (replicas, deployment) =
        Missing::both(context.view.or_default_if_failed(context.view.pods_of(&pod.workload).map(Some)), deployment)?;
    if deployment.is_some_and(|found| is_reverted(found, record)) {
        return Ok(Abandonment::Reverted.describe());
    }
    if let Some(failure) = deployment.and_then(Deployment::creation_failure) {
        return Ok(format!("its new Pod can't be created: {}", failure.message));
    }
    Ok(match replicas {
        Some(replicas) if let Some(new) = replicas.unready_since(record.since).max() => advice::about_failed_pod(new),
        Some(replicas) if replicas.ready_pods() > pod.pods.len() => "its new Pod has not been Ready for spec.minReadySeconds".into(),
        Some(_) | None => "no new Pod was found; a full ResourceQuota can cause this".into(),
    })
}
