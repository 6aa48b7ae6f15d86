//! The rotation by placeholder in the state of a pool, for gates, `plan`, `status` and metrics.

use crate::{
    api::{anchors::Anchor, keys, state::State},
    policy::Way,
    rotation::{
        context::PoolContext,
        step::{Action, Drain, InFlight},
    },
};

pub fn anchored(context: &PoolContext<'_>) -> Vec<InFlight> {
    context.anchors.iter().map(|anchor| in_flight(context, anchor)).collect()
}

/// The rotation of a claim that this pass has anchored.
pub fn begun(claim: &str) -> InFlight {
    let (state, by, drain) = (State::Pending, Way::Placeholder, Drain::AsExpected);
    let waiting_for = "its replacement node was requested in this pass".into();
    InFlight {
        claim: claim.into(),
        node: None,
        state,
        since: None,
        begun: None,
        waiting_for,
        by,
        due: None,
        next: Action::AwaitSurge,
        drain,
    }
}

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
    // Without a surge there is no attempt. Without the claim only the time of the drain is left.
    let begun = started.or(draining).or(since);
    let due = context.census.as_ref().and_then(|census| census.anchored.get(name).copied());
    InFlight {
        claim: name.into(),
        node,
        state,
        since,
        begun,
        waiting_for: String::new(),
        by: Way::Placeholder,
        due,
        next: Action::Idle,
        drain: Drain::AsExpected,
    }
}
