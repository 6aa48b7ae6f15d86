//! Describes the rotations that are in flight, for gates, `plan`, `status` and metrics.

use crate::{
    api::{karpenter::NodeClaim, keys, state::State},
    rotation::{
        context::PoolContext,
        step::{Action, InFlight},
    },
    stored::anchors::Anchor,
};

/// Returns the status of each of the NodePool's rotations, in the order of their anchors.
pub fn anchored(context: &PoolContext<'_>) -> Vec<InFlight> {
    context.anchors.iter().map(|anchor| in_flight(context, anchor)).collect()
}

/// Returns the status of a rotation that starts in this pass.
pub fn begun(claim: &str) -> InFlight {
    let waiting_for = "its replacement node was requested in this pass".into();
    InFlight { claim: claim.into(), state: State::Pending, waiting_for, next: Action::AwaitSurge, ..InFlight::default() }
}

/// Builds the status of one rotation from its NodeClaim and its anchor (its annotations on the NodePool).
fn in_flight(context: &PoolContext<'_>, anchor: &Anchor) -> InFlight {
    let name = anchor.claim.as_str();
    let claim = context.claim(name);
    let state = claim.map_or(State::None, |claim| State::of(&claim.metadata));
    let started = claim.and_then(|claim| claim.metadata.stamp(keys::STARTED_AT).time());
    let draining = anchor.drains_since();
    let since = match state {
        State::Draining => draining,
        State::None | State::Pending => started,
        State::Failed => claim.and_then(|claim| claim.metadata.stamp(keys::FAILED_AT).time()),
        State::Expired => claim.and_then(|claim| claim.metadata.deletion_timestamp),
    };
    let node = claim.and_then(|claim| claim.node()).map(str::to_owned);
    let awaits_jobs = claim.is_some_and(NodeClaim::awaits_jobs);
    // A forceful fallback has no attempt. Once the NodeClaim is gone, only the start of the drain is known. A rotation's
    // time limit doesn't include a wait for Jobs.
    let begun = started.or(draining).or(since).filter(|_| !awaits_jobs);
    let due = context.census.as_ref().and_then(|census| census.anchored.get(name).copied());
    InFlight { claim: name.into(), node, state, since, begun, awaits_jobs, due, ..InFlight::default() }
}
