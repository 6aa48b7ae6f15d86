//! Counts missed windows: those that closed while a node was due and none was replaced, even if no pass ran then.
//!
//! An annotation on the NodePool holds the time up to which windows have been evaluated, and the policy's version. Each
//! pass evaluates the windows that closed since. The schedule reaches back 8 days, so older windows are ignored.

use super::window::{Occurrence, Schedule};
use crate::api::time::{Time, parse_annotation, to_annotation};

/// The inputs for finding the missed windows of a NodePool that has no rotation in flight.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pool<'a> {
    pub now: Time,
    pub schedule: &'a Schedule,
    /// UID and generation of the policy as `<uid>/<generation>`: an edit may have changed the windows.
    pub policy: &'a str,
    /// The annotation `window-settled-at`.
    pub stamp: Option<&'a str>,
    /// Whether all starts are blocked for a reason that has its own metric, such as `spec.suspend`. Windows then don't
    /// count as missed.
    pub held: bool,
    /// The end of a user's freeze, or [`Time::MAX_UTC`] if the annotation is invalid.
    pub frozen_until: Option<Time>,
    pub last_rotation_at: Option<Time>,
    /// The times at which the NodeClaims that are eligible or in backoff became due.
    pub outstanding: &'a [Time],
}

/// Returns the new `window-settled-at` annotation and the windows missed since the old one, or `None` if none has
/// closed. An annotation that is absent, invalid, in the future, or from another policy version is reset, and no window
/// is missed.
pub(crate) fn settle(pool: &Pool<'_>) -> Option<(String, Vec<Occurrence>)> {
    let stamp = || format!("{} {}", to_annotation(pool.now), pool.policy);
    let since = pool.stamp.and_then(|stamp| {
        let (at, policy) = stamp.trim().split_once(' ')?;
        parse_annotation(at).filter(|at| policy.trim_start() == pool.policy && *at <= pool.now)
    });
    let Some(since) = since else { return Some((stamp(), Vec::new())) };
    let mut closed =
        pool.schedule.occurrences.iter().take_while(|window| window.end <= pool.now).filter(|window| since < window.end).peekable();
    closed.peek()?;
    Some((stamp(), closed.filter(|window| is_missed(pool, window)).copied().collect()))
}

/// Returns whether a node was due and could have been started in this window, but none was replaced.
fn is_missed(pool: &Pool<'_>, closed: &Occurrence) -> bool {
    let blacked_out = pool.schedule.blackouts.touch(closed);
    let frozen = pool.frozen_until.is_some_and(|until| closed.end <= until);
    // A time from a wrong clock must not silence windows for ever.
    let rotated = pool.last_rotation_at.is_some_and(|at| closed.start <= at && at <= pool.now);
    let outstanding = pool.outstanding.iter().any(|trigger| *trigger < closed.end);
    outstanding && !(pool.held || blacked_out || frozen || rotated)
}

#[cfg(test)]
mod tests {
    use chrono::{
        Weekday::{Sat, Wed},
        WeekdaySet,
    };

    use super::*;
    use crate::{
        api::zone::Zone,
        policy::{Blackout, Window},
    };

    fn at(text: &str) -> Time {
        parse_annotation(text).unwrap()
    }

    /// Wed and Sat 02:00-06:00 UTC; Wednesday 2 December 2026, and the two before.
    fn schedule(now: &str, blackouts: &[Blackout]) -> Schedule {
        let window = Window { timezone: Zone::UTC, days: WeekdaySet::from_array([Wed, Sat]), start: 120, end: 360 };
        Schedule::of(&[window], at(now)).with_blackouts(blackouts, at(now))
    }

    type Settled = Option<(String, Vec<Occurrence>)>;

    fn missed(now: &str, dates: &[&str]) -> Settled {
        let occurrence = |date: &&str| Occurrence { start: at(&format!("{date}T02:00:00Z")), end: at(&format!("{date}T06:00:00Z")) };
        Some((format!("{} 1b4e/3", to_annotation(at(now))), dates.iter().map(occurrence).collect()))
    }

    fn silent(now: &str) -> Settled {
        missed(now, &[])
    }

    /// Settles a pool with one outstanding claim, due since November, after this change.
    fn settled(now: &str, stamp: &str, blackouts: &[Blackout], change: impl FnOnce(&mut Pool<'_>)) -> Settled {
        let (schedule, outstanding) = (schedule(now, blackouts), [at("2026-11-10T00:00:00Z")]);
        let mut pool = Pool {
            now: at(now),
            schedule: &schedule,
            policy: "1b4e/3",
            stamp: Some(stamp),
            held: false,
            frozen_until: None,
            last_rotation_at: None,
            outstanding: &outstanding,
        };
        change(&mut pool);
        settle(&pool)
    }

    fn unchanged(_: &mut Pool<'_>) {}

    const NOW: &str = "2026-12-02T06:00:00Z";
    const BEFORE: &str = "2026-12-02T05:59:00Z 1b4e/3";

    #[test]
    fn a_window_that_closed_with_something_due_counts_once() {
        assert_eq!(settled("2026-12-02T05:59:59Z", BEFORE, &[], unchanged), None);
        assert_eq!(settled(NOW, BEFORE, &[], unchanged), missed(NOW, &["2026-12-02"]));
        let (stamp, _) = settled(NOW, BEFORE, &[], unchanged).unwrap();
        assert_eq!(stamp, "2026-12-02T06:00:00Z 1b4e/3");
        assert_eq!(settled(NOW, &stamp, &[], unchanged), None);
        assert_eq!(settled("2026-12-02T06:01:00Z", &stamp, &[], unchanged), None);
    }

    #[test]
    fn windows_that_closed_while_no_pass_ran_are_each_counted_once() {
        let back = "2026-12-02T07:30:00.9Z";
        let result = settled(back, "2026-11-25T06:00:00Z 1b4e/3", &[], unchanged);
        assert_eq!(result, missed(back, &["2026-11-28", "2026-12-02"]));
        let (stamp, _) = result.unwrap();
        assert_eq!(settled("2026-12-02T07:31:00Z", &stamp, &[], unchanged), None);
    }

    #[test]
    fn what_closed_longer_ago_than_the_schedule_knows_is_not_judged() {
        let result = settled(NOW, "2026-09-01T00:00:00Z 1b4e/3", &[], unchanged);
        assert_eq!(result, missed(NOW, &["2026-11-25", "2026-11-28", "2026-12-02"]));
    }

    #[test]
    fn a_first_install_an_edited_policy_and_a_broken_stamp_reset_the_stamp_and_count_no_missed_window() {
        let again = silent(NOW);
        assert_eq!(settled(NOW, BEFORE, &[], |pool| pool.stamp = None), again);
        for broken in [
            "2026-11-25T06:00:00Z 1b4e/2",
            "2026-11-25T06:00:00Z 77aa/3",
            "2026-12-02T06:00:01Z 1b4e/3",
            "2026-11-25T06:00:00Z",
            "2026-11-25T06:00:00Z 1b4e",
            "2026-11-25T06:00:00Z 1b4e/99999999999999999999",
            "yesterday 1b4e/3",
            "",
            " / ",
        ] {
            assert_eq!(settled(NOW, broken, &[], unchanged), again, "{broken:?}");
        }
        // Lenient in form.
        assert_eq!(settled(NOW, " 2026-12-02T06:59:00+01:00  1b4e/3\n", &[], unchanged), missed(NOW, &["2026-12-02"]));
    }

    #[test]
    fn a_window_during_a_rotation_is_judged_after_its_end() {
        // It ended well after the close: the window had its rotation.
        let later = "2026-12-02T08:00:00Z";
        let rotated = settled(later, BEFORE, &[], |pool| pool.last_rotation_at = Some(at("2026-12-02T07:00:00Z")));
        assert_eq!(rotated, silent(later));
        // It was rolled back: the window was missed after all.
        assert_eq!(settled(later, BEFORE, &[], unchanged), missed(later, &["2026-12-02"]));
    }

    #[test]
    fn what_has_a_gauge_of_its_own_is_silent() {
        assert_eq!(settled(NOW, BEFORE, &[], |pool| pool.held = true), silent(NOW));
    }

    #[test]
    fn a_freeze_past_the_close_is_silent_and_one_that_ended_before_is_not() {
        let frozen = |until| settled(NOW, BEFORE, &[], |pool| pool.frozen_until = Some(until));
        assert_eq!(frozen(at("2026-12-02T06:00:00Z")), silent(NOW));
        assert_eq!(frozen(Time::MAX_UTC), silent(NOW));
        assert_eq!(frozen(at("2026-12-02T05:59:59Z")), missed(NOW, &["2026-12-02"]));
    }

    #[test]
    fn nothing_due_before_the_close_is_silent() {
        let schedule = schedule(NOW, &[]);
        let due = |outstanding: &[Time]| {
            let (now, schedule) = (at(NOW), &schedule);
            let (frozen_until, last_rotation_at) = (None, None);
            settle(&Pool { now, schedule, policy: "1b4e/3", stamp: Some(BEFORE), held: false, frozen_until, last_rotation_at, outstanding })
        };
        let (just, at_close) = (at("2026-12-02T05:59:59Z"), at("2026-12-02T06:00:00Z"));
        assert_eq!((due(&[]), due(&[at_close])), (silent(NOW), silent(NOW)));
        assert_eq!(due(&[at_close, just]), missed(NOW, &["2026-12-02"]));
    }

    #[test]
    fn a_rotation_since_its_start_is_silent_unless_it_lies_in_the_future() {
        let rotated = |text| settled(NOW, BEFORE, &[], |pool| pool.last_rotation_at = Some(at(text)));
        assert_eq!(rotated("2026-12-02T02:00:00Z"), silent(NOW));
        assert_eq!(rotated("2026-12-02T01:59:59Z"), missed(NOW, &["2026-12-02"]));
        assert_eq!(rotated("2027-12-02T02:00:00Z"), missed(NOW, &["2026-12-02"]));
        // Of two windows only the one that had none is missed.
        let earlier = settled(NOW, "2026-11-25T06:00:00Z 1b4e/3", &[], |pool| pool.last_rotation_at = Some(at("2026-11-28T03:00:00Z")));
        assert_eq!(earlier, missed(NOW, &["2026-12-02"]));
    }

    #[test]
    fn a_blackout_over_a_part_of_it_is_silent() {
        let blackout = |zone: &str, day: &str| Blackout {
            timezone: zone.parse().unwrap(),
            from: day.parse().unwrap(),
            to: day.parse().unwrap(),
            reason: String::new(),
        };
        // The first of December ends in New York at 05:00 UTC, in the middle of the window.
        for (zone, day) in [("UTC", "2026-12-02"), ("America/New_York", "2026-12-01")] {
            assert_eq!(settled(NOW, BEFORE, &[blackout(zone, day)], unchanged), silent(NOW), "{zone}");
        }
        assert_eq!(settled(NOW, BEFORE, &[blackout("UTC", "2026-12-01")], unchanged), missed(NOW, &["2026-12-02"]));
        // Only that one.
        let both = settled(NOW, "2026-11-25T06:00:00Z 1b4e/3", &[blackout("UTC", "2026-11-28")], unchanged);
        assert_eq!(both, missed(NOW, &["2026-12-02"]));
    }
}
