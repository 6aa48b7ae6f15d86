//! The due nodes for which the windows have too little time.

use chrono::TimeDelta;

use super::{Census, Rules};
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    policy::Way,
    schedule::{
        derive::{Case, Derivation},
        window::Occurrence,
    },
};

/// If the windows never close, this much time stands for the present one.
const PRESENT: TimeDelta = TimeDelta::hours(1);

/// Nodes in flight count until they drain, so that the numbers hold for a whole rotation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Backlog {
    /// The due nodes whose longest drains would end after their deadlines, if the pool waited for one more round.
    pub nodes: usize,
    /// The nodes at their last chance that the placeholder alone couldn't replace in the rest of the present window.
    pub beyond_placeholder: usize,
}

/// The starts that the windows couldn't take in time, if the pool waited for one more round.
#[derive(Debug, Clone, Copy, Default)]
pub struct Excess {
    pub nodes: usize,
    /// The nodes that must start by then compete for that time.
    pub until: Option<Time>,
}

impl Backlog {
    pub fn of(rules: &Rules<'_>, derivation: &Derivation, census: &Census, claims: &[&NodeClaim]) -> Self {
        let waiting = claims.iter().filter(|claim| census.is_waiting(claim));
        let mut latest_starts: Vec<Time> = waiting.filter_map(|claim| rules.latest_start(claim)).collect();
        if latest_starts.is_empty() {
            return Self::default();
        }
        latest_starts.sort();
        Self {
            nodes: beyond_time_left(rules, derivation, &latest_starts).nodes,
            beyond_placeholder: beyond_placeholder(rules, derivation, &latest_starts),
        }
    }
}

/// `latest_starts` are in order. The spare round is for the wait for our own drains, in any pool.
pub fn beyond_time_left(rules: &Rules<'_>, derivation: &Derivation, latest_starts: &[Time]) -> Excess {
    let starts_in = |open| starts_in(rules, derivation, rules.settings.by, open);
    let round = derivation.throughput(rules.settings, rules.settings.by).round(Case::Worst);
    let mut windows = rules.schedule.open_from(later(rules.now, round)).peekable();
    let mut earlier_starts = 0;
    let mut backlog = Excess::default();
    for (queued, latest) in (1_usize..).zip(latest_starts) {
        while let Some(over) = windows.next_if(|window| window.end <= *latest && earlier_starts < latest_starts.len()) {
            earlier_starts += starts_in(over.end - over.start);
        }
        let open = windows.peek().map_or(TimeDelta::zero(), |window| *latest - window.start);
        let excess = queued.saturating_sub(earlier_starts + starts_in(open));
        if excess > 0 {
            backlog.nodes = backlog.nodes.max(excess);
            backlog.until = Some(*latest);
        }
    }
    backlog
}

fn beyond_placeholder(rules: &Rules<'_>, derivation: &Derivation, latest_starts: &[Time]) -> usize {
    let next = later_windows(rules).next().map(|window| window.start);
    let queued = latest_starts.iter().filter(|latest| next.is_none_or(|next| **latest < next)).count();
    let open = rules.schedule.open_part(rules.now).map_or(TimeDelta::zero(), |open| open.end - rules.now);
    queued.saturating_sub(starts_in(rules, derivation, Way::Placeholder, open))
}

fn later_windows<'a>(rules: &Rules<'a>) -> impl Iterator<Item = Occurrence> + 'a {
    let schedule = rules.schedule;
    let from = match schedule.open_at(rules.now) {
        Some(_) if schedule.always_open => later(rules.now, PRESENT),
        Some(window) => window.end,
        None => rules.now,
    };
    schedule.open_from(from)
}

fn starts_in(rules: &Rules<'_>, derivation: &Derivation, way: Way, open: TimeDelta) -> usize {
    usize::try_from(derivation.throughput(rules.settings, way).starts_in(open, Case::Worst)).unwrap_or_default()
}
