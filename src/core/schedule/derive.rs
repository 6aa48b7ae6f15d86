//! The age threshold, derived from windows and lifetimes. `docs/findings.md` explains the symbols E, tGP, P, K, A, G
//! and C.

use chrono::TimeDelta;
use serde::Serialize;

use super::{allowance::allowance, window::Schedule};
use crate::{
    api::{anchors, karpenter::NodePool, marks, time::duration},
    policy::{AgeThreshold, Settings, Way},
};

mod throughput;

pub use throughput::Case;
use throughput::{BUFFER_PASSES, floor_ratio};

/// The default of `provisioningEstimate`.
const PROVISIONING: TimeDelta = TimeDelta::minutes(5);
/// The default of `drainEstimate`.
const DRAIN: TimeDelta = TimeDelta::minutes(10);

/// The lifetime of a claim, or of a pool's template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    /// `E`; `None` for `Never`.
    pub expire_after: Option<TimeDelta>,
    /// `tGP`; `None` if unset.
    pub grace: Option<TimeDelta>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Derivation {
    /// `E`.
    #[serde(serialize_with = "duration")]
    pub expire_after: Option<TimeDelta>,
    #[serde(serialize_with = "duration")]
    pub max_age: Option<TimeDelta>,
    /// `P`: the time between passes when always open; `None` if no window ever opens.
    #[serde(serialize_with = "duration")]
    pub period: Option<TimeDelta>,
    /// `t_rot`: the deadline bound.
    #[serde(serialize_with = "duration")]
    pub t_rot: TimeDelta,
    /// `t_rot_est`: the expected service time.
    #[serde(rename = "tRotEstimate", serialize_with = "duration")]
    pub t_rot_est: TimeDelta,
    /// The drain's part of `t_rot_est`.
    #[serde(skip)]
    pub drain_estimate: TimeDelta,
    /// `tGP + buffer`, or `drainTimeout + buffer`: a drain longer than this is stuck.
    #[serde(skip)]
    pub drain_bound: TimeDelta,
    /// `K`.
    pub min_rotation_chances: i64,
    /// `leadTime`; `None` if no window ever opens.
    #[serde(serialize_with = "duration")]
    pub lead_time: Option<TimeDelta>,
    /// `A`. Without an override or `maxAge`, it is `None` for `Never`, and if no window ever opens.
    #[serde(serialize_with = "duration")]
    pub age_threshold: Option<TimeDelta>,
    /// `A` if each of the `K` windows came only after the longest wait.
    #[serde(skip)]
    pub cautious_age: Option<TimeDelta>,
    /// `G`; `None` without a deadline.
    pub chances: Option<i64>,
    /// `C`: starts that one occurrence admits; 0 if no window ever opens.
    pub capacity: i64,
    /// The starts of other nights, if those of a change of the clock are fewer.
    #[serde(skip)]
    pub usual_capacity: Option<i64>,
    /// Nodes at a time: `maxSurge`, or `atOnce` as far as the NodePool's budgets allow it.
    pub at_once: i64,
    /// Whether something else keeps `at_once` from rising, such as a PodDisruptionBudget over many nodes.
    #[serde(skip)]
    pub is_pace_limited: bool,
    /// The time of a window in which the NodePool's budgets let Karpenter begin, if that is not all of it.
    #[serde(skip)]
    pub budget_time: Option<TimeDelta>,
    #[serde(skip)]
    pub cadence: TimeDelta,
}

impl Derivation {
    /// `cadence` is the time between passes.
    pub fn of(settings: &Settings, schedule: &Schedule, lifetime: Lifetime, cadence: TimeDelta) -> Self {
        let grace = lifetime.grace.unwrap_or(settings.drain_timeout).max(TimeDelta::zero());
        let drain_bound = grace + cadence * BUFFER_PASSES;
        let t_rot = settings.ready_timeout + drain_bound;
        let provisioning = settings.provisioning_estimate.unwrap_or(PROVISIONING).min(settings.ready_timeout);
        let drain_estimate = match (settings.drain_estimate, lifetime.grace) {
            (Some(estimate), None) => estimate,
            (estimate, _) => estimate.unwrap_or(DRAIN).min(grace),
        };
        let t_rot_est = provisioning + drain_estimate;
        let known = Self { t_rot, t_rot_est, drain_estimate, drain_bound, at_once: 1, cadence, ..Self::default() };
        known.under(settings, schedule, lifetime.expire_after)
    }

    /// By the template of a pool with so many nodes.
    pub fn of_pool(settings: &Settings, schedule: &Schedule, pool: &NodePool, nodes: usize, cadence: TimeDelta) -> Self {
        let spec = &pool.spec.template.spec;
        Self::of(settings, schedule, Lifetime { expire_after: spec.expire_after(), grace: spec.grace() }, cadence)
            .in_pool(settings, schedule, pool, nodes)
    }

    /// The same with as many nodes at a time as this pool allows.
    pub fn in_pool(self, settings: &Settings, schedule: &Schedule, pool: &NodePool, nodes: usize) -> Self {
        if settings.allows_several() {
            let at_once = i64::try_from(settings.max_surge.of(nodes).clamp(1, anchors::MOST)).unwrap_or(1);
            return Self { at_once, ..self }.under(settings, schedule, self.expire_after);
        }
        if settings.by == Way::Placeholder {
            return self;
        }
        let allowance = allowance(schedule, pool, nodes);
        let allowed = allowance.as_ref().map_or(usize::MAX, |allowance| allowance.nodes);
        let at_once = i64::try_from(settings.at_once.of(nodes).min(allowed).clamp(1, marks::MOST)).unwrap_or(1);
        let budget_time = allowance.and_then(|allowance| allowance.shortened).map(|window| window.left);
        Self { at_once, budget_time, ..self }.under(settings, schedule, self.expire_after)
    }

    /// Returns the same ages with at most so many nodes at a time, whatever the slots allow.
    pub fn limited_to(self, nodes: usize, settings: &Settings, schedule: &Schedule) -> Self {
        let limited = Self { at_once: self.at_once.min(nodes.try_into().unwrap_or(i64::MAX)), is_pace_limited: true, ..self };
        let Self { capacity, usual_capacity, .. } = limited.under(settings, schedule, self.expire_after);
        Self { capacity, usual_capacity, ..limited }
    }

    /// The same rotations under other windows, or for nodes with another `expireAfter`.
    pub(super) fn under(&self, settings: &Settings, schedule: &Schedule, expire_after: Option<TimeDelta>) -> Self {
        let (t_rot, min_rotation_chances, max_age) = (self.t_rot, settings.min_rotation_chances, settings.max_age);
        let period = if schedule.always_open { Some(self.cadence) } else { schedule.period };
        let cautious_lead = period.map(|period| lead_at_longest_wait(period, min_rotation_chances, t_rot));
        let lead_time = schedule.rhythm.wait_for(min_rotation_chances).map(|wait| wait + t_rot).or(cautious_lead);
        let age_before = |lead_time: Option<TimeDelta>| {
            let by_expiry = match settings.age_threshold {
                AgeThreshold::Override(age) => Some(age),
                AgeThreshold::Auto => expire_after.zip(lead_time).map(|(lifetime, lead)| lifetime - lead),
            };
            let by_max_age = max_age.zip(lead_time).map(|(max_age, lead)| (max_age - lead).max(schedule.youngest_due(max_age)));
            by_expiry.into_iter().chain(by_max_age).min()
        };
        let chances = expire_after.map(|lifetime| match (settings.age_threshold, period) {
            (_, None) => 0,
            (AgeThreshold::Auto, Some(_)) => min_rotation_chances,
            (AgeThreshold::Override(age), Some(period)) => {
                let left = lifetime - t_rot - age;
                schedule.rhythm.starts_within(left).unwrap_or_else(|| floor_ratio(left, period))
            }
        });
        // If windows never close, each start counts as an occurrence.
        let throughput = self.throughput(settings, settings.by);
        let of_window = |window| throughput.capacity(window);
        let capacity = if schedule.always_open { throughput.busy_slots() } else { schedule.shortest.map_or(0, of_window) };
        let usual_capacity = schedule.usually_shortest.map(of_window).filter(|usual| *usual > capacity);
        Self {
            expire_after,
            max_age,
            period,
            min_rotation_chances,
            lead_time,
            age_threshold: age_before(lead_time),
            cautious_age: age_before(cautious_lead),
            chances,
            capacity,
            usual_capacity,
            ..*self
        }
    }

    /// The lead time if each of the `K` windows came only after the longest wait.
    pub(super) fn cautious_lead(&self) -> Option<TimeDelta> {
        Some(lead_at_longest_wait(self.period?, self.min_rotation_chances, self.t_rot))
    }

    /// The part of `t_rot_est` until the replacement is Ready.
    pub fn provisioning_estimate(&self) -> TimeDelta {
        self.t_rot_est - self.drain_estimate
    }

    /// Whether the node lives too short for K chances at any age (`E <= leadTime`).
    pub fn is_short_lead(&self) -> bool {
        self.expire_after.zip(self.lead_time).is_some_and(|(lifetime, lead)| lifetime <= lead)
    }
}

/// Returns the lead time for `chances` windows that each open `period` after the previous one, plus one rotation.
fn lead_at_longest_wait(period: TimeDelta, chances: i64, t_rot: TimeDelta) -> TimeDelta {
    times(period, chances.max(0)) + t_rot
}

/// No span in a cluster is too long for this: Go's durations end at 292 years, and [`crate::policy`] limits
/// `minRotationChances`.
pub(super) fn times(span: TimeDelta, count: i64) -> TimeDelta {
    TimeDelta::milliseconds(span.num_milliseconds() * count)
}

#[cfg(test)]
mod tests;
