//! The report about a pool, for `plan`, `status` and metrics. No rule reads it.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use serde::Serialize;

use super::action::Action;
use crate::{
    api::{
        state::{Due, State},
        time::Time,
        totals::Totals,
    },
    candidates::{Bucket, Candidate},
    policy::Way,
    rotation::blockers::blocker::Blocker,
    schedule::{derive::Derivation, findings::Finding, window::Occurrence},
};

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Assessment {
    pub pool: String,
    pub policy: Option<String>,
    pub conflict: Vec<String>,
    /// Whether any policy matches: ungoverned pools have no series.
    pub governed: bool,
    /// Whether it can't be judged. Its counters are pushed all the same, because the Pushgateway would forget them.
    pub unjudged: bool,
    pub census: BTreeMap<Bucket, usize>,
    /// Eligible ones, in order.
    pub candidates: Vec<Candidate>,
    /// By the template of the pool.
    pub derivation: Option<Derivation>,
    pub findings: Vec<Finding>,
    pub gates: Vec<Blocker>,
    /// The occurrence that is open now.
    pub window: Option<Occurrence>,
    pub next_window: Option<Time>,
    /// `None` if the freeze can't be read, too.
    pub freeze_until: Option<Time>,
    /// NodeClaims whose lifetime is no longer than their lead time.
    pub short_lead: usize,
    /// The earliest deadline of a NodeClaim that is not being deleted.
    pub next_deadline: Option<Time>,
    pub retry_count: u32,
    /// The next moment at which a NodeClaim changes its bucket by time alone.
    pub next_change: Option<Time>,
    /// The rotations by placeholder, the oldest first.
    pub in_flight: Vec<InFlight>,
    /// The rotations by Karpenter.
    pub marked: Vec<InFlight>,
    /// The worst of them all.
    pub drain: Drain,
    /// NodeClaims that are due and not being deleted, by their reason.
    pub due: BTreeMap<Due, usize>,
    pub is_mark_ignored: bool,
    /// Workloads that aren't back after `settleTimeout`.
    pub not_back: usize,
    /// The messages about workloads that still have time, but no Ready Pod since a drain was ended by force.
    pub down_by_force: Vec<String>,
    pub are_nodes_bad: bool,
    pub drift: Drift,
    /// Drifted NodeClaims that have stayed through two windows, while no other has gone.
    pub drift_stalled: usize,
    /// Drifted NodeClaims that are not being deleted.
    pub drifted: usize,
    /// Due NodeClaims that are held or protected, as far as passes have seen them.
    pub held: usize,
    pub oldest_age: Option<TimeDelta>,
    /// The durable totals as they were read.
    pub totals: Totals,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct InFlight {
    pub claim: String,
    pub node: Option<String>,
    pub state: State,
    /// Since when it is in that state.
    pub since: Option<Time>,
    /// When the rotation began; none in the pass that begins it.
    #[serde(skip)]
    pub begun: Option<Time>,
    pub waiting_for: String,
    pub by: Way,
    #[serde(rename = "reason")]
    pub due: Option<Due>,
    /// Its own action in this pass.
    #[serde(skip)]
    pub next: Action,
    #[serde(skip)]
    pub drain: Drain,
}

/// The state of `driftInWindows` or `replaceDrifted`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Drift {
    #[default]
    Off,
    Open,
    Closed,
    /// Drifted nodes are due, and go by placeholder.
    ByPlaceholder,
    /// Drifted nodes stay, because new nodes drift, too.
    Endless,
    /// The budgets can't be written.
    NotHeld,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drain {
    #[default]
    AsExpected,
    /// Longer than estimated.
    Blocked,
    /// Past its bound.
    Stuck,
}

impl Assessment {
    pub fn flights(&self) -> impl Iterator<Item = &InFlight> {
        self.in_flight.iter().chain(&self.marked)
    }
}
