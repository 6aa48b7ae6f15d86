//! Parses durations and times given on the command line. Any unambiguous form is accepted, including those that the
//! program prints. Errors say which form to use instead.

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, SubsecRound, TimeDelta};
use noderotation_core::api::{
    time::{Time, format_duration, parse_annotation, parse_duration},
    zone::Zone,
};

use crate::clock::wall;

pub(crate) mod window;

/// The names of each duration unit, and its length in seconds. Months and years have no fixed length.
const UNITS: [(&[&str], i32); 5] = [
    (&["s", "sec", "secs", "second", "seconds"], 1),
    (&["m", "min", "mins", "minute", "minutes"], 60),
    (&["h", "hr", "hrs", "hour", "hours"], 60 * 60),
    (&["d", "day", "days"], 24 * 60 * 60),
    (&["w", "week", "weeks"], 7 * 24 * 60 * 60),
];

/// Parses a positive duration of whole seconds, such as `50s`, `1h30m`, `1.5h`, `3w` or `11 days 20 hours`.
pub(super) fn parse_span(text: &str) -> Result<TimeDelta, &'static str> {
    let span = sum_of_parts(text).filter(|span| span.subsec_nanos() == 0 && span.num_nanoseconds().is_some());
    let span = span.ok_or("use a duration with the units s, m, h, d or w, such as 50s, 1h30m or 21d")?;
    if span.is_zero() { Err("it must be longer than 0s") } else { Ok(span) }
}

/// Adds up the number-and-unit pairs of a duration. Returns `None` for invalid text or an overflow.
fn sum_of_parts(text: &str) -> Option<TimeDelta> {
    let mut rest = text.trim();
    let mut sum = TimeDelta::zero();
    loop {
        let (number, after) = rest.split_at(rest.find(|next: char| !next.is_ascii_digit() && next != '.')?);
        let after = after.trim_start();
        let (unit, after) = after.split_at(after.find(|next: char| !next.is_ascii_alphabetic()).unwrap_or(after.len()));
        // Many programs read `M` as a month.
        let (_, seconds) = UNITS.iter().find(|(names, _)| unit != "M" && names.contains(&unit.to_lowercase().as_str()))?;
        sum = sum.checked_add(&parse_duration(&format!("{number}s"))?.checked_mul(*seconds)?)?;
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

/// Parses a duration like [`parse_span`], but returns the standard library's type, for timers.
pub(super) fn parse_timeout(text: &str) -> Result<std::time::Duration, &'static str> {
    Ok(parse_span(text)?.to_std().unwrap_or_default())
}

/// Parses a time that has a UTC offset or a time zone. A date alone means 00:00 UTC.
pub(super) fn parse_time(text: &str) -> Result<Time, &'static str> {
    parse_time_near(text.trim(), wall().year()).map(|time| time.trunc_subsecs(0))
}

/// Parses a time like [`parse_time`]. A date without a year is placed within one year of `year`.
fn parse_time_near(text: &str, year: i32) -> Result<Time, &'static str> {
    const FORM: &str = "use a date such as 2030-01-07, or a time such as 2030-01-07T06:00Z or \"2030-01-07 06:00 Europe/Berlin\"";
    let day = NaiveDate::parse_from_str(text, "%Y-%m-%d").ok().and_then(|day| day.and_hms_opt(0, 0, 0));
    let without_seconds = || ["%FT%R%#z", "%F %R%#z"].iter().find_map(|form| DateTime::parse_from_str(text, form).ok());
    let with_offset = parse_annotation(text).or_else(|| without_seconds().map(|time| time.to_utc()));
    if let Some(time) = day.map(|midnight| midnight.and_utc()).or(with_offset) {
        return Ok(time);
    }
    if parse_local_time(text, year).is_some() {
        return Err("the time needs a time zone: add UTC, or a name such as Europe/Berlin");
    }
    let (local, zone) = text.rsplit_once(' ').ok_or(FORM)?;
    let instants = Zone::in_any_case(zone).zip(parse_local_time(local, year)).and_then(|(zone, local)| zone.instants(local));
    let (first, last) = instants.ok_or(FORM)?;
    if first == last { Ok(first) } else { Err("this time occurs twice on that day, because the clocks change: use UTC") }
}

/// Parses a local time without a zone: `2030-01-07 06:00`, or `Mon 7 Jan 06:00` as screens print it. A missing year is
/// inferred from the weekday, which fits only one of `year` and its neighbors.
fn parse_local_time(text: &str, year: i32) -> Option<NaiveDateTime> {
    let read = |text: &str, form| NaiveDateTime::parse_from_str(text, form).ok();
    let whole = ["%F %R", "%FT%R", "%F %T", "%FT%T", "%a %d %b %Y %R"].into_iter().find_map(|form| read(text, form));
    whole.or_else(|| (year - 1..=year + 1).find_map(|year| read(&format!("{year} {text}"), "%Y %a %d %b %R")))
}

/// Parses a value for `expireAfter` (a duration or `Never`), and returns it in a form that Karpenter accepts.
pub(super) fn parse_expire_after(text: &str) -> Result<String, &'static str> {
    if text.eq_ignore_ascii_case("never") {
        return Ok("Never".into());
    }
    parse_grace_period(text).map_err(|_| "use Never, or a duration such as 14d or 336h")
}

/// Parses a value for `terminationGracePeriod`, and returns it in a form that Karpenter accepts: days become hours.
pub(super) fn parse_grace_period(text: &str) -> Result<String, &'static str> {
    if parse_duration(text).is_some_and(|span| span > TimeDelta::zero()) {
        return Ok(text.into());
    }
    parse_span(text).map(format_duration).map_err(|_| "use a duration such as 1h or 30m")
}

#[cfg(test)]
#[cfg(feature = "cluster")]
mod tests {
    use noderotation_core::api::time::duration_in_words;

    use super::*;
    use crate::{
        cli::{calendar::Calendar, relative_time::short_duration},
        fixture::{NOW, at},
    };

    #[test]
    fn a_duration_with_one_meaning_is_read() {
        for (text, seconds) in [
            ("50s", 50),
            ("1h0m1s", 3601),
            ("90m", 5400),
            ("1d1s", 86401),
            ("30min", 1800),
            ("1.5h", 5400),
            ("2H ", 7200),
            ("3w", 1_814_400),
            ("3d 20h", 331_200),
        ] {
            assert_eq!(parse_span(text), Ok(TimeDelta::seconds(seconds)), "{text}");
        }
        assert_eq!(
            ["14d", "2 weeks", "336h0m0s", "never"].map(|text| parse_expire_after(text).unwrap()),
            ["336h", "336h", "336h0m0s", "Never"]
        );
    }

    #[test]
    fn any_other_duration_is_refused_with_the_reason() {
        let too_long = ["106752d", "99999999999999999999h"];
        for text in
            ["", "50", "s", "-1m", "+1m", "1.5s", "1.2.3h", "1M", "1 month", "1é", "1m30", "Never", "5ms", "h1"].iter().chain(&too_long)
        {
            assert!(parse_span(text).unwrap_err().starts_with("use a duration"), "{text}");
        }
        for text in ["0s", "0h0m"] {
            assert_eq!(parse_span(text), Err("it must be longer than 0s"), "{text}");
        }
    }

    #[test]
    fn the_durations_and_times_that_screens_print_are_read() {
        for printed in [45, 61, 4740, 86400, 1_022_400].map(TimeDelta::seconds) {
            for text in [format_duration(printed), short_duration(printed), duration_in_words(printed).to_string()] {
                assert_eq!(parse_span(&text), Ok(printed), "{text}");
            }
        }
        let calendar = Calendar { now: at(NOW), zone: "America/New_York".parse().unwrap() };
        for printed in (-400..400).step_by(13).map(|days| at(NOW) + TimeDelta::days(days)) {
            assert_eq!(
                parse_time_near(&calendar.date_time_with_zone(printed), 2026),
                Ok(printed),
                "{}",
                calendar.date_time_with_zone(printed)
            );
        }
    }

    #[test]
    fn a_time_needs_no_seconds_but_a_zone() {
        for text in
            ["2030-01-07T06:00Z", "2030-01-07T07:00+01:00", "2030-01-07 06:00Z", "2030-01-07 06:00 utc", "2030-01-07T07:00 Europe/Berlin"]
        {
            assert_eq!(parse_time(text), Ok(at("2030-01-07T06:00:00Z")), "{text}");
        }
        for (text, why) in [
            ("2030-01-07T06:00", "the time needs a time zone"),
            ("Sat 26 Dec 01:00", "the time needs a time zone"),
            ("2027-10-31 02:30 Europe/Berlin", "this time occurs twice"),
            ("Tue 26 Dec 01:00 UTC", "use a date"),
            ("2030-01-07 06:00 PST", "use a date"),
            ("tomorrow", "use a date"),
        ] {
            assert!(parse_time_near(text, 2026).unwrap_err().starts_with(why), "{text}");
        }
    }
}
