//! Durations and instants as they are typed on the command line. An error says what to write instead.

use chrono::{NaiveDate, SubsecRound, TimeDelta};

use crate::{
    api::time::{Time, format_duration, parse_annotation, parse_duration},
    policy::read::duration,
};

/// A duration longer than zero, in the form that policies use, too: `50s`, `1h30m`, `21d`.
pub fn span(text: &str) -> Result<TimeDelta, &'static str> {
    let span = duration(text).ok_or("write whole numbers with s, m, h or d, such as 50s, 1h30m or 21d")?;
    if span.is_zero() { Err("it must be longer than 0s") } else { Ok(span) }
}

/// The same for timers.
pub fn timeout(text: &str) -> Result<std::time::Duration, &'static str> {
    Ok(span(text)?.to_std().unwrap_or_default())
}

/// An instant, or the midnight in UTC that a day begins with.
pub fn instant(text: &str) -> Result<Time, &'static str> {
    let day = NaiveDate::parse_from_str(text, "%Y-%m-%d").ok().and_then(|day| day.and_hms_opt(0, 0, 0));
    let time = day.map(|midnight| midnight.and_utc()).or_else(|| parse_annotation(text));
    time.map(|time| time.trunc_subsecs(0)).ok_or("write a day such as 2030-01-07, or an instant such as 2030-01-07T06:00:00Z")
}

/// `expireAfter`, as Karpenter takes it.
pub fn expire_after(text: &str) -> Result<String, &'static str> {
    if text == "Never" { Ok(text.into()) } else { tgp(text).map_err(|_| "write Never, or a duration such as 14d or 336h") }
}

/// `terminationGracePeriod`, as Karpenter takes it: days become hours.
pub fn tgp(text: &str) -> Result<String, &'static str> {
    let text = duration(text).filter(|_| text.contains('d')).map_or(text.into(), format_duration);
    let is_positive = parse_duration(&text).is_some_and(|span| span > TimeDelta::zero());
    is_positive.then_some(text).ok_or("write a duration such as 1h or 30m")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_policies_write_them() {
        for (text, seconds) in
            [("50s", 50), ("2s", 2), ("1m", 60), ("1h30m", 5400), ("1h0m1s", 3601), ("90m", 5400), ("21d", 1_814_400), ("1d1s", 86401)]
        {
            assert_eq!(span(text), Ok(TimeDelta::seconds(seconds)), "{text}");
        }
        assert_eq!(expire_after("14d"), Ok("336h".into()));
    }

    #[test]
    fn anything_else_is_refused_with_the_reason() {
        for text in [
            "",
            "50",
            "s",
            "1.5h",
            "-1m",
            "+1m",
            "1.5d",
            "d",
            "2w",
            "1é",
            "106752d",
            "1h ",
            "1m30",
            "Never",
            "5ms",
            "h1",
            "99999999999999999999h",
        ] {
            assert!(span(text).unwrap_err().starts_with("write whole numbers"), "{text}");
        }
        for text in ["0s", "0h0m"] {
            assert_eq!(span(text), Err("it must be longer than 0s"), "{text}");
        }
    }
}
