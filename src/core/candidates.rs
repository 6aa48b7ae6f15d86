//! The census of a pool's claims and the choice of the next candidate.

use std::fmt;

use chrono::TimeDelta;
use serde::Serialize;

use crate::{
    api::{
        karpenter::{NodeClaim, NodePool},
        keys,
        state::{Due, retry_count},
        time::{Time, format_duration, later, to_annotation},
    },
    policy::Settings,
    schedule::{
        derive::{Derivation, Lifetime},
        window::Schedule,
    },
};

mod backlog;
mod census;
mod due;
mod findings;

pub use backlog::{Backlog, Excess, beyond_time_left};
pub use census::{Around, Census, is_opted_out};
pub use findings::Population;

/// The class of a claim. Each claim is in the first bucket that fits, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bucket {
    /// Its rotation is anchored, or it is marked.
    InFlight,
    Deleting,
    /// `expired`.
    Terminal,
    /// Karpenter is replacing its node.
    Disrupting,
    /// An operator has set do-not-disrupt on its Node. Nodes are only read if a claim of the pool is triggered.
    OptedOut,
    /// No Node, Node gone, or not Ready.
    NotReady,
    /// Too young.
    NotTriggered,
    /// A failed attempt is too recent, or this pass's sweep fails it.
    InBackoff,
    /// The API server refuses a write that its rotation needs: found by this pass, if it tried.
    Unwritable,
    /// Its node can't be drained now: found by this pass, if it looked for a candidate.
    Held,
    /// May be rotated now.
    Eligible,
}

impl fmt::Display for Bucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub claim: String,
    pub node: String,
    pub created: Time,
    /// When Karpenter expires it; `None` for never.
    pub deadline: Option<Time>,
    pub triggered_at: Time,
    pub due: Due,
}

impl Candidate {
    /// For people.
    pub fn describe(&self, now: Time) -> String {
        let age = format_duration(now - self.created);
        let deadline = self.deadline.map_or("no deadline".into(), |deadline| format!("deadline {}", to_annotation(deadline)));
        format!("NodeClaim {} on Node {}, age {age}, {deadline}", self.claim, self.node)
    }
}

pub struct Rules<'a> {
    pub settings: &'a Settings,
    pub schedule: &'a Schedule,
    pub cadence: TimeDelta,
    pub now: Time,
    pool: &'a NodePool,
    restart: Option<Time>,
}

impl<'a> Rules<'a> {
    pub fn new(pool: &'a NodePool, settings: &'a Settings, schedule: &'a Schedule, cadence: TimeDelta, now: Time) -> Self {
        Self { settings, schedule, cadence, now, pool, restart: pool.metadata.stamp(keys::RESTART_REQUESTED).time() }
    }

    /// The derivation for one claim, by its own lifetime.
    pub fn derivation(&self, claim: &NodeClaim) -> Derivation {
        let lifetime = Lifetime { expire_after: claim.spec.expire_after(), grace: claim.spec.grace() };
        Derivation::of(self.settings, self.schedule, lifetime, self.cadence)
    }

    /// The latest start that still ends before the claim's deadline: deadline - t_rot. `None` for never.
    pub fn latest_start(&self, claim: &NodeClaim) -> Option<Time> {
        Some(later(claim.deadline()?, -self.derivation(claim).t_rot))
    }

    /// The latest start whose drain begins before the claim's deadline. Karpenter doesn't expire a node that drains.
    pub fn start_before_expiry(&self, claim: &NodeClaim) -> Option<Time> {
        let grace = claim.spec.grace().unwrap_or(self.settings.drain_timeout).max(TimeDelta::zero());
        Some(later(self.latest_start(claim)?, grace))
    }

    /// When a failed claim may be tried again: after its escalated backoff, or when the next occurrence opens.
    /// `None` where nothing holds it.
    pub fn backoff_until(&self, claim: &NodeClaim) -> Option<Time> {
        let failed_at = claim.metadata.stamp(keys::FAILED_AT).time()?;
        // A stamp from a wrong clock must not hold the claim for good.
        if failed_at > later(self.now, self.cadence) {
            return None;
        }
        Some(self.end_of_backoff(failed_at, retry_count(&claim.metadata))).filter(|until| self.now < *until)
    }

    /// When a claim may be tried again, if its next failure is then.
    pub fn retry_after_failure(&self, claim: &NodeClaim, failed_at: Time) -> Time {
        self.end_of_backoff(failed_at, retry_count(&claim.metadata).saturating_add(1)).max(later(failed_at, self.settings.failure_pause))
    }

    fn end_of_backoff(&self, failed_at: Time, retries: u32) -> Time {
        let until = later(failed_at, escalated(self.settings.retry_backoff, retries));
        self.schedule.next_start(failed_at).map_or(until, |opens| opens.min(until))
    }
}

/// The order of candidates, and of pools that compete for a slot; smaller is sooner.
pub fn urgency(candidate: &Candidate) -> (bool, bool, Option<Time>, Time) {
    (candidate.due != Due::Asked, candidate.deadline.is_none(), candidate.deadline, candidate.created)
}

/// `retryBackoff * 2^(retry-count - 1)`, at most 8x.
fn escalated(backoff: TimeDelta, retries: u32) -> TimeDelta {
    let factor = 1 << retries.saturating_sub(1).min(3);
    backoff.checked_mul(factor).unwrap_or(TimeDelta::MAX)
}

/// The earlier of two moments, where `None` is never.
pub fn soonest(a: Option<Time>, b: Option<Time>) -> Option<Time> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (one, other) => one.or(other),
    }
}
