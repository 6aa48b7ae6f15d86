//! The schedules of Karpenter's disruption budgets: five fields of cron, in UTC.

use chrono::Datelike;

use crate::api::time::Time;

const MONTHS: &[&str] = &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: &[&str] = &["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
/// Every date comes within so many days, also 29 February.
const CYCLE: usize = 4 * 366;

pub fn is_schedule(text: &str) -> bool {
    hits(text, Time::UNIX_EPOCH, Time::UNIX_EPOCH).is_some()
}

/// Whether a schedule hits after `from`, and no later than `to`. `None` if it can't be read.
pub fn hits(schedule: &str, from: Time, to: Time) -> Option<bool> {
    let schedule = match schedule {
        "@annually" | "@yearly" => "0 0 1 1 *",
        "@monthly" => "0 0 1 * *",
        "@weekly" => "0 0 * * 0",
        "@daily" | "@midnight" => "0 0 * * *",
        "@hourly" => "0 * * * *",
        fields => fields,
    };
    let [minute, hour, day, month, weekday] = schedule.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let (minutes, hours, days) = (values(minute, 0, 59, &[])?, values(hour, 0, 23, &[])?, values(day, 1, 31, &[])?);
    let (months, weekdays) = (values(month, 1, 12, MONTHS)?, values(weekday, 0, 6, WEEKDAYS)?);
    // If both name days, either is enough.
    let needs_both = [day, weekday].iter().any(|field| matches!(*field, "*" | "?"));
    let mut dates = from.date_naive().iter_days().take(CYCLE).take_while(|date| *date <= to.date_naive()).filter(|date| {
        let (by_day, by_weekday) = (days.contains(&date.day()), weekdays.contains(&date.weekday().num_days_from_sunday()));
        months.contains(&date.month()) && if needs_both { by_day && by_weekday } else { by_day || by_weekday }
    });
    Some(dates.any(|date| {
        let mut times = hours.iter().flat_map(|hour| minutes.iter().filter_map(move |minute| date.and_hms_opt(*hour, *minute, 0)));
        times.any(|time| from < time.and_utc() && time.and_utc() <= to)
    }))
}

fn values(field: &str, least: u32, most: u32, names: &[&str]) -> Option<Vec<u32>> {
    let number = |text: &str| {
        let named = (least..).zip(names).find(|(_, name)| name.eq_ignore_ascii_case(text)).map(|(number, _)| number);
        named.or_else(|| text.parse().ok()).filter(|number| (least..=most).contains(number))
    };
    let mut values = Vec::new();
    for part in field.split(',') {
        let (range, step) = part.split_once('/').unwrap_or((part, "1"));
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (number(first)?, number(last)?),
            None if matches!(range, "*" | "?") => (least, most),
            None => (number(range)?, if part == range { number(range)? } else { most }),
        };
        values.extend((first..=last).step_by(step.parse().ok().filter(|step| *step > 0)?));
    }
    values.sort_unstable();
    values.dedup();
    Some(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_are_read_as_karpenter_reads_them() {
        // A Wednesday.
        let [from, to] = ["2026-12-02T01:00:00Z", "2026-12-02T03:00:00Z"].map(|text| text.parse().unwrap());
        for (schedules, expected) in [
            (&["0 3 * * *", "@hourly", "30 */2 * DEC mon-fri", "0 2 9 * 3", "5/20 1,9 2 12 ?"][..], Some(true)),
            (&["0 1 * * *", "@daily", "0 2 * * sat,sun", "0 2 9 * *", "0 2 2 11 *"], Some(false)),
            (&["0 2 * *", "0 24 * * *", "*/0 * * * *", "0 2 * * 7"], None),
        ] {
            schedules.iter().for_each(|schedule| assert_eq!(hits(schedule, from, to), expected, "{schedule}"));
        }
    }
}
