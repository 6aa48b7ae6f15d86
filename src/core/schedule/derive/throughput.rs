//! The number of rotations that fit into a span of open time.

use chrono::TimeDelta;

use super::Derivation;
use crate::{
    api::marks,
    policy::{Settings, Way},
    schedule::window::Schedule,
};

/// A rotation has three transitions, and a pass sees each at most one pass late. The fourth is for round trips.
pub(super) const BUFFER_PASSES: i32 = 4;
/// Karpenter looks for nodes to replace this often.
const POLL: TimeDelta = TimeDelta::seconds(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    Expected,
    /// Every pass is late, and no moved Pod comes back before `settleTimeout`.
    Worst,
}

/// The speed of one way in a pool.
#[derive(Clone, Copy)]
pub struct Throughput<'a> {
    derivation: &'a Derivation,
    settings: &'a Settings,
    way: Way,
}

impl Derivation {
    pub fn throughput<'a>(&'a self, settings: &'a Settings, way: Way) -> Throughput<'a> {
        Throughput { derivation: self, settings, way }
    }
}

impl Throughput<'_> {
    /// The starts that this much open time admits.
    pub fn starts_in(self, open: TimeDelta, case: Case) -> i64 {
        if open <= TimeDelta::zero() {
            return 0;
        }
        let Derivation { at_once, cadence, budget_time, .. } = *self.derivation;
        let round = self.round(case);
        match (self.way, case) {
            (Way::Placeholder, Case::Expected) => {
                floor_ratio(open - TimeDelta::milliseconds(1), round) + 1 + self.further_starts(open, case)
            }
            (Way::Placeholder, Case::Worst) => floor_ratio(open, round) + 1 + self.further_starts(open, case),
            (Way::Karpenter, Case::Expected) => {
                let open = budget_time.map_or(open, |allowed| allowed.min(open));
                let launch = self.derivation.provisioning_estimate();
                // One node goes first, and the last drain begins inside the window.
                let rounds = floor_ratio(open - (launch + cadence) * 2, round);
                let is_in_series = usize::try_from(at_once).is_ok_and(|at_once| at_once <= marks::QUEUE + 1);
                let launches = if is_in_series { floor_ratio(open, launch + POLL) } else { i64::MAX };
                (1 + rounds * at_once).min(launches).max(1)
            }
            (Way::Karpenter, Case::Worst) => {
                // No mark is set in the last `provisioningEstimate` of a window.
                let rounds_after_the_first = floor_ratio(open - self.derivation.provisioning_estimate(), round).max(0);
                (1 + rounds_after_the_first * at_once).min(self.starts_in(open, Case::Expected))
            }
        }
    }

    /// The starts in the other slots of `maxSurge`. They begin when the first node is through, and a pass has one start.
    fn further_starts(self, open: TimeDelta, case: Case) -> i64 {
        let Derivation { at_once, cadence, t_rot_est, .. } = *self.derivation;
        if self.settings.by != Way::Placeholder || at_once == 1 {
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

    /// The slots that are in use if the windows never close.
    pub fn busy_slots(self) -> i64 {
        let Derivation { at_once, cadence, .. } = *self.derivation;
        match self.way {
            Way::Placeholder => at_once.min(floor_ratio(self.round(Case::Expected), cadence).max(1)),
            Way::Karpenter => at_once,
        }
    }

    /// The expected starts in a whole window. While the NodePool's budgets forbid drift, its nodes go by placeholder.
    pub fn capacity(self, window: TimeDelta) -> i64 {
        let forbidden = self.derivation.budget_time.map_or(TimeDelta::zero(), |allowed| (window - allowed).max(TimeDelta::zero()));
        self.starts_in(window, Case::Expected) + floor_ratio(forbidden, self.round(Case::Expected))
    }

    /// The expected starts in all windows of a week; `None` if they never open, or never close.
    pub fn in_a_week(self, schedule: &Schedule) -> Option<i64> {
        schedule.rhythm.week.iter().map(|window| self.capacity(*window)).reduce(i64::saturating_add)
    }

    /// The expected time from one start to the next in this much open time.
    pub fn interval(self, open: TimeDelta) -> TimeDelta {
        match self.way {
            Way::Placeholder if self.derivation.at_once == 1 => self.round(Case::Expected),
            Way::Placeholder | Way::Karpenter => {
                TimeDelta::milliseconds(open.num_milliseconds() / self.starts_in(open, Case::Expected).max(1))
            }
        }
    }

    /// The open time that each node of a queue is given, if each pass comes late.
    pub fn turn(self, schedule: &Schedule) -> TimeDelta {
        let alone = Self { way: Way::Placeholder, ..self }.round(Case::Expected) + self.late_passes();
        if self.derivation.at_once == 1 {
            return alone;
        }
        schedule.shortest.unwrap_or(alone) / i32::try_from(self.derivation.capacity.max(1)).unwrap_or(i32::MAX)
    }

    /// The time from one start to the next in the same slot.
    pub fn round(self, case: Case) -> TimeDelta {
        let Settings { cooldown_after, settle_timeout, .. } = *self.settings;
        let pause = match (self.way, case) {
            (Way::Placeholder, Case::Expected) => cooldown_after,
            (Way::Karpenter, Case::Expected) => self.late_passes(),
            (_, Case::Worst) => cooldown_after.max(settle_timeout) + self.late_passes(),
        };
        self.derivation.t_rot_est + pause
    }

    fn late_passes(self) -> TimeDelta {
        self.derivation.cadence * BUFFER_PASSES
    }
}

/// `floor(span / unit)`; a unit of 0 counts as a millisecond.
pub(super) fn floor_ratio(span: TimeDelta, unit: TimeDelta) -> i64 {
    span.num_milliseconds().div_euclid(unit.num_milliseconds().max(1))
}
