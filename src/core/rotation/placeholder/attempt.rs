//! Builds the three writes of an attempt: set the NodeClaim to `pending`, protect and cordon its Node, and create its
//! placeholder. Each pass checks them again.

use chrono::TimeDelta;
use serde::Serialize;

use super::{
    ending::{self, Cancellation, rejection_event, release_anchor_as_canceled, required_write},
    other_rotations,
};
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        state::State,
        time::{Time, later, to_annotation},
    },
    effect::{ClaimWrite, Effect, NodeWrite},
    rotation::{
        context::PoolContext,
        step::{Awaited, Command, Planned, Wait},
        surge::{
            self,
            pod::{placeholder_name, placeholder_of},
            size::Surge,
        },
    },
};

/// Returns the write that sets the NodeClaim to `pending`, if it is in one of the states `from`. If it is rejected, the
/// rotation is only removed from the NodePool's annotations.
pub(super) fn begin(context: &PoolContext<'_>, claim: &NodeClaim, from: &'static [State]) -> Planned {
    let begin = ClaimWrite::BeginAttempt { from, at: context.now };
    let if_rejected = release_anchor_as_canceled(context, claim, Cancellation::WriteRejected);
    Planned::new(Effect::Claim(claim.metadata.name.clone(), begin)).refused(rejection_event(context, claim), if_rejected)
}

/// Returns the writes that set the NodeClaim to `pending`, and protect and cordon its Node. They also cordon nodes that
/// never became Ready, because Karpenter would count on their room and launch no other.
pub(super) fn cordon(context: &PoolContext<'_>, claim: &NodeClaim, from: &'static [State]) -> Vec<Planned> {
    let cordon = |node: &str| Effect::Node(node.to_owned(), NodeWrite::Cordon { claim: claim.metadata.name.clone() });
    // A Node that is gone needs no protection.
    let own = |node| required_write(context, claim, cordon(node)).gone_is_fine();
    let latest = later(context.now, -context.settings().ready_timeout);
    let is_dead = |other: &&&NodeClaim| {
        let is_late = other.metadata.creation_timestamp.is_some_and(|created| created < latest);
        is_late && other.is("Registered") && !other.is("Initialized") && !other.metadata.is_deleting()
    };
    let dead = context.destination.claims.iter().filter(is_dead).filter_map(|other| other.node());
    let dead = dead.filter(|node| other_rotations::using_node(context, claim, node).is_none());
    let dead = dead.map(|node| context.dispensable(cordon(node)).gone_is_fine());
    std::iter::once(begin(context, claim, from)).chain(claim.node().map(own)).chain(dead).collect()
}

/// Returns the write that creates the placeholder in `surge` for the old NodeClaim `claim`. If the API server rejects it,
/// the rotation is canceled.
pub(super) fn create_placeholder(context: &PoolContext<'_>, claim: &NodeClaim, surge: &Surge) -> Planned {
    let name = &claim.metadata.name;
    let mut if_rejected = Vec::new();
    // The Pod may exist anyway, if a proxy has delivered the request twice. The cancellation only deletes the
    // placeholders that this pass has loaded.
    if placeholder_of(context.view, name).is_none() {
        if_rejected.push(surge::delete(context, &placeholder_name(name), name));
    }
    if_rejected.extend(ending::cancellation_writes(context, claim, Cancellation::WriteRejected));
    Planned::new(surge::create(claim, surge)).refused(rejection_event(context, claim), if_rejected)
}

/// Returns an optional write that stores `value` as JSON in an annotation of the NodeClaim, where it outlasts the
/// attempt.
pub(super) fn annotate(context: &PoolContext<'_>, claim: &NodeClaim, key: &'static str, value: &impl Serialize) -> Planned {
    let write = ClaimWrite::Note { key, value: serde_json::to_string(value).unwrap_or_default() };
    context.dispensable(Effect::Claim(claim.metadata.name.clone(), write))
}

/// Returns the write that gives a pending attempt a full `readyTimeout` from now on.
pub(super) fn restart(context: &PoolContext<'_>, claim: &NodeClaim) -> Planned {
    store_time(context, claim, keys::STARTED_AT)
}

/// Returns the write that stores the present time in this annotation of the NodeClaim.
pub(super) fn store_time(context: &PoolContext<'_>, claim: &NodeClaim, key: &'static str) -> Planned {
    let write = ClaimWrite::Note { key, value: to_annotation(context.now) };
    required_write(context, claim, Effect::Claim(claim.metadata.name.clone(), write))
}

/// Adds a new attempt to `next`: the writes that set the NodeClaim to `pending`, cordon its Node and create the
/// placeholder, with their Events and wait.
pub(super) fn add_attempt(context: &PoolContext<'_>, claim: &NodeClaim, from: &'static [State], surge: Surge, next: &mut Command) {
    next.effects.extend(cordon(context, claim, from));
    next.effects.push(create_placeholder(context, claim, &surge));
    next.events.extend(surge.notices);
    next.wait = launch_wait(context, claim, context.now);
}

/// Returns the wait of an attempt for its node, until `readyTimeout` after `started`. Any change ends it while an older
/// node is still starting, because that node may have to be cordoned.
pub(super) fn launch_wait(context: &PoolContext<'_>, claim: &NodeClaim, started: Time) -> Wait {
    let until = later(started, context.settings().ready_timeout + TimeDelta::seconds(1));
    let mut starting = context.destination.claims.iter().filter(|other| other.is("Registered") && !other.is("Initialized"));
    if starting.any(|other| other.metadata.creation_timestamp < Some(started)) {
        return Wait::until(until);
    }
    Wait { on: Awaited::Launch { claim: claim.metadata.name.clone() }, ..Wait::until(until) }
}
