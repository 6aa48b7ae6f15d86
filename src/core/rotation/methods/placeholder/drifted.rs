//! Keeps Pods off a replacement that has drifted. Its AMI may have been withdrawn because Pods fail on it.

use super::{
    ending::{Cancellation, cancel, required_write},
    launches,
    phase::Rotation,
    ready, rolling_out,
};
use crate::{
    api::{karpenter::NodeClaim, keys},
    effect::{ClaimWrite, Effect},
    rotation::{
        blockers::{last_moment, urgency},
        context::PoolContext,
        step::Command,
    },
    view::Missing,
};

/// Returns the NodeClaim of the replacement if it has drifted, and the old node has time to get another.
fn find<'a>(context: &PoolContext<'a>, rotation: &Rotation<'_>) -> Result<Option<&'a NodeClaim>, Missing> {
    let host = rotation.replacement.as_ref().and_then(|node| context.claim_on(node));
    let Some(host) = host.filter(|host| host.drifted_at().is_some()) else { return Ok(None) };
    let is_out_of_time = urgency::is_last_attempt(context, rotation.claim) || last_moment::has_come(context, rotation.claim)?;
    Ok((!is_out_of_time).then_some(host))
}

/// Whether the placeholder is on a drifted node that is older than the attempt, and should move on.
pub fn is_older_host(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<bool, Missing> {
    Ok(find(context, rotation)?.is_some_and(|host| !ready::came_after(host, rotation.started)))
}

/// Returns the command that cancels an attempt whose own node has drifted, or whose replacement did so during the
/// rollouts. That happens once for each old NodeClaim, because with endless drift every new node does.
pub fn cancel_attempt(context: &PoolContext<'_>, rotation: &Rotation<'_>) -> Result<Option<Command>, Missing> {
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
    if context.view.or_default(launches::is_empty(context, claim, host))? {
        first.push(launches::delete_unused(context, claim, host));
    }
    let mut next = cancel(context, claim, Cancellation::ReplacementDrifted(name));
    next.effects.splice(..0, first);
    Ok(Some(next))
}
