//! Checks whether a NodePool's disruption budgets allow drift in the windows of one week.

use std::ops::Range;

use chrono::TimeDelta;
use serde_json::Value;

use super::window::Schedule;
use crate::api::{budget, karpenter::NodePool, time::Time};

/// Returns a disruption budget that blocks drift, if the NodePool's budgets do so throughout one of the coming week's windows.
pub fn blocking_a_window<'a>(schedule: &Schedule, pool: &'a NodePool) -> Option<&'a Value> {
    let entries = budget::all(pool);
    let week = schedule.coming_week()?;
    let blocking = |stretch: &Range<Time>| budget::strictest(entries, 1, stretch.start).filter(|(allowed, _)| *allowed == 0);
    let windows = schedule.occurrences.iter().skip_while(|window| window.end <= week.start);
    windows.take_while(|window| window.start < week.end).find_map(|window| {
        let start = window.start.max(week.start);
        let stretches = budget::stretches(entries, start..window.end.min(start + TimeDelta::days(1)));
        let all: Vec<_> = stretches.iter().map(blocking).collect::<Option<_>>()?;
        all.first().map(|(_, entry)| *entry)
    })
}

#[cfg(test)]
mod tests {
    use chrono::WeekdaySet;
    use serde_json::json;

    use super::*;
    use crate::{api::zone::Zone, policy::Window, testing::fleet::typed};

    #[test]
    fn a_budget_must_block_all_of_one_window() {
        let nightly = Window { timezone: Zone::UTC, days: WeekdaySet::ALL, start: 120, end: 360 };
        let schedule = Schedule::of(&[nightly], "2026-12-02T03:00:00Z".parse().unwrap());
        let blocking = |entry: &Value| {
            blocking_a_window(&schedule, &typed(&json!({"spec": {"disruption": {"budgets": [{"nodes": "10%"}, entry]}}}))).cloned()
        };
        for day in 0..7 {
            let lasting = |duration| json!({"nodes": "0", "schedule": format!("0 0 * * {day}"), "duration": duration});
            assert_eq!((blocking(&lasting("24h")), blocking(&lasting("5h"))), (Some(lasting("24h")), None), "day {day}");
        }
    }
}
