//! Defines what a simulation records about a NodePool: events, conditions, moved Pods and outages.

use std::fmt;

use noderotation_core::{api::time::Time, pods::workload::Workload, schedule::window::Occurrence};
use serde::Serialize;

/// One event in the timeline of a simulation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Entry {
    pub at: Time,
    pub pool: String,
    /// The name of the NodeClaim; empty if the event concerns the whole NodePool.
    pub claim: String,
    pub event: Event,
    /// A human-readable description; may be empty.
    pub detail: String,
}

/// A lasting condition that passes reported, such as too little headroom.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Condition {
    pub reason: &'static str,
    pub first: Time,
    /// The message of the first occurrence.
    pub message: String,
}

/// The highest number of Pods that were unavailable at the same time.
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

/// The number of Pods that had to leave their node, inside and outside of windows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Moved {
    #[serde(rename = "podsMovedInside")]
    pub inside: usize,
    #[serde(rename = "podsMovedOutside")]
    pub outside: usize,
}

/// The start of an outage: a period in which a workload has no Ready Pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkloadOutage {
    pub at: Time,
    /// The NodeClaim that its last Ready Pod has left.
    pub claim: String,
    pub workload: Workload,
    pub remedy: Remedy,
}

/// The number of outages that began inside and outside of windows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct OutageCounts {
    #[serde(rename = "gapsInside")]
    pub inside: usize,
    #[serde(rename = "gapsOutside")]
    pub outside: usize,
}

impl OutageCounts {
    /// Counts the outages that began inside and outside of `windows`.
    pub fn of(outages: &[WorkloadOutage], windows: &[Occurrence]) -> Self {
        let mut sum = Self::default();
        outages.iter().for_each(|outage| sum.add(outage, windows));
        sum
    }

    /// Returns the total number of outages.
    pub fn all(self) -> usize {
        self.inside + self.outside
    }

    /// Counts one outage, as inside or outside of `windows`.
    pub fn add(&mut self, outage: &WorkloadOutage, windows: &[Occurrence]) {
        *if is_open(windows, outage.at) { &mut self.inside } else { &mut self.outside } += 1;
    }
}

/// The change that would prevent a workload's outages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Remedy {
    /// Move it by a rollout.
    Rollout,
    /// Add a second replica.
    Replica,
    /// Spread its replicas over nodes.
    Spread,
}

/// Whether `at` lies in one of the windows, which must be sorted.
pub fn is_open(windows: &[Occurrence], at: Time) -> bool {
    let after = windows.partition_point(|window| window.start <= at);
    after > 0 && at < windows[after - 1].end
}

/// What happened to a NodeClaim or a NodePool in a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// Karpenter created a NodeClaim.
    Launched,
    /// No capacity was available, and the NodeClaim was deleted.
    LaunchFailed,
    Ready,
    /// Karpenter deleted it because it expired, which is what rotations are meant to prevent.
    Expired,
    /// Karpenter removed it because it was empty.
    Consolidated,
    /// Pods were forcibly deleted to meet its terminationGracePeriod.
    Forced,
    Gone,
    /// Something other than noderotation or Karpenter deleted the NodeClaim.
    Deleted,
    Started,
    /// The replacement node was Ready, so the NodeClaim was deleted and its drain began.
    Draining,
    /// Karpenter deleted the NodeClaim for drift.
    Drifted,
    /// It was deleted in the window without a replacement node.
    Fallback,
    Completed,
    /// A rotation was rolled back.
    Failed,
    /// The rotation ended because something else deleted the NodeClaim, such as Karpenter at expiration.
    Overtaken,
    /// A window closed with work left over.
    WindowMissed,
}

impl Event {
    /// Whether this event starts the drain of its NodeClaim, unless that has already started.
    pub fn begins_drain(self) -> bool {
        matches!(self, Self::Draining | Self::Drifted | Self::Expired | Self::Deleted)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}
