//! The rotation by placeholder in a pool's [`Assessment`], for gates, `plan`, `status` and metrics.

use crate::{
    api::{karpenter::NodeClaim, keys, state::State},
    policy::Way,
    rotation::{
        scene::Scene,
        step::{Assessment, Drain, Gate, GateCode, InFlight},
    },
};

/// Adds the anchored rotation to `seen`, or the gate for a drain that has lost its anchor.
pub fn observe(scene: &Scene<'_>, seen: &mut Assessment) {
    // The pool lost its policy, or somebody removed the anchor. A drain can't be taken back, and a pool has one at a time.
    let drains = |claim: &&&NodeClaim| State::of(&claim.metadata) == State::Draining && claim.metadata.is_deleting();
    if let Some(name) = scene.anchor() {
        seen.in_flight = Some(in_flight(scene, name));
    } else if seen.governed
        && let Some(claim) = scene.claims.iter().find(drains)
    {
        let detail = format!("NodeClaim {} still drains, from an earlier rotation that nothing refers to any more", claim.metadata.name);
        let place = seen.gates.partition_point(|gate| gate.code < GateCode::StillDraining);
        seen.gates.insert(place, Gate::new(GateCode::StillDraining, detail));
    }
}

/// The rotation of a claim that this pass has anchored.
pub fn begun(claim: &str) -> InFlight {
    let (state, by, drain) = (State::Pending, Way::Placeholder, Drain::AsExpected);
    let waiting_for = "its surge was asked for in this pass".into();
    InFlight { claim: claim.into(), node: None, state, since: None, begun: None, waiting_for, by, due: None, drain }
}

fn in_flight(scene: &Scene<'_>, name: &str) -> InFlight {
    let claim = scene.claim(name);
    let state = claim.map_or(State::None, |claim| State::of(&claim.metadata));
    let started = claim.and_then(|claim| claim.metadata.stamp(keys::STARTED_AT).time());
    let draining = scene.pool.metadata.stamp(keys::DRAINING_AT).time();
    let since = match state {
        State::Draining => draining,
        State::None | State::Pending => started,
        State::Failed => claim.and_then(|claim| claim.metadata.stamp(keys::FAILED_AT).time()),
        State::Expired => claim.and_then(|claim| claim.metadata.deletion_timestamp),
    };
    let node = claim.and_then(|claim| claim.node()).map(str::to_owned);
    // Without a surge there is no attempt. Without the claim only the time of the drain is left.
    let begun = started.or(draining).or(since);
    let due = scene.census.as_ref().and_then(|census| census.anchored);
    InFlight {
        claim: name.into(),
        node,
        state,
        since,
        begun,
        waiting_for: String::new(),
        by: Way::Placeholder,
        due,
        drain: Drain::AsExpected,
    }
}
