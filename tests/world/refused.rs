//! The API server refuses one kind of write for ever. The other nodes of the pool are replaced all the same, and an
//! Event quotes the refusal. Only a NodePool that can't be annotated stops its own nodes.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::{
    api::{
        events::Reason::{self, CleanupRefused, DeleteRefused, NodePoolRefused, SurgeRefused},
        time::later,
    },
    effect::{ClaimWrite, Effect, NodeWrite, PlaceholderWrite, PoolWrite},
    rotation::notice::Notice,
};
use serde_json::json;

use crate::{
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
    /// For two hours, new nodes never become Ready.
    NeverReady,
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

/// Without these, no rotation of the pool can be noted.
const STOPS: [&str; 3] = ["NodePool: anchor", "NodePool: mirror the drain", "NodePool: release"];
/// The API server's answer.
pub const WORDS: &str = "kept by its owner";

/// Each write, the trouble that needs it, and the Event that people read.
const WRITES: [(&str, Trouble, Reason); 21] = [
    ("NodePool: anchor", Trouble::None, NodePoolRefused),
    ("NodePool: anchor a fallback", Trouble::Late, NodePoolRefused),
    ("NodePool: mirror the drain", Trouble::None, NodePoolRefused),
    ("NodePool: release", Trouble::None, NodePoolRefused),
    ("NodePool: settle windows", Trouble::None, NodePoolRefused),
    ("NodePool: drop orphans", Trouble::Leftovers, NodePoolRefused),
    ("NodePool: forget the writer", Trouble::None, NodePoolRefused),
    ("NodeClaim: pending", Trouble::None, SurgeRefused),
    ("NodeClaim: note its replacement", Trouble::None, CleanupRefused),
    ("NodeClaim: draining", Trouble::None, SurgeRefused),
    ("NodeClaim: failed", Trouble::NeverReady, SurgeRefused),
    ("NodeClaim: back off", Trouble::Unanchored, CleanupRefused),
    ("NodeClaim: expired", Trouble::Deleted, CleanupRefused),
    ("NodeClaim: clear", Trouble::Ungoverned, CleanupRefused),
    ("NodeClaim: delete", Trouble::None, DeleteRefused),
    ("NodeClaim: delete the new one", Trouble::NeverReady, CleanupRefused),
    ("Node: hold", Trouble::None, SurgeRefused),
    ("Node: freeze the new one", Trouble::None, CleanupRefused),
    ("Node: restore", Trouble::None, CleanupRefused),
    ("placeholder: create", Trouble::None, SurgeRefused),
    ("placeholder: delete", Trouble::None, CleanupRefused),
];

/// The kind of a write, and whether it is needed to replace a node: then it is refused for the first node alone.
fn kind(effect: &Effect) -> (&'static str, bool) {
    match effect {
        Effect::Pool(_, write) => match write {
            PoolWrite::Anchor { is_fallback: false, .. } => ("NodePool: anchor", false),
            PoolWrite::Anchor { is_fallback: true, .. } => ("NodePool: anchor a fallback", false),
            PoolWrite::MirrorDraining { .. } => ("NodePool: mirror the drain", false),
            PoolWrite::Release { .. } => ("NodePool: release", false),
            PoolWrite::SettleWindows { .. } => ("NodePool: settle windows", false),
            PoolWrite::NoteNoNode { .. } => ("NodePool: note that no node came", false),
            PoolWrite::Record(_) | PoolWrite::Budgets { .. } | PoolWrite::Note { .. } => unreachable!("no placeholder needs it"),
            PoolWrite::DropOrphans => ("NodePool: drop orphans", false),
            PoolWrite::ForgetWriter => ("NodePool: forget the writer", false),
        },
        Effect::Claim(_, write) => match write {
            ClaimWrite::BeginAttempt { .. } => ("NodeClaim: pending", true),
            ClaimWrite::NoteSurgeClaim { .. } => ("NodeClaim: note its replacement", false),
            ClaimWrite::MarkDraining { .. } => ("NodeClaim: draining", true),
            ClaimWrite::MarkFailed { .. } => ("NodeClaim: failed", false),
            ClaimWrite::BackOff { .. } => ("NodeClaim: back off", false),
            ClaimWrite::MarkExpired { .. } => ("NodeClaim: expired", false),
            ClaimWrite::Mark { .. } | ClaimWrite::Unmark { .. } => unreachable!("no placeholder needs it"),
            ClaimWrite::Clear => ("NodeClaim: clear", false),
            ClaimWrite::Delete { .. } => ("NodeClaim: delete", true),
            ClaimWrite::Reap { .. } => ("NodeClaim: delete the new one", false),
        },
        Effect::Node(_, write) => match write {
            NodeWrite::Hold { .. } => ("Node: hold", true),
            NodeWrite::Freeze { .. } => ("Node: freeze the new one", false),
            NodeWrite::Taint { .. } => unreachable!("no placeholder needs it"),
            NodeWrite::Restore { .. } => ("Node: restore", false),
        },
        Effect::Placeholder(PlaceholderWrite::Create { .. }) => ("placeholder: create", true),
        Effect::Placeholder(PlaceholderWrite::Delete { .. }) => ("placeholder: delete", false),
    }
}

/// A write that the API server refuses for ever.
#[derive(Debug, Clone, Copy)]
pub struct Refusal {
    write: &'static str,
    /// HTTP status.
    pub status: u16,
}

impl Refusal {
    pub fn meets(self, effect: &Effect) -> bool {
        let (write, is_needed) = kind(effect);
        write == self.write && (!is_needed || effect.target().name.ends_with(FIRST))
    }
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
        Trouble::Deleted => scenario.meddling = in_flight(Meddling::DeleteInFlight),
        Trouble::Unanchored => scenario.meddling = in_flight(Meddling::Spoil(0, 0, 0, "")),
        Trouble::Leftovers => scenario.meddling = vec![(begin(), Meddling::Spoil(0, 0, 1, "draining"))],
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
    for (write, trouble, reason) in WRITES {
        for status in [403, 422].into_iter().step_by(one_in(2)) {
            let Told { log, notices, .. } = play(&scenario(trouble, Some(Refusal { write, status })), None, None);
            let is_quoted = |notice: &&Notice| notice.message.contains(&format!("({status}): ")) && notice.message.ends_with(WORDS);
            let told: BTreeSet<&str> = notices.iter().filter(is_quoted).map(|notice| notice.reason).collect();
            assert!(told.contains(reason.about().name), "{write}, {status}: {told:?}");
            let is_replaced = |claim: &str| log.iter().any(|line| line.ends_with(&format!("NodeClaim {claim}: delete, so that it drains")));
            assert_eq!(OTHERS.map(is_replaced), [!STOPS.contains(&write); 2], "{write}, {status}: {log:#?}");
        }
    }
}
