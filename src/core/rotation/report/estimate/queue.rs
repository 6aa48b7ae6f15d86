//! Assigns start times in the coming windows to the nodes of an estimate, in the order in which passes try them.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use super::{NodeEstimate, Obstacle};
use crate::{
    api::{
        karpenter::NodeClaim,
        state::Due,
        time::{Time, later},
    },
    candidates::{Candidate, urgency},
    policy::Settings,
    rotation::{
        context::PoolContext,
        deadline::last_chance,
        step::Assessment,
        turn::{Moment, Turn},
    },
    schedule::derive::Derivation,
};

/// A node that gets a rotation if a window has time for it.
pub(super) struct Queued {
    /// Its index in the forecast's nodes.
    pub index: usize,
    /// The earliest time at which its rotation can start.
    pub from: Time,
    pub is_held: bool,
    pub candidate: Candidate,
    /// Its turns, each with the time from which it applies.
    turns: Vec<(Time, Turn)>,
    /// Whether it is requested, or runs only the unready Pods of broken workloads.
    is_wanted: bool,
    /// How long its drain waits for the Pods that hold it.
    grace_wait: TimeDelta,
}

impl Queued {
    pub(super) fn new(
        context: &PoolContext<'_>,
        assessment: &Assessment,
        (index, node): (usize, &NodeEstimate),
        claim: &NodeClaim,
        candidate: Candidate,
        from: Time,
    ) -> Self {
        let is_broken = assessment.broken_nodes.contains(&candidate.node);
        let turns = match &node.obstacle {
            None => [Moment::Now, Moment::LastChance].map(|at| Turn::of_free(context, &candidate, claim, is_broken, at)),
            Some(Obstacle::Held(held)) => held.turns,
            Some(_) => [Turn::Held; 2],
        };
        // The estimate doesn't tell these turns apart.
        let [now, last] = turns.map(|turn| if turn == Turn::EarlyRetry { Turn::Urgent } else { turn.min(Turn::Held) });
        let turns = last_chance(context, claim).map(|at| (at.max(from), last)).into_iter().chain([(from, now)]).collect();
        let is_wanted = candidate.due == Due::Asked || is_broken;
        Self { index, from, is_held: node.obstacle.is_some(), candidate, turns, is_wanted, grace_wait: node.grace_wait() }
    }
}

/// Gives each start to the most urgent node that is due by then, and returns the start times by node index. The blocked
/// drain of a requested node keeps its slot before its last chance.
pub(super) fn assign_starts(
    context: &PoolContext<'_>,
    settings: &Settings,
    derivation: &Derivation,
    from: Time,
    queue: &[Queued],
) -> BTreeMap<usize, Time> {
    let turns = queue.iter().enumerate().flat_map(|(place, queued)| queued.turns.iter().map(move |(since, turn)| (*since, *turn, place)));
    let mut coming = Vec::from_iter(turns);
    coming.sort_by_key(|(since, ..)| std::cmp::Reverse(*since));
    let mut due = BTreeSet::new();
    let mut starts = BTreeMap::new();
    for open in context.open_from(from) {
        let pace = derivation.throughput(settings, settings.by).interval(open.end - open.start);
        let mut at = open.start;
        while at < open.end {
            while let Some((_, turn, place)) = coming.pop_if(|(since, ..)| *since <= at) {
                let is_first = queue[place].is_wanted && turn != Turn::HeldAtLastChance;
                due.insert((turn, !is_first, urgency(&queue[place].candidate), place));
            }
            let Some((turn, .., place)) = due.pop_first() else {
                at = coming.last().map_or(open.end, |(since, ..)| *since);
                continue;
            };
            let Queued { index, candidate, grace_wait, .. } = &queue[place];
            let is_too_late = candidate.deadline.is_some_and(|deadline| deadline <= later(at, derivation.provisioning_estimate()));
            if is_too_late || starts.contains_key(index) {
                continue;
            }
            starts.insert(*index, at);
            let keeps_slot = candidate.due == Due::Asked && turn != Turn::HeldAtLastChance;
            let delay = if keeps_slot { (open.end - at).min(*grace_wait) } else { TimeDelta::zero() };
            at = later(at, pace + delay / i32::try_from(derivation.at_once).unwrap_or(1).max(1));
        }
    }
    starts
}
