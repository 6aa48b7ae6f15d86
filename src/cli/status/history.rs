//! Collects each NodePool's history, and the progress of its restarts and drift replacements, for `status`.

use std::collections::BTreeMap;

use noderotation_core::{
    api::{
        karpenter::NodeClaim,
        state::Due,
        time::{Time, later},
    },
    rotation::report::{
        estimate::{Estimate, Fate, NodeEstimate},
        history::rollouts::is_left,
        problems::Kind,
    },
    stored::history::{Gap, History, Rollout, RolloutKind, Tally, Window},
};
use serde::Serialize;

use super::note::Note;
use crate::{cli::forecast::Estimates, pass::Look};

/// When Karpenter forces the drain of each held NodeClaim in flight.
pub(super) type ForcedEnds = BTreeMap<String, Time>;

/// The recorded windows and missed passes of one NodePool.
#[derive(Serialize)]
pub(crate) struct PoolHistory {
    pub pool: String,
    /// The recorded windows, the oldest first.
    pub windows: Vec<Window>,
    /// The outcomes since the last recorded window.
    pub current: Tally,
    /// The periods in which no pass ran.
    pub gaps: Vec<Gap>,
}

/// The progress of a NodePool restart or drift replacement.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Progress {
    pub pool: String,
    pub kind: RolloutKind,
    pub since: Time,
    pub nodes: usize,
    /// The number of replacements. After a second AMI, their nodes are outdated again.
    pub done: usize,
    /// The number of nodes that need no replacement now; `None` once it has ended.
    pub up_to_date: Option<usize>,
    pub under_way: usize,
    /// The number of nodes that are not in progress, and for which the forecast has no replacement time.
    pub without_day: usize,
    /// When the last node should be replaced. `None` if it has ended, a node has no replacement time or was held in the last
    /// window, or a Deployment's rollout fails.
    pub expected_end: Option<Time>,
    pub ended_at: Option<Time>,
}

/// Returns the history of each governed NodePool, and the progress of its restarts and drift replacements.
pub(super) fn collect(
    look @ Look { view, decision, .. }: &Look,
    estimates: &Estimates,
    forced_ends: &ForcedEnds,
    problems: &[Note],
) -> (Vec<PoolHistory>, Vec<Progress>) {
    let mut pasts = Vec::new();
    let mut progress = Vec::new();
    for (pool, step) in decision.steps.iter().filter(|(_, step)| step.assessment.governed) {
        let history = view.pools.get(pool).and_then(|pool| History::of(&pool.metadata));
        let Some((History { windows, current, gaps, rollouts, held, .. }, forecast)) = history.zip(estimates.get(pool)) else { continue };
        // What held a node in the last window may do so again in the next.
        let was_held = |node: &NodeEstimate| matches!(node.fate, Fate::Replaced(_)) && held.contains(&node.claim);
        let may_be_held = step.assessment.window.is_none() && forecast.nodes.iter().any(was_held);
        for rollout in &rollouts {
            let mut one = Progress::new(look, pool, rollout, forecast, forced_ends);
            if may_be_held || problems.iter().any(|note| note.reason == Kind::RolloutFailed && note.pool == *pool) {
                one.expected_end = None;
            }
            progress.push(one);
        }
        pasts.push(PoolHistory { pool: pool.clone(), windows, current, gaps });
    }
    (pasts, progress)
}

impl Progress {
    /// Counts the finished and remaining nodes of a restart or drift replacement, and estimates its end from the
    /// forecast.
    fn new(look @ Look { view, now, .. }: &Look, pool: &str, rollout: &Rollout, forecast: &Estimate, forced_ends: &ForcedEnds) -> Self {
        let goes_on = rollout.ended_at.is_none();
        let belongs = |node: &&NodeEstimate| goes_on && view.claims.get(&node.claim).is_some_and(|claim| is_left(rollout, claim));
        let left: Vec<&NodeEstimate> = forecast.nodes.iter().filter(belongs).collect();
        // The wait of a held node counts as a later start.
        let start = |node: &&NodeEstimate| match node.fate {
            Fate::Leaving if let Some(end) = forced_ends.get(&node.claim).filter(|end| *end > now) => Some(*end),
            Fate::Leaving => node.hangs_on().is_none().then_some(*now),
            Fate::Replaced(at) => Some(at),
            Fate::LastChance(at) if matches!(node.due, Some((Due::Asked, _))) => Some(later(at, node.forced_after().unwrap_or_default())),
            Fate::LastChance(_) | Fate::Drifts | Fate::Expires(_) | Fate::Waits | Fate::Stays => None,
        };
        let without_day = left.iter().filter(|node| node.fate != Fate::Leaving && start(node).is_none()).count();
        let starts: Option<Vec<Time>> = left.iter().map(start).collect();
        let last = starts.into_iter().flatten().max();
        let nodes = left.len().max(rollout.nodes as usize);
        Self {
            pool: pool.into(),
            kind: rollout.kind,
            since: rollout.since,
            nodes,
            done: nodes.saturating_sub(if goes_on { left.len() } else { rollout.left as usize }),
            up_to_date: goes_on.then(|| count_up_to_date(look, pool, rollout)),
            under_way: left.iter().filter(|node| node.fate == Fate::Leaving).count(),
            without_day,
            expected_end: last.map(|last| later(chrono::SubsecRound::trunc_subsecs(last, 0), forecast.rotation)),
            ended_at: rollout.ended_at,
        }
    }
}

/// Counts the nodes that a restart or drift doesn't have to replace. A replacement counts once its old node no longer does.
fn count_up_to_date(Look { view, decision, .. }: &Look, pool: &str, rollout: &Rollout) -> usize {
    let staying = view.claims_of(pool).filter(|claim| claim.is("Initialized") && !claim.metadata.is_deleting());
    let current = Vec::from_iter(staying.filter(|claim| !is_left(rollout, claim)));
    let is_counted = |old: &NodeClaim| is_left(rollout, old) || !old.metadata.is_deleting();
    let flights =
        decision.steps[pool].assessment.flights().filter(|flight| view.claims.get(&flight.claim).is_some_and(|old| is_counted(old)));
    let starts = Vec::from_iter(flights.filter_map(|flight| flight.begun));
    let replacements = current.iter().filter(|claim| starts.iter().any(|start| claim.metadata.creation_timestamp >= Some(*start)));
    current.len() - replacements.count().min(starts.len())
}
