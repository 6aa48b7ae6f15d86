//! Replacement by placeholder: one node of a pool at a time. [`start`] begins a rotation; this is its state machine.
//!
//! ```text
//!           start              surge Ready               claim gone
//!  (none) ────────► pending ────────────────► draining ───────────► released: success
//!                     │  │                       │
//!                     │  └─ somebody else deletes the claim ─► expired ─► released
//!                     └─ readyTimeout, abort ─► failed ─► tried again, or released
//! ```
//!
//! The NodePool's anchor names the NodeClaim whose rotation is in flight. The claim carries its state
//! ([`crate::api::keys`]). [`next`] finds the function for this situation:
//!
//! | The rotation | The claim | Function |
//! |---|---|---|
//! | | belongs to another pool | [`gone::foreign`]: the anchor goes, that pool is not touched |
//! | without a surge | exists | [`fallback::resume`]: deleted, if that is still allowed |
//! | no policy governs the pool | | [`ungoverned::undo`] |
//! | | is gone | [`gone::complete`]: a success if it was draining, else expired |
//! | | `pending` or without a state, and somebody else deletes it | [`expired::expire`] |
//! | | the same, and an operator aborts it | [`rollback::abort`] |
//! | | without a state, and a gate is closed | [`ending::leave`] |
//! | | `pending` or without a state | [`pending::pending`]: the surge is awaited, or rolled back at `readyTimeout`; once it is Ready, the old node drains |
//! | | `draining` | [`draining::draining`]: the drain is watched; a delete that got lost is sent again if the replacement is there |
//! | | `failed`, and not counted yet | [`failed::count`] |
//! | | `failed`, and somebody else deletes it | [`expired::expire`] |
//! | | `failed`, and no gate of a start is closed | [`failed::retry`]: tried again, or released |
//! | | `failed` | [`failed::release`] |
//! | | `expired` | [`expired::clean_up`] |
//!
//! No anchor refers to leftovers of passes that died: [`sweep()`] removes them before anything else.

use super::{
    scene::Scene,
    step::{Assessment, GateCode, Move},
};
use crate::{
    api::{keys, state::State},
    effect::Effect,
    view::Missing,
};

mod affinity;
pub mod ahead;
mod attempt;
mod draining;
mod ending;
mod expired;
mod failed;
mod fallback;
pub mod flight;
mod gone;
pub mod mutation;
mod pending;
pub mod pod;
pub mod ready;
mod rehearsal;
mod replacement;
pub mod request;
mod rollback;
pub(super) mod shortage;
mod start;
mod sweep;
mod ungoverned;

pub use start::start;
pub use sweep::sweep;

/// The table above: the first row that fits the rotation of the NodeClaim with this name.
pub fn next(scene: &Scene<'_>, seen: &Assessment, name: &str) -> Result<Move, Missing> {
    // A drain without a surge can't be taken back, so it needs no policy.
    let is_fallback = scene.pool.metadata.annotation(keys::ROTATION_MODE) == Some(keys::MODE_FORCEFUL_FALLBACK);
    let is_ungoverned = scene.policy.is_none() && !is_fallback;
    let claim = match scene.view.claims.get(name) {
        Some(claim) if claim.pool() != Some(scene.name()) => return Ok(gone::foreign(scene, claim)),
        Some(claim) if is_fallback => return fallback::resume(scene, claim),
        Some(_) | None if is_ungoverned => return Ok(ungoverned::undo(scene, name)),
        None => return Ok(gone::complete(scene, name)),
        Some(claim) => claim,
    };
    let is_deleting = claim.metadata.is_deleting();
    // Each attempt passes every gate of a start, but its place among those in flight is its own already.
    let gate = seen.gates.iter().find(|gate| gate.code != GateCode::MaxInFlight);
    Ok(match State::of(&claim.metadata) {
        // A claim that somebody deleted must not be surged for.
        State::None | State::Pending if is_deleting => expired::expire(scene, claim),
        State::None | State::Pending if scene.is_aborted(name) => rollback::abort(scene, claim)?,
        // Anybody who may annotate the NodePool can write an anchor.
        State::None if let Some(gate) = gate => ending::leave(scene, claim, &gate.detail),
        State::None | State::Pending => pending::pending(scene, claim)?,
        State::Draining => draining::draining(scene, claim)?,
        State::Failed if failed::uncounted(scene, claim).is_some() => failed::count(scene, claim),
        State::Failed if is_deleting => expired::expire(scene, claim),
        State::Failed if gate.is_none() => failed::retry(scene, claim)?,
        State::Failed => failed::release(scene, claim),
        State::Expired => expired::clean_up(scene, claim),
    })
}

/// Whether the rotation of this NodeClaim only waits: for its drain, or for the end of a hold.
pub fn needs_no_node(scene: &Scene<'_>, next: &Move, name: &str) -> bool {
    matches!(next.action.code, "await-drain" | "await-surge")
        && pod::placeholder_of(scene.view, name).is_none()
        && next.effects.iter().all(|planned| !matches!(planned.effect, Effect::Placeholder(_)))
}
