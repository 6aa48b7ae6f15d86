//! Words for each write, and the states that a claim can be found in.

use serde_json::{Value, json};

use super::fleet::*;
use crate::{
    api::{
        keys,
        state::State,
        time::{Time, format_duration, to_annotation},
    },
    effect::{ClaimWrite, Effect, End, Kind, NodeWrite, Owner, PlaceholderWrite, PoolWrite},
};

pub const PASS: &str = "this-pass";

/// Every effect on a claim, and the states that it can be found in.
pub fn on_a_claim() -> ([Effect; 13], Vec<(String, Option<Value>)>) {
    let plain = || Object(due().get(Kind::NodeClaim, "a"));
    let mut states = vec![("absent".to_owned(), None)];
    for state in ["none", "pending", "draining", "failed", "expired", "odd"] {
        for deleting in [false, true] {
            for signed in [false, true] {
                let claim = if state == "none" { plain() } else { plain().state(state) };
                let claim = if deleting { claim.deleting(mins(1)) } else { claim };
                let claim = if signed { claim.note(keys::WRITTEN_BY, PASS) } else { claim };
                let words = [(deleting, " deleting"), (signed, " signed")].map(|(is, word)| if is { word } else { "" });
                states.push((format!("{state}{}{}", words[0], words[1]), Some(claim.0)));
            }
        }
    }
    let begun = |at: &str| plain().state("pending").note(keys::SURGE_CLAIM, "b").note(keys::RETRY_COUNT, "2").note(keys::STARTED_AT, at);
    let others = [
        ("pending for long", begun(&ago(mins(5))).0),
        ("pending since the future", begun(&ago(mins(-5))).0),
        ("pending since nonsense", begun("x").note(keys::RETRY_COUNT, "x").0),
        ("failed with an old start", begun(&ago(mins(5))).state("failed").0),
        ("another of the name", merged(plain().state("draining").0, &json!({"metadata": {"uid": "uid-new"}}))),
    ];
    states.extend(others.map(|(name, claim)| (name.into(), Some(claim))));
    let (uid, at) = ("uid-a".to_owned(), now());
    let writes = [
        ClaimWrite::BeginAttempt { from: &[State::None, State::Pending], at },
        ClaimWrite::BeginAttempt { from: &[State::None, State::Failed], at },
        ClaimWrite::NoteSurgeClaim { induced: "b".into() },
        ClaimWrite::NoteShortage,
        ClaimWrite::NoteOriginal { capacity_type: "spot".into() },
        ClaimWrite::SetDraining { from: &[State::Pending] },
        ClaimWrite::SetFailed { at },
        ClaimWrite::SetExpired { from: &[State::None, State::Pending] },
        ClaimWrite::SetExpired { from: &[State::Failed] },
        ClaimWrite::Clear,
        ClaimWrite::BackOff { from: &[State::Pending, State::Draining], at },
        ClaimWrite::Delete { uid: uid.clone() },
        ClaimWrite::Reap { uid, had_node: true },
    ];
    (writes.map(|write| Effect::Claim("a".into(), write)), states)
}

/// The write with all that it carries.
pub fn words(effect: &Effect) -> String {
    let stamp = |time: &Time| to_annotation(*time);
    let after = |failed_at: &Option<Time>| failed_at.map_or(String::new(), |time| format!(" after the failure at {}", stamp(&time)));
    match effect {
        Effect::Pool(pool, PoolWrite::Anchor { claim, failed_at, is_fallback: false, .. }) => {
            format!("anchor {pool} on {claim}{}", after(failed_at))
        }
        Effect::Pool(pool, PoolWrite::Anchor { claim, at, failed_at, is_fallback: true, .. }) => {
            format!("anchor {pool} on {claim} as fallback at {}{}", stamp(at), after(failed_at))
        }
        Effect::Pool(pool, PoolWrite::MirrorDraining { claim, at, surge }) => {
            let surge = surge.map_or(String::new(), |(wait, path)| format!(", surge {} {}", path.as_str(), format_duration(wait)));
            format!("mirror draining of {claim} on {pool} at {}{surge}", stamp(at))
        }
        Effect::Pool(pool, PoolWrite::SettleWindows { from, to, missed }) => {
            format!("settle {pool} from {from:?} to {to}, {missed} missed")
        }
        Effect::Pool(pool, PoolWrite::Release { claim, end, at, .. }) => {
            let end = match end {
                End::Failed { failed_at } => format!("Failed at {}", stamp(failed_at)),
                end => format!("{end:?}"),
            };
            format!("release {pool} from {claim} at {}: {end}", stamp(at))
        }
        Effect::Pool(pool, PoolWrite::NoteNoNode { .. }) => format!("note on {pool} that no node came"),
        Effect::Pool(pool, PoolWrite::DropOrphans) => format!("drop orphans of {pool}"),
        Effect::Pool(pool, PoolWrite::ForgetWriter) => format!("unsign {pool}"),
        Effect::Claim(claim, ClaimWrite::BeginAttempt { from, at }) => format!("begin {claim} from {from:?} at {}", stamp(at)),
        Effect::Claim(claim, ClaimWrite::NoteSurgeClaim { induced }) => format!("note that {induced} came for {claim}"),
        Effect::Claim(claim, ClaimWrite::SetDraining { from }) => format!("mark {claim} draining from {from:?}"),
        Effect::Claim(claim, ClaimWrite::SetFailed { at }) => format!("mark {claim} failed at {}", stamp(at)),
        Effect::Claim(claim, ClaimWrite::SetExpired { from }) => format!("mark {claim} expired from {from:?}"),
        Effect::Claim(claim, ClaimWrite::Clear) => format!("clear {claim}"),
        Effect::Claim(claim, ClaimWrite::BackOff { at, .. }) => format!("back off {claim} at {}", stamp(at)),
        Effect::Claim(claim, ClaimWrite::Delete { uid }) => format!("delete claim {claim} ({uid})"),
        Effect::Claim(claim, ClaimWrite::Reap { uid, .. }) => format!("reap claim {claim} ({uid})"),
        Effect::Node(node, NodeWrite::Protect { claim }) => format!("protect {node} for {claim}"),
        Effect::Node(node, NodeWrite::Cordon { claim }) => format!("cordon {node} for {claim}"),
        Effect::Node(node, NodeWrite::Restore { owner: Owner::Claim(claim) }) => format!("restore {node} from {claim}"),
        Effect::Node(node, NodeWrite::Restore { owner: Owner::NoneOf(anchored) }) => format!("restore {node} from any but {anchored:?}"),
        Effect::Placeholder(PlaceholderWrite::Create { pod, claim }) => {
            let requests = pod.spec.as_ref().and_then(|spec| spec.containers.first()?.resources.as_ref()?.requests.clone());
            let requests: Vec<String> =
                requests.unwrap_or_default().iter().map(|(resource, quantity)| format!("{resource} {}", quantity.0)).collect();
            format!("create the placeholder of {claim} ({})", requests.join(", "))
        }
        Effect::Placeholder(PlaceholderWrite::Delete { namespace, name, claim }) => {
            format!("delete the placeholder {namespace}/{name} of {claim}")
        }
        _ => effect.to_string(),
    }
}
