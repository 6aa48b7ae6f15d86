//! The start: the names go into the record, then the NodeClaims are marked. Nodes that Karpenter would replace badly or
//! too late go the other way.

use chrono::SubsecRound;

use crate::{
    api::{
        events::Reason,
        karpenter::{DRIFTED, Node, NodeClaim},
        keys,
        marks::Marks,
        state::{Due, State},
    },
    candidates::Candidate,
    effect::{ClaimWrite, Effect, Ended, PoolWrite, Record},
    pods::fit,
    rotation::{
        held::{self, TOGETHER},
        karpenter::{
            follow::{Followed, entry},
            room,
        },
        losses,
        scene::Scene,
        step::{Assessment, Drain, Move, Planned},
        turns::{self, Start, Turn},
    },
    view::Missing,
};

/// The candidates of one pass, each list in their order.
#[derive(Default)]
struct Sorted<'a> {
    to_mark: Vec<Turn<'a>>,
    /// Free nodes for the other way.
    others: Vec<Turn<'a>>,
    /// Held nodes at their last chance.
    held: Vec<Turn<'a>>,
    passed: Vec<Move>,
}

/// The move of a pool whose gates are open. The `other` way waits for a moment without launches of Karpenter's: both
/// would count on the same new node.
pub fn next(scene: &Scene<'_>, seen: &Assessment, followed: &Followed, other: Start<'_>) -> Result<Move, Missing> {
    let marked = || seen.marked.iter().filter(|flight| flight.due != Some(Due::Drift));
    let is_free = marked().all(|flight| flight.state == State::Draining);
    let is_alone = scene.anchor().is_none() && marked().all(|flight| flight.drain == Drain::Stuck);
    if room::obstacle(scene, seen, &followed.marks).is_some() {
        return if is_alone { turns::first(scene, seen, turns::looked_at(scene, seen), other) } else { Ok(waiting(seen)) };
    }
    let room = room::left(scene, seen, &followed.marks, followed.outcomes.iter().any(|(ended, _)| *ended == Ended::Success));
    let Sorted { to_mark, mut others, held, passed } = sort(scene, seen, &followed.marks, room)?;
    // Free nodes go first. In a large pool some are always in flight, so held ones only wait until room is left.
    others.extend(held.into_iter().filter(|_| to_mark.len() < room));
    let mut next = turns::first(scene, seen, others.into_iter().filter(|_| scene.anchor().is_none()), other)?;
    if next.starts.is_some() && !is_free {
        return Ok(waiting(seen));
    }
    if next.starts.is_none() && !(to_mark.is_empty() && seen.marked.is_empty()) {
        let own = if to_mark.is_empty() { waiting(seen) } else { mark(scene, &followed.marks, &to_mark) };
        let tried = std::mem::replace(&mut next, own);
        next.absorb(tried);
    } else if next.action == Move::idle().action
        && let Some(first) = passed.first()
    {
        next.action = first.action.clone();
    }
    passed.into_iter().for_each(|passed| next.absorb(passed));
    Ok(next)
}

fn waiting(seen: &Assessment) -> Move {
    Move {
        wake_at: turns::wake(seen),
        ..Move::new("await-karpenter", format!("NodeClaims that Karpenter is replacing: {}", seen.marked.len()))
    }
}

fn sort<'a>(scene: &Scene<'a>, seen: &'a Assessment, marks: &Marks, room: usize) -> Result<Sorted<'a>, Missing> {
    let (mut sorted, mut missing, mut unknown) = (Sorted::default(), Missing::default(), 0);
    sorted.passed.extend(budget_used(scene, seen, marks));
    // Karpenter goes by the time of drift, and not by deadlines.
    let is_slow =
        !sorted.passed.is_empty() || scene.claims.iter().any(|claim| claim.drifted_at().is_some() && !claim.metadata.is_deleting());
    for turn @ (_, claim) in turns::looked_at(scene, seen) {
        let is_as_pool = |key| claim.metadata.annotation(key).is_some_and(|own| scene.pool.metadata.annotation(key) == Some(own));
        let has_hash = is_as_pool(keys::HASH_VERSION) && claim.metadata.annotation(keys::HASH).is_some();
        let is_urgent = (is_slow || State::of(&claim.metadata) == State::Failed) && held::is_last_chance(scene, claim);
        let batch = if sorted.passed.is_empty() { room } else { room.max(TOGETHER) };
        if !has_hash || is_urgent || scene.may_fall_back(claim) {
            sorted.others.push(turn);
        } else if sorted.to_mark.len() < room && sorted.to_mark.len() + unknown < batch {
            let judged = sorted.judge(scene, turn, !is_as_pool(keys::HASH) || claim.is(DRIFTED));
            unknown += usize::from(judged.is_err());
            missing = missing.and(judged);
        }
    }
    if unknown == 0 { Ok(sorted) } else { Err(missing) }
}

impl<'a> Sorted<'a> {
    fn judge(&mut self, scene: &Scene<'_>, turn @ (candidate, claim): Turn<'a>, is_drifted: bool) -> Result<(), Missing> {
        let (hold, node) = Missing::both(held::hold(scene, claim), scene.view.node(&candidate.node))?;
        if let Some(hold) = hold {
            let is_draining = scene.marks.claims.keys().any(|name| scene.claim(name).is_none_or(|claim| claim.metadata.is_deleting()));
            // A budget that our own drains use up is no news.
            let is_passing = is_draining && held::is_passing(scene, claim, &hold);
            self.held.extend((!is_passing && held::may_start(scene, claim, &hold)).then_some(turn));
            self.passed.push(if is_passing { Move::idle() } else { held::passing(scene, claim, &hold) });
        } else if let Some(passed) = held::irreplaceable(scene, claim)? {
            self.passed.push(passed);
        } else if is_drifted {
            self.passed.push(Move::new(
                "await-karpenter",
                format!("NodeClaim {} is drifted, so Karpenter replaces it without a mark", candidate.claim),
            ));
        } else if let Some(node) = node.filter(|node| !Node::is_disrupted(node)) {
            // Karpenter 1.5.0 to 1.6.1 skip nodes without Pods to move. No object tells the version, so a mark is tried first.
            let was_skipped =
                State::of(&claim.metadata) == State::Failed && fit::moving(scene.view.pods_on(&candidate.node)?, claim, node).is_empty();
            if was_skipped { &mut self.others } else { &mut self.to_mark }.push(turn);
        }
        Ok(())
    }
}

/// Karpenter says nothing if drains of others use up the budgets.
fn budget_used(scene: &Scene<'_>, seen: &Assessment, marks: &Marks) -> Option<Move> {
    let (disrupted, budget) = (room::disrupted(scene, marks), room::budget(scene));
    let first =
        disrupted.first().filter(|_| disrupted.len() >= budget && !seen.candidates.is_empty() && seen.flights().next().is_none())?;
    let message = format!(
        "Karpenter replaces no further node: the NodePool's budgets allow {budget} at a time, and as many are being disrupted, such as \
         NodeClaim {first}. Look at its drain, or raise spec.disruption.budgets."
    );
    Some(Move { conditions: vec![scene.notice(Reason::DisruptionBlocked, message.clone())], ..Move::new("idle", message) })
}

fn mark(scene: &Scene<'_>, from: &Marks, turns: &[Turn<'_>]) -> Move {
    let record = |from: &Marks, to: Marks| {
        Planned::on_pool(scene.pool, PoolWrite::Record(Record { from: from.clone(), to, outcomes: Vec::new(), at: scene.now }.into()))
    };
    let mut to = from.clone();
    to.claims.extend(turns.iter().map(|(candidate, claim)| (candidate.claim.clone(), entry(scene, claim, candidate.due))));
    let refused = record(&to, Marks { ignored_at: Some(scene.now.trunc_subsecs(0)), ..to.clone() });
    let mark = |(candidate, claim): &(&Candidate, &NodeClaim)| {
        let (name, hash) = (&candidate.claim, claim.metadata.annotation(keys::HASH).unwrap_or_default().to_owned());
        let started = format!("Rotation of {}, by Karpenter; reason: {}", turns::why(scene.now, candidate), candidate.due);
        let refusal = scene.notice(Reason::SurgeRefused, format!("The API server refuses the mark on NodeClaim {name}")).on(name);
        Planned::new(Effect::Claim(name.clone(), ClaimWrite::Mark { hash }))
            .gone_is_fine()
            .say(scene.notice(Reason::RotationStarted, started).on(name))
            .refused(Some(refusal), vec![refused.clone()])
    };
    let names: Vec<&str> = turns.iter().map(|(candidate, _)| candidate.claim.as_str()).collect();
    Move {
        starts: turns.first().map(|(candidate, _)| (*candidate).clone()),
        effects: std::iter::once(record(from, to)).chain(turns.iter().map(mark)).collect(),
        conditions: turns.iter().flat_map(|(_, claim)| losses::notices(scene, claim)).collect(),
        ..Move::new("start", format!("marks {} for Karpenter", names.join(", ")))
    }
}
