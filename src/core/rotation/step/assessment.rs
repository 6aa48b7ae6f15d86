//! Defines the report about a NodePool for `plan`, `status` and metrics. No rule reads it.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use serde::Serialize;

use super::action::Action;
use crate::{
    api::{
        state::{Due, State},
        time::Time,
    },
    candidates::{Bucket, Candidate},
    rotation::{blocker::Blocker, problem_table::Kind},
    schedule::{derive::Derivation, findings::Finding, window::Occurrence},
    stored::totals::Totals,
};

/// The state of a NodePool and its rotations, as one pass sees it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Assessment {
    pub pool: String,
    pub policy: Option<String>,
    /// The names of the policies that tie for this NodePool.
    pub conflict: Vec<String>,
    /// Whether any policy selects the NodePool. Other NodePools have no metric series.
    pub governed: bool,
    /// Whether the NodePool could not be evaluated. Its counters are still pushed, because the Pushgateway would
    /// otherwise drop them.
    pub unjudged: bool,
    /// The number of NodeClaims in each bucket, such as held or in flight.
    pub census: BTreeMap<Bucket, usize>,
    /// The NodeClaims that are eligible for replacement, the most urgent first.
    pub candidates: Vec<Candidate>,
    /// The timings derived from the policy and the NodePool's template.
    pub derivation: Option<Derivation>,
    pub findings: Vec<Finding>,
    pub gates: Vec<Blocker>,
    /// The window that is open now.
    pub window: Option<Occurrence>,
    pub next_window: Option<Time>,
    /// The end of the freeze; `None` if there is none, or if it can't be read.
    pub freeze_until: Option<Time>,
    /// Whether a node expires before the end of a freeze, or because of a blackout that begins within a week.
    pub is_pause_too_long: bool,
    /// Whether a node that may have a local volume expires in less time than a rotation can take.
    pub is_data_loss_near: bool,
    /// The number of NodeClaims whose lifetime is no longer than their lead time.
    pub short_lead: usize,
    /// The earliest expiration time of a NodeClaim that is not being deleted.
    pub next_deadline: Option<Time>,
    /// The highest retry count of the NodePool's NodeClaims.
    pub retry_count: u32,
    /// The next time at which a NodeClaim changes its bucket without any change in the cluster.
    pub next_change: Option<Time>,
    /// The status of each rotation with an anchor, the oldest first, and waits for Jobs last.
    pub in_flight: Vec<InFlight>,
    /// The status of each drain that has released its slot.
    pub slow_drains: Vec<InFlight>,
    /// Whether the NodePool has a slot and a node for another rotation. A cluster-wide limit can still withhold its start.
    pub can_start: bool,
    /// The worst state of all drains in the NodePool.
    pub drain: Drain,
    /// The number of NodeClaims that are due and not being deleted, by reason.
    pub due: BTreeMap<Due, usize>,
    /// The number of broken workloads.
    pub not_back: usize,
    /// How many of those lack at least half of their Pods.
    pub down: usize,
    /// Messages about workloads that are still within `settleTimeout`, but have had no Ready Pod since a forced drain.
    pub down_by_force: Vec<String>,
    /// The same for the workloads of the other drains.
    pub down_for_now: Vec<String>,
    /// Whether the NodePool is halted because workloads don't recover on its new nodes.
    pub are_nodes_bad: bool,
    /// From when the halted NodePool can try a canary; `None` while the Pods of the last one are still moving.
    pub retry_from: Option<Time>,
    /// The Nodes that run only unready Pods of broken workloads. They are replaced first.
    pub broken_nodes: Vec<String>,
    /// The limit that has kept the pass or command from reading all that it wanted about this NodePool.
    pub limit_reached: Option<String>,
    /// For how long such limits have postponed the NodePool; `None` if this pass doesn't postpone it.
    pub postponed_for: Option<TimeDelta>,
    /// The reasons of its lasting problems. They are only complete in the report of a pass.
    pub problems: BTreeSet<Kind>,
    pub drift: Drift,
    /// The number of drifted NodeClaims that have outlasted two windows in which no other one was replaced.
    pub drift_stalled: usize,
    /// The number of drifted NodeClaims that are not being deleted.
    pub drifted: usize,
    /// The number of due NodeClaims that passes have found held or protected.
    pub held: usize,
    pub oldest_age: Option<TimeDelta>,
    /// The counters stored on the NodePool, as they were read.
    pub totals: Totals,
}

/// A rotation in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct InFlight {
    pub claim: String,
    pub node: Option<String>,
    pub state: State,
    /// When the rotation entered `state`.
    pub since: Option<Time>,
    /// When the rotation started; `None` in the pass that starts it, and while it waits for Jobs.
    #[serde(skip)]
    pub begun: Option<Time>,
    /// Whether its node is only cordoned for its Jobs, so that it has no slot.
    #[serde(skip)]
    pub awaits_jobs: bool,
    pub waiting_for: String,
    #[serde(skip)]
    pub wait_kind: WaitKind,
    #[serde(rename = "reason")]
    pub due: Option<Due>,
    /// The action of this rotation in this pass.
    #[serde(skip)]
    pub next: Action,
    #[serde(skip)]
    pub drain: Drain,
    /// The gate that keeps the drain from beginning, such as a freeze.
    #[serde(skip)]
    pub gate: Option<Blocker>,
}

/// What screens need to know about the wait of a rotation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WaitKind {
    #[default]
    Ordinary,
    /// An Event has the same message.
    Reported,
    /// A blocker of the NodePool keeps the drain from beginning.
    Stopped,
    /// The Jobs of a cordoned node have finished, and it waits for its start.
    ForStart,
}

/// The state of `replaceDrifted`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Drift {
    #[default]
    Off,
    /// Drifted nodes are due, and are replaced in the windows.
    ByPlaceholder,
    /// Drifted nodes are not replaced, because new nodes drift too.
    Endless,
}

/// How a drain is progressing compared with its expected duration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drain {
    #[default]
    AsExpected,
    /// It has taken longer than its estimate.
    Blocked,
    /// It has exceeded its time limit.
    Stuck,
}

impl Assessment {
    /// Returns all rotations in progress: those with a slot, the slow drains, and then the waits for Jobs.
    pub fn flights(&self) -> impl Iterator<Item = &InFlight> {
        self.in_slots().chain(&self.slow_drains).chain(self.in_flight.iter().filter(|flight| flight.awaits_jobs))
    }

    /// Returns the rotations that have a slot.
    pub fn in_slots(&self) -> impl Iterator<Item = &InFlight> {
        self.in_flight.iter().filter(|flight| !flight.awaits_jobs)
    }
}
