//! Computes how much drift a NodePool's own disruption budgets allow in the windows of one week.

use chrono::TimeDelta;
use serde_json::Value;

use super::window::Schedule;
use crate::api::{budget, karpenter::NodePool};

/// The drift that a NodePool's disruption budgets allow during its windows.
#[derive(Debug, Clone)]
pub struct Allowance {
    /// How many nodes may be replaced at a time, at the best moment of the most restricted window.
    pub nodes: usize,
    /// The budget entry that sets this number, or `null` if no entry limits drift.
    pub entry: Value,
    /// The window with the least time for drift, if budgets block drift during part of any window.
    pub shortened: Option<Shortened>,
}

/// A window in a part of which the NodePool's disruption budgets forbid drift.
#[derive(Debug, Clone)]
pub struct Shortened {
    /// The length of the window.
    pub window: TimeDelta,
    /// The part of the window in which drift is allowed.
    pub left: TimeDelta,
    /// A budget entry that blocks drift during the rest of the window.
    pub entry: Value,
}

/// Returns how many drifted nodes at a time the NodePool's own disruption budgets allow during the coming week's
/// windows, if it has `nodes` nodes. Returns `None` if no window opens in that week.
pub fn allowance(schedule: &Schedule, pool: &NodePool, nodes: usize) -> Option<Allowance> {
    let entries = budget::of_others(pool);
    // The schedule begins a week ago.
    let first = schedule.occurrences.first()?.start;
    let week = first + TimeDelta::weeks(1)..first + TimeDelta::weeks(2);
    let mut worst: Option<(usize, &Value)> = None;
    let mut shortened: Vec<Shortened> = Vec::new();
    let windows = schedule.occurrences.iter().skip_while(|window| window.end <= week.start);
    let are_all_alike = entries.iter().all(|entry| entry["schedule"].is_null());
    for window in windows.take_while(|window| window.start < week.end).take(if are_all_alike { 1 } else { usize::MAX }) {
        let start = window.start.max(week.start);
        let end = window.end.min(start + TimeDelta::days(1));
        let mut best: Option<(usize, &Value)> = None;
        let mut forbidden = TimeDelta::zero();
        let mut forbidding = None;
        for stretch in budget::stretches(&entries, start..end) {
            let (allowed, entry) = budget::strictest(&entries, nodes.max(1), stretch.start).unwrap_or((usize::MAX, &Value::Null));
            if allowed == 0 {
                forbidden += stretch.end - stretch.start;
                forbidding = Some(entry);
            }
            best = best.filter(|(most, _)| *most >= allowed).or(Some((allowed, entry)));
        }
        worst = worst.into_iter().chain(best).min_by_key(|(allowed, _)| *allowed);
        shortened.extend(forbidding.map(|entry| Shortened { window: end - start, left: end - start - forbidden, entry: entry.clone() }));
    }
    let (nodes, entry) = worst?;
    let shortened = shortened.into_iter().min_by_key(|window| window.left).filter(|_| nodes > 0);
    Some(Allowance { nodes, entry: entry.clone(), shortened })
}

#[cfg(test)]
mod tests {
    use chrono::WeekdaySet;
    use serde_json::json;

    use super::*;
    use crate::{api::zone::Zone, policy::Window, testing::fleet::typed};

    #[test]
    fn the_worst_window_of_the_week_decides() {
        let nightly = Window { timezone: Zone::UTC, days: WeekdaySet::ALL, start: 120, end: 360 };
        let schedule = Schedule::of(&[nightly], "2026-12-02T03:00:00Z".parse().unwrap());
        let allowed =
            |budgets: Value| allowance(&schedule, &typed(&json!({"spec": {"disruption": {"budgets": budgets}}})), 50).unwrap().nodes;
        assert_eq!(allowed(json!([{"nodes": "10%"}])), 5);
        for day in 0..7 {
            let on_one_day = json!({"nodes": "2", "schedule": format!("0 0 * * {day}"), "duration": "24h"});
            assert_eq!(allowed(json!([{"nodes": "10%"}, on_one_day])), 2, "day {day}");
        }
    }
}
