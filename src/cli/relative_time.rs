//! Formats times for wide tables: in the window's time zone, in the user's time zone, and relative to now.

use chrono::{Local, TimeDelta};
use noderotation_core::api::{time::Time, zone::Zone};

/// Formats times relative to the current time and the user's time zone.
#[derive(Clone, Copy)]
pub(super) struct TimeFormatter {
    pub now: Time,
    /// The user's time zone. `None` means that of this machine.
    pub zone: Option<Zone>,
}

impl TimeFormatter {
    /// Returns a formatter for this machine's time zone.
    pub(super) fn at(now: Time) -> Self {
        Self { now, zone: None }
    }

    /// Returns whether a window that closes at `closes` is in fact always open. Schedules cover 400 days, so a window
    /// that lasts nearly that long never closes.
    pub(super) fn is_always_open(self, closes: Time) -> bool {
        closes - self.now >= TimeDelta::days(390)
    }

    /// Formats a time as `Sat 02:00`, or with the date instead of the weekday if it is more than six days away.
    fn day_and_time(self, time: Time, zone: Option<Zone>) -> String {
        let local = zone.map_or_else(|| time.with_timezone(&Local).fixed_offset(), |zone| zone.local(time));
        local.format(if (time - self.now).abs() > TimeDelta::days(6) { "%Y-%m-%d %H:%M" } else { "%a %H:%M" }).to_string()
    }

    /// Formats a time in `zone`, in the user's zone and relative to now: `Sat 02:00 Europe/Berlin (Sat 08:00 here), in
    /// 3h`.
    pub(super) fn zoned_time(self, time: Time, zone: Zone) -> String {
        self.in_both_zones(time, zone, zone.name(), [" ", ", "])
    }

    /// Formats a time like [`Self::zoned_time`], but on up to three short lines, and with only the city of the zone.
    pub(super) fn zoned_time_in_lines(self, time: Time, zone: Zone) -> String {
        self.in_both_zones(time, zone, zone.name().rsplit('/').next().unwrap_or_default(), ["\n"; 2])
    }

    /// Formats a time in `zone` (labeled `name`), in the user's zone if that differs, and relative to now, joined by
    /// the two separators.
    fn in_both_zones(self, time: Time, zone: Zone, name: &str, [gap, last_gap]: [&str; 2]) -> String {
        let (own, here) = (self.day_and_time(time, Some(zone)), self.day_and_time(time, self.zone));
        let here = if own == here { String::new() } else { format!("{gap}({here} here)") };
        format!("{own} {name}{here}{last_gap}{}", relative_to(time, self.now))
    }

    /// Formats a time in the user's zone and relative to now, such as `Sat 08:00 (in 3h)`.
    pub(super) fn local_time(self, time: Time) -> String {
        format!("{} ({})", self.day_and_time(time, self.zone), relative_to(time, self.now))
    }
}

/// Formats a time relative to `now`: `in 3h`, `5m ago` or `now`.
pub(super) fn relative_to(time: Time, now: Time) -> String {
    let span = time - now;
    if span.abs() < TimeDelta::seconds(1) {
        return "now".into();
    }
    if span > TimeDelta::zero() { format!("in {}", short_duration(span)) } else { format!("{} ago", short_duration(-span)) }
}

/// Formats a duration with at most its two largest units, such as `2d4h`, `3h`, `45m` or `30s`.
pub(super) fn short_duration(span: TimeDelta) -> String {
    let seconds = span.num_seconds();
    let (sign, seconds) = (if seconds < 0 { "-" } else { "" }, seconds.unsigned_abs());
    let (days, hours, minutes) = (seconds / 86400, seconds / 3600 % 24, seconds / 60 % 60);
    let pair = |large: u64, unit: char, small: u64, smaller: char| {
        if small == 0 { format!("{sign}{large}{unit}") } else { format!("{sign}{large}{unit}{small}{smaller}") }
    };
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{sign}{seconds}s"),
        (0, 0, minutes) => pair(minutes, 'm', if minutes < 10 { seconds % 60 } else { 0 }, 's'),
        (0, hours, minutes) => pair(hours, 'h', minutes, 'm'),
        (days, hours, _) => pair(days, 'd', hours, 'h'),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::at;

    #[test]
    fn a_time_is_shown_in_both_zones_and_relative_to_now() {
        let (now, time) = (at("2026-12-04T22:00:00Z"), at("2026-12-05T01:00:00Z"));
        let berlin = "Europe/Berlin".parse().unwrap();
        let [in_tokyo, in_berlin] = ["Asia/Tokyo".parse().ok(), Some(berlin)].map(|zone| TimeFormatter { now, zone });
        assert_eq!(in_tokyo.zoned_time(time, berlin), "Sat 02:00 Europe/Berlin (Sat 10:00 here), in 3h");
        assert_eq!(in_berlin.zoned_time(time, berlin), "Sat 02:00 Europe/Berlin, in 3h");
        assert_eq!(in_berlin.local_time(at("2026-12-20T01:00:00Z")), "2026-12-20 02:00 (in 15d3h)");
    }

    #[test]
    fn spans_show_their_two_largest_units() {
        for (seconds, text) in
            [(0, "0s"), (59, "59s"), (61, "1m1s"), (659, "10m"), (7200, "2h"), (8100, "2h15m"), (90_000, "1d1h"), (-90, "-1m30s")]
        {
            assert_eq!(short_duration(TimeDelta::seconds(seconds)), text);
        }
    }
}
