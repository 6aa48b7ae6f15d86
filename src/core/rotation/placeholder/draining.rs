//! `draining`: the old claim is being deleted, which can't be taken back. No other rotation of the pool starts
//! meanwhile.

use super::{
    ending::{delete_claim, delete_placeholder, give_up},
    pod::placeholders_of,
    replacement,
};
use crate::{
    api::{karpenter::NodeClaim, keys, time::later},
    effect::PoolWrite,
    rotation::{
        drain::watch,
        held::{self},
        scene::Scene,
        step::{Move, Planned},
    },
    view::Missing,
};

/// A claim that should drain. If it is not deleted yet, an earlier pass died right before its deletion, or somebody has
/// forged the state: a replacement proves the former.
pub fn draining(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Move, Missing> {
    let name = &claim.metadata.name;
    let mut next = if claim.metadata.is_deleting() {
        drain(scene, claim)?
    } else if let Some(hold) = held::veto(scene, claim)? {
        return Ok(postponed(scene, claim, &hold.why));
    } else if replacement::is_proven(scene, claim)? {
        let mut next = Move::new("drain", format!("deletes NodeClaim {name}, whose surge was Ready"));
        next.effects.extend(placeholders_of(scene.view, name).map(|pod| delete_placeholder(scene, pod, name)));
        next.effects.push(delete_claim(scene, claim));
        next
    } else {
        return Ok(postponed(scene, claim, "no other Ready node of the pool is marked as its replacement"));
    };
    next.effects.insert(0, mirror(scene, name));
    Ok(next)
}

/// The deletion waits until `readyTimeout`, as it would have without the crash. Without a marked node there is nothing to
/// wait for.
fn postponed(scene: &Scene<'_>, claim: &NodeClaim, why: &str) -> Move {
    let running = later(scene.now, -scene.settings().ready_timeout)..=scene.now;
    let is_in_time = claim.metadata.stamp(keys::STARTED_AT).time().is_some_and(|started| running.contains(&started));
    if !is_in_time || replacement::marked(scene, claim).next().is_none() {
        return unproven(scene, claim, why);
    }
    let next = Move { wake_at: Some(scene.horizon()), ..Move::new("await-surge", "") };
    next.waiting(format!("does not delete NodeClaim {} yet: {why}", claim.metadata.name))
}

/// Mirrors `draining` on the NodePool: that is how a completed rotation differs from an expired claim once the claim is
/// gone.
pub fn mirror(scene: &Scene<'_>, claim: &str) -> Planned {
    Planned::on_pool(scene.pool, PoolWrite::MirrorDraining { claim: claim.into(), at: scene.now, surge: None })
}

/// Gives up a rotation whose next write would be a deletion that fails its checks.
pub fn unproven(scene: &Scene<'_>, claim: &NodeClaim, why: &str) -> Move {
    let effects = give_up(scene, claim, why);
    Move { effects, ..Move::new("release", format!("does not delete NodeClaim {}: {why}", claim.metadata.name)) }
}

/// Watches the drain, and removes placeholders that are left.
pub fn drain(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Move, Missing> {
    let name = &claim.metadata.name;
    let effects = placeholders_of(scene.view, name).map(|pod| delete_placeholder(scene, pod, name)).collect();
    Ok(Move { effects, ..watch(scene, claim)? })
}
