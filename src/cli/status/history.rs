//! Collects each NodePool's history, and the progress of its restarts and drift replacements, for `status`.

use serde::Serialize;

use crate::{
    api::{
        history::{Gap, History, Rollout, RolloutKind, Tally, Window},
        state::Due,
        time::{Time, later},
    },
    cli::forecast::Forecasts,
    pass::Look,
    rotation::report::{
        estimate::{Fate, Forecast, Node},
        history::rollouts::is_left,
    },
    view::View,
};

/// The recorded windows and missed passes of one NodePool.
#[derive(Serialize)]
pub struct PoolHistory {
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
pub struct Progress {
    pub pool: String,
    pub kind: RolloutKind,
    pub since: Time,
    pub nodes: usize,
    pub done: usize,
    pub under_way: usize,
    /// The number of nodes that are not in progress, and for which the forecast has no replacement time.
    pub without_day: usize,
    /// When the last node should be replaced. `None` if it has ended, or if a node has no replacement time.
    pub expected_end: Option<Time>,
    pub ended_at: Option<Time>,
}

/// Returns whether the NodePool's history has an unfinished restart or drift replacement.
pub fn has_rollout(view: &View, pool: &str) -> bool {
    let history = view.pools.get(pool).and_then(|pool| History::of(&pool.metadata));
    history.is_some_and(|history| history.rollouts.iter().any(|rollout| rollout.ended_at.is_none()))
}

/// Returns the history of each governed NodePool, and the progress of its restarts and drift replacements.
pub fn collect(Look { view, decision, now }: &Look, forecasts: &Forecasts) -> (Vec<PoolHistory>, Vec<Progress>) {
    let mut pasts = Vec::new();
    let mut progress = Vec::new();
    for (pool, _) in decision.steps.iter().filter(|(_, step)| step.assessment.governed) {
        let history = view.pools.get(pool).and_then(|pool| History::of(&pool.metadata));
        let Some((History { windows, current, gaps, rollouts, .. }, forecast)) = history.zip(forecasts.get(pool)) else { continue };
        progress.extend(rollouts.iter().map(|rollout| Progress::new(pool, rollout, view, forecast, *now)));
        pasts.push(PoolHistory { pool: pool.clone(), windows, current, gaps });
    }
    (pasts, progress)
}

impl Progress {
    /// Counts the finished and remaining nodes of a restart or drift replacement, and estimates its end from the
    /// forecast.
    fn new(pool: &str, rollout: &Rollout, view: &View, forecast: &Forecast, now: Time) -> Self {
        let goes_on = rollout.ended_at.is_none();
        let belongs = |node: &&Node| goes_on && view.claims.get(&node.claim).is_some_and(|claim| is_left(rollout, claim));
        let left: Vec<&Node> = forecast.nodes.iter().filter(belongs).collect();
        let start = |node: &&Node| match node.fate {
            Fate::Leaving => node.hangs_on().is_none().then_some(now),
            Fate::Replaced(at) => Some(at),
            Fate::LastChance(at) if matches!(node.due, Some((Due::Asked, _))) => Some(at),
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
            under_way: left.iter().filter(|node| node.fate == Fate::Leaving).count(),
            without_day,
            expected_end: last.map(|last| later(chrono::SubsecRound::trunc_subsecs(last, 0), forecast.rotation)),
            ended_at: rollout.ended_at,
        }
    }
}
