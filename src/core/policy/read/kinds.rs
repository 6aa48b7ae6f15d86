//! Defines the types of a policy's values, each with its validation for the API server and for the parser.

use chrono::{NaiveDate, TimeDelta, Weekday, WeekdaySet};
use serde_json::Value;

use super::fields::{Kind, List, ValidationRule};
use crate::{
    api::{budget::Nodes, keys, safe_text::one_line, time::parse_duration, zone::Zone},
    policy::AgeThreshold,
};

pub(super) const BOOLEAN: Kind<bool> =
    Kind { schema: r#"{"type": "boolean"}"#, message: "must be true or false", read: Value::as_bool, rule: None };
pub(super) const NEVER: Kind<bool> = Kind {
    rule: Some(ValidationRule {
        cel: "self == false",
        message: "must be false: pre-pull with a DaemonSet instead (docs/workloads.md#pods-that-start-slowly)",
        holds: |enabled| !enabled,
    }),
    ..BOOLEAN
};
pub(super) const ONE: Kind<i64> = Kind {
    schema: r#"{"type": "integer", "format": "int64"}"#,
    message: "must be 1",
    read: Value::as_i64,
    rule: Some(ValidationRule {
        cel: "self == 1",
        message: "must be 1: for more nodes at a time, use surge.maxSurge",
        holds: |count| *count == 1,
    }),
};
/// `minRotationChances`. A value below 1 is left to the findings, which explain its effect. Values are capped at a
/// million, so that no formula overflows.
pub(super) const CHANCES: Kind<i64> = Kind {
    schema: r#"{"type": "integer", "format": "int64", "minimum": 1.0}"#,
    message: "must be a whole number, at least 1",
    read: |value| value.as_i64().map(|chances| chances.clamp(-1_000_000, 1_000_000)),
    rule: None,
};

/// `surge.by`, read as whether it is `Karpenter`.
pub(super) const BY_KARPENTER: Kind<bool> = Kind {
    schema: r#"{"type": "string", "enum": ["Placeholder", "Karpenter"]}"#,
    message: "must be Placeholder or Karpenter",
    read: |value| value.as_str().filter(|by| ["Placeholder", "Karpenter"].contains(by)).map(|by| by == "Karpenter"),
    rule: None,
};

const SOME_NODES: &str = "must be a number of nodes from 1 to 99999, or a percentage from 1% to 100%";

pub const NODES: Kind<Nodes> = Kind {
    schema: r#"{"x-kubernetes-int-or-string": true, "maxLength": 5}"#,
    message: SOME_NODES,
    read: |value| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        text.parse()
            .ok()
            .filter(|nodes: &Nodes| nodes.to_string() == text && matches!(nodes, Nodes::Count(1..100_000) | Nodes::Percent(1..=100)))
    },
    rule: Some(ValidationRule {
        cel: "type(self) == int ? self > 0 && self < 100000 : self.matches('^([1-9][0-9]*|[1-9][0-9]?%|100%)$')",
        message: SOME_NODES,
        holds: |_| true,
    }),
};

pub(super) const DURATION: Kind<TimeDelta> = Kind {
    schema: r#"{"type": "string", "maxLength": 32, "pattern": "^(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+$"}"#,
    message: "must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h",
    read: |value| duration(value.as_str()?),
    rule: None,
};
pub(super) const READY_TIMEOUT: Kind<TimeDelta> = longer_than_0("must be longer than 0, such as 15m");
pub(super) const RETRY_BACKOFF: Kind<TimeDelta> = longer_than_0("must be longer than 0, such as 30m");
pub(super) const MAX_AGE: Kind<TimeDelta> = longer_than_0("must be longer than 0, such as 21d");
pub(super) const AGE: Kind<AgeThreshold> = Kind {
    schema: r#"{"type": "string", "maxLength": 32, "pattern": "^(auto|(([0-9]+[.]?[0-9]*|[.][0-9]+)(s|m|h|d))+)$"}"#,
    message: "must be auto, or a duration in days, hours, minutes and seconds, such as 10d or 240h",
    read: |value| match value.as_str()? {
        "auto" => Some(AgeThreshold::Auto),
        text => duration(text).map(AgeThreshold::Override),
    },
    rule: None,
};

/// An IANA time zone. The database is compiled in, so it doesn't depend on the container image.
pub(super) const ZONE: Kind<Zone> = Kind {
    schema: r#"{"type": "string", "minLength": 1, "maxLength": 64, "pattern": "^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$"}"#,
    message: "must be an IANA time zone, such as Europe/Berlin or UTC",
    read: |value| value.as_str()?.parse().ok(),
    rule: None,
};
/// Minutes after midnight, 0 to 1439.
pub(super) const START: Kind<u16> = Kind {
    schema: r#"{"type": "string", "maxLength": 5, "pattern": "^([01][0-9]|2[0-3]):[0-5][0-9]$"}"#,
    message: "must be \"HH:MM\" with two digits each, from \"00:00\" to \"23:59\"",
    read: |value| minutes(value.as_str()?).filter(|minutes| *minutes < MIDNIGHT),
    rule: None,
};
/// Minutes after midnight, 0 to 1440.
pub(super) const END: Kind<u16> = Kind {
    schema: r#"{"type": "string", "maxLength": 5, "pattern": "^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$"}"#,
    message: "must be \"HH:MM\" with two digits each, from \"00:00\" to \"24:00\"",
    read: |value| minutes(value.as_str()?).filter(|minutes| *minutes <= MIDNIGHT),
    rule: None,
};
/// People read "no days" as "every day" and as "never", so an empty list is refused.
pub(super) const DAYS: List<WeekdaySet> = List {
    sizes: 1..=14,
    message: "list the days, each one of Mon, Tue, Wed, Thu, Fri, Sat, Sun, or a range such as Mon-Fri",
    item: Kind {
        schema: r#"{"type": "string", "maxLength": 16}"#,
        message: "must be one of Mon, Tue, Wed, Thu, Fri, Sat, Sun, or a range such as Mon-Fri",
        read: |value| days(value.as_str()?),
        rule: None,
    },
    rule: Some(ValidationRule {
        cel: "size(self) > 0 && self.all(day, day.lowerAscii().matches('^(mon|tue|wed|thu|fri|sat|sun)(-(mon|tue|wed|thu|fri|sat|sun))?$'))",
        message: "list the days, each one of Mon, Tue, Wed, Thu, Fri, Sat, Sun, or a range such as Mon-Fri",
        holds: |_| true,
    }),
};
pub(super) const DATE: Kind<NaiveDate> = Kind {
    schema: r#"{"type": "string", "maxLength": 10, "pattern": "^[0-9]{4}-((0[13578]|1[02])-(0[1-9]|[12][0-9]|3[01])|(0[469]|11)-(0[1-9]|[12][0-9]|30)|02-(0[1-9]|[12][0-9]))$"}"#,
    message: "must be a date as \"YYYY-MM-DD\", such as \"2026-12-19\"",
    read: |value| date(value.as_str()?),
    rule: Some(ValidationRule {
        cel: "!self.endsWith('-02-29') || int(self.substring(0, 4)) % 4 == 0 && (int(self.substring(0, 4)) % 100 != 0 || int(self.substring(0, 4)) % 400 == 0)",
        message: "February has no 29th in that year",
        holds: |_| true,
    }),
};
pub(super) const REASON: Kind<String> = Kind {
    schema: r#"{"type": "string", "maxLength": 256}"#,
    message: "must be a string of at most 256 characters",
    read: |value| value.as_str().filter(|text| text.chars().count() <= 256).map(|text| one_line(text).into_owned()),
    rule: None,
};
/// A PromQL query. Only Prometheus can validate its syntax.
pub(super) const QUERY: Kind<String> = Kind {
    schema: r#"{"type": "string", "minLength": 1, "maxLength": 1024}"#,
    message: "must be a PromQL query of 1 to 1024 characters, such as ALERTS{severity=\"critical\",alertstate=\"firing\"}",
    read: |value| value.as_str().filter(|text| (1..=1024).contains(&text.chars().count())).map(str::to_owned),
    rule: None,
};

pub(super) const LABEL_KEY: Kind<String> = Kind {
    schema: r#"{"type": "string", "minLength": 1, "maxLength": 317, "pattern": "^([A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$"}"#,
    message: "must be a label key, such as workload or example.com/team",
    read: |value| value.as_str().filter(|key| is_label_key(key)).map(str::to_owned),
    rule: None,
};
pub(super) const LABEL_VALUE: Kind<String> = Kind {
    schema: r#"{"type": "string", "maxLength": 63}"#,
    message: "must be a label value, in quotes, of at most 63 characters",
    read: |value| value.as_str().filter(|text| text.len() <= 63).map(str::to_owned),
    rule: None,
};
pub(super) const LABEL_VALUES: List<String> =
    List { sizes: 0..=64, message: "must be a list of label values", item: LABEL_VALUE, rule: None };
/// Labels that a replacement node copies from the old one. Karpenter launches no node for a Pod that requires a
/// hostname.
pub(super) const LABEL_KEYS: List<String> = List {
    sizes: 0..=16,
    message: "must be a list of label keys, such as [topology.kubernetes.io/zone]",
    item: LABEL_KEY,
    rule: Some(ValidationRule {
        cel: "self.all(key, key != 'kubernetes.io/hostname')",
        message: "no replacement node can have the same kubernetes.io/hostname: remove this label",
        holds: |key| key != keys::HOSTNAME_LABEL,
    }),
};
pub(super) const OPERATOR: Kind<String> = Kind {
    schema: r#"{"type": "string", "enum": ["In", "NotIn", "Exists", "DoesNotExist"]}"#,
    message: "must be In, NotIn, Exists or DoesNotExist",
    read: |value| value.as_str().filter(|operator| ["In", "NotIn", "Exists", "DoesNotExist"].contains(operator)).map(str::to_owned),
    rule: None,
};

/// Returns the type of a duration field that must be positive, with `message` as its error.
const fn longer_than_0(message: &'static str) -> Kind<TimeDelta> {
    Kind { rule: Some(ValidationRule { cel: "self.matches('[1-9]')", message, holds: |span| *span > TimeDelta::zero() }), ..DURATION }
}

/// Reads days, hours, minutes and seconds, and rounds fractions up to whole seconds. A day has 24 hours. Unlike Go's
/// syntax, this one has days, but no signs and no units below a second.
pub fn duration(text: &str) -> Option<TimeDelta> {
    if text.is_empty() || text.len() > 32 || text.contains(['+', '-']) {
        return None;
    }
    let part = |part: &str| match part.strip_suffix('d') {
        Some(days) => parse_duration(&format!("{days}h"))?.checked_mul(24),
        None => parse_duration(part).filter(|_| part.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.').len() == 1),
    };
    let sum = text.split_inclusive(['d', 'h', 'm', 's']).try_fold(TimeDelta::zero(), |sum, text| sum.checked_add(&part(text)?))?;
    let nanoseconds = sum.num_nanoseconds()?.checked_add(999_999_999)?;
    Some(TimeDelta::seconds(nanoseconds / 1_000_000_000))
}

/// Parses a weekday such as `Mon`, or a range such as `Mon-Fri` or `Fri-Mon`.
fn days(text: &str) -> Option<WeekdaySet> {
    let day = |name: &str| name.parse::<Weekday>().ok().filter(|_| name.len() == 3);
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let last = day(last)?;
    Some(std::iter::successors(Some(day(first)?), |day| (*day != last).then(|| day.succ())).collect())
}

const MIDNIGHT: u16 = 24 * 60;

/// Parses `HH:MM` into minutes after midnight.
fn minutes(text: &str) -> Option<u16> {
    let digit = |byte: &u8| byte.is_ascii_digit().then(|| u16::from(byte - b'0'));
    let [hour_tens, hour, b':', minute_tens, minute] = text.as_bytes() else { return None };
    let (hours, minutes) = (digit(hour_tens)? * 10 + digit(hour)?, digit(minute_tens)? * 10 + digit(minute)?);
    (minutes < 60).then_some(hours * 60 + minutes)
}

/// Parses a date in exactly the form `YYYY-MM-DD`. chrono alone would also accept signs, blanks and short numbers.
fn date(text: &str) -> Option<NaiveDate> {
    text.parse().ok().filter(|date: &NaiveDate| text.len() == 10 && date.to_string() == text)
}

/// Returns whether this is a valid Kubernetes label key: `name` or `prefix/name`.
pub fn is_label_key(key: &str) -> bool {
    let edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let plain = |text: &str, longest: usize, inner: &[u8]| {
        let bytes = text.as_bytes();
        bytes.len() <= longest
            && edge(bytes.first())
            && edge(bytes.last())
            && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || inner.contains(byte))
    };
    match key.split_once('/') {
        None => plain(key, 63, b"-_."),
        Some((prefix, name)) => plain(prefix, 253, b"-.") && plain(name, 63, b"-_."),
    }
}
