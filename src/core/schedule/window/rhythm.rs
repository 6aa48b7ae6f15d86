//! The distances between the windows of a schedule, and their lengths in a week. Each rule for a node needs them, so they
//! are counted once.

use chrono::TimeDelta;

use super::Occurrence;

/// Waits for more windows than these are sums of shorter ones, which may be a little too long.
const COUNTED: usize = 28;
/// Two starts are an hour further apart when the clock goes back, and an hour closer when it goes forward.
const CLOCK_CHANGES: TimeDelta = TimeDelta::hours(2);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rhythm {
    /// The longest time from a start to the next one, to the one after that, and so on.
    waits: Vec<TimeDelta>,
    /// The shortest time between two starts.
    pub closest: Option<TimeDelta>,
    /// The lengths of the windows in the week with the least open time.
    pub week: Vec<TimeDelta>,
}

impl Rhythm {
    pub(super) fn of(windows: &[Occurrence]) -> Self {
        let starts = Vec::from_iter(windows.iter().map(|window| window.start.timestamp()));
        let distances = |count: usize| starts.windows(count + 1).map(move |run| run[count] - run[0]);
        let longest = (1..=COUNTED.min(starts.len() / 2)).filter_map(|count| distances(count).max());
        Self {
            waits: longest.map(TimeDelta::seconds).collect(),
            closest: distances(1).min().map(TimeDelta::seconds),
            week: leanest_week(windows).iter().map(|window| window.end - window.start).collect(),
        }
    }

    /// No stretch of this length has fewer than `count` starts. `None` without two windows.
    pub fn wait_for(&self, count: i64) -> Option<TimeDelta> {
        let longest = *self.waits.last()?;
        let count = usize::try_from(count).unwrap_or_default();
        let rest = (count % self.waits.len()).checked_sub(1).map(|index| self.waits[index]);
        Some(longest.checked_mul(i32::try_from(count / self.waits.len()).ok()?)? + rest.unwrap_or_default())
    }

    /// The starts that each stretch of this length has. It is negative if the length is.
    pub fn starts_within(&self, length: TimeDelta) -> Option<i64> {
        let [first, longest] = [self.waits.first()?, self.waits.last()?].map(|wait| wait.num_milliseconds().max(1));
        let length = length.num_milliseconds();
        if length < 0 {
            return Some(length.div_euclid(first));
        }
        let rest = self.waits.partition_point(|wait| wait.num_milliseconds() <= length % longest);
        Some(length / longest * i64::try_from(self.waits.len()).ok()? + i64::try_from(rest).ok()?)
    }

    /// Whether some windows follow each other sooner than others, as on a weekend.
    pub fn is_uneven(&self) -> bool {
        self.waits.first().zip(self.closest).is_some_and(|(longest, closest)| *longest - closest > CLOCK_CHANGES)
    }
}

fn leanest_week(windows: &[Occurrence]) -> &[Occurrence] {
    let Some([before, after]) = windows.windows(2).max_by_key(|pair| pair[1].start - pair[0].start) else { return &[] };
    // So far from any start, no change of the clock moves a window into another week.
    let edge = before.start.timestamp().midpoint(after.start.timestamp());
    let number = |window: &Occurrence| (window.start.timestamp() - edge).div_euclid(TimeDelta::weeks(1).num_seconds());
    let mut weeks = windows.chunk_by(|one, other| number(one) == number(other));
    // These two are not known as a whole.
    weeks.next();
    weeks.next_back();
    weeks.min_by_key(|week| week.iter().map(|window| window.end - window.start).sum::<TimeDelta>()).unwrap_or_default()
}
