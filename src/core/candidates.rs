//! Decides which NodeClaims of a NodePool are due for replacement, and in which order they are replaced.

use std::{collections::BTreeMap, fmt};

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
        window::{Occurrence, Schedule},
    },
    stored::canary::Canary,
};

mod backlog;
mod census;
mod due;
mod findings;

pub use backlog::{Backlog, Excess, beyond_time_left};
pub use census::{Around, Census, is_opted_out};
pub use findings::Population;

/// The state in which a census counts a NodeClaim. The first variant that applies is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bucket {
    /// It is being rotated.
    InFlight,
    Deleting,
    /// Its rotation state is `expired`.
    Terminal,
    /// Karpenter is replacing its node.
    Disrupting,
    /// A user has set `do-not-disrupt` on its Node. Nodes are only read if a NodeClaim of the NodePool is due.
    OptedOut,
    /// It has no Node, or is not Ready.
    NotReady,
    /// It is not due yet.
    NotTriggered,
    /// Its last attempt failed too recently, or this pass fails an attempt that the NodePool no longer records.
    InBackoff,
    /// The API server rejects a write that its rotation needs.
    Unwritable,
    /// Its node can't be drained now. This is only known if the pass looked for a node to start.
    Held,
    /// It can be rotated now.
    Eligible,
}

impl fmt::Display for Bucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// A NodeClaim that is or will be due for replacement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub claim: String,
    pub node: String,
    pub created: Time,
    /// When Karpenter expires it, or `None` if it never expires.
    pub deadline: Option<Time>,
    /// The time from which it is due.
    pub triggered_at: Time,
    /// Why it is due.
    pub due: Due,
}

impl Candidate {
    /// Describes the candidate for a message: its NodeClaim, Node, age and deadline.
    pub fn describe(&self, now: Time) -> String {
        let age = format_duration(now - self.created);
        let deadline = self.deadline.map_or("no deadline".into(), |deadline| format!("deadline {}", to_annotation(deadline)));
        format!("NodeClaim {} on Node {}, age {age}, {deadline}", self.claim, self.node)
    }
}

/// The inputs that decide when the NodeClaims of one NodePool are due, and when they can be retried.
pub struct Rules<'a> {
    pub settings: &'a Settings,
    pub schedule: &'a Schedule,
    pub cadence: TimeDelta,
    pub now: Time,
    pool: &'a NodePool,
    /// When a user requested the replacement of all nodes.
    restart: Option<Time>,
    /// The NodeClaims on which the workloads of a halt fail, each with the time of that halt.
    failing: Option<&'a BTreeMap<String, Time>>,
}

impl<'a> Rules<'a> {
    pub fn new(pool: &'a NodePool, settings: &'a Settings, schedule: &'a Schedule, cadence: TimeDelta, now: Time) -> Self {
        Self { settings, schedule, cadence, now, pool, restart: pool.metadata.stamp(keys::RESTART_REQUESTED).time(), failing: None }
    }

    /// Also makes the NodeClaims due on which the workloads of a halt fail.
    pub(crate) fn with_repairs(self, canary: &'a Canary) -> Self {
        Self { failing: Some(&canary.failing), ..self }
    }

    /// Derives the age threshold, lead time and rotation length from this NodeClaim's own `expireAfter` and
    /// `terminationGracePeriod`.
    pub fn derivation(&self, claim: &NodeClaim) -> Derivation {
        let lifetime = Lifetime { expire_after: claim.spec.expire_after(), grace: claim.spec.grace() };
        Derivation::of(self.settings, self.schedule, lifetime, self.cadence)
    }

    /// Returns the latest time at which a rotation can start and still finish before the NodeClaim expires, or `None`
    /// if it never expires.
    pub fn latest_start(&self, claim: &NodeClaim) -> Option<Time> {
        Some(later(claim.deadline()?, -self.derivation(claim).t_rot))
    }

    /// Returns the latest time at which a rotation can start so that its drain begins before the NodeClaim expires.
    /// Karpenter doesn't expire a deleted NodeClaim (its `pkg/controllers/nodeclaim/expiration/controller.go`).
    pub fn start_before_expiry(&self, claim: &NodeClaim) -> Option<Time> {
        let grace = claim.spec.grace().unwrap_or(self.settings.drain_timeout).max(TimeDelta::zero());
        Some(later(self.latest_start(claim)?, grace))
    }

    /// Returns when a failed NodeClaim can be retried: after its backoff, or when the next window opens if that is
    /// sooner. Returns `None` if it is not in backoff, or a user has requested it since.
    pub fn backoff_until(&self, claim: &NodeClaim) -> Option<Time> {
        let failed_at = claim.metadata.stamp(keys::FAILED_AT).time()?;
        // A timestamp from a wrong clock must not block the NodeClaim forever.
        if failed_at > later(self.now, self.cadence) || self.is_requested_after(claim, failed_at) {
            return None;
        }
        Some(self.end_of_backoff(claim, failed_at, retry_count(&claim.metadata))).filter(|until| self.now < *until)
    }

    /// Returns when the NodeClaim could be retried if its next attempt failed at `failed_at`.
    pub fn retry_after_failure(&self, claim: &NodeClaim, failed_at: Time) -> Time {
        let retries = retry_count(&claim.metadata).saturating_add(1);
        self.end_of_backoff(claim, failed_at, retries).max(later(failed_at, self.settings.failure_pause))
    }

    /// Returns when the backoff after a failure ends. It ends early when the next window opens. In the node's last window it
    /// isn't doubled, and leaves time for one more attempt, because no later retry is in time.
    fn end_of_backoff(&self, claim: &NodeClaim, failed_at: Time, retries: u32) -> Time {
        let Settings { retry_backoff, ready_timeout, failure_pause, .. } = *self.settings;
        let until = match self.last_window_at(claim, failed_at) {
            Some(window) => {
                let left_for_backoff = later(window.end, -ready_timeout) - failed_at;
                // A canceled attempt causes no pause, and must not be repeated in every pass.
                later(failed_at, retry_backoff.min(left_for_backoff.max(failure_pause)))
            }
            None => later(failed_at, escalated(retry_backoff, retries)),
        };
        self.schedule.next_start(failed_at).map_or(until, |opens| opens.min(until))
    }

    /// Whether the NodeClaim would still back off if this weren't its last window, and that has time for more than two attempts.
    pub(crate) fn is_early_retry(&self, claim: &NodeClaim) -> bool {
        let Some(failed_at) = claim.metadata.stamp(keys::FAILED_AT).time() else { return false };
        let has_time = self.last_window_at(claim, failed_at).is_some_and(|window| window.end - self.now > self.settings.ready_timeout * 2);
        has_time && self.now < later(failed_at, escalated(self.settings.retry_backoff, retry_count(&claim.metadata)))
    }

    /// Returns the window that is open at this time, if no later one is in time for the NodeClaim's deadline.
    fn last_window_at(&self, claim: &NodeClaim, at: Time) -> Option<Occurrence> {
        let latest = self.latest_start(claim)?;
        let next = if self.schedule.always_open { Some(at) } else { self.schedule.next_start(at) };
        self.schedule.open_part(at).filter(|_| next.is_none_or(|next| latest < next))
    }
}

/// Returns the sort key of candidates, and of NodePools that compete for a slot: requested nodes come first, then the
/// earliest deadline, then the oldest node.
pub fn urgency(candidate: &Candidate) -> (bool, bool, Option<Time>, Time) {
    (candidate.due != Due::Asked, candidate.deadline.is_none(), candidate.deadline, candidate.created)
}

/// Returns the exponential backoff: `backoff` doubled for each failure after the first, up to eight times as long.
fn escalated(backoff: TimeDelta, retries: u32) -> TimeDelta {
    let factor = 1 << retries.saturating_sub(1).min(3);
    backoff.checked_mul(factor).unwrap_or(TimeDelta::MAX)
}

/// Returns the earlier of two times, where `None` means never.
pub fn soonest(a: Option<Time>, b: Option<Time>) -> Option<Time> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (one, other) => one.or(other),
    }
}
