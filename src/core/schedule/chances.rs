//! Counts a NodeClaim's chances: the windows in which its rotation can still start before it expires. A NodeClaim that
//! would lose them to a blackout is due early.

use chrono::{NaiveDate, TimeDelta};

use super::{
    derive::times,
    window::{Blackouts, Closure, Occurrence, Schedule},
};
use crate::api::time::{Time, later};

/// A period in which no window opens because of a blackout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// The end of the last window before it.
    pub from: Time,
    /// The start of the first window after it.
    pub to: Time,
    /// The first and the last day of the blackout.
    pub days: (NaiveDate, NaiveDate),
}

impl Schedule {
    /// Returns the next period that a blackout keeps closed for longer than `life`, so that every node expires in it.
    /// `life` is the time from a node's creation to the latest start of its rotation.
    pub fn outlasting_gap(&self, now: Time, life: TimeDelta) -> Option<Gap> {
        let open = || self.blackouts.chances.iter().flatten();
        let gap = |closure: &Closure| {
            let from = open().map(|part| part.end).take_while(|end| *end <= closure.start).last().unwrap_or(closure.start);
            let to = open().map(|part| part.start).find(|start| closure.start <= *start)?;
            (to - from > life).then_some(Gap { from, to, days: closure.days })
        };
        self.blackouts.ahead(now).find_map(gap)
    }

    /// Whether that period is the one of this blackout.
    pub fn outlasts(&self, blackout: &Closure, now: Time, life: TimeDelta) -> bool {
        self.outlasting_gap(now, life).is_some_and(|gap| gap.days == blackout.days)
    }

    /// Counts the windows, outside of blackouts, in which a rotation can still start between `now` and `latest`
    /// (deadline - `t_rot`). If the windows never close, it counts passes.
    ///
    /// Returns `None` if there is no current or future blackout, or if `latest` is beyond the computed schedule.
    pub fn chances(&self, now: Time, latest: Time, cadence: TimeDelta) -> Option<i64> {
        let Blackouts { chances, until, .. } = &self.blackouts;
        if !self.blackouts.has_upcoming(now) || latest > *until {
            return None;
        }
        if self.always_open {
            return Some(count_passes(chances.iter().flatten(), now, latest, cadence));
        }
        let over = chances.partition_point(|left| left.last().is_none_or(|part| part.end <= now));
        let in_time = chances.partition_point(|left| left.first().is_some_and(|part| part.start <= latest));
        // The first occurrence may have begun, and the rest of it may begin too late.
        let too_late = chances.get(over..in_time).and_then(|rest| rest.first()).is_some_and(|left| {
            let earliest = left.iter().find(|part| now < part.end).map(|part| part.start.max(now));
            earliest.is_none_or(|earliest| earliest > latest)
        });
        Some(count(in_time.saturating_sub(over)) - i64::from(too_late))
    }

    /// Returns the shortest time from creation to latest start that gives every node `k` windows despite `gap`. Returns
    /// `None` if the schedule has too few windows around it.
    pub fn life_over(&self, gap: &Gap, k: i64) -> Option<TimeDelta> {
        let k = if self.always_open { 1 } else { usize::try_from(k.max(1)).ok()? };
        let open = || self.blackouts.chances.iter().flatten();
        let ends = open().map(|part| part.end).filter(|end| *end <= gap.from).rev();
        let starts: Vec<Time> = open().map(|part| part.start).filter(|start| gap.to <= *start).take(k).collect();
        // A node from the last window before the gap needs k windows after it, one from the window before that needs
        // one less.
        (starts.len() == k).then(|| ends.zip(starts.into_iter().rev()).map(|(end, start)| start - end).max())?
    }

    /// Counts the windows in which a rotation can still start between `now` and `latest`, ignoring blackouts. If the
    /// windows never close, it counts passes.
    pub fn regular_chances(&self, now: Time, latest: Time, cadence: TimeDelta) -> i64 {
        if self.always_open {
            return count_passes(self.occurrences.iter(), now, latest, cadence);
        }
        let over = self.occurrences.partition_point(|occurrence| occurrence.end <= now);
        let in_time = self.occurrences.partition_point(|occurrence| occurrence.start <= latest);
        if now > latest { 0 } else { count(in_time.saturating_sub(over)) }
    }

    /// Returns the lowest age threshold that `maxAge` may cause. Below it, a window would replace its own new nodes.
    pub fn youngest_due(&self, max_age: TimeDelta) -> TimeDelta {
        self.shortest.unwrap_or(max_age).min(max_age / 2)
    }

    /// Returns the lowest age at which a node may be replaced early to spread out nodes of the same age. Without it,
    /// new nodes would be due at once in a NodePool that is too large for its windows.
    pub fn earliest_turn(&self, age_threshold: TimeDelta, max_age: Option<TimeDelta>) -> TimeDelta {
        (age_threshold / 2).max(max_age.map(|max_age| self.youngest_due(max_age)).unwrap_or_default())
    }

    /// Moves `latest` back by `count` windows, keeping its offset within the window. If the windows never close, each
    /// pass counts as one. Returns [`Time::MIN_UTC`] if that is before the computed schedule.
    pub fn windows_before(&self, latest: Time, count: i64, cadence: TimeDelta) -> Time {
        if self.always_open {
            return later(latest, -times(cadence, count));
        }
        let in_time = &self.occurrences[..self.occurrences.partition_point(|window| window.start <= latest)];
        let earlier = in_time.iter().nth_back(usize::try_from(count).unwrap_or_default());
        in_time.last().zip(earlier).map_or(Time::MIN_UTC, |(last, earlier)| later(earlier.start, latest - last.start).min(earlier.end))
    }

    /// Returns the fewest rotations that can start in any period of this `length` from `now` on, at one per `pace`
    /// during the `open` times.
    pub(super) fn fewest_starts<'a>(
        &self,
        open: impl Iterator<Item = &'a Occurrence>,
        now: Time,
        length: TimeDelta,
        pace: TimeDelta,
    ) -> usize {
        let open: Vec<&Occurrence> = open.filter(|part| now < part.end).collect();
        let starts = |span: TimeDelta| usize::try_from(span.num_seconds() / pace.num_seconds().max(1)).unwrap_or_default();
        if let [only] = open[..] {
            return starts(length.min(only.end - now));
        }
        let known_until = open.last().map_or(now, |part| part.end);
        let length = length.min((known_until - now) / 2);
        // The worst stretch begins when a window closes.
        let stretches = open.iter().enumerate().take_while(|(_, part)| part.end + length <= known_until);
        let admitted = stretches.map(|(index, before)| {
            let end = before.end + length;
            let inside = open[index + 1..].iter().take_while(|part| part.start < end);
            inside.map(|part| starts(part.end.min(end) - part.start).max(1)).sum()
        });
        admitted.min().unwrap_or_default()
    }

    /// Returns the creation times that leave a node the fewest windows: `now`, and the end of each open period after
    /// it.
    pub fn worst_creation_times(&self, now: Time) -> impl Iterator<Item = Time> {
        let ends = self.blackouts.chances.iter().flatten().map(|part| part.end);
        std::iter::once(now).chain(ends.filter(move |end| now < *end))
    }

    /// Returns the time from which at most `k` windows are left for a rotation that must start by `latest`. That is
    /// [`Time::MIN_UTC`] if it is before the computed schedule, and `None` as for [`Schedule::chances`].
    pub fn chances_run_low(&self, now: Time, latest: Time, k: i64, cadence: TimeDelta) -> Option<Time> {
        let Blackouts { chances, until, .. } = &self.blackouts;
        if !self.blackouts.has_upcoming(now) || latest > *until {
            return None;
        }
        let k = k.max(0);
        if self.always_open {
            return Some(self.open_time_before(latest, times(cadence, k)));
        }
        let in_time = chances.partition_point(|left| left.first().is_some_and(|part| part.start <= latest));
        // After this one, `k` are left.
        let index = usize::try_from(count(in_time).saturating_sub(k).saturating_sub(1)).ok();
        let end = index.and_then(|index| Some(chances.get(index)?.iter().rfind(|part| part.start <= latest)?.end));
        Some(end.unwrap_or(Time::MIN_UTC))
    }

    /// Returns the time from which exactly `wanted` of open window time, outside of blackouts, is left until `latest`.
    /// Returns [`Time::MIN_UTC`] if the schedule has less.
    pub fn open_time_before(&self, latest: Time, mut wanted: TimeDelta) -> Time {
        let chances = &self.blackouts.chances;
        let in_time = chances.partition_point(|left| left.first().is_some_and(|part| part.start <= latest));
        let whole = if self.blackouts.is_empty() { &self.occurrences[..] } else { &[] };
        let whole = &whole[..whole.partition_point(|window| window.start <= latest)];
        for part in chances[..in_time].iter().flatten().chain(whole).rev() {
            let end = part.end.min(latest);
            let length = end - part.start;
            if length > wanted {
                return end - wanted;
            }
            wanted -= length.max(TimeDelta::zero());
        }
        Time::MIN_UTC
    }

    /// Returns the first window opening after `latest` outside of blackouts, for a schedule that has blackouts. If the
    /// windows never close, it may be `latest` itself. Returns `None` beyond the computed schedule.
    pub fn opening_after(&self, latest: Time) -> Option<Time> {
        let Blackouts { chances, until, .. } = &self.blackouts;
        let opening = if self.always_open {
            chances.iter().flatten().find(|part| latest < part.end).map(|part| part.start.max(latest))
        } else {
            let in_time = chances.partition_point(|left| left.first().is_some_and(|part| part.start <= latest));
            chances.get(in_time).and_then(|left| left.first()).map(|part| part.start)
        };
        opening.filter(|opening| opening < until)
    }
}

/// Converts a count to `i64`, saturating on overflow.
fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Counts the passes, one per `cadence`, that run in the `open` periods between `now` and `latest`.
fn count_passes<'a>(open: impl Iterator<Item = &'a Occurrence>, now: Time, latest: Time, cadence: TimeDelta) -> i64 {
    let within = |part: &Occurrence| (part.end.min(latest) - part.start.max(now)).max(TimeDelta::zero()).num_milliseconds();
    let open: i64 = open.map(within).fold(0, i64::saturating_add);
    open / cadence.num_milliseconds().max(1)
}

#[cfg(test)]
mod tests;
