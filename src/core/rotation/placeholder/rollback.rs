//! The rollback of an attempt, at its timeout or because an operator asked for it.

use chrono::TimeDelta;

use super::{
    affinity,
    attempt::begin,
    ending::{REFUSED, back_off, cleanup, give_up, given_up, refusal, released},
    pod::{PlaceholderState, placeholder_name, placeholder_of},
    ready,
    replacement::{self, Replacement, started},
};
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        state::{State, next_retry_count},
        time::format_duration,
    },
    effect::{ClaimWrite, Effect, End, PoolWrite},
    rotation::{
        held,
        notice::Notice,
        scene::Scene,
        step::{Move, Planned, Say},
    },
    view::{Missing, NOMINATED, PodEvent},
};

/// Ends an attempt because an operator asked for it. With the anchor alone nothing has been tried, so nothing has
/// failed.
pub fn abort(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Move, Missing> {
    if State::of(&claim.metadata) == State::Pending {
        return rollback(scene, claim, Cause::Operator);
    }
    let effects = give_up(scene, claim, "an operator aborted it");
    Ok(Move { effects, ..Move::new("rollback", format!("gives up the rotation of NodeClaim {}", claim.metadata.name)) })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The surge took longer than this.
    Timeout(TimeDelta),
    /// An operator asked for it.
    Operator,
}

/// Removes the node that the attempt brought, the placeholder and the marks; then marks the claim `failed`, and counts
/// that.
pub fn rollback(scene: &Scene<'_>, claim: &NodeClaim, cause: Cause) -> Result<Move, Missing> {
    let (name, started) = (&claim.metadata.name, started(scene.now, &claim.metadata));
    let pod = placeholder_of(scene.view, name);
    let state = PlaceholderState::of(pod);
    let has_ordered = pod.is_some() || claim.metadata.annotation(keys::SURGE_CLAIM).is_some();
    if !has_ordered && let Some(hold) = held::veto(scene, claim)? {
        // Only the cordon was tried, so nothing has failed.
        let why = format!("its node is still held: {}", hold.why);
        return Ok(Move { effects: back_off(scene, claim, &why), ..Move::new("release", format!("leaves NodeClaim {name} alone: {why}")) });
    }
    let is_full = state == PlaceholderState::Unbound && pod.is_some_and(affinity::is_reserved);
    let hint =
        if is_full { ". A full capacity reservation has no room for a replacement: let the NodePool also use on-demand" } else { "" };
    let missing = match replacement::of(scene, claim)? {
        Replacement::Misfit(why) | Replacement::Awaited(why) => why,
        Replacement::Ready(_) => {
            held::veto(scene, claim)?.map_or_else(|| state.to_string(), |hold| format!("the old node is held: {}", hold.why))
        }
    };
    let (detail, why) = match cause {
        Cause::Timeout(timeout) => {
            let timeout = format_duration(timeout);
            (
                format!("readyTimeout {timeout} has passed without a Ready surge for NodeClaim {name}"),
                format!("no Ready surge within readyTimeout {timeout}: {missing}{hint}"),
            )
        }
        Cause::Operator => (format!("rolls back the rotation of NodeClaim {name}"), format!("aborted by the operator: {missing}")),
    };
    let mut next = Move::new("rollback", detail);
    // If the claim is being deleted, or has moved on, this write fails and nothing is touched.
    next.effects.push(begin(scene, claim, &[State::Pending]));
    let came: Vec<&NodeClaim> =
        scene.claims.iter().copied().filter(|came| ready::came_after(came, started) && came.node().is_some()).collect();
    // A rollback that is repeated must get further than this write.
    let is_noted = scene.pool.metadata.stamp(keys::NO_NODE_AT).time().is_some_and(|noted| started < noted && noted <= scene.now);
    if !is_noted && came.is_empty() && state == PlaceholderState::Unbound && cause != Cause::Operator {
        next.effects
            .push(scene.dispensable(Effect::Pool(scene.name().into(), PoolWrite::NoteNoNode { claim: name.clone(), at: scene.now })));
    }
    for came in came.into_iter().filter(|came| !came.metadata.is_deleting()) {
        // A node that can't be judged stays.
        if scene.view.or_default(may_reap(scene, claim, came, &state))? {
            let reap = Effect::Claim(came.metadata.name.clone(), ClaimWrite::Reap { uid: came.metadata.uid.clone() });
            let log = format!("reaped NodeClaim {}, which the failed attempt on {name} brought up", came.metadata.name);
            next.effects.push(scene.dispensable(reap).gone_is_fine().say(Say::Log(log)));
        } else {
            next.conditions.extend(not_ready(scene, came));
        }
    }
    next.effects.extend(cleanup(scene, name));
    let message = format!("Attempt {} on NodeClaim {name} failed and was rolled back: {why}", next_retry_count(&claim.metadata));
    let say = scene.notice_on(claim, Reason::RotationFailed, message);
    // An unmarked failure isn't counted.
    let mark = Effect::Claim(name.clone(), ClaimWrite::MarkFailed { at: scene.now });
    next.effects.push(Planned::new(mark).say(say).refused(Some(refusal(scene, claim)), given_up(scene, claim, REFUSED).into()));
    next.effects.extend(released(scene, claim, End::Failed { failed_at: scene.now }));
    Ok(next)
}

/// Whether a new NodeClaim came for this rotation, and serves nobody else. It came for it if the placeholder was bound
/// to its node, or if Karpenter's Event about the placeholder names it.
fn may_reap(scene: &Scene<'_>, claim: &NodeClaim, came: &NodeClaim, state: &PlaceholderState) -> Result<bool, Missing> {
    let (name, node) = (&claim.metadata.name, came.node().unwrap_or_default());
    let names_it = |word: &str| word.strip_prefix("nodeclaim/") == Some(&came.metadata.name) || word.strip_prefix("node/") == Some(node);
    let nominates = |said: &PodEvent| said.reason == NOMINATED && said.message.split([' ', ',']).any(names_it);
    let is_ours = claim.metadata.annotation(keys::SURGE_CLAIM) == Some(&came.metadata.name)
        || state.node() == Some(node)
        || (*state == PlaceholderState::Unbound && scene.view.events_about(&placeholder_name(name))?.values().any(nominates));
    let (started, namespace) = (started(scene.now, &claim.metadata), &scene.config.placeholder.namespace);
    Ok(is_ours && ready::reapable(came, started, name, scene.view.pods_on(node)?, namespace))
}

/// Names a node that has had half of `readyTimeout` to become Ready. Every healthy node is not Ready for a while.
fn not_ready(scene: &Scene<'_>, came: &NodeClaim) -> Option<Notice> {
    let (claim, node) = (&came.metadata.name, came.node()?);
    let is_late = scene.now - came.metadata.creation_timestamp? > scene.settings().ready_timeout / 2;
    let message = format!(
        "NodeClaim {claim} (Node {node}) registered and never became Ready. It is left alone, because it may serve other Pods. Karpenter ends \
         it only with its feature gate NodeRepair: look at the Node, and delete the NodeClaim if it is of no use."
    );
    (is_late && came.is("Registered") && !came.is("Initialized")).then(|| scene.notice(Reason::SurgeNodeNotReady, message).on(claim))
}
