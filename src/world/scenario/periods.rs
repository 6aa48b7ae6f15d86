//! Groups the events of a forecast by day for display, or by week if the forecast is long.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{Datelike, NaiveDate, TimeDelta};
use noderotation_core::{api::time::Time, schedule::window::Occurrence};

use super::forecast::Forecast;
use crate::world::history::{Entry, Event, is_open};

/// Longer forecasts are summed up by the week.
const DAILY: TimeDelta = TimeDelta::days(45);

/// The events that are counted, each with its display text.
const COUNTED: [(Event, &str); 8] = [
    (Event::Draining, "rotated"),
    (Event::Drifted, "replaced for drift"),
    (Event::Fallback, "replaced without a surge"),
    (Event::Failed, "failed"),
    (Event::Expired, "expired"),
    (Event::Deleted, "deleted"),
    (Event::WindowMissed, "missed"),
    (Event::Forced, "with Pods forcibly deleted"),
];

/// The event counts of one day, or of one week in a long forecast.
#[derive(Debug, Default)]
pub(crate) struct Stretch {
    /// Its first day, in the forecast's time zone.
    pub day: NaiveDate,
    /// With noderotation, inside windows.
    pub inside: Tally,
    /// With noderotation, outside windows.
    pub outside: Tally,
    pub without: Tally,
}

/// The number of events of each kind.
#[derive(Debug, Default)]
pub(crate) struct Tally(BTreeMap<Event, usize>);

impl Tally {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns how often this event occurred.
    #[cfg(test)]
    pub(crate) fn of(&self, event: Event) -> usize {
        self.0.get(&event).copied().unwrap_or_default()
    }

    /// Formats the counts, such as `10 rotated, 1 failed`.
    pub(crate) fn to_text(&self) -> String {
        let counted = COUNTED.iter().filter_map(|(event, word)| Some(format!("{} {word}", self.0.get(event)?)));
        counted.collect::<Vec<_>>().join(", ")
    }

    /// Counts one occurrence of an event.
    fn count(&mut self, event: Event) {
        *self.0.entry(event).or_default() += 1;
    }
}

impl Forecast {
    /// Returns the number of days in a [`Stretch`]: 7 for a long forecast, otherwise 1.
    pub(crate) fn step(&self) -> i64 {
        if self.to - self.from > DAILY { 7 } else { 1 }
    }

    /// Returns the event counts of each day or week that has events, in order, for one NodePool or for all.
    pub(crate) fn stretches(&self, pool: Option<&str>) -> Vec<Stretch> {
        let pools: BTreeMap<&str, &Vec<Occurrence>> = self.pools.iter().map(|pool| (pool.name.as_str(), &pool.windows)).collect();
        let is_counted = |entry: &&Entry| COUNTED.iter().any(|(event, _)| *event == entry.event);
        let of_pool = |entry: &&Entry| pool.is_none_or(|pool| entry.pool == pool);
        let mut stretches: BTreeMap<NaiveDate, Stretch> = BTreeMap::new();
        let mut fallbacks: BTreeSet<(&str, &str)> = BTreeSet::new();
        for entry in self.timeline.iter().filter(is_counted).filter(of_pool) {
            let key = (entry.pool.as_str(), entry.claim.as_str());
            // Such a node is counted when it drains.
            if entry.event == Event::Fallback {
                fallbacks.insert(key);
                continue;
            }
            let event = if entry.event == Event::Draining && fallbacks.contains(&key) { Event::Fallback } else { entry.event };
            let stretch = self.stretch(&mut stretches, entry.at);
            let inside = pools.get(key.0).is_some_and(|open| is_open(open, entry.at));
            if inside { &mut stretch.inside } else { &mut stretch.outside }.count(event);
        }
        for entry in self.timeline_without.iter().filter(is_counted).filter(of_pool) {
            self.stretch(&mut stretches, entry.at).without.count(entry.event);
        }
        stretches.into_values().collect()
    }

    /// Returns the entry of `stretches` for the day or week that contains `at`, inserting it if it is missing.
    fn stretch<'a>(&self, stretches: &'a mut BTreeMap<NaiveDate, Stretch>, at: Time) -> &'a mut Stretch {
        let day = self.day(at);
        stretches.entry(day).or_insert(Stretch { day, ..Stretch::default() })
    }

    /// Returns the local date of `at`, or the Monday of its week if the forecast is summed up by week.
    pub(crate) fn day(&self, at: Time) -> NaiveDate {
        let day = self.zone.local(at).date_naive();
        let back = if self.step() == 7 { i64::from(day.weekday().num_days_from_monday()) } else { 0 };
        day.checked_sub_signed(TimeDelta::days(back)).unwrap_or(day)
    }
}
