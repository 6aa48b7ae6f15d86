//! Finds the `maxSurge` that a NodePool needs. Findings advise it, and `init` begins its search with it.

use chrono::TimeDelta;

use super::{
    Code, PoolCheck,
    advice::{CHANCES, THROUGHPUT},
};
use crate::{
    api::budget::Nodes,
    policy::{AgeThreshold, Settings},
    schedule::derive::{Case, Derivation},
};

/// The values of `maxSurge` that are tried. A short list lets NodePools share a policy, and higher values gain little
/// because a pass starts only one rotation.
pub const MAX_SURGES: [u32; 9] = [1, 2, 3, 5, 8, 12, 18, 25, 40];

/// The useful range of `minRotationChances` for a NodePool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chances {
    /// The lowest value that resolves all throughput findings; `None` if no value up to `bearable` does.
    pub needed: Option<i64>,
    /// The highest value at which nodes still reach half their lifetime. Each further chance shortens it.
    pub bearable: i64,
}

impl PoolCheck<'_> {
    /// Returns the smallest of [`MAX_SURGES`] that resolves the throughput findings with a tolerable
    /// `minRotationChances`. With `replaceDrifted`, it must also roll out a new AMI in time.
    pub fn needed_surge(&self) -> Option<u32> {
        let is_quick =
            |slots| !self.settings.replace_drifted || self.holds_with(slots, self.min_chances(), |after| after.brings_image_in_time());
        MAX_SURGES.into_iter().find(|slots| is_quick(*slots) && self.chances(*slots).needed.is_some())
    }

    /// Returns the needed and the highest tolerable `minRotationChances` if `maxSurge` is `slots`.
    pub fn chances(&self, slots: u32) -> Chances {
        let life = self.derivation.expire_after.or(self.derivation.max_age);
        let keeps_half = |after: &PoolCheck<'_>| life.is_none_or(|life| after.derivation.age_threshold.is_some_and(|age| age * 2 >= life));
        let may_rise = self.settings.age_threshold == AgeThreshold::Auto && !self.schedule.always_open;
        let more = (self.min_chances() + 1..=CHANCES).take_while(|chances| may_rise && self.holds_with(slots, *chances, keeps_half));
        let bearable = more.last().unwrap_or(self.min_chances());
        let is_enough = |after: &PoolCheck<'_>| THROUGHPUT.iter().all(|code| after.check(*code).is_none());
        Chances { needed: (self.min_chances()..=bearable).find(|chances| self.holds_with(slots, *chances, is_enough)), bearable }
    }

    /// Returns the advice to raise `maxSurge` for a throughput finding, or `None` if that is unnecessary or wouldn't
    /// help.
    pub(super) fn more_surge(&self) -> Option<String> {
        // If windows never close, a chance is one more minute, which is the milder change.
        let is_burst = self.schedule.always_open && self.check(Code::ThroughputBelowArrival).is_none();
        let slots = self.needed_surge().filter(|slots| i64::from(*slots) > self.derivation.at_once && !is_burst)?;
        let chances = self.chances(slots).needed.filter(|chances| *chances > self.min_chances());
        let chances = chances.map(|chances| format!(", and set minRotationChances to {chances}")).unwrap_or_default();
        Some(format!("set surge.maxSurge to {slots}{chances}"))
    }

    /// Whether all nodes can be replaced within a week, or within two windows if those are rarer, as for a new AMI.
    fn brings_image_in_time(&self) -> bool {
        let throughput = self.derivation.throughput(self.settings);
        let in_a_week = if self.schedule.always_open {
            throughput.starts_in(TimeDelta::weeks(1), Case::Expected)
        } else {
            throughput.in_a_week(self.schedule).unwrap_or_default()
        };
        self.claims <= in_a_week.max(2 * self.derivation.capacity)
    }

    /// Whether the predicate `holds` for this NodePool if `maxSurge` is `slots` and `minRotationChances` is `chances`.
    fn holds_with(&self, slots: u32, chances: i64, holds: impl Fn(&PoolCheck<'_>) -> bool) -> bool {
        let settings = Settings { max_surge: Nodes::Count(slots), min_rotation_chances: chances, ..self.settings.clone() };
        let derivation = Derivation { at_once: slots.into(), ..*self.derivation };
        let derivation = derivation.recompute(&settings, self.schedule, self.derivation.expire_after);
        holds(&PoolCheck { settings: &settings, derivation: &derivation, ..*self })
    }
}
