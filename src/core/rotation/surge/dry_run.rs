//! Before a rotation changes anything, the API server tries all its writes by dry run, up to the deletion at its end.

use super::mutation;
use crate::{
    api::{events::Reason, karpenter::NodeClaim},
    effect::{ClaimWrite, Effect, Fresh, PlaceholderWrite},
    rotation::{
        blockers::{blocker::Blocker, rejected, table::BlockerCode},
        context::PoolContext,
        notice::Notice,
    },
    view::{Answer, Missing},
};

/// Tries these writes, and the deletion of the NodeClaim. The Events are about changes to the placeholder.
pub fn rotation<'a>(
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
    let answers = Missing::all(writes.map(|write| Ok((context.view.rehearsal(write.clone())?, write))))?;
    let refused = |event| Ok(Err(Blocker::of_event(BlockerCode::Refused, event)));
    for (answer, write) in answers {
        if let Answer::Refused { status, words } = answer {
            return refused(refusal(context, name, &write, *status, words));
        }
        if let (Effect::Placeholder(PlaceholderWrite::Create { pod, .. }), Answer::Agreed { after: Some(after) }) = (&write, answer)
            && let Fresh::Pod(created) = after.as_ref()
        {
            if let Some(lost) = mutation::disowned(pod, created) {
                return refused(disowned(context, claim, lost));
            }
            if let Some(how) = mutation::mutated(pod, created) {
                let message = format!("An admission controller changes the placeholder for NodeClaim {name}: {how}");
                events.push(context.notice(Reason::SurgeMutated, message));
            }
        }
    }
    Ok(Ok(events))
}

/// No later pass would find a placeholder without its label or annotation, and it would stay for good.
fn disowned(context: &PoolContext<'_>, claim: &NodeClaim, lost: &str) -> Notice {
    let message = format!(
        "The rotation of NodeClaim {} can't start: an admission webhook or policy removes or changes the {lost} of its placeholder, \
         which noderotation needs to find the Pod again. Exclude the Pods in namespace {} from that webhook or policy.",
        claim.metadata.name, context.config.placeholder.namespace
    );
    context.notice(Reason::SurgeRefused, message).on(claim.metadata.name.clone())
}

/// Tries the deletion once more when the surge is Ready. The placeholder is deleted first, so the old NodeClaim
/// must not stay.
pub fn drain(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Notice>, Missing> {
    Ok(deletion(context, claim)?.map(|(status, words)| {
        let message = format!(
            "NodeClaim {} can't be drained, because the API server rejected a dry run of its deletion ({status}): {words}",
            claim.metadata.name
        );
        context.notice(Reason::DeleteRefused, message).on(claim.metadata.name.clone())
    }))
}

/// The API server's refusal to delete a claim.
fn deletion<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Option<(u16, &'a String)>, Missing> {
    if !context.config.rehearse {
        return Ok(None);
    }
    match context.view.rehearsal(delete(claim))? {
        Answer::Refused { status, words } => Ok(Some((*status, words))),
        Answer::Agreed { .. } | Answer::Unknown(_) => Ok(None),
    }
}

fn delete(claim: &NodeClaim) -> Effect {
    Effect::Claim(claim.metadata.name.clone(), ClaimWrite::Delete { uid: claim.metadata.uid.clone() })
}

fn refusal(context: &PoolContext<'_>, claim: &str, write: &Effect, status: u16, words: &str) -> Notice {
    let reason = if matches!(write, Effect::Claim(_, ClaimWrite::Delete { .. })) { Reason::DeleteRefused } else { Reason::SurgeRefused };
    let message =
        format!("The rotation of NodeClaim {claim} can't start, because the API server rejected a dry run ({status}): {write}: {words}");
    context.notice(reason, message).on(claim)
}
