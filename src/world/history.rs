//! The history of a simulated NodePool.

use std::fmt;

use serde::Serialize;

use crate::{api::time::Time, pods::workload::Workload, schedule::window::Occurrence};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Entry {
    pub at: Time,
    pub pool: String,
    /// The NodeClaim; empty if the event is the pool's own.
    pub claim: String,
    pub event: Event,
    /// For people; may be empty.
    pub detail: String,
}

/// A condition that passes met, such as too little headroom.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Condition {
    pub reason: &'static str,
    pub first: Time,
    /// With the numbers of then.
    pub message: String,
}

/// The most Pods at once that were wanted and not Ready.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct MostDown {
    /// Before the first window opened.
    #[serde(rename = "podsDownBefore")]
    pub before: u32,
    /// Outside of windows, once the first had opened.
    #[serde(rename = "podsDownOutside")]
    pub outside: u32,
    #[serde(rename = "podsDownInside")]
    pub inside: u32,
}

/// Pods that had to leave their node, inside windows and outside, counted when they went.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Moved {
    #[serde(rename = "podsMovedInside")]
    pub inside: usize,
    #[serde(rename = "podsMovedOutside")]
    pub outside: usize,
}

/// The beginning of a time in which a service has no Ready Pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    pub at: Time,
    /// The NodeClaim that its last Ready Pod has left.
    pub claim: String,
    pub workload: Workload,
    pub remedy: Remedy,
}

/// Gaps that began inside windows, and outside.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Gaps {
    #[serde(rename = "gapsInside")]
    pub inside: usize,
    #[serde(rename = "gapsOutside")]
    pub outside: usize,
}

impl Gaps {
    pub fn of(gaps: &[Gap], windows: &[Occurrence]) -> Self {
        let mut sum = Self::default();
        gaps.iter().for_each(|gap| sum.add(gap, windows));
        sum
    }

    pub fn all(self) -> usize {
        self.inside + self.outside
    }

    pub fn add(&mut self, gap: &Gap, windows: &[Occurrence]) {
        *if is_open(windows, gap.at) { &mut self.inside } else { &mut self.outside } += 1;
    }
}

/// The change that ends the gaps of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Remedy {
    Rollout,
    Replica,
    Spread,
}

/// Whether a moment lies in one of these occurrences, which are in order.
pub fn is_open(windows: &[Occurrence], at: Time) -> bool {
    let after = windows.partition_point(|window| window.start <= at);
    after > 0 && at < windows[after - 1].end
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// Karpenter made a NodeClaim.
    Launched,
    /// No instance was to be had, and the NodeClaim went.
    LaunchFailed,
    Ready,
    /// Karpenter deleted it at its deadline: the forceful path that rotations avoid.
    Expired,
    /// Karpenter removed it, since it was empty.
    Consolidated,
    /// Pods were deleted by force, so that they end within its terminationGracePeriod.
    Forced,
    Gone,
    /// Somebody else deleted it.
    Deleted,
    Started,
    /// Its surge was Ready, and it was deleted and drains.
    Draining,
    /// Karpenter deleted it for drift, without a mark of ours.
    Drifted,
    /// It was deleted in the window without a surge.
    Fallback,
    Completed,
    /// Its mark was taken back.
    Unmarked,
    /// An attempt was undone.
    Failed,
    /// Its rotation ended because somebody else, such as Karpenter at its deadline, deleted it.
    Overtaken,
    /// A window closed with work left over.
    WindowMissed,
}

impl Event {
    /// Whether the drain of its NodeClaim begins, unless it has begun already.
    pub fn begins_drain(self) -> bool {
        matches!(self, Self::Draining | Self::Drifted | Self::Expired | Self::Deleted)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}
