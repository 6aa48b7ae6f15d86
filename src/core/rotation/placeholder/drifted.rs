//! Keeps Pods off a replacement that has drifted. Its AMI may have been withdrawn because Pods fail on it.

use std::collections::BTreeSet;

use super::{
    ending::{Cancellation, cancel, required_write},
    launches,
    phase::Rotation,
    ready, rolling_out,
};
use crate::{
    api::{karpenter::NodeClaim, keys, pod::Pod},
    effect::{ClaimWrite, Effect},
    pods::{is_ready, workload::Workload},
    rotation::{
        blockers::last_moment,
        context::PoolContext,
        recovery::progress,
        state::{Absence, Stage},
        step::Command,
    },
    view::Missing,
};

/// Returns the NodeClaim of the replacement if it has drifted, and the old node has time to get another.
fn find<'a>(context: &PoolContext<'a>, rotation: &Rotation<'_>) -> Result<Option<&'a NodeClaim>, Missing> {
    let host = rotation.replacement.as_ref().and_then(|node| context.destination.claim_on(node));
    let Some(host) = host.filter(|host| host.drifted_at().is_some()) else { return Ok(None) };
    let is_out_of_time = last_moment::must_succeed(context, rotation.claim)?;
    Ok((!is_out_of_time).then_some(host))
}

/// Returns the NodeClaim of the replacement if it has drifted, and is older than the attempt.
pub(super) fn older_host<'a>(context: &PoolContext<'a>, rotation: &Rotation<'_>) -> Result<Option<&'a NodeClaim>, Missing> {
    Ok(find(context, rotation)?.filter(|host| !ready::came_after(host, rotation.started)))
}

/// Returns why no Pod should move to such an older host; `None` if its workloads give no reason to doubt its AMI. Drift
/// alone is none, because every old node has drifted after a healthy new AMI.
pub(super) fn reason_to_reject(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<Option<String>, Missing> {
    let Some(host) = older_host(context, rotation)? else { return Ok(None) };
    let describe = |what: &str| Ok(Some(format!("the placeholder's node has drifted, and {what}")));
    if launches::is_new(context, rotation.claim, host) {
        return describe("was launched for this attempt");
    }
    let pods = match context.view.pods_of_claim(host) {
        Ok(pods) => pods,
        // No drain begins toward a node whose Pods can't be read.
        Err(missing) => return context.view.failure(missing).map(|_| None),
    };
    let (name, namespace) = (&rotation.claim.metadata.name, &context.config.placeholder.namespace);
    if pods.iter().all(|pod| pod.metadata.is_deleting() || !is_ready(pod) || ready::is_disposable(pod, name, namespace)) {
        return describe("runs no Ready Pod of a workload");
    }
    match failing_workload(context, host, pods)? {
        Some(workload) => describe(&format!("runs a failing Pod of {workload}")),
        None => Ok(None),
    }
}

/// Returns a watched workload that has a failing Pod among these Pods of a drifted node. A Pod that is only late counts if
/// its rotation began before the node drifted, as when an AMI is withdrawn. Otherwise it probably starts slowly.
fn failing_workload(context: &PoolContext<'_>, host: &NodeClaim, pods: &[Pod]) -> Result<Option<Workload>, Missing> {
    let unready = BTreeSet::from_iter(pods.iter().filter(|pod| !is_ready(pod)).filter_map(Workload::of));
    let is_failing = |absence: &Absence| match absence.stage {
        Stage::Starting => false,
        Stage::Late => Some(absence.since) < host.drifted_at(),
        Stage::Overdue => true,
    };
    let absent = progress::absent_in_all_pools(context, |workload| unready.contains(workload))?;
    Ok(absent.into_iter().find(is_failing).map(|absence| absence.workload))
}

/// Returns the command that cancels an attempt whose own node has drifted, or whose replacement did so during the
/// rollouts. That happens once for each old NodeClaim, because with endless drift every new node does.
pub(super) fn cancel_attempt(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<Option<Command>, Missing> {
    let Some(host) = find(context, rotation)? else { return Ok(None) };
    let (claim, name) = (rotation.claim, &host.metadata.name);
    let is_in_rollouts = rotation.rollouts().is_some_and(|record| host.drifted_at() >= Some(record.since));
    // The same name is left by a pass that died in the middle of this command.
    let is_second_time = claim.metadata.annotation(keys::DRIFTED_REPLACEMENT).is_some_and(|earlier| earlier != name);
    if is_second_time || !(is_in_rollouts || ready::came_after(host, rotation.started)) {
        return Ok(None);
    }
    let note = ClaimWrite::Note { key: keys::DRIFTED_REPLACEMENT, value: name.clone() };
    let mut first = vec![required_write(context, claim, Effect::Claim(claim.metadata.name.clone(), note))];
    first.extend(rolling_out::revert_rollouts(context, claim)?);
    if context.view.or_default_if_failed(launches::is_empty(context, claim, host))? {
        first.push(launches::delete_unused(context, claim, host));
    }
    let mut next = cancel(context, claim, Cancellation::ReplacementDrifted(name));
    next.effects.splice(..0, first);
    Ok(Some(next))
}
