//! Converts maintenance windows and blackouts from wall-clock time to intervals of absolute time.
//!
//! If the clock is put forward, a time in the skipped hour means the moment after it. A window inside that hour doesn't
//! occur on that day. If the clock is put back, a start means the first of its two moments and an end the last, so an
//! occurrence is always one interval.

use std::sync::OnceLock;

use chrono::{Datelike, NaiveDate, NaiveTime, TimeDelta, WeekdaySet};
use serde::Serialize;

use crate::{
    api::time::{Time, later},
    policy::{Blackout, Settings, Window, farthest_day, open_days},
};

mod rhythm;

pub use rhythm::Rhythm;

/// How far back a schedule reaches: a week, so that each weekly window has occurred, and a day for those across the
/// edge.
const BEHIND: TimeDelta = TimeDelta::days(8);
/// How far ahead a schedule reaches: more than a year, so that it includes both daylight saving changes.
const AHEAD: TimeDelta = TimeDelta::days(400);
/// Extra days computed at each edge, so that windows across it are complete. They cover UTC offsets of up to 14 hours,
/// ends on the next day, and time zones that skip a day.
const MARGIN: i64 = 4;
/// The length of the day on which the clock is put back.
const LONGEST_DAY: TimeDelta = TimeDelta::hours(25);

/// One opening of a maintenance window, `[start, end)`, during which rotations can start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Occurrence {
    #[serde(rename = "opensAt")]
    pub start: Time,
    #[serde(rename = "closesAt")]
    pub end: Time,
}

/// A blackout in absolute time, `[start, end)`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Closure {
    #[serde(rename = "from")]
    pub start: Time,
    #[serde(rename = "until")]
    pub end: Time,
    /// A free-text reason, which may be empty.
    pub reason: String,
    /// The first and the last day, in the blackout's own zone.
    #[serde(skip)]
    pub days: (NaiveDate, NaiveDate),
}

/// The blackouts of a policy, with the parts of its windows that remain open.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Blackouts {
    /// The blackouts, sorted by their start. They may overlap.
    pub(super) closures: Vec<Closure>,
    /// The open parts of each occurrence, in order. Occurrences without an open part are left out.
    pub(super) chances: Vec<Vec<Occurrence>>,
    /// The time up to which `chances` is complete.
    pub(super) until: Time,
}

impl Closure {
    /// Converts a blackout's days to an interval, from midnight before the first day to midnight after the last.
    pub(super) fn from_blackout(blackout: &Blackout) -> Option<Self> {
        let midnight = |day: NaiveDate| blackout.timezone.instants(day.and_hms_opt(0, 0, 0)?);
        let start = midnight(blackout.from)?.0;
        let end = blackout.to.succ_opt().and_then(midnight).map_or(Time::MAX_UTC, |(_, last)| last);
        (start < end).then(|| Self { start, end, reason: blackout.reason.clone(), days: (blackout.from, blackout.to) })
    }

    fn overlaps(&self, occurrence: &Occurrence) -> bool {
        self.start < occurrence.end && occurrence.start < self.end
    }
}

impl Blackouts {
    pub fn is_empty(&self) -> bool {
        self.closures.is_empty()
    }

    /// Returns the blackout that contains `now`. Of several, it is the one that ends last.
    pub fn covering(&self, now: Time) -> Option<&Closure> {
        self.closures.iter().filter(|closure| closure.start <= now && now < closure.end).max_by_key(|closure| closure.end)
    }

    /// Returns the current and future blackouts, sorted by their start.
    pub fn ahead(&self, now: Time) -> impl Iterator<Item = &Closure> {
        self.closures.iter().filter(move |closure| now < closure.end)
    }

    /// Returns the parts of a window occurrence that no blackout covers, in order.
    pub fn left_of(&self, occurrence: Occurrence) -> Vec<Occurrence> {
        let mut left = Vec::new();
        let mut start = occurrence.start;
        for closure in self.closures.iter().filter(|closure| closure.overlaps(&occurrence)) {
            if start < closure.start {
                left.push(Occurrence { start, end: closure.start });
            }
            start = start.max(closure.end);
        }
        if start < occurrence.end {
            left.push(Occurrence { start, end: occurrence.end });
        }
        left
    }

    /// Whether any blackout overlaps this window occurrence.
    pub fn touch(&self, occurrence: &Occurrence) -> bool {
        self.closures.iter().any(|closure| closure.overlaps(occurrence))
    }

    /// Whether the computed schedule has a current or future blackout. Only then can one make a NodeClaim due early.
    pub(super) fn has_upcoming(&self, now: Time) -> bool {
        self.closures.iter().any(|closure| now < closure.end && closure.start < self.until)
    }
}

/// The windows and blackouts of a policy around `now`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Schedule {
    /// Merged occurrences in order, from 8 days ago to 400 days ahead.
    pub occurrences: Vec<Occurrence>,
    /// Whether the windows never close.
    pub always_open: bool,
    /// The longest time between two window openings. It is `None` with fewer than two, or if the windows never close.
    pub period: Option<TimeDelta>,
    /// The two openings that are `period` apart.
    pub period_between: Option<(Time, Time)>,
    /// The length of the shortest window.
    pub shortest: Option<TimeDelta>,
    /// The shortest occurrence, ignoring those that a clock change shortens.
    pub usually_shortest: Option<TimeDelta>,
    /// The shortest closed interval between occurrences.
    pub gap: Option<TimeDelta>,
    pub rhythm: Rhythm,
    /// The blackouts. The other fields ignore them.
    pub blackouts: Blackouts,
    pub(super) alternatives: Alternatives,
}

/// The cache of [`Schedule::with_more_days`]. Each entry is as expensive to compute as the schedule itself, and the
/// findings ask for them in every round of every NodePool.
#[derive(Debug, Clone, Default)]
pub(super) struct Alternatives {
    /// The windows from which the schedule was built.
    windows: Vec<Window>,
    schedules: OnceLock<Vec<(WeekdaySet, Schedule)>>,
}

/// Two schedules are equal whether or not their caches are filled.
impl PartialEq for Alternatives {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Alternatives {}

impl Schedule {
    /// Computes the occurrences of the windows from 8 days before `now` to 400 days after, without blackouts. This is
    /// expensive, so do it once per policy. The result is the same for a whole UTC day.
    pub fn of(windows: &[Window], now: Time) -> Self {
        let (from, to) = covered_period(now);
        let alternatives = Alternatives { windows: windows.to_vec(), schedules: OnceLock::new() };
        Self { alternatives, ..Self::between(windows, from, to) }
    }

    /// Computes the schedule of a policy's windows and blackouts around `now`.
    pub fn from_settings(settings: &Settings, now: Time) -> Self {
        Self::of(&settings.windows, now).with_blackouts(&settings.blackouts, now)
    }

    /// Adds blackouts to the schedule. `now` must be the time that was passed to [`Schedule::of`].
    pub fn with_blackouts(mut self, blackouts: &[Blackout], now: Time) -> Self {
        if blackouts.is_empty() {
            return self;
        }
        let mut closures: Vec<Closure> = blackouts.iter().filter_map(Closure::from_blackout).collect();
        closures.sort_unstable();
        self.blackouts = Blackouts { closures, chances: Vec::new(), until: covered_period(now).1 };
        let left = self.occurrences.iter().map(|occurrence| self.blackouts.left_of(*occurrence));
        self.blackouts.chances = left.filter(|left| !left.is_empty()).collect();
        self
    }

    /// Computes the merged occurrences of the windows between `from` and `to`, with their lengths and distances.
    fn between(windows: &[Window], from: Time, to: Time) -> Self {
        let mut raw: Vec<Occurrence> = windows.iter().flat_map(|window| occurrences_between(window, from, to)).collect();
        raw.sort_unstable();
        let mut occurrences = merge(&raw);
        occurrences.retain(|occurrence| occurrence.end > from && occurrence.start < to);
        if let [only] = occurrences.as_slice()
            && only.start <= from
            && to <= only.end
        {
            return Self { occurrences, always_open: true, ..Self::default() };
        }
        let whole = complete_occurrences(&occurrences, from, to);
        let starts = whole.windows(2).map(|pair| (pair[0].start, pair[1].start));
        // The first of several that are as long.
        let between = starts.rev().max_by_key(|(first, second)| *second - *first);
        let lengths = Vec::from_iter(whole.iter().map(|occurrence| occurrence.end - occurrence.start));
        // In 400 days, the clock goes forward at most twice.
        let is_usual = |length: &TimeDelta| lengths.iter().filter(|other| *other == length).nth(2).is_some();
        Self {
            period: between.map(|(first, second)| second - first),
            period_between: between,
            shortest: lengths.iter().copied().min(),
            usually_shortest: lengths.iter().copied().filter(is_usual).min(),
            gap: whole.windows(2).map(|pair| pair[1].start - pair[0].end).min(),
            rhythm: Rhythm::measure(whole),
            occurrences,
            ..Self::default()
        }
    }

    /// Returns the schedules that result from adding days to the windows, each with the added days. A single weekly day
    /// gets a second one, and windows that don't open daily get every day.
    pub(super) fn with_more_days(&self) -> &[(WeekdaySet, Self)] {
        let Alternatives { windows, schedules } = &self.alternatives;
        schedules.get_or_init(|| {
            let open = open_days(windows);
            let second = farthest_day(open).filter(|_| open.len() == 1).map(WeekdaySet::single);
            let nightly = self.period.filter(|period| *period > LONGEST_DAY).map(|_| WeekdaySet::ALL);
            let with = |more: WeekdaySet| {
                let windows = Vec::from_iter(windows.iter().map(|window| Window { days: window.days.union(more), ..window.clone() }));
                Some((more, Self::of(&windows, later(self.occurrences.first()?.start, BEHIND))))
            };
            second.into_iter().chain(nightly).filter_map(with).collect()
        })
    }

    /// Returns the window occurrence that contains `now`, ignoring blackouts.
    pub fn open_at(&self, now: Time) -> Option<Occurrence> {
        let after = self.occurrences.partition_point(|occurrence| occurrence.start <= now);
        let last = *self.occurrences.get(after.checked_sub(1)?)?;
        (now < last.end).then_some(last)
    }

    /// Returns the blackout-free part of a window that contains `now`, or `None` if no rotation may start then.
    pub fn open_part(&self, now: Time) -> Option<Occurrence> {
        self.blackouts.left_of(self.open_at(now)?).into_iter().find(|part| part.start <= now && now < part.end)
    }

    /// Returns the periods from `from` on in which a window is open and no blackout applies.
    pub fn open_from(&self, from: Time) -> impl Iterator<Item = Occurrence> {
        let windows = self.occurrences.iter().filter(move |window| from < window.end);
        let parts = windows.flat_map(|window| self.blackouts.left_of(*window)).filter(move |part| from < part.end);
        parts.map(move |part| Occurrence { start: part.start.max(from), ..part })
    }

    /// Returns a week from about the present on, or `None` if no window ever opens. The schedule begins a week earlier.
    pub(crate) fn coming_week(&self) -> Option<std::ops::Range<Time>> {
        let first = self.occurrences.first()?.start;
        Some(first + TimeDelta::weeks(1)..first + TimeDelta::weeks(2))
    }

    /// Returns when a window next opens after `after`, outside of blackouts.
    pub fn next_start(&self, after: Time) -> Option<Time> {
        if !self.blackouts.is_empty() && !self.always_open {
            return self.opening_after(after);
        }
        let next = self.occurrences.partition_point(|occurrence| occurrence.start <= after);
        self.occurrences.get(next).map(|occurrence| occurrence.start)
    }
}

/// Returns the start and end of the period for which a schedule is computed, in whole UTC days around `now`.
fn covered_period(now: Time) -> (Time, Time) {
    let midnight = now.date_naive().and_time(NaiveTime::MIN).and_utc();
    (later(midnight, -BEHIND), later(midnight, AHEAD))
}

/// Returns the occurrences of one window on every day that may overlap `[from, to)`.
fn occurrences_between(window: &Window, from: Time, to: Time) -> impl Iterator<Item = Occurrence> + '_ {
    let last = to.date_naive().checked_add_signed(TimeDelta::days(MARGIN)).unwrap_or(NaiveDate::MAX);
    let first = from.date_naive().checked_sub_signed(TimeDelta::days(MARGIN)).unwrap_or(NaiveDate::MIN);
    first
        .iter_days()
        .take_while(move |day| *day <= last)
        .filter(|day| window.days.contains(day.weekday()))
        .filter_map(|day| occurrence_on(window, day))
}

/// Returns the window's occurrence that starts on this day, or `None` if a clock change skips it.
fn occurrence_on(window: &Window, day: NaiveDate) -> Option<Occurrence> {
    let midnight = day.and_hms_opt(0, 0, 0)?;
    let at = |minutes: i64| midnight.checked_add_signed(TimeDelta::try_minutes(minutes)?);
    let start = window.timezone.instants(at(i64::from(window.start))?)?.0;
    let end = window.timezone.instants(at(window.end_minutes())?)?.1;
    (start < end).then_some(Occurrence { start, end })
}

/// Joins occurrences that overlap or touch.
fn merge(sorted: &[Occurrence]) -> Vec<Occurrence> {
    let mut merged: Vec<Occurrence> = Vec::with_capacity(sorted.len());
    for occurrence in sorted {
        match merged.last_mut() {
            Some(last) if occurrence.start <= last.end => last.end = last.end.max(occurrence.end),
            _ => merged.push(*occurrence),
        }
    }
    merged
}

/// Returns the occurrences that lie entirely between `from` and `to`, since the others have no known length. If fewer
/// than two do, it returns all: too short a period would promise windows that don't come.
fn complete_occurrences(occurrences: &[Occurrence], from: Time, to: Time) -> &[Occurrence] {
    let first = occurrences.partition_point(|occurrence| occurrence.start < from);
    let last = occurrences.partition_point(|occurrence| occurrence.end <= to);
    match occurrences.get(first..last) {
        Some(inside) if inside.len() > 1 => inside,
        _ => occurrences,
    }
}

#[cfg(test)]
mod tests;
