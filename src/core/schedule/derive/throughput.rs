//! Estimates how many rotations fit into a given amount of open window time.

use chrono::TimeDelta;

use super::Derivation;
use crate::{policy::Settings, schedule::window::Schedule};

/// The passes added to a rotation as a margin: one for each of its three transitions, and one for API round trips.
pub(super) const BUFFER_PASSES: i32 = 4;

/// The assumptions of an estimate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    Expected,
    /// Every pass is late, and no moved Pod recovers before `settleTimeout`.
    Worst,
}

/// Estimates how fast the nodes of a NodePool are replaced.
#[derive(Clone, Copy)]
pub struct Throughput<'a> {
    derivation: &'a Derivation,
    settings: &'a Settings,
}

impl Derivation {
    /// Returns the estimator of how fast nodes are replaced.
    pub fn throughput<'a>(&'a self, settings: &'a Settings) -> Throughput<'a> {
        Throughput { derivation: self, settings }
    }
}

impl Throughput<'_> {
    /// Returns how many rotations can start in this much open window time.
    pub fn starts_in(self, open: TimeDelta, case: Case) -> i64 {
        if open <= TimeDelta::zero() {
            return 0;
        }
        let last_start = match case {
            Case::Expected => open - TimeDelta::milliseconds(1),
            Case::Worst => open,
        };
        floor_ratio(last_start, self.round(case)) + 1 + self.further_starts(open, case)
    }

    /// Returns how many rotations start in the slots of `maxSurge` beyond the first. They begin after the canary, and a
    /// pass starts at most one.
    fn further_starts(self, open: TimeDelta, case: Case) -> i64 {
        let Derivation { at_once, cadence, t_rot_est, .. } = *self.derivation;
        if at_once == 1 {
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
        at_once.min(floor_ratio(self.round(Case::Expected), cadence).max(1))
    }

    /// Returns how many rotations are expected to start in a week, or `None` if the windows never open or never close.
    pub fn in_a_week(self, schedule: &Schedule) -> Option<i64> {
        schedule.rhythm.week.iter().map(|window| self.starts_in(*window, Case::Expected)).reduce(i64::saturating_add)
    }

    /// Returns the expected average time between rotation starts in this much open window time.
    pub fn interval(self, open: TimeDelta) -> TimeDelta {
        if self.derivation.at_once == 1 {
            return self.round(Case::Expected);
        }
        TimeDelta::milliseconds(open.num_milliseconds() / self.starts_in(open, Case::Expected).max(1))
    }

    /// Returns how much open window time to allow for each node in a queue, if every pass is late.
    pub fn turn(self, schedule: &Schedule) -> TimeDelta {
        let alone = self.round(Case::Expected) + self.late_passes();
        if self.derivation.at_once == 1 {
            return alone;
        }
        schedule.shortest.unwrap_or(alone) / i32::try_from(self.derivation.capacity.max(1)).unwrap_or(i32::MAX)
    }

    /// Returns the time from one rotation start to the next in the same slot.
    pub fn round(self, case: Case) -> TimeDelta {
        let Settings { cooldown_after, settle_timeout, .. } = *self.settings;
        let pause = match case {
            Case::Expected => cooldown_after,
            Case::Worst => cooldown_after.max(settle_timeout) + self.late_passes(),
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
