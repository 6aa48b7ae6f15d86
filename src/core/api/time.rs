//! Parses, formats and converts times and durations. The program uses `chrono`, and only this module converts the API's
//! timestamps.

use std::fmt;

use chrono::{DateTime, SecondsFormat, TimeDelta, Utc};
use k8s_openapi::apimachinery::pkg::apis::meta::v1 as meta;
use serde::{Deserialize, Serialize, Serializer};

pub type Time = DateTime<Utc>;

pub fn from_api(time: &meta::Time) -> Time {
    from_timestamp(time.0)
}

pub fn from_micro(time: &meta::MicroTime) -> Time {
    from_timestamp(time.0)
}

/// Converts a time to the API's timestamp, truncated to whole seconds.
pub fn to_api(time: Time) -> meta::Time {
    meta::Time(jiff::Timestamp::from_second(time.timestamp()).unwrap_or(jiff::Timestamp::MAX))
}

fn from_timestamp(timestamp: jiff::Timestamp) -> Time {
    DateTime::from_timestamp_nanos(i64::try_from(timestamp.as_nanosecond()).unwrap_or(i64::MAX))
}

/// Formats a time for annotations and messages: RFC 3339 in UTC, with whole seconds.
pub fn to_annotation(time: Time) -> String {
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// Formats a time as the API's `MicroTime`, with exactly the six fractional digits that apimachinery requires.
pub fn to_micro(time: Time) -> String {
    time.to_rfc3339_opts(SecondsFormat::Micros, true)
}

/// Parses a timestamp in any form of RFC 3339.
pub fn parse_annotation(text: &str) -> Option<Time> {
    DateTime::parse_from_rfc3339(text.trim()).ok().map(|time| time.with_timezone(&Utc))
}

/// A [`Time`] that serializes faster, for records with hundreds of them. The serialized form is the same.
#[derive(Clone, Copy, Deserialize)]
pub struct StoredTime(pub Time);

impl Serialize for StoredTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.to_rfc3339_opts(SecondsFormat::AutoSi, true).serialize(serializer)
    }
}

/// Reads a duration in Go's syntax, such as `24h0m0s`. `Never` is `None`, and so is a duration that Go could not hold.
/// `kube`'s type would panic on a number that is too large, and any annotation may have one.
pub fn parse_duration(text: &str) -> Option<TimeDelta> {
    let (negative, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if rest == "0" {
        return Some(TimeDelta::zero());
    }
    if rest.is_empty() {
        return None;
    }
    let mut nanoseconds = 0_i64;
    while !rest.is_empty() {
        let (whole, after) = digits(rest);
        let (fraction, after) = after.strip_prefix('.').map_or(("", after), digits);
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let (unit, after) = after.split_at(after.find(|next: char| next.is_ascii_digit() || next == '.').unwrap_or(after.len()));
        nanoseconds = nanoseconds.checked_add(part(whole, fraction, unit)?)?;
        rest = after;
    }
    Some(TimeDelta::nanoseconds(if negative { -nanoseconds } else { nanoseconds }))
}

/// Splits a text into its leading digits and the rest.
fn digits(text: &str) -> (&str, &str) {
    text.split_at(text.find(|next: char| !next.is_ascii_digit()).unwrap_or(text.len()))
}

/// Converts one component of a Go duration, `whole.fraction` and `unit`, to nanoseconds. Returns `None` for an unknown
/// unit or on overflow.
fn part(whole: &str, fraction: &str, unit: &str) -> Option<i64> {
    let scale: i64 = match unit {
        "ns" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        _ => return None,
    };
    let number = |text: &str| if text.is_empty() { Some(0) } else { text.parse::<i64>().ok() };
    let nanoseconds = number(whole)?.checked_mul(scale)?;
    if fraction.is_empty() {
        return Some(nanoseconds);
    }
    // More decimals than nanoseconds of an hour have are cut off, as Go does.
    let fraction = &fraction[..fraction.len().min(15)];
    let divisor = 10_i128.pow(u32::try_from(fraction.len()).ok()?);
    let decimals = i128::from(number(fraction)?) * i128::from(scale) / divisor;
    nanoseconds.checked_add(i64::try_from(decimals).ok()?)
}

/// Formats a duration in Go's syntax, without zero units: `119h41m`, `1h19m`, `45s`, `0s`.
pub fn format_duration(span: TimeDelta) -> String {
    show(span).to_string()
}

/// Displays a duration in Go's syntax, without zero units, such as `1h19m`. It is only formatted when it is printed.
pub fn show(span: TimeDelta) -> impl fmt::Display {
    fmt::from_fn(move |formatter| {
        let seconds = span.num_seconds();
        formatter.write_str(match seconds {
            ..0 => "-",
            0 => "0s",
            1.. => "",
        })?;
        let parts = [(seconds / 3600, 'h'), (seconds / 60 % 60, 'm'), (seconds % 60, 's')];
        parts.iter().filter(|(count, _)| *count != 0).try_for_each(|(count, unit)| write!(formatter, "{}{unit}", count.abs()))
    })
}

/// Displays a duration's two largest units in words: `21 days`, `11 days 20 hours`, `1 hour 19 minutes`.
pub fn duration_in_words(span: TimeDelta) -> impl fmt::Display {
    fmt::from_fn(move |formatter| {
        let seconds = span.num_seconds().abs();
        let parts = [(seconds / 86400, "day"), (seconds / 3600 % 24, "hour"), (seconds / 60 % 60, "minute"), (seconds % 60, "second")];
        let largest = parts.iter().skip_while(|(count, _)| *count == 0).take(2).filter(|(count, _)| *count > 0);
        let mut before = if span < TimeDelta::zero() { "-" } else { "" };
        for (count, unit) in largest {
            write!(formatter, "{before}{count} {unit}{}", if *count == 1 { "" } else { "s" })?;
            before = " ";
        }
        if seconds == 0 { formatter.write_str("0 seconds") } else { Ok(()) }
    })
}

/// Serializes a duration in Go's syntax, for `#[serde(serialize_with)]`.
pub fn duration<S: Serializer>(span: &(impl Into<Option<TimeDelta>> + Copy), serializer: S) -> Result<S::Ok, S::Error> {
    let span: Option<TimeDelta> = (*span).into();
    span.map(format_duration).serialize(serializer)
}

/// Returns `instant + span`, saturating at the earliest or latest representable time.
pub fn later(instant: Time, span: TimeDelta) -> Time {
    instant.checked_add_signed(span).unwrap_or(if span < TimeDelta::zero() { Time::MIN_UTC } else { Time::MAX_UTC })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_as_go_does_and_print_without_empty_units() {
        for (text, printed) in [("24h0m0s", "24h"), ("1h19m", "1h19m"), ("90s", "1m30s"), ("0s", "0s"), ("336h", "336h")] {
            assert_eq!(format_duration(parse_duration(text).unwrap()), printed);
        }
        assert_eq!(parse_duration("Never"), None);
        assert_eq!(parse_duration("14d"), None);
    }

    #[test]
    fn every_form_of_go_is_read_exactly_and_none_panics() {
        let read = |text| parse_duration(text).and_then(|span| span.num_nanoseconds());
        let second = 1_000_000_000;
        for (text, nanoseconds) in [
            ("0", 0),
            ("1.5h", 5400 * second),
            ("-1m30s", -90 * second),
            ("+.5s", second / 2),
            ("1.s", second),
            ("1ms2us3\u{b5}s4\u{3bc}s5ns", 1_009_005),
            ("0.100000000000000000001h", 360 * second),
            ("2562047h47m16.854775807s", i64::MAX),
        ] {
            assert_eq!(read(text), Some(nanoseconds), "{text}");
        }
        let huge = "9".repeat(400) + "h";
        for text in
            ["", "-", "1", "s", ".s", "1h1", "1 h", "1d", "--1s", "1h-1m", "2562047h47m16.854775808s", "99999999999999999999h", &huge]
        {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn a_sentence_has_the_two_largest_units() {
        for (text, message) in [("504h", "21 days"), ("284h36m", "11 days 20 hours"), ("24h5m", "1 day"), ("61m", "1 hour 1 minute")] {
            assert_eq!(duration_in_words(parse_duration(text).unwrap()).to_string(), message);
        }
        assert_eq!(
            [0, -90].map(|seconds| duration_in_words(TimeDelta::seconds(seconds)).to_string()),
            ["0 seconds", "-1 minute 30 seconds"]
        );
    }

    #[test]
    fn micro_time_has_exactly_six_digits() {
        let at = |text| parse_annotation(text).unwrap();
        assert_eq!(to_micro(at("2026-11-30T07:00:00Z")), "2026-11-30T07:00:00.000000Z");
        assert_eq!(to_micro(at("2026-11-30T07:00:00.5Z")), "2026-11-30T07:00:00.500000Z");
        assert_eq!(to_micro(at("2026-11-30T07:00:00.123456789Z")), "2026-11-30T07:00:00.123456Z");
        assert_eq!(to_annotation(at("2026-11-30T08:00:00.9+01:00")), "2026-11-30T07:00:00Z");
    }
}
