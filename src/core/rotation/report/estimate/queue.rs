//! Assigns start times in the coming windows to the nodes of an estimate, in the order in which passes try them.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use super::{NodeEstimate, Obstacle};
use crate::{
    api::{
        state::Due,
        time::{Time, later},
    },
    candidates::{Candidate, urgency},
    policy::Settings,
    rotation::{blocker_table::Act, blockers::holds::Holds, context::PoolContext, deadline::last_chance, step::Assessment},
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
    /// Its ranks, each with the time from which it applies.
    ranks: Vec<(Time, Rank)>,
    /// How long its drain waits for the Pods that hold it.
    grace_wait: TimeDelta,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    AfterJobs,
    /// It is requested, or runs only the unready Pods of broken workloads.
    Wanted,
    LastChance,
    HeldAtLastChance,
    Free,
    HeldAndWanted,
    Held,
}

impl Queued {
    pub(super) fn new(
        context: &PoolContext<'_>,
        assessment: &Assessment,
        (index, node): (usize, &NodeEstimate),
        candidate: Candidate,
        from: Time,
    ) -> Self {
        let is_wanted = candidate.due == Due::Asked || assessment.broken_nodes.contains(&candidate.node);
        let rank = match node.obstacle {
            None if context.claim(&node.claim).is_some_and(|claim| claim.awaits_jobs()) => Rank::AfterJobs,
            None if is_wanted => Rank::Wanted,
            None => Rank::Free,
            Some(_) if is_wanted => Rank::HeldAndWanted,
            Some(_) => Rank::Held,
        };
        let last = rank_at_last_chance(context, node).map(|(at, rank)| (at.max(from), rank));
        let ranks = last.into_iter().chain([(from, rank)]).collect();
        Self { index, from, is_held: node.obstacle.is_some(), candidate, ranks, grace_wait: node.grace_wait() }
    }
}

/// Returns when a node's last chance begins, and its rank from then on; `None` if that changes nothing.
fn rank_at_last_chance(context: &PoolContext<'_>, node: &NodeEstimate) -> Option<(Time, Rank)> {
    let claim = context.claim(&node.claim)?;
    let rank = match node.obstacle {
        None => Rank::LastChance,
        // In a large cluster, commands don't keep the Pods. Only a node's own Pods lead to a forced drain.
        Some(Obstacle::Held(_))
            if Holds::of(context, claim, Act::Start).map_or(!node.grace_wait().is_zero(), |holds| holds.moves_up_at_last_chance()) =>
        {
            Rank::HeldAtLastChance
        }
        Some(_) => return None,
    };
    Some((last_chance(context, claim)?, rank))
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
    let turns = queue.iter().enumerate().flat_map(|(place, queued)| queued.ranks.iter().map(move |(since, rank)| (*since, *rank, place)));
    let mut coming = Vec::from_iter(turns);
    coming.sort_by_key(|(since, ..)| std::cmp::Reverse(*since));
    let mut due = BTreeSet::new();
    let mut starts = BTreeMap::new();
    for open in context.open_from(from) {
        let pace = derivation.throughput(settings, settings.by).interval(open.end - open.start);
        let mut at = open.start;
        while at < open.end {
            while let Some((_, rank, place)) = coming.pop_if(|(since, ..)| *since <= at) {
                due.insert((rank, urgency(&queue[place].candidate), place));
            }
            let Some((rank, _, place)) = due.pop_first() else {
                at = coming.last().map_or(open.end, |(since, ..)| *since);
                continue;
            };
            let Queued { index, candidate, grace_wait, .. } = &queue[place];
            let is_too_late = candidate.deadline.is_some_and(|deadline| deadline <= later(at, derivation.provisioning_estimate()));
            if is_too_late || starts.contains_key(index) {
                continue;
            }
            starts.insert(*index, at);
            let keeps_slot = candidate.due == Due::Asked && rank != Rank::HeldAtLastChance;
            let delay = if keeps_slot { (open.end - at).min(*grace_wait) } else { TimeDelta::zero() };
            at = later(at, pace + delay / i32::try_from(derivation.at_once).unwrap_or(1).max(1));
        }
    }
    starts
}
