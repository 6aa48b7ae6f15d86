//! The forceful fallback: a deletion in the window without a surge. Once started it is finished, also if the window
//! closes or the pool is frozen meanwhile.

use super::{
    draining::{drain, mirror, unproven},
    ending::{delete_claim, refusal, step_aside},
};
use crate::{
    api::{karpenter::NodeClaim, state::State},
    effect::{ClaimWrite, Effect},
    rotation::{
        held,
        scene::Scene,
        step::{Move, Planned},
    },
    view::Missing,
};

pub fn resume(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Move, Missing> {
    let mut next = if claim.metadata.is_deleting() {
        drain(scene, claim)?
    } else if scene.may_fall_back(claim) {
        if let Some(hold) = held::veto(scene, claim)? {
            return Ok(unproven(scene, claim, &hold.why));
        }
        let detail = format!("deletes NodeClaim {} without a surge", claim.metadata.name);
        Move { effects: delete(scene, claim), ..Move::new("forceful-fallback", detail) }
    } else {
        return Ok(unproven(scene, claim, "no policy allows a deletion without a replacement, or the deadline isn't near"));
    };
    next.effects.insert(0, mirror(scene, &claim.metadata.name));
    Ok(next)
}

/// Marks the claim and deletes it.
pub fn delete(scene: &Scene<'_>, claim: &NodeClaim) -> Vec<Planned> {
    let from = &[State::None, State::Pending, State::Failed, State::Expired];
    let mark = Effect::Claim(claim.metadata.name.clone(), ClaimWrite::MarkDraining { from });
    vec![Planned::new(mark).refused(Some(refusal(scene, claim)), step_aside(scene, claim)), delete_claim(scene, claim)]
}
