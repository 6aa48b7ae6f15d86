//! Formats dates and times in the time zone of the maintenance windows, so that a screen uses one format throughout.

use chrono::{Datelike, TimeDelta};
use noderotation_core::{
    api::{
        time::{Time, parse_annotation},
        zone::Zone,
    },
    policy::resolve::governing,
    view::View,
};

/// Dates further from now than this are shown with their year.
const NEAR: TimeDelta = TimeDelta::days(180);
/// The length of `2030-01-07T06:00:00Z`.
const STAMP: usize = 20;
/// `freeze` stores the end of this year, in UTC, for an indefinite freeze.
const LAST_YEAR: i32 = 9999;
/// The end of the runbook's emergency freeze, which is also meant to be indefinite.
const EMERGENCY_FREEZE_END: &str = "2099-01-01T00:00:00Z";

/// Formats times in one time zone. `now` determines whether a date needs its year.
#[derive(Debug, Clone, Copy)]
pub(super) struct Calendar {
    pub now: Time,
    pub zone: Zone,
}

impl Calendar {
    /// Returns a date formatter for the time zone of the NodePool's windows, or for UTC if it has no policy.
    pub(super) fn for_pool(view: &View, pool: &str, now: Time) -> Self {
        let policy = view.pools.get(pool).and_then(|pool| governing(&view.policies, &pool.metadata.labels).first().copied());
        Self { now, zone: policy.map(|policy| policy.settings.zone()).unwrap_or_default() }
    }

    /// Formats a date, such as `Sat 26 Dec`. The year is added if the date is far from now.
    pub(super) fn day(self, time: Time) -> String {
        self.zone.local(time).format(if (time - self.now).abs() > NEAR { "%a %-d %b %Y" } else { "%a %-d %b" }).to_string()
    }

    /// Formats a time of day, such as `01:00`.
    pub(super) fn time_of_day(self, time: Time) -> String {
        self.zone.local(time).format("%H:%M").to_string()
    }

    /// Formats a date and time, such as `Sat 26 Dec 01:00`.
    pub(super) fn date_time(self, time: Time) -> String {
        format!("{} {}", self.day(time), self.time_of_day(time))
    }

    /// Formats a date and time with the zone, such as `Sat 26 Dec 01:00 Europe/Berlin`. Each screen names its zone
    /// once.
    pub(super) fn date_time_with_zone(self, time: Time) -> String {
        format!("{} {}", self.date_time(time), self.zone)
    }

    /// Drops today's date from the times in a text. They must follow a word such as `at`, `since` or `until`.
    pub(super) fn without_today(self, text: &str) -> String {
        text.replace(&format!("{} ", self.day(self.now)), "")
    }

    /// Formats a time range, such as `Sat 26 Dec 01:00 to 05:00`.
    pub(super) fn time_range(self, from: Time, to: Time) -> String {
        let end = if self.day(from) == self.day(to) { self.time_of_day(to) } else { self.date_time(to) };
        format!("{} to {end}", self.date_time(from))
    }

    /// Rewrites the RFC 3339 timestamps in a message as local dates. The end of an indefinite freeze becomes `further
    /// notice`.
    pub(super) fn localize_timestamps(self, message: &str) -> String {
        let mut text = String::new();
        let mut rest = message;
        while let Some(letter) = rest.chars().next() {
            let stamp = rest.get(..STAMP).filter(|stamp| letter.is_ascii_digit() && stamp.ends_with('Z'));
            match stamp.and_then(parse_annotation) {
                Some(time) => {
                    text += &if is_indefinite(time) { "further notice".into() } else { self.date_time(time) };
                    rest = &rest[STAMP..];
                }
                None => {
                    text.push(letter);
                    rest = &rest[letter.len_utf8()..];
                }
            }
        }
        text
    }
}

/// Returns whether a freeze with this end time is meant to last until a user removes it.
pub(super) fn is_indefinite(freeze: Time) -> bool {
    freeze.year() >= LAST_YEAR || parse_annotation(EMERGENCY_FREEZE_END) == Some(freeze)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{NOW, at};

    #[test]
    fn messages_of_passes_get_the_dates_of_the_screen() {
        let calendar = Calendar { now: at(NOW), zone: "Europe/Berlin".parse().unwrap() };
        assert_eq!(
            calendar
                .localize_timestamps("größer: from 2026-12-05T23:30:00Z, to 2027-12-05T00:00:00Z until 9999-12-31T23:59:59Z; 2026-12-05"),
            "größer: from Sun 6 Dec 00:30, to Sun 5 Dec 2027 01:00 until further notice; 2026-12-05"
        );
        assert_eq!(calendar.time_range(at(NOW), at("2026-12-05T23:00:00Z")), "Sat 5 Dec 03:00 to Sun 6 Dec 00:00");
    }
}
