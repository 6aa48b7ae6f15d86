//! Counts the due nodes that the remaining windows can't replace in time.

use chrono::TimeDelta;

use super::{Census, Rules};
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    policy::ReplacementMethod,
    schedule::{
        derive::{Case, Derivation},
        window::Occurrence,
    },
};

/// The length assumed for the current window if the windows never close.
const PRESENT: TimeDelta = TimeDelta::hours(1);

/// The due nodes that are short of time. Nodes in flight count until they drain, so that the numbers stay the same
/// throughout a rotation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Backlog {
    /// The number of due nodes whose drains could end after their deadlines if the NodePool waited one more round.
    pub nodes: usize,
    /// The number of nodes in their last window that placeholders alone couldn't replace in the rest of it.
    pub beyond_placeholder: usize,
}

/// The rotations that wouldn't fit into the windows in time if the NodePool waited one more round.
#[derive(Debug, Clone, Copy, Default)]
pub struct Excess {
    pub nodes: usize,
    /// The latest start that is at risk. Nodes that must start by then compete for the window time.
    pub until: Option<Time>,
}

impl Backlog {
    /// Computes the backlog of a NodePool from its due NodeClaims that aren't draining yet.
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

/// Returns how many nodes couldn't start by their `latest_starts` in the worst case. These times must be sorted. One
/// round is kept spare for waiting on drains in flight, in any NodePool.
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

/// Returns how many of the nodes that must start before the next window don't fit into this one by placeholder.
fn beyond_placeholder(rules: &Rules<'_>, derivation: &Derivation, latest_starts: &[Time]) -> usize {
    let next = later_windows(rules).next().map(|window| window.start);
    let queued = latest_starts.iter().filter(|latest| next.is_none_or(|next| **latest < next)).count();
    let open = rules.schedule.open_part(rules.now).map_or(TimeDelta::zero(), |open| open.end - rules.now);
    queued.saturating_sub(starts_in(rules, derivation, ReplacementMethod::Placeholder, open))
}

/// Returns the open periods after the current window.
fn later_windows<'a>(rules: &Rules<'a>) -> impl Iterator<Item = Occurrence> + 'a {
    let schedule = rules.schedule;
    let from = match schedule.open_at(rules.now) {
        Some(_) if schedule.always_open => later(rules.now, PRESENT),
        Some(window) => window.end,
        None => rules.now,
    };
    schedule.open_from(from)
}

/// Returns the number of rotations that this method can start in `open` time, in the worst case.
fn starts_in(rules: &Rules<'_>, derivation: &Derivation, way: ReplacementMethod, open: TimeDelta) -> usize {
    usize::try_from(derivation.throughput(rules.settings, way).starts_in(open, Case::Worst)).unwrap_or_default()
}
