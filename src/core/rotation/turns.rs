//! The turns of a pool's candidates: free nodes in their order, then held ones at their last chance. A way to replace a
//! node gets one candidate at a time, and starts it or passes.

use super::{
    held::{self, TOGETHER},
    losses,
    scene::Scene,
    step::{Assessment, GateCode, Move},
    volumes,
};
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        state::Due,
        time::{Time, format_duration, to_annotation},
    },
    candidates::{Candidate, soonest},
    view::{Missing, Need},
};

/// The most urgent candidates are looked at in each pass.
const URGENT: usize = 4 * TOGETHER;
/// Candidates that are rehearsed in one round.
const REHEARSED_TOGETHER: usize = 5;

pub type Turn<'a> = (&'a Candidate, &'a NodeClaim);

/// A way's answer for one candidate. A move without `starts` passes, and says why.
pub type Start<'a> = &'a dyn Fn(&Candidate, &NodeClaim) -> Result<Move, Missing>;

/// The move of a pool in which nothing may start.
pub fn closed(scene: &Scene<'_>, seen: &Assessment) -> Result<Option<Move>, Missing> {
    let closed = if scene.policy.is_none() {
        Some(Move::new("ungoverned", "no RotationPolicy matches this pool"))
    } else if let Some(gate) = seen.gates.first() {
        let detail = seen.gates.iter().map(|gate| gate.detail.as_str()).collect::<Vec<_>>().join("; ");
        Some(Move::new("gated", format!("no start ({}): {detail}", gate.code)))
    } else if seen.candidates.is_empty() {
        None
    } else {
        // Anybody may create Pods without a node, so a list that can't be read stops nothing.
        scene.view.or_default(volumes::stranded(scene, seen.derivation.as_ref()))?
    };
    Ok(closed.map(|closed| Move { wake_at: wake(seen), ..closed }))
}

/// Starts the first candidate that can be replaced now.
pub fn first<'a>(scene: &Scene<'_>, seen: &Assessment, turns: impl Iterator<Item = Turn<'a>>, start: Start<'_>) -> Result<Move, Missing> {
    let (mut moves, mut held) = (Vec::new(), Vec::new());
    let free = turns.map(|(candidate, claim)| match held::hold(scene, claim) {
        Ok(None) => start(candidate, claim),
        Ok(Some(hold)) => {
            // Nodes that may have to be given up again go last, and take turns.
            let order = (!held::drain_ends(claim, &hold)).then(|| claim.metadata.stamp(keys::FAILED_AT).time());
            held.extend(held::may_start(scene, claim, &hold).then_some((order, candidate, claim)));
            Ok(held::passing(scene, claim, &hold))
        }
        Err(missing) => Err(missing.and(scene.view.node(&candidate.node))),
    });
    let mut started = until_start(free, &mut moves)?;
    if started.is_none() {
        held.sort_by_key(|(order, ..)| *order);
        started = until_start(held.into_iter().map(|(_, candidate, claim)| start(candidate, claim)), &mut moves)?;
    }
    let mut next = started.unwrap_or_else(|| idle(scene, seen, &moves));
    let claim = next.starts.as_ref().and_then(|started| scene.claim(&started.claim));
    next.conditions.extend(claim.into_iter().flat_map(|claim| losses::notices(scene, claim)));
    moves.into_iter().for_each(|passed| next.absorb(passed));
    Ok(next)
}

/// The urgent candidates, and in each pass another batch of the rest. So held nodes can't hide a free one for good.
pub fn looked_at<'a>(scene: &Scene<'a>, seen: &'a Assessment) -> impl Iterator<Item = Turn<'a>> {
    let ours = seen.candidates.iter().filter(|candidate| candidate.due != Due::Drift);
    let batches = ours.clone().count().saturating_sub(URGENT).div_ceil(TOGETHER).max(1);
    let pass = usize::try_from(scene.now.timestamp() / scene.config.cadence.num_seconds().max(60)).unwrap_or_default();
    let batch = ours.clone().skip(URGENT + pass % batches * TOGETHER).take(TOGETHER);
    ours.take(URGENT).chain(batch).filter_map(|candidate| Some((candidate, scene.claim(&candidate.claim)?)))
}

/// Takes turns until one starts. The first mostly does, so it asks for its facts alone; the others ask in batches.
fn until_start(turns: impl Iterator<Item = Result<Move, Missing>>, passed: &mut Vec<Move>) -> Result<Option<Move>, Missing> {
    let (mut missing, mut rehearsed, mut started) = (Missing::default(), 0, None);
    for (index, turn) in turns.enumerate() {
        match turn {
            Ok(next) if next.starts.is_some() => started = Some(next),
            Ok(next) => passed.push(next),
            Err(Missing(needs)) => {
                rehearsed += usize::from(needs.iter().any(|need| matches!(need, Need::Rehearsal(_))));
                missing.0.extend(needs);
            }
        }
        if started.is_some() || rehearsed == REHEARSED_TOGETHER || (index % TOGETHER == 0 && !missing.0.is_empty()) {
            break;
        }
    }
    if missing.0.is_empty() { Ok(started) } else { Err(missing) }
}

/// Every candidate has passed: the weightiest reason stands for all.
fn idle(scene: &Scene<'_>, seen: &Assessment, passed: &[Move]) -> Move {
    let weight = |passed: &&Move| {
        let gate = passed.gate.as_ref().map(|gate| gate.code);
        (passed.error.is_none(), gate != Some(GateCode::Headroom), gate.is_none(), passed.conditions.is_empty())
    };
    let next = passed.iter().min_by_key(weight).cloned().unwrap_or_else(|| match seen.due.get(&Due::Drift) {
        Some(count) => Move::new("idle", format!("drifted NodeClaims, which are left to Karpenter: {count}")),
        None => Move::idle(),
    });
    let has_more = seen.candidates.len() > URGENT + TOGETHER && next.gate.is_none();
    Move { wake_at: soonest(wake(seen), has_more.then(|| scene.horizon())), ..next }
}

/// The next moment at which time alone lets a pool start a rotation, or settle a window. Behind a closed gate it makes
/// no difference which claims are due.
pub fn wake(seen: &Assessment) -> Option<Time> {
    let gates = seen.gates.iter().filter_map(|gate| gate.until);
    let window = seen.window.map(|window| window.end).into_iter().chain(seen.next_window);
    let change = seen.next_change.filter(|_| seen.gates.is_empty());
    gates.chain(window).chain(change).min()
}

/// The candidate, for people.
pub fn why(now: Time, candidate: &Candidate) -> String {
    let age = format_duration(now - candidate.created);
    let deadline = candidate.deadline.map_or("no deadline".into(), |deadline| format!("deadline {}", to_annotation(deadline)));
    format!("NodeClaim {} on Node {}, age {age}, {deadline}", candidate.claim, candidate.node)
}
