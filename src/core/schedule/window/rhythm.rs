//! Precomputes the distances between the windows of a schedule, and their lengths in a week. The rules need them for
//! every node.

use chrono::TimeDelta;

use super::Occurrence;

/// The most windows for which the wait is exact. Longer waits are sums of shorter ones, and may be slightly too long.
const COUNTED: usize = 28;
/// Two starts are an hour further apart when the clock goes back, and an hour closer when it goes forward.
const CLOCK_CHANGES: TimeDelta = TimeDelta::hours(2);

/// The spacing and lengths of a schedule's windows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rhythm {
    /// The longest time from one window opening to the next, to the one after that, and so on.
    waits: Vec<TimeDelta>,
    /// The shortest time between two window openings.
    pub closest: Option<TimeDelta>,
    /// The lengths of the windows in the week with the least open time.
    pub week: Vec<TimeDelta>,
}

impl Rhythm {
    /// Measures the distances between these windows, and their lengths in the week with the least open time.
    pub(super) fn measure(windows: &[Occurrence]) -> Self {
        let starts = Vec::from_iter(windows.iter().map(|window| window.start.timestamp()));
        let distances = |count: usize| starts.windows(count + 1).map(move |run| run[count] - run[0]);
        let longest = (1..=COUNTED.min(starts.len() / 2)).filter_map(|count| distances(count).max());
        Self {
            waits: longest.map(TimeDelta::seconds).collect(),
            closest: distances(1).min().map(TimeDelta::seconds),
            week: leanest_week(windows).iter().map(|window| window.end - window.start).collect(),
        }
    }

    /// Returns the longest wait until `count` windows have opened, or `None` if the schedule has fewer than two.
    pub fn wait_for(&self, count: i64) -> Option<TimeDelta> {
        let longest = *self.waits.last()?;
        let count = usize::try_from(count).unwrap_or_default();
        let rest = (count % self.waits.len()).checked_sub(1).map(|index| self.waits[index]);
        Some(longest.checked_mul(i32::try_from(count / self.waits.len()).ok()?)? + rest.unwrap_or_default())
    }

    /// Returns how many windows are guaranteed to open in any period of this length; negative if the length is. Returns
    /// `None` if the schedule has fewer than two.
    pub fn starts_within(&self, length: TimeDelta) -> Option<i64> {
        let [first, longest] = [self.waits.first()?, self.waits.last()?].map(|wait| wait.num_milliseconds().max(1));
        let length = length.num_milliseconds();
        if length < 0 {
            return Some(length.div_euclid(first));
        }
        let rest = self.waits.partition_point(|wait| wait.num_milliseconds() <= length % longest);
        Some(length / longest * i64::try_from(self.waits.len()).ok()? + i64::try_from(rest).ok()?)
    }

    /// Returns whether the windows are unevenly spaced, such as on Saturday and Sunday only.
    pub fn is_uneven(&self) -> bool {
        self.waits.first().zip(self.closest).is_some_and(|(longest, closest)| *longest - closest > CLOCK_CHANGES)
    }
}

/// Returns the windows of the complete week that has the least open time.
fn leanest_week(windows: &[Occurrence]) -> &[Occurrence] {
    let Some([before, after]) = windows.windows(2).max_by_key(|pair| pair[1].start - pair[0].start) else { return &[] };
    // So far from any start, no change of the clock moves a window into another week.
    let edge = before.start.timestamp().midpoint(after.start.timestamp());
    let number = |window: &Occurrence| (window.start.timestamp() - edge).div_euclid(TimeDelta::weeks(1).num_seconds());
    let mut weeks = windows.chunk_by(|one, other| number(one) == number(other));
    // The first and the last week are incomplete.
    weeks.next();
    weeks.next_back();
    weeks.min_by_key(|week| week.iter().map(|window| window.end - window.start).sum::<TimeDelta>()).unwrap_or_default()
}
