//! Applies `noderotation.io/move: drain`, with which a Pod's owner lets a rotation drain its node despite
//! `do-not-disrupt` or a PDB that never allows a disruption.

use crate::{
    api::{karpenter::NodeClaim, keys, pod::Pod, state::State},
    effect::Effect,
    pods::eviction::{Cause, HeldPod, has_opted_in, is_protected, is_waited_for},
    rotation::context::PoolContext,
    view::{Answer, Missing},
};

/// Whether a Pod's opt-in removes one of its holds.
enum Waiver {
    None,
    Given,
    /// The Pod has opted in, but the hold remains for this reason.
    Ineffective(String),
}

/// Removes from `held` the holds that a Pod waives with `noderotation.io/move: drain`. Returns the first reason why a
/// hold remains despite that opt-in, if any.
pub(super) fn apply(context: &PoolContext<'_>, held: &mut Vec<HeldPod<'_>>) -> Result<Option<String>, Missing> {
    let waivers = held.iter().map(|one| Missing::all(one.holds.iter().map(|hold| evaluate_waiver(context, held, one.pod, hold.cause))));
    let mut waivers = Missing::all(waivers)?.into_iter().flatten();
    let mut obstacle = None;
    for one in held.iter_mut() {
        one.holds.retain(|_| match waivers.next() {
            Some(Waiver::Given) => false,
            Some(Waiver::Ineffective(why)) => {
                obstacle.get_or_insert(why);
                true
            }
            Some(Waiver::None) | None => true,
        });
    }
    held.retain(|one| !one.holds.is_empty());
    Ok(obstacle)
}

/// Decides whether the Pod's `noderotation.io/move: drain` annotation waives its hold with this cause.
fn evaluate_waiver(context: &PoolContext<'_>, held: &[HeldPod<'_>], pod: &Pod, cause: Cause) -> Result<Waiver, Missing> {
    let obstacle = match cause {
        Cause::Protected | Cause::ProtectedForAWhile if has_opted_in(pod) => missing_permission(context, held, pod)?,
        Cause::BudgetAllowsNothing if has_opted_in(pod) => hanging_drain(context)?,
        _ => return Ok(Waiver::None),
    };
    Ok(obstacle.map_or(Waiver::Given, Waiver::Ineffective))
}

/// Returns why a pass can't remove the Pod's `do-not-disrupt` annotation, or `None` if it can. A drain can't be undone,
/// so the write is tested first, with one dry run for each namespace.
fn missing_permission(context: &PoolContext<'_>, held: &[HeldPod<'_>], pod: &Pod) -> Result<Option<String>, Missing> {
    if !context.config.drains {
        let why = "The Pod has opted in, but noderotation isn't allowed to remove its protection: add the `drains` component (--drains)";
        return Ok(Some(why.into()));
    }
    if !context.config.rehearse {
        return Ok(None);
    }
    let is_alike =
        |other: &&Pod| other.metadata.namespace == pod.metadata.namespace && has_opted_in(other) && is_protected(other, context.now);
    let first = held.iter().map(|held| held.pod).find(is_alike).unwrap_or(pod);
    Ok(match context.view.dry_run(Effect::unprotect(first))? {
        Answer::Refused { status, words: message } => Some(format!(
            "The Pod has opted in, but the API server rejects the removal of its {} ({status}): {message}",
            keys::DO_NOT_DISRUPT
        )),
        Answer::Agreed { .. } | Answer::Unknown(_) => None,
    })
}

/// Returns a message if any rotation's drain is overdue and still has a Pod with `noderotation.io/move: drain`.
/// Possibly no Kubernetes operator reacts to the eviction, and then only one node should get stuck.
fn hanging_drain(context: &PoolContext<'_>) -> Result<Option<String>, Missing> {
    let is_late =
        |claim: &&NodeClaim| claim.metadata.deletion_timestamp.is_some_and(|at| context.now - at > context.derivation.drain_estimate);
    let late = context.view.claims.values().map(|claim| &**claim).filter(is_late);
    let of_rotations = late.filter(|claim| State::of(&claim.metadata) == State::Draining);
    let read = Missing::all(
        of_rotations.map(|claim| Ok((claim, context.view.within_limits(context.view.pods_of_claim(claim))?.unwrap_or_default()))),
    )?;
    let is_left = |pod: &Pod| has_opted_in(pod) && is_waited_for(pod, context.now) && !pod.metadata.is_deleting();
    Ok(read.into_iter().find(|(_, pods)| pods.iter().any(is_left)).map(|(claim, _)| {
        let name = &claim.metadata.name;
        format!("The Pod has opted in, but the drain of NodeClaim {name} is stuck on another Pod that opted in: resolve that drain first")
    }))
}
