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
    candidates::{Candidate, Rules, beyond_time_left, urgency},
    policy::Settings,
    rotation::{context::PoolContext, deadline::last_chance, step::Assessment, turn::Turn},
    schedule::derive::Derivation,
};

/// A node that gets a rotation if a window has time for it.
pub(super) struct Queued {
    /// Its index in the estimate's nodes.
    pub index: usize,
    /// The earliest time at which its rotation can start.
    pub from: Time,
    pub candidate: Candidate,
    /// Its turns, each with the time from which it applies.
    turns: Vec<(Time, Turn)>,
    /// The turn that it only gets at its last moment, with its latest start.
    at_last_moment: Option<(Time, Turn)>,
    last_chance: Option<Time>,
    /// Whether it is requested, or runs only the unready Pods of broken workloads. Such nodes come first in their turn.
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
        let [now, at_last_chance, at_last_moment] = match &node.obstacle {
            Some(Obstacle::Held(held)) => held.turns,
            Some(_) if node.despite_halt.is_none() => [Turn::Held; 3],
            Some(_) | None => [is_broken, true, true].map(|is_urgent| Turn::of_free(context, &candidate, claim, is_urgent)),
        };
        let last_chance = last_chance(context, claim);
        let latest_start = context.rules().start_before_expiry(claim).filter(|_| at_last_moment != at_last_chance);
        Self {
            index,
            from,
            turns: last_chance.map(|at| (at, at_last_chance)).into_iter().chain([(from, now)]).collect(),
            at_last_moment: latest_start.map(|latest| (latest, at_last_moment)),
            last_chance,
            is_wanted: candidate.due == Due::Asked || is_broken,
            grace_wait: node.forced_after().unwrap_or_default(),
            candidate,
        }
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
    // Free nodes don't compete for the end of the window, because they have an earlier turn or a later window.
    let last_moment = first_excess(context, queue.iter().filter_map(|queued| Some(queued.at_last_moment?.0)).collect());
    let mut coming = Vec::new();
    for (place, queued) in queue.iter().enumerate() {
        let last = last_moment.zip(queued.at_last_moment).map(|(since, (_, turn))| (since, turn));
        coming.extend(queued.turns.iter().copied().chain(last).map(|(since, turn)| (since.max(queued.from), turn, place)));
    }
    coming.sort_by_key(|(since, ..)| std::cmp::Reverse(*since));
    let mut due = BTreeSet::new();
    let mut starts = BTreeMap::new();
    for open in context.open_from(from) {
        let pace = derivation.throughput(settings).interval(open.end - open.start);
        let mut at = open.start;
        while at < open.end {
            while let Some((_, turn, place)) = coming.pop_if(|(since, ..)| *since <= at) {
                due.insert((turn, !queue[place].is_wanted, urgency(&queue[place].candidate), place));
            }
            let Some((.., place)) = due.pop_first() else {
                at = coming.last().map_or(open.end, |(since, ..)| *since);
                continue;
            };
            let Queued { index, candidate, grace_wait, last_chance, .. } = &queue[place];
            let is_too_late = candidate.deadline.is_some_and(|deadline| deadline <= later(at, derivation.provisioning_estimate()));
            if is_too_late || starts.contains_key(index) {
                continue;
            }
            starts.insert(*index, at);
            let keeps_slot = candidate.due == Due::Asked && last_chance.is_none_or(|last_chance| at < last_chance);
            let delay = if keeps_slot { (open.end - at).min(*grace_wait) } else { TimeDelta::zero() };
            at = later(at, pace + delay / i32::try_from(derivation.at_once).unwrap_or(1).max(1));
        }
    }
    starts
}

/// Returns, to the minute, the time from which rotations with these start deadlines no longer fit in the windows.
pub(super) fn first_excess(context: &PoolContext<'_>, mut latest_starts: Vec<Time>) -> Option<Time> {
    latest_starts.sort();
    let has_backlog = |at: Time| {
        let rules = Rules::new(context.pool, context.settings(), context.schedule, context.config.cadence, at);
        beyond_time_left(&rules, &context.derivation, &latest_starts).nodes > 0
    };
    let mut early = context.now;
    let mut late = if has_backlog(early) { early } else { *latest_starts.first()? };
    while late - early > TimeDelta::minutes(1) {
        let middle = later(early, (late - early) / 2);
        if has_backlog(middle) {
            late = middle;
        } else {
            early = middle;
        }
    }
    Some(late)
}
