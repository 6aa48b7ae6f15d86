//! Parses and evaluates the schedules of NodePool disruption budgets: five cron fields, in UTC. It follows Karpenter's
//! cron library, quirks included, and a test compares the two. The usual crate would bring the system clock into the
//! core.

use std::ops::RangeInclusive;

use chrono::{Datelike, Months, NaiveDate, NaiveTime, TimeDelta, Timelike};

use crate::api::time::{Time, later};

const MONTHS: &[&str] = &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: &[&str] = &["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
/// How many years ahead Karpenter's cron library searches for a match.
const YEARS: i32 = 5;

#[derive(Debug, Clone, Copy)]
pub struct Cron {
    minutes: Field,
    hours: Field,
    days: Field,
    months: Field,
    weekdays: Field,
}

#[derive(Debug, Clone, Copy, Default)]
struct Field {
    /// One bit for each value.
    values: u64,
    /// Whether a part is `*` or `?`, with no step above 1.
    has_star: bool,
}

impl Cron {
    /// Parses a cron schedule. Returns `None` if Karpenter would reject it.
    pub fn parse(schedule: &str) -> Option<Self> {
        let schedule = match schedule.trim() {
            "@annually" | "@yearly" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            fields => fields,
        };
        let fields: Vec<&str> = schedule.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields[..] else { return None };
        Some(Self {
            minutes: Field::parse(minutes, 0..=59, &[])?,
            hours: Field::parse(hours, 0..=23, &[])?,
            days: Field::parse(days, 1..=31, &[])?,
            months: Field::parse(months, 1..=12, MONTHS)?,
            weekdays: Field::parse(weekdays, 0..=6, WEEKDAYS)?,
        })
    }

    /// Returns the first time after `after` at which the schedule fires, or `None` if it never does, as on 30 February.
    pub fn next(&self, after: Time) -> Option<Time> {
        let first = later(after, TimeDelta::seconds(1));
        let earliest = |date| if date == first.date_naive() { first.time() } else { NaiveTime::MIN };
        let dates = std::iter::successors(Some(first.date_naive()), |date| self.date_after(*date));
        let mut dates = dates.take_while(|date| date.year() <= first.year() + YEARS).filter(|date| self.has_day(*date));
        dates.find_map(|date| self.times(earliest(date)).map(|time| date.and_time(time).and_utc()).find(|hit| after < *hit))
    }

    /// Returns the next date to try: the following day, or the first of the next month if this month doesn't match.
    fn date_after(&self, date: NaiveDate) -> Option<NaiveDate> {
        if self.months.has(date.month()) { date.succ_opt() } else { date.with_day(1)?.checked_add_months(Months::new(1)) }
    }

    /// Whether the schedule fires on this date.
    fn has_day(&self, date: NaiveDate) -> bool {
        let by_day = self.days.has(date.day());
        let by_weekday = self.weekdays.has(date.weekday().num_days_from_sunday());
        // If both fields name days, either is enough.
        let needs_both = self.days.has_star || self.weekdays.has_star;
        self.months.has(date.month()) && if needs_both { by_day && by_weekday } else { by_day || by_weekday }
    }

    /// Returns the times of day at which the schedule fires, from the minute of `earliest` on.
    fn times(&self, earliest: NaiveTime) -> impl Iterator<Item = NaiveTime> {
        let first_minute = move |hour| if hour == earliest.hour() { earliest.minute() } else { 0 };
        let in_hour = move |hour| self.minutes.from(first_minute(hour)).filter_map(move |minute| NaiveTime::from_hms_opt(hour, minute, 0));
        self.hours.from(earliest.hour()).flat_map(in_hour)
    }
}

impl Field {
    /// Parses one cron field, or returns `None` if it is invalid. `names` are aliases for the values in `bounds`.
    fn parse(text: &str, bounds: RangeInclusive<u32>, names: &[&str]) -> Option<Self> {
        let number = |text: &str| {
            let named = bounds.clone().zip(names).find(|(_, name)| name.eq_ignore_ascii_case(text));
            named.map(|(number, _)| number).or_else(|| text.parse().ok()).filter(|number| bounds.contains(number))
        };
        let mut field = Self::default();
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let (range, step) = part.split_once('/').unwrap_or((part, "1"));
            let step = usize::try_from(step.parse::<i64>().ok()?).ok().filter(|step| *step > 0)?;
            let values = match range.split('-').collect::<Vec<_>>()[..] {
                ["*" | "?", ..] => {
                    field.has_star |= step == 1;
                    bounds.clone()
                }
                [only] if part == range => number(only)?..=number(only)?,
                [first] => number(first)?..=*bounds.end(),
                [first, last] => number(first)?..=number(last)?,
                _ => return None,
            };
            // No range wraps around, as `sat-sun` or `22-4` would.
            if values.is_empty() {
                return None;
            }
            let all = (2 << values.end()) - (1 << values.start());
            field.values |= if step == 1 { all } else { values.step_by(step).map(|value| 1 << value).sum() };
        }
        Some(field)
    }

    fn has(self, value: u32) -> bool {
        self.values & (1 << value) != 0
    }

    /// Returns the values that the field matches, in ascending order from `first`.
    fn from(self, first: u32) -> impl Iterator<Item = u32> {
        (first..60).filter(move |value| self.has(*value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_are_read_as_karpenter_reads_them() {
        let wednesday = "2026-12-02T01:00:00Z".parse().unwrap();
        for (schedule, expected) in [
            ("0 3 * * *", "02 03:00"),
            ("0 1 * * *", "03 01:00"),
            ("@hourly", "02 02:00"),
            ("30 */2 * DEC mon-fri", "02 02:30"),
            ("5/20 1,,9 2 12 ?", "02 01:05"),
            ("0 2 9 * 5", "04 02:00"),
            ("0 2 */1 * 5", "04 02:00"),
            ("0 2 */2 * 5", "03 02:00"),
            ("0 2 * 1 mon", "04 02:00"),
            ("0 2 30 2 *", "never"),
            ("0 3 * * sat-sun", "unreadable"),
            ("0 22-4 * * *", "unreadable"),
            ("0 2 * *", "unreadable"),
            ("0 24 * * *", "unreadable"),
            ("*/0 * * * *", "unreadable"),
            ("0 2 * * 7", "unreadable"),
        ] {
            let hit = match Cron::parse(schedule).map(|cron| cron.next(wednesday)) {
                Some(Some(hit)) => hit.format("%d %R").to_string(),
                Some(None) => "never".into(),
                None => "unreadable".into(),
            };
            assert_eq!(hit, expected, "{schedule}");
        }
    }
}
