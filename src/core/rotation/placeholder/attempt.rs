//! The three writes of an attempt: the claim is `pending`, its Node is protected and cordoned, and its placeholder
//! exists. Each pass checks them again.

use super::{
    affinity::{Dropped, affinity},
    ending::{REFUSED, delete_placeholder, given_up, refusal, step_aside},
    pod::{placeholder, placeholder_name, placeholder_of},
    request::{self, BeyondBand, Limited, Reservation, SurgeRequest},
};
use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim},
        keys,
        pod::Pod,
        quantity::UnreadableQuantity,
        shared::Shared,
        state::State,
        time::later,
    },
    effect::{ClaimWrite, Effect, NodeWrite, PlaceholderWrite},
    headroom::{Doubt, doubts, headroom},
    pods::{fit::moving, is_daemonset, limits},
    rotation::{
        notice::Notice,
        scene::Scene,
        step::{Move, Planned},
    },
    view::Missing,
};

/// The surge that an attempt needs.
#[derive(Debug, Clone, PartialEq)]
pub struct Surge {
    pub pod: Shared<Pod>,
    /// The room that `spec.limits` lacks for it.
    pub shortfall: Option<String>,
    /// Why no new node could take the Pods.
    pub obstacle: Option<String>,
    /// Differences between the request and the needs of the Pods.
    pub notices: Vec<Notice>,
}

pub enum Sizing {
    Done(Surge),
    /// Names an object that is gone or can't be read.
    Failed(String),
}

pub fn surge(scene: &Scene<'_>, claim: &NodeClaim) -> Result<Sizing, Missing> {
    surge_of(reservation(scene), scene, claim)
}

/// How large the policy wants placeholders.
pub fn reservation(scene: &Scene<'_>) -> Reservation {
    if scene.settings().whole_node_reservation { Reservation::WholeNode } else { Reservation::Pods }
}

pub fn surge_of(reservation: Reservation, scene: &Scene<'_>, claim: &NodeClaim) -> Result<Sizing, Missing> {
    let Some(name) = claim.node() else { return Ok(Sizing::Failed(format!("NodeClaim {} has no Node", claim.metadata.name))) };
    let (node, pods) = Missing::both(scene.view.node(name), scene.view.pods_on(name))?;
    let Some(node) = node else { return Ok(Sizing::Failed(format!("Node {name} of NodeClaim {} is gone", claim.metadata.name))) };
    if let Some(why) = limits::of_pods(pods) {
        return Ok(Sizing::Failed(format!("Node {name} can't be judged: {why}")));
    }
    let daemons = pods.iter().filter(|pod| is_daemonset(pod));
    let pods: Vec<Pod> = moving(pods, claim, node).into_iter().chain(daemons).cloned().collect();
    Ok(fit(reservation, scene, claim, node, &pods)
        .map_or_else(|error| Sizing::Failed(format!("pool {}: {error}", scene.name())), Sizing::Done))
}

fn fit(reservation: Reservation, scene: &Scene<'_>, claim: &NodeClaim, node: &Node, pods: &[Pod]) -> Result<Surge, UnreadableQuantity> {
    let mut reservation = reservation;
    let mut clamp = request::request(reservation, claim, node, pods)?;
    if reservation == Reservation::Pods && request::is_crowded(claim, &clamp.request, pods.len()) {
        let whole = request::request(Reservation::WholeNode, claim, node, pods)?;
        if headroom(scene.pool, &whole.request, scene.claims.len())?.is_empty() {
            (reservation, clamp) = (Reservation::WholeNode, whole);
        }
    }
    // Without limits no claim is looked at.
    let claims = if scene.pool.spec.limits.is_some() { scene.claims } else { &[] };
    let shortfall: Vec<String> = headroom(scene.pool, &clamp.request, claims.len())?.iter().map(ToString::to_string).collect();
    let settings = scene.settings();
    let affinity = affinity(scene.pool, claim, node, &settings.required, &settings.preferred, pods);
    let mut pod = placeholder(&scene.config.placeholder, scene.pool, &claim.metadata.name, &clamp.request, affinity.node_affinity);
    if reservation == Reservation::WholeNode {
        pod.metadata.annotations.insert(keys::RESERVATION.into(), keys::WHOLE_NODE.into());
    }
    let mut notices = clamp_notices(scene, claim, &clamp);
    notices.extend(affinity.dropped.iter().map(|dropped| requirement_dropped(scene, claim, dropped)));
    if shortfall.is_empty() {
        let doubts = doubts(scene.pool, &clamp.request, claims)?;
        notices.extend(headroom_doubtful(scene, &doubts));
    }
    let shortfall = (!shortfall.is_empty()).then(|| shortfall.join("; "));
    Ok(Surge { pod: pod.into(), shortfall, obstacle: affinity.obstacle, notices })
}

fn requirement_dropped(scene: &Scene<'_>, claim: &NodeClaim, dropped: &Dropped) -> Notice {
    let message = format!(
        "{dropped}. Pods of NodeClaim {} that need it may find no node: let the pool allow it, or take it out of matchNodeRequirements.",
        claim.metadata.name
    );
    scene.notice(Reason::RequirementDropped, message).on(dropped.key.clone())
}

fn headroom_doubtful(scene: &Scene<'_>, doubts: &[Doubt]) -> Option<Notice> {
    let doubts: Vec<String> = doubts.iter().map(ToString::to_string).collect();
    let message = format!(
        "{}. Karpenter charges whole instances, so it may bring none; tried all the same, since the pool may know a smaller one or have \
         room. Raise the limits of NodePool {} by at least one node.",
        doubts.join("; "),
        scene.name()
    );
    (!doubts.is_empty()).then(|| scene.notice(Reason::HeadroomDoubtful, message))
}

fn clamp_notices(scene: &Scene<'_>, claim: &NodeClaim, clamp: &SurgeRequest) -> Vec<Notice> {
    let notice = |reason, limited: &Limited, consequence: &str| {
        let (wanted, limit) = (limited.wanted.canonical(&limited.resource), limited.limit.canonical(&limited.resource));
        let message =
            format!("{}: the Pods request {wanted}, Karpenter plans with {limit} beside the DaemonSets: {consequence}", limited.resource);
        scene.notice_on(claim, reason, message).on(limited.resource.clone())
    };
    let clamped = clamp.clamped.iter().map(|limited| notice(Reason::SurgeClamped, limited, "the placeholder requests that much"));
    let refused = clamp.refused.iter().map(|limited| {
        notice(
            Reason::SurgeClampRefused,
            limited,
            "the placeholder requests all of it and will find no Node; lower the DaemonSets' requests",
        )
    });
    let beyond = clamp.beyond_band.iter().map(|BeyondBand { limited, band }| {
        let (missing, band) = (limited.shortfall().canonical(&limited.resource), band.canonical(&limited.resource));
        let consequence = format!(
            "{missing} are missing, more than the {band} that the Node reports above Karpenter's plan; the replacement may be too small \
             for these Pods"
        );
        notice(Reason::SurgeClampBandExceeded, limited, &consequence)
    });
    clamped.chain(refused).chain(beyond).collect()
}

/// Begins or re-asserts the attempt. If this is refused, nothing but the anchor was written.
pub fn begin(scene: &Scene<'_>, claim: &NodeClaim, from: &'static [State]) -> Planned {
    let begin = ClaimWrite::BeginAttempt { from, at: scene.now };
    Planned::new(Effect::Claim(claim.metadata.name.clone(), begin))
        .refused(Some(refusal(scene, claim)), given_up(scene, claim, REFUSED).into())
}

/// The same, and protects and cordons the claim's Node. Nodes that never became Ready are held, too: Karpenter would
/// count on their room, and launch no other.
pub fn hold(scene: &Scene<'_>, claim: &NodeClaim, from: &'static [State]) -> Vec<Planned> {
    let hold = |node: &str| Effect::Node(node.to_owned(), NodeWrite::Hold { claim: claim.metadata.name.clone() });
    // A Node that is gone needs no protection.
    let own = |node| Planned::new(hold(node)).gone_is_fine().refused(Some(refusal(scene, claim)), step_aside(scene, claim));
    let latest = later(scene.now, -scene.settings().ready_timeout);
    let is_dead = |came: &&&NodeClaim| {
        let is_late = came.metadata.creation_timestamp.is_some_and(|created| created < latest);
        is_late && came.is("Registered") && !came.is("Initialized") && !came.metadata.is_deleting()
    };
    let dead = scene.claims.iter().filter(is_dead).filter_map(|came| came.node());
    let dead = dead.map(|node| scene.dispensable(hold(node)).gone_is_fine());
    std::iter::once(begin(scene, claim, from)).chain(claim.node().map(own)).chain(dead).collect()
}

/// Creates the placeholder. If that is refused, the earlier writes are undone.
pub fn create_placeholder(scene: &Scene<'_>, claim: &NodeClaim, surge: &Surge) -> Planned {
    let name = &claim.metadata.name;
    let create = Effect::Placeholder(PlaceholderWrite::Create { pod: surge.pod.clone(), claim: name.clone() });
    let is_new = placeholder_of(scene.view, name).is_none();
    let created = is_new.then(|| delete_placeholder(scene, &placeholder_name(name), name));
    Planned::new(create).refused(Some(refusal(scene, claim)), created.into_iter().chain(step_aside(scene, claim)).collect())
}

/// All writes of a new attempt.
pub fn attempt(scene: &Scene<'_>, claim: &NodeClaim, from: &'static [State], surge: Surge, next: &mut Move) {
    next.effects.extend(hold(scene, claim, from));
    next.effects.push(create_placeholder(scene, claim, &surge));
    next.conditions.extend(surge.notices);
}
