//! Derives the age threshold and the throughput of a NodePool from its windows and node lifetime. `docs/findings.md`
//! explains the formulas.

use chrono::TimeDelta;
use serde::Serialize;

use super::window::Schedule;
use crate::{
    api::{karpenter::NodePool, time::duration},
    policy::{AgeThreshold, Settings},
    stored::anchors,
};

mod throughput;

pub use throughput::Case;
use throughput::{BUFFER_PASSES, floor_ratio};

/// The default of `provisioningEstimate`.
const PROVISIONING: TimeDelta = TimeDelta::minutes(5);
/// The default of `drainEstimate`.
const DRAIN: TimeDelta = TimeDelta::minutes(10);

/// The lifetime settings of a NodeClaim, or of a NodePool's template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    /// `expireAfter`; `None` for `Never`.
    pub expire_after: Option<TimeDelta>,
    /// `terminationGracePeriod`; `None` if unset.
    pub grace: Option<TimeDelta>,
}

/// The values that follow from a policy, its windows and a node's lifetime: the age threshold, timings and capacity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Derivation {
    /// `expireAfter` (`E`); `None` for `Never`.
    #[serde(serialize_with = "duration")]
    pub expire_after: Option<TimeDelta>,
    #[serde(serialize_with = "duration")]
    pub max_age: Option<TimeDelta>,
    /// The longest time between window starts (`P`), or between passes if always open; `None` if no window ever opens.
    #[serde(serialize_with = "duration")]
    pub period: Option<TimeDelta>,
    /// The longest that a rotation can take: `readyTimeout` plus `drain_bound`.
    #[serde(serialize_with = "duration")]
    pub t_rot: TimeDelta,
    /// The expected duration of a rotation: provisioning plus drain.
    #[serde(rename = "tRotEstimate", serialize_with = "duration")]
    pub t_rot_est: TimeDelta,
    /// The expected duration of a drain.
    #[serde(skip)]
    pub drain_estimate: TimeDelta,
    /// `terminationGracePeriod` or else `drainTimeout`, plus a few passes. A longer drain is stuck.
    #[serde(skip)]
    pub drain_bound: TimeDelta,
    /// `minRotationChances` (`K`).
    pub min_rotation_chances: i64,
    /// How long before its expiration a node must be due to get its windows and finish; `None` if no window ever opens.
    #[serde(serialize_with = "duration")]
    pub lead_time: Option<TimeDelta>,
    /// The age at which a node is due (`A`). Without an override or `maxAge`, it is `None` for `Never`, and if no
    /// window ever opens.
    #[serde(serialize_with = "duration")]
    pub age_threshold: Option<TimeDelta>,
    /// The age threshold if every window came only after the longest wait.
    #[serde(skip)]
    pub cautious_age: Option<TimeDelta>,
    /// The windows that are guaranteed between becoming due and expiring (`G`); `None` if nodes never expire.
    pub chances: Option<i64>,
    /// How many rotations can start in the shortest window (`C`); 0 if no window ever opens.
    pub capacity: i64,
    /// The capacity of a normal window, if a clock change makes `capacity` lower.
    #[serde(skip)]
    pub usual_capacity: Option<i64>,
    /// The number of nodes replaced at a time, according to `maxSurge`.
    pub at_once: i64,
    /// Whether something else keeps `at_once` from rising, such as a PodDisruptionBudget over many nodes.
    #[serde(skip)]
    pub is_pace_limited: bool,
    /// The time between passes.
    #[serde(skip)]
    pub cadence: TimeDelta,
}

impl Derivation {
    /// Derives the age threshold, timings and capacity for nodes with this lifetime, replaced one at a time. `cadence`
    /// is the time between passes.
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
        known.recompute(settings, schedule, lifetime.expire_after)
    }

    /// Derives the age threshold, timings and capacity from the template of a NodePool that has `nodes` nodes.
    pub fn of_pool(settings: &Settings, schedule: &Schedule, pool: &NodePool, nodes: usize, cadence: TimeDelta) -> Self {
        let spec = &pool.spec.template.spec;
        Self::of(settings, schedule, Lifetime { expire_after: spec.expire_after(), grace: spec.grace() }, cadence)
            .in_pool(settings, schedule, nodes)
    }

    /// Recomputes the values for as many nodes at a time as the policy allows in a NodePool that has `nodes` nodes.
    pub fn in_pool(self, settings: &Settings, schedule: &Schedule, nodes: usize) -> Self {
        if !settings.allows_several() {
            return self;
        }
        let at_once = i64::try_from(settings.max_surge.count_in(nodes).clamp(1, anchors::MOST)).unwrap_or(1);
        Self { at_once, ..self }.recompute(settings, schedule, self.expire_after)
    }

    /// Returns a copy whose capacity is limited to `nodes` at a time. The age thresholds stay unchanged.
    pub fn limited_to(self, nodes: usize, settings: &Settings, schedule: &Schedule) -> Self {
        let limited = Self { at_once: self.at_once.min(nodes.try_into().unwrap_or(i64::MAX)), is_pace_limited: true, ..self };
        let Self { capacity, usual_capacity, .. } = limited.recompute(settings, schedule, self.expire_after);
        Self { capacity, usual_capacity, ..limited }
    }

    /// Recomputes the age threshold and capacity for other settings, windows or `expireAfter`. Rotation timings are
    /// kept.
    pub(super) fn recompute(&self, settings: &Settings, schedule: &Schedule, expire_after: Option<TimeDelta>) -> Self {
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
        let throughput = self.throughput(settings);
        let of_window = |window| throughput.starts_in(window, Case::Expected);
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

    /// Returns the lead time if every window came only after the longest wait, or `None` if no window ever opens.
    pub(super) fn cautious_lead(&self) -> Option<TimeDelta> {
        Some(lead_at_longest_wait(self.period?, self.min_rotation_chances, self.t_rot))
    }

    /// Returns the expected time until a replacement node is Ready.
    pub fn provisioning_estimate(&self) -> TimeDelta {
        self.t_rot_est - self.drain_estimate
    }

    /// Whether `expireAfter` is no longer than the lead time, so that even a new node lacks `minRotationChances`
    /// windows.
    pub fn is_short_lead(&self) -> bool {
        self.expire_after.zip(self.lead_time).is_some_and(|(lifetime, lead)| lifetime <= lead)
    }
}

/// Returns the lead time for `chances` windows that each open `period` after the previous one, plus one rotation.
fn lead_at_longest_wait(period: TimeDelta, chances: i64, t_rot: TimeDelta) -> TimeDelta {
    times(period, chances.max(0)) + t_rot
}

/// Multiplies a duration by `count`. Go's durations end at 292 years and [`crate::policy`] limits `minRotationChances`,
/// so it doesn't overflow.
pub(super) fn times(span: TimeDelta, count: i64) -> TimeDelta {
    TimeDelta::milliseconds(span.num_milliseconds() * count)
}

#[cfg(test)]
mod tests;
