//! The API server refuses one kind of write for ever. The other nodes of the pool are replaced all the same, and an
//! Event quotes the refusal. Only a NodePool that can't be annotated stops its own nodes.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation_core::{
    api::{
        events::{
            Reason,
            Reason::{CleanupRefused, DeleteRefused, NodePoolRefused, SurgeRefused},
        },
        keys,
        time::later,
    },
    effect::{
        ClaimWrite, Effect,
        Effect::{Claim, Node, Placeholder, Pool},
        Kind, NodeWrite, PlaceholderWrite, PoolWrite,
    },
    rotation::notice::Notice,
};
use serde_json::json;

use crate::{
    faulty_cluster::FaultyCluster,
    scenario::{Meddling, Scenario, begin, pool},
    soak::{Told, play},
};

/// The node that is replaced first. Only writes about its rotation are refused, unless the rotation can do without
/// them.
pub const FIRST: &str = "web-2";
const OTHERS: [&str; 2] = ["web-0", "web-1"];

/// The trouble during the first rotation, so that all kinds of writes are needed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Trouble {
    None,
    /// For half an hour, new nodes never become Ready.
    NeverReady,
    /// For half an hour, no node comes.
    NoCapacity,
    /// Somebody deletes the NodeClaim.
    Deleted,
    /// Somebody removes the anchor.
    Unanchored,
    /// The NodePool has leftovers of an earlier rotation.
    Leftovers,
    /// The policy is away for ten minutes.
    Ungoverned,
    /// The deadline is too near for a surge.
    Late,
}

/// The API server's answer.
pub const WORDS: &str = "kept by its owner";

type Meets = fn(&Effect) -> bool;

/// A kind of write, and its name. With a claim, only the writes about its rotation.
macro_rules! kind {
    ($write:pat) => {
        (stringify!($write), |effect| matches!(effect, $write))
    };
    ($write:pat, $claim:expr) => {
        (stringify!($write), |effect| matches!(effect, $write) && effect.target().name.ends_with($claim))
    };
}

/// Without the first so many of [`WRITES`], no rotation of the pool can be noted.
const STOPS: usize = 3;

/// Each write, the trouble that needs it, and the Event that people read.
const WRITES: [((&str, Meets), Trouble, Reason); 23] = [
    (kind!(Pool(_, PoolWrite::Anchor { is_fallback: false, .. })), Trouble::None, NodePoolRefused),
    (kind!(Pool(_, PoolWrite::MirrorDraining { .. })), Trouble::None, NodePoolRefused),
    (kind!(Pool(_, PoolWrite::Release { .. })), Trouble::None, NodePoolRefused),
    (kind!(Pool(_, PoolWrite::Anchor { is_fallback: true, .. })), Trouble::Late, NodePoolRefused),
    (kind!(Pool(_, PoolWrite::SettleWindows { .. })), Trouble::None, NodePoolRefused),
    (kind!(Pool(_, PoolWrite::NoteNoNode { .. })), Trouble::NoCapacity, CleanupRefused),
    (kind!(Pool(_, PoolWrite::DropOrphans)), Trouble::Leftovers, NodePoolRefused),
    (kind!(Pool(_, PoolWrite::ForgetWriter)), Trouble::None, NodePoolRefused),
    (kind!(Claim(_, ClaimWrite::BeginAttempt { .. }), FIRST), Trouble::None, SurgeRefused),
    (kind!(Claim(_, ClaimWrite::NoteSurgeClaim { .. })), Trouble::None, CleanupRefused),
    (kind!(Claim(_, ClaimWrite::SetDraining { .. }), FIRST), Trouble::None, SurgeRefused),
    (kind!(Claim(_, ClaimWrite::SetFailed { .. })), Trouble::NeverReady, SurgeRefused),
    (kind!(Claim(_, ClaimWrite::BackOff { .. })), Trouble::Unanchored, CleanupRefused),
    (kind!(Claim(_, ClaimWrite::SetExpired { .. })), Trouble::Deleted, CleanupRefused),
    (kind!(Claim(_, ClaimWrite::Clear)), Trouble::Ungoverned, CleanupRefused),
    (kind!(Claim(_, ClaimWrite::Delete { .. }), FIRST), Trouble::None, DeleteRefused),
    (kind!(Claim(_, ClaimWrite::Reap { .. })), Trouble::NeverReady, CleanupRefused),
    (kind!(Node(_, NodeWrite::Cordon { .. }), FIRST), Trouble::None, SurgeRefused),
    (kind!(Node(_, NodeWrite::Protect { .. })), Trouble::None, CleanupRefused),
    (kind!(Node(_, NodeWrite::Restore { .. })), Trouble::None, CleanupRefused),
    (kind!(Node(_, NodeWrite::Taint { .. })), Trouble::None, CleanupRefused),
    (kind!(Placeholder(PlaceholderWrite::Create { .. }), FIRST), Trouble::None, SurgeRefused),
    (kind!(Placeholder(PlaceholderWrite::Delete { .. })), Trouble::None, CleanupRefused),
];

/// A write that the API server refuses for ever.
#[derive(Debug, Clone, Copy)]
pub struct Refusal {
    pub meets: Meets,
    /// HTTP status.
    pub status: u16,
}

pub fn scenario(trouble: Trouble, refusal: Option<Refusal>) -> Scenario {
    let mut scenario = Scenario { refusal, vandal: true, calm: false, length: TimeDelta::hours(11), ..Scenario::quiet() };
    scenario.config.rehearse = true;
    scenario.pools = vec![pool("web", 3, "168h", Some("1h"), 5)];
    scenario.policy["ageThreshold"] = json!("9h");
    let days = json!(["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"]);
    scenario.policy["maintenanceWindows"][0] = json!({"timezone": "UTC", "days": days, "start": "00:00", "end": "12:00"});
    let in_flight = |deed| vec![(begin(), Meddling::InFlight(30, Box::new(deed)))];
    match trouble {
        Trouble::None => {}
        Trouble::NeverReady => {
            scenario.model.one_in_never_ready = 1;
            scenario.model.sound_from = Some(later(begin(), TimeDelta::minutes(30)));
        }
        Trouble::NoCapacity => scenario.model.no_capacity = vec![(begin(), later(begin(), TimeDelta::minutes(30)))],
        Trouble::Deleted => scenario.meddling = in_flight(Meddling::DeleteInFlight),
        Trouble::Unanchored => scenario.meddling = in_flight(Meddling::Spoil(Kind::NodePool, 0, keys::ACTIVE_ROTATION, "")),
        Trouble::Leftovers => {
            scenario.meddling = vec![(begin(), Meddling::Spoil(Kind::NodePool, 0, keys::ACTIVE_ROTATION_STATE, "draining"))]
        }
        Trouble::Ungoverned => scenario.meddling = in_flight(Meddling::Ungovern(10)),
        Trouble::Late => {
            scenario.policy["surge"]["forcefulFallback"] = json!({"enabled": true});
            scenario.pools[0].nodes[2].created = later(begin(), -TimeDelta::hours(167));
        }
    }
    scenario
}

#[test]
fn a_write_that_is_refused_for_ever_stops_no_other_node() {
    for (index, ((write, meets), trouble, reason)) in WRITES.into_iter().enumerate() {
        for status in [403, 422].into_iter().step_by(one_in(2)) {
            let Told { log, notices, .. } = play(&scenario(trouble, Some(Refusal { meets, status })), None, None);
            let is_quoted = |notice: &&Notice| notice.message.contains(&format!("({status}): ")) && notice.message.ends_with(WORDS);
            let told: BTreeSet<&str> = notices.iter().filter(is_quoted).map(|notice| notice.reason).collect();
            assert!(told.contains(reason.about().name), "{write}, {status}: {told:?}");
            let is_replaced = |claim: &str| {
                log.iter().any(|line| line.ends_with(&format!("NodeClaim {claim}: delete, so that Karpenter drains the node")))
            };
            assert_eq!(OTHERS.map(is_replaced), [index >= STOPS; 2], "{write}, {status}: {log:#?}");
        }
    }
}

/// AKS Automatic rejects every taint.
#[test]
fn a_pass_sends_one_rejected_taint_to_each_nodepool() {
    let refusal = Refusal { meets: |effect| matches!(effect, Node(_, NodeWrite::Taint { .. })), status: 403 };
    let mut scenario = scenario(Trouble::None, Some(refusal));
    scenario.policy["surge"] = json!({});
    scenario.pools = ["web", "db"].map(|name| pool(name, 5, "168h", Some("1h"), 5)).into();
    let cluster = FaultyCluster::new(&scenario, None);
    // The first pass taints before its start, and the second one for the rotation in flight.
    for minutes in [1, 2] {
        cluster.advance(later(begin(), TimeDelta::minutes(minutes)));
        cluster.pass();
        let rejected = cluster.told.take().into_iter().filter(|notice| notice.is(CleanupRefused));
        assert_eq!(Vec::from_iter(rejected.map(|notice| notice.pool)), ["db", "web"], "pass {minutes}");
    }
}
