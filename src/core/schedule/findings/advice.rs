//! Finds advice for a policy that doesn't fit its NodePool. Each change is tried on the same policy and NodePool before
//! it is advised.

use chrono::{TimeDelta, WeekdaySet};

use super::{Code, FINDINGS, Level, PoolCheck};
use crate::{
    api::time::show,
    policy::{AgeThreshold, Window, drift::template_warning},
    schedule::window::Schedule,
};

/// The findings, worst first, which all mean that windows, lifetime and node count don't fit together. Only the first
/// one that applies is reported, with advice that resolves all of them.
pub(super) const WINDOW_FIT: [Code; 8] = [
    Code::ANonPositive,
    Code::OverrideGBelowOne,
    Code::OverrideGBelowK,
    Code::ThroughputBelowArrival,
    Code::ThroughputBurstShortfall,
    Code::KBelowTwo,
    Code::HardCapExceeded,
    Code::AVeryAggressive,
];

/// The findings which mean that nodes are replaced too slowly.
pub(super) const THROUGHPUT: [Code; 2] = [Code::ThroughputBelowArrival, Code::ThroughputBurstShortfall];

/// The caveat for the advice to replace more nodes at a time. Passes and `check` don't look for limits on the pace.
pub(super) const UNLESS_LIMITED: &str = "(unless `noderotation plan` reports a PDB or another limit on the pace)";

/// The longest windows that are advised, in hours.
const LONGEST: i64 = 12;
/// The longest `expireAfter` that is advised, in days.
const DAYS: i64 = 60;
/// The highest `minRotationChances` that is advised.
pub(super) const CHANCES: i64 = 10;
/// The default of `cooldownAfter`.
const COOLDOWN: TimeDelta = TimeDelta::minutes(10);

/// A change to the policy or NodePool that can be advised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PolicyChange {
    /// Sets the length of every window, in hours.
    Hours(i64),
    Cooldown(TimeDelta),
    /// Sets `ageThreshold: auto`.
    Auto,
    /// Sets `minRotationChances`.
    Chances(i64),
    /// Sets `expireAfter`.
    Life(TimeDelta),
    /// The number of NodePools to split this one into.
    Pools(i64),
}

/// Returns the advice to also open the window on this day, or every night if `days` has several.
fn open_also(days: WeekdaySet) -> String {
    days.single_day().map_or("open a window every night".into(), |day| format!("open the window on {day} too"))
}

impl std::fmt::Display for PolicyChange {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Hours(hours) => write!(formatter, "make each window {hours}h long"),
            Self::Cooldown(pause) => write!(formatter, "set cooldownAfter to {}", show(*pause)),
            Self::Auto => formatter.write_str("set ageThreshold to auto"),
            Self::Chances(chances) => write!(formatter, "set minRotationChances to {chances}"),
            Self::Life(life) => write!(formatter, "set expireAfter to {}", show(*life)),
            Self::Pools(pools) => write!(formatter, "split the NodePool into {pools}"),
        }
    }
}

impl PoolCheck<'_> {
    /// Returns advice on the smallest change that resolves all findings of [`WINDOW_FIT`], or at least those up to
    /// `worst`, without causing another finding.
    pub(super) fn advice(&self, worst: Code) -> String {
        let up_to_worst = WINDOW_FIT.iter().take_while(|code| **code != worst).count() + 1;
        // Splitting a NodePool is the last resort.
        let rounds = [(WINDOW_FIT.len(), false), (up_to_worst, false), (WINDOW_FIT.len(), true), (up_to_worst, true)];
        let (old, more_days) = (self.current_codes(), self.schedule.with_more_days());
        let works = rounds.into_iter().find_map(|(count, may_divide)| {
            let changes =
                self.change_combinations().filter(|combination| may_divide || !matches!(combination.last(), Some(PolicyChange::Pools(_))));
            let days = std::iter::once(None).chain(more_days.iter().map(Some));
            let mut tries = changes.flat_map(|combination| days.clone().map(move |days| (days, combination.clone())));
            tries.find(|(days, combination)| {
                self.resolves(days.map_or(self.schedule, |(_, schedule)| schedule), combination, &WINDOW_FIT[..count], &old)
            })
        });
        match works {
            Some((days, works)) => {
                let parts = days.map(|(days, _)| open_also(*days)).into_iter().chain(works.iter().map(ToString::to_string));
                let advice = Vec::from_iter(parts).join(", and ");
                let changes_template = works.iter().any(|change| matches!(change, PolicyChange::Life(_)));
                if changes_template { format!("{advice}. {}", template_warning(self.pool, self.settings)) } else { advice }
            }
            None if self.claims > 1 && self.derivation.at_once == 1 => {
                "the NodePool replaces one node at a time, which is too slow for this many nodes".into()
            }
            None => "no single change of the windows or settings is enough".into(),
        }
    }

    /// Returns a sentence that offers `minRotationChances: 1` if that would let rotations start, or else an empty
    /// string.
    pub(super) fn single_chance_advice(&self, worst: Code) -> &'static str {
        let ended = [Code::ANonPositive, Code::ThroughputBelowArrival, Code::ThroughputBurstShortfall];
        let is_next_step = worst == Code::ANonPositive && self.settings.min_rotation_chances == 2;
        if is_next_step && self.resolves(self.schedule, &[PolicyChange::Chances(1)], &ended, &self.current_codes()) {
            ". Or set minRotationChances to 1, but then a node that misses its only window expires at any hour"
        } else {
            ""
        }
    }

    /// Returns the codes of all findings that apply with the current settings.
    fn current_codes(&self) -> Vec<Code> {
        FINDINGS.iter().map(|(code, ..)| *code).filter(|code| self.check(*code).is_some()).collect()
    }

    /// Returns the combinations of changes to try, least intrusive first.
    fn change_combinations(&self) -> impl Iterator<Item = Vec<PolicyChange>> {
        // These two are wrong whatever else is changed.
        let chances = (self.settings.min_rotation_chances == 1).then_some(PolicyChange::Chances(2));
        let life = self.hard_cap_exceeded().and(self.pool.spec.template.spec.longest_life()).map(PolicyChange::Life);
        let auto = (self.settings.age_threshold != AgeThreshold::Auto).then_some(Some(PolicyChange::Auto));
        let singles = auto.into_iter().chain([None]).chain(self.single_changes().map(Some));
        singles.map(move |single| [chances, life, single].into_iter().flatten().collect())
    }

    /// Returns the individual changes to try, from a shorter cooldown to splitting the NodePool.
    fn single_changes(&self) -> impl Iterator<Item = PolicyChange> {
        let cooldown = (self.settings.cooldown_after > COOLDOWN).then_some(PolicyChange::Cooldown(COOLDOWN));
        // If windows never close, each pass is a chance: a minute more for each.
        let pass = self.derivation.period.filter(|_| self.schedule.always_open).map(|pass| pass.num_seconds().max(1));
        let chances = pass.map(|pass| PolicyChange::Chances(self.rotation_with_cooldown().num_seconds() * self.claims / pass));
        let length = if self.schedule.always_open { LONGEST } else { self.shortest_window().num_hours() };
        let more_chances = if self.schedule.always_open { 0 } else { CHANCES };
        let days = self.derivation.expire_after.map_or(DAYS, |lifetime| lifetime.num_days());
        cooldown
            .into_iter()
            .chain(chances)
            .chain((length + 1..=LONGEST).map(PolicyChange::Hours))
            .chain((self.settings.min_rotation_chances + 1..=more_chances).map(PolicyChange::Chances))
            .chain((days + 1..=DAYS).map(|days| PolicyChange::Life(TimeDelta::days(days))))
            .chain([2, 3, 4, 5, 6, 8, 10].map(PolicyChange::Pools))
    }

    /// Returns the length of the shortest window as written in the policy, ignoring clock changes.
    fn shortest_window(&self) -> TimeDelta {
        let minutes = |window: &Window| window.end_minutes() - i64::from(window.start);
        TimeDelta::minutes(self.settings.windows.iter().map(minutes).min().unwrap_or_default())
    }

    /// Whether these windows and changes resolve the findings `ended`, and cause no new one. `old` are the current
    /// findings.
    fn resolves(&self, windows: &Schedule, changes: &[PolicyChange], ended: &[Code], old: &[Code]) -> bool {
        let (mut settings, mut claims, mut expire_after) = (self.settings.clone(), self.claims, self.derivation.expire_after);
        let Schedule { always_open, period, mut shortest, mut gap, .. } = *windows;
        let mut rhythm = windows.rhythm.clone();
        for change in changes {
            match change {
                PolicyChange::Hours(hours) => {
                    let more = TimeDelta::hours(*hours) - self.shortest_window();
                    gap = gap.map(|gap| gap - more);
                    shortest = shortest.map(|shortest| shortest + more);
                    rhythm.week.iter_mut().for_each(|length| *length = (*length + more).min(TimeDelta::hours(*hours)));
                }
                PolicyChange::Cooldown(pause) => settings.cooldown_after = *pause,
                PolicyChange::Auto => settings.age_threshold = AgeThreshold::Auto,
                PolicyChange::Chances(chances) => settings.min_rotation_chances = *chances,
                PolicyChange::Life(life) => expire_after = Some(*life),
                PolicyChange::Pools(pools) => claims = (claims - 1).div_euclid(*pools) + 1,
            }
        }
        let is_costly =
            |age: TimeDelta| changes.iter().any(|change| matches!(change, PolicyChange::Chances(3..))) && Some(age * 2) < expire_after;
        let schedule = Schedule { always_open, period, shortest, gap, rhythm, ..Schedule::default() };
        let derivation = self.derivation.recompute(&settings, &schedule, expire_after);
        // Each additional chance shortens the life of nodes.
        if derivation.age_threshold.is_some_and(is_costly) {
            return false;
        }
        let after = PoolCheck { settings: &settings, schedule: &schedule, pool: self.pool, claims, derivation: &derivation };
        // A less severe finding of this group gets its own advice later.
        let is_lesser = |code: Code| code != Code::HardCapExceeded && WINDOW_FIT.contains(&code) && !ended.contains(&code);
        let is_old = |code: Code| code != Code::HardCapExceeded && !ended.contains(&code) && old.contains(&code);
        let is_harmless = |code: Code| code == Code::DriftSpansWindows;
        let is_fine = |code: Code, level: Level| level == Level::Warn && (is_lesser(code) || is_old(code) || is_harmless(code));
        FINDINGS.iter().all(|(code, _, level, _)| after.check(*code).is_none() || is_fine(*code, *level))
    }
}
