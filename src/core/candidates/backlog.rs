//! Counts the due nodes that the remaining window time can't replace before their deadlines.

use chrono::TimeDelta;

use super::{Census, Rules};
use crate::{
    api::time::{Time, later},
    schedule::derive::{Case, Derivation},
};

/// The due nodes of a NodePool that are running out of window time. Nodes in flight count until they drain, so that the
/// numbers are stable during a rotation.
///
/// This is more cautious than the last moment: it also counts held nodes, and allows for the longest drain. The two can't be
/// merged, because the last moment depends on the holds of rollouts, which ask for this.
#[derive(Debug, Clone, Copy, Default)]
pub struct Backlog {
    /// The number of due nodes whose longest drains would end after their deadlines, if the NodePool waited for one
    /// more round of rotations.
    pub nodes: usize,
}

/// The rotations that could not start in time if the NodePool waited for one more round of rotations.
#[derive(Debug, Clone, Copy, Default)]
pub struct Excess {
    pub nodes: usize,
    /// The last start deadline that would be missed. All nodes that must start by then compete for the window time.
    pub until: Option<Time>,
}

impl Backlog {
    /// Counts the due NodeClaims that the remaining window time can't replace before their deadlines.
    pub fn of(rules: &Rules<'_>, derivation: &Derivation, Census { latest_starts, .. }: &Census) -> Self {
        if latest_starts.is_empty() {
            return Self::default();
        }
        Self { nodes: beyond_time_left(rules, derivation, latest_starts).nodes }
    }
}

/// Returns how many rotations would miss their start deadlines, `latest_starts`, which must be sorted. It assumes that
/// the NodePool first waits for one round of rotations, to allow for drains in flight in any NodePool.
pub fn beyond_time_left(rules: &Rules<'_>, derivation: &Derivation, latest_starts: &[Time]) -> Excess {
    let throughput = derivation.throughput(rules.settings);
    let starts_in = |open| usize::try_from(throughput.starts_in(open, Case::Worst)).unwrap_or_default();
    let round = throughput.round(Case::Worst);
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
