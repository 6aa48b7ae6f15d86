//! The rehearsal: before a rotation changes anything, the API server tries all its writes by dry run, up to the
//! deletion at its end.

use super::mutation;
use crate::{
    api::{events::Reason, karpenter::NodeClaim},
    candidates::Bucket,
    effect::{ClaimWrite, Effect, Fresh, PlaceholderWrite},
    rotation::{notice::Notice, scene::Scene, step::Move},
    view::{Answer, Missing},
};

/// Rehearses the writes that a start can't do without, and the deletion. Returns the start, or the refusal in its place.
pub fn start(scene: &Scene<'_>, claim: &NodeClaim, mut next: Move) -> Result<Move, Missing> {
    if !scene.config.rehearse {
        return Ok(next);
    }
    let (name, delete) = (&claim.metadata.name, delete(claim));
    // The anchor comes first, so its refusal leaves nothing to undo.
    let needed = next.effects.iter().filter(|planned| !planned.instead().is_empty()).map(|planned| &planned.effect);
    let answers = Missing::all(needed.chain([&delete]).map(|write| Ok((write, scene.view.rehearsal(write.clone())?))))?;
    let refused = |notice| Ok(Move { left_out: [(name.clone(), Bucket::Unwritable)].into(), ..Move::refused(notice) });
    for (write, answer) in answers {
        if let Answer::Refused { status, words } = answer {
            return refused(refusal(scene, name, write, *status, words));
        }
        if let (Effect::Placeholder(PlaceholderWrite::Create { pod, .. }), Answer::Agreed { after: Some(after) }) = (write, answer)
            && let Fresh::Pod(created) = after.as_ref()
        {
            if let Some(lost) = mutation::disowned(pod, created) {
                return refused(disowned(scene, claim, lost));
            }
            next.conditions.extend(mutation::mutated(pod, created).map(|how| {
                scene.notice(
                    Reason::SurgeMutated,
                    format!("The placeholder for NodeClaim {name} would not be created as it was sent: {how}"),
                )
            }));
        }
    }
    Ok(next)
}

/// No later pass would find a placeholder without its label or annotation, and it would stay for good.
fn disowned(scene: &Scene<'_>, claim: &NodeClaim, lost: &str) -> Notice {
    let message = format!(
        "No rotation of NodeClaim {} starts: its placeholder would be created without its {lost}, by which passes find it again. \
         Something in the cluster (an admission webhook or policy) takes it away: let it leave the Pods of namespace {} alone.",
        claim.metadata.name, scene.config.placeholder.namespace
    );
    scene.notice(Reason::SurgeRefused, message).on(claim.metadata.name.clone())
}

/// Rehearses the deletion once more when the surge is Ready. The placeholder is deleted first, so the old NodeClaim
/// must not stay.
pub fn drain(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Option<Notice>, Missing> {
    Ok(deletion(scene, claim)?.map(|(status, words)| {
        let message =
            format!("NodeClaim {} is not drained, since the API server would refuse its deletion ({status}): {words}", claim.metadata.name);
        scene.notice(Reason::DeleteRefused, message).on(claim.metadata.name.clone())
    }))
}

/// The API server's refusal to delete a claim.
fn deletion<'a>(scene: &Scene<'a>, claim: &NodeClaim) -> Result<Option<(u16, &'a String)>, Missing> {
    if !scene.config.rehearse {
        return Ok(None);
    }
    match scene.view.rehearsal(delete(claim))? {
        Answer::Refused { status, words } => Ok(Some((*status, words))),
        Answer::Agreed { .. } | Answer::Unknown(_) => Ok(None),
    }
}

fn delete(claim: &NodeClaim) -> Effect {
    Effect::Claim(claim.metadata.name.clone(), ClaimWrite::Delete { uid: claim.metadata.uid.clone() })
}

fn refusal(scene: &Scene<'_>, claim: &str, write: &Effect, status: u16, words: &str) -> Notice {
    let reason = if matches!(write, Effect::Claim(_, ClaimWrite::Delete { .. })) { Reason::DeleteRefused } else { Reason::SurgeRefused };
    let message = format!("No rotation of NodeClaim {claim} starts, since the API server would refuse it ({status}): {write}: {words}");
    scene.notice(reason, message).on(claim)
}
