//! Estimates how many rotations fit into a given amount of open window time.

use chrono::TimeDelta;

use super::Derivation;
use crate::{
    api::karpenter::QUEUE,
    policy::{ReplacementMethod, Settings},
    schedule::window::Schedule,
};

/// The passes added to a rotation as a margin: one for each of its three transitions, and one for API round trips.
pub(super) const BUFFER_PASSES: i32 = 4;
/// How often Karpenter looks for nodes to replace: `pollingPeriod` in its `pkg/controllers/disruption/controller.go`.
const POLL: TimeDelta = TimeDelta::seconds(10);

/// The assumptions of an estimate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    Expected,
    /// Every pass is late, and no moved Pod recovers before `settleTimeout`.
    Worst,
}

/// Estimates how fast one replacement method replaces the nodes of a NodePool.
#[derive(Clone, Copy)]
pub struct Throughput<'a> {
    derivation: &'a Derivation,
    settings: &'a Settings,
    method: ReplacementMethod,
}

impl Derivation {
    /// Returns the estimator of how fast nodes are replaced with this method.
    pub fn throughput<'a>(&'a self, settings: &'a Settings, method: ReplacementMethod) -> Throughput<'a> {
        Throughput { derivation: self, settings, method }
    }
}

impl Throughput<'_> {
    /// Returns how many rotations can start in this much open window time.
    pub fn starts_in(self, open: TimeDelta, case: Case) -> i64 {
        if open <= TimeDelta::zero() {
            return 0;
        }
        let Derivation { at_once, cadence, budget_time, .. } = *self.derivation;
        let round = self.round(case);
        match (self.method, case) {
            (ReplacementMethod::Placeholder, Case::Expected) => {
                floor_ratio(open - TimeDelta::milliseconds(1), round) + 1 + self.further_starts(open, case)
            }
            (ReplacementMethod::Placeholder, Case::Worst) => floor_ratio(open, round) + 1 + self.further_starts(open, case),
            (ReplacementMethod::Karpenter, Case::Expected) => {
                let open = budget_time.map_or(open, |allowed| allowed.min(open));
                let launch = self.derivation.provisioning_estimate();
                // One node goes first, and the last drain begins inside the window.
                let rounds = floor_ratio(open - (launch + cadence) * 2, round);
                let is_in_series = usize::try_from(at_once).is_ok_and(|at_once| at_once <= QUEUE + 1);
                let launches = if is_in_series { floor_ratio(open, launch + POLL) } else { i64::MAX };
                (1 + rounds * at_once).min(launches).max(1)
            }
            (ReplacementMethod::Karpenter, Case::Worst) => {
                // No mark is set in the last `provisioningEstimate` of a window.
                let rounds_after_the_first = floor_ratio(open - self.derivation.provisioning_estimate(), round).max(0);
                (1 + rounds_after_the_first * at_once).min(self.starts_in(open, Case::Expected))
            }
        }
    }

    /// Returns how many rotations start in the slots of `maxSurge` beyond the first. They begin after the canary, and a
    /// pass starts at most one.
    fn further_starts(self, open: TimeDelta, case: Case) -> i64 {
        let Derivation { at_once, cadence, t_rot_est, .. } = *self.derivation;
        if self.settings.by != ReplacementMethod::Placeholder || at_once == 1 {
            return 0;
        }
        let (first, round) = match case {
            Case::Expected => (t_rot_est + self.late_passes(), self.round(case) + self.late_passes()),
            Case::Worst => (self.round(case), self.round(case)),
        };
        let of_slot =
            |slot: i64| (floor_ratio(open - first - TimeDelta::milliseconds(cadence.num_milliseconds() * slot), round) + 1).max(0);
        let free_passes = floor_ratio(open - first, cadence) - floor_ratio(open, self.round(case));
        (1..at_once).map(of_slot).sum::<i64>().min(free_passes).max(0)
    }

    /// Returns how many rotations are in flight at a time if the windows never close.
    pub fn busy_slots(self) -> i64 {
        let Derivation { at_once, cadence, .. } = *self.derivation;
        match self.method {
            ReplacementMethod::Placeholder => at_once.min(floor_ratio(self.round(Case::Expected), cadence).max(1)),
            ReplacementMethod::Karpenter => at_once,
        }
    }

    /// Returns how many rotations are expected to start in a window of this length. While the NodePool's disruption
    /// budgets forbid drift, its nodes are replaced by placeholder.
    pub fn capacity(self, window: TimeDelta) -> i64 {
        let forbidden = self.derivation.budget_time.map_or(TimeDelta::zero(), |allowed| (window - allowed).max(TimeDelta::zero()));
        self.starts_in(window, Case::Expected) + floor_ratio(forbidden, self.round(Case::Expected))
    }

    /// Returns how many rotations are expected to start in a week, or `None` if the windows never open or never close.
    pub fn in_a_week(self, schedule: &Schedule) -> Option<i64> {
        schedule.rhythm.week.iter().map(|window| self.capacity(*window)).reduce(i64::saturating_add)
    }

    /// Returns the expected average time between rotation starts in this much open window time.
    pub fn interval(self, open: TimeDelta) -> TimeDelta {
        match self.method {
            ReplacementMethod::Placeholder if self.derivation.at_once == 1 => self.round(Case::Expected),
            ReplacementMethod::Placeholder | ReplacementMethod::Karpenter => {
                TimeDelta::milliseconds(open.num_milliseconds() / self.starts_in(open, Case::Expected).max(1))
            }
        }
    }

    /// Returns how much open window time to allow for each node in a queue, if every pass is late.
    pub fn turn(self, schedule: &Schedule) -> TimeDelta {
        let alone = Self { method: ReplacementMethod::Placeholder, ..self }.round(Case::Expected) + self.late_passes();
        if self.derivation.at_once == 1 {
            return alone;
        }
        schedule.shortest.unwrap_or(alone) / i32::try_from(self.derivation.capacity.max(1)).unwrap_or(i32::MAX)
    }

    /// Returns the time from one rotation start to the next in the same slot.
    pub fn round(self, case: Case) -> TimeDelta {
        let Settings { cooldown_after, settle_timeout, .. } = *self.settings;
        let pause = match (self.method, case) {
            (ReplacementMethod::Placeholder, Case::Expected) => cooldown_after,
            (ReplacementMethod::Karpenter, Case::Expected) => self.late_passes(),
            (_, Case::Worst) => cooldown_after.max(settle_timeout) + self.late_passes(),
        };
        self.derivation.t_rot_est + pause
    }

    /// Returns the time that a rotation can lose by waiting for the next pass at each step.
    fn late_passes(self) -> TimeDelta {
        self.derivation.cadence * BUFFER_PASSES
    }
}

/// Returns `floor(span / unit)`. A unit of 0 counts as a millisecond.
pub(super) fn floor_ratio(span: TimeDelta, unit: TimeDelta) -> i64 {
    span.num_milliseconds().div_euclid(unit.num_milliseconds().max(1))
}
