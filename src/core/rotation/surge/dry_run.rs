//! Checks the writes of a rotation by server-side dry run before anything is changed, including the final deletion.

use super::mutation;
use crate::{
    api::{events::Reason, karpenter::NodeClaim},
    effect::{ClaimWrite, Effect, Fresh, PlaceholderWrite},
    rotation::{blocker::Blocker, blocker_table::BlockerKind, blockers::rejected, context::PoolContext, notice::Notice},
    view::{Answer, Missing},
};

/// Checks these writes and the NodeClaim's deletion by dry run. Returns Events about admission changes to the
/// placeholder, or the blocker if a write is rejected. With dry runs disabled, it uses the stored rejection.
pub(crate) fn check_rotation<'a>(
    context: &PoolContext<'_>,
    claim: &NodeClaim,
    writes: impl IntoIterator<Item = &'a Effect>,
) -> Result<Result<Vec<Notice>, Blocker>, Missing> {
    let mut events = Vec::new();
    if !context.config.rehearse {
        return Ok(rejected::stored_refusal(context, claim).map_or(Ok(events), Err));
    }
    let name = &claim.metadata.name;
    let writes = writes.into_iter().cloned().chain([delete(claim)]);
    let answers = Missing::all(writes.map(|write| Ok((context.view.dry_run(write.clone())?, write))))?;
    let refused = |event| Ok(Err(Blocker::of_event(BlockerKind::Refused, event)));
    for (answer, write) in answers {
        if let Answer::Refused { status, words: text } = answer {
            return refused(rejection_event(context, name, &write, *status, text));
        }
        if let (Effect::Placeholder(PlaceholderWrite::Create { pod, .. }), Answer::Agreed { after: Some(after) }) = (&write, answer)
            && let Fresh::Pod(created) = after.as_ref()
        {
            if let Some(lost) = mutation::disowned(pod, created) {
                return refused(lost_identity_event(context, claim, lost));
            }
            if let Some(how) = mutation::mutated(pod, created) {
                let message = format!("An admission controller changes the placeholder for NodeClaim {name}: {how}");
                events.push(context.notice(Reason::SurgeMutated, message));
            }
        }
    }
    Ok(Ok(events))
}

/// Returns the Event that admission removes the placeholder's label or annotation. No later pass would find such a Pod
/// to delete it.
fn lost_identity_event(context: &PoolContext<'_>, claim: &NodeClaim, lost: &str) -> Notice {
    let message = format!(
        "The rotation of NodeClaim {} can't start: an admission webhook or policy removes or changes the {lost} of its placeholder, \
         which noderotation needs to find the Pod again. Exclude the Pods in namespace {} from that webhook or policy.",
        claim.metadata.name, context.config.placeholder.namespace
    );
    context.notice(Reason::SurgeRefused, message).on(claim.metadata.name.clone())
}

/// Returns an Event if a dry run of the NodeClaim's deletion is rejected. It is repeated when the replacement is Ready,
/// because the placeholder is deleted first.
pub(crate) fn check_deletion(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Notice>, Missing> {
    if !context.config.rehearse {
        return Ok(None);
    }
    let Answer::Refused { status, words } = context.view.dry_run(delete(claim))? else { return Ok(None) };
    let name = &claim.metadata.name;
    let message =
        format!("NodeClaim {name} can't be drained, because the API server rejected a dry run of its deletion ({status}): {words}");
    Ok(Some(context.notice(Reason::DeleteRefused, message).on(name)))
}

/// Returns the write that deletes the NodeClaim.
fn delete(claim: &NodeClaim) -> Effect {
    Effect::Claim(claim.metadata.name.clone(), ClaimWrite::Delete { uid: claim.metadata.uid.clone() })
}

/// Returns the Event that a rotation can't start because the dry run of `write` was rejected.
fn rejection_event(context: &PoolContext<'_>, claim: &str, write: &Effect, status: u16, text: &str) -> Notice {
    let reason = if matches!(write, Effect::Claim(_, ClaimWrite::Delete { .. })) { Reason::DeleteRefused } else { Reason::SurgeRefused };
    let message =
        format!("The rotation of NodeClaim {claim} can't start, because the API server rejected a dry run ({status}): {write}: {text}");
    context.notice(reason, message).on(claim)
}
