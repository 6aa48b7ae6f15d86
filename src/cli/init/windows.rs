//! Searches for the smallest change to the maintenance windows that keeps every node safe.

use chrono::{Weekday, WeekdaySet};
use noderotation_core::policy::{Window, farthest_day, open_days};
use serde_json::{Value, json};

use super::{candidate::SearchProgress, input::PolicyInput, search::is_any_safe};
use crate::{cli::simulate::whatif, world::scenario::Scenario};

/// The window lengths to try, in hours.
const HOURS: [i64; 3] = [6, 8, 12];

/// Returns the longer or more frequent windows with the least open time under which the fleet is safe, if any.
pub(super) fn find_safe_windows(fleet: &Scenario, input: &PolicyInput, progress: SearchProgress<'_>) -> Option<Vec<Value>> {
    let given = whatif::policy_with_windows(input.windows.clone()).ok()?.settings.windows;
    let is_enough = |windows: &Vec<Value>| {
        let flag_values = Vec::from_iter(windows.iter().map(format_as_flag)).join(" and ");
        let progress = |line: &str| progress(&format!("for {flag_values} {line}"));
        is_any_safe(fleet, &PolicyInput { windows: windows.clone(), ..input.clone() }, &progress).unwrap_or(false)
    };
    let mut candidates = Vec::from_iter(alternatives(&given).into_iter().map(|windows| Vec::from_iter(windows.iter().map(to_json))));
    // If the most generous ones don't help, no others do.
    let most_generous = candidates.pop().filter(is_enough)?;
    Some(candidates.into_iter().find(is_enough).unwrap_or(most_generous))
}

/// Formats an entry of `maintenanceWindows` as a value of `--window`.
pub(super) fn format_as_flag(window: &Value) -> String {
    let [start, end, zone] = ["start", "end", "timezone"].map(|field| window[field].as_str().unwrap_or_default());
    let days = Vec::from_iter(window["days"].as_array().into_iter().flatten().filter_map(Value::as_str)).join(",");
    format!("{} {start}-{end} {zone}", days.replace(whatif::DAILY, "daily"))
}

/// Returns the alternative windows to try, least open time first: one more day, longer windows, daily ones, and longer
/// daily ones.
fn alternatives(given: &[Window]) -> Vec<Vec<Window>> {
    let daily = Vec::from_iter(given.iter().map(|window| Window { days: WeekdaySet::ALL, ..window.clone() }));
    let longer = |windows: &[Window], hours: i64| Vec::from_iter(windows.iter().map(|window| extended_to(window, hours)));
    let mut candidates = vec![with_one_more_day(given), longer(given, HOURS[0]), longer(given, HOURS[1]), daily.clone()];
    candidates.extend(HOURS.map(|hours| longer(&daily, hours)));
    candidates.iter_mut().for_each(Vec::dedup);
    candidates.sort_by_key(|windows| windows.iter().map(|window| i64::from(window.days.len()) * length_in_minutes(window)).sum::<i64>());
    let mut distinct: Vec<Vec<Window>> = Vec::new();
    for windows in candidates {
        if windows != given && !distinct.contains(&windows) {
            distinct.push(windows);
        }
    }
    distinct
}

/// Adds to the first window the weekday that is farthest from all open days.
fn with_one_more_day(given: &[Window]) -> Vec<Window> {
    let mut windows = given.to_vec();
    if let Some((first, day)) = windows.first_mut().zip(farthest_day(open_days(given))) {
        first.days.insert(day);
    }
    windows
}

fn length_in_minutes(window: &Window) -> i64 {
    window.end_minutes() - i64::from(window.start)
}

/// Returns the window extended to `hours`, or unchanged if it is already that long.
fn extended_to(window: &Window, hours: i64) -> Window {
    let end = u16::try_from((i64::from(window.start) + hours * 60) % (24 * 60)).ok().filter(|_| length_in_minutes(window) < hours * 60);
    Window { end: end.unwrap_or(window.end), ..window.clone() }
}

/// Converts a window to an entry of `maintenanceWindows`.
fn to_json(window: &Window) -> Value {
    let [start, end] = [window.start, window.end].map(|minutes| format!("{:02}:{:02}", minutes / 60, minutes % 60));
    let days = match window.days {
        WeekdaySet::ALL => vec![whatif::DAILY.to_owned()],
        days => days.iter(Weekday::Mon).map(|day| day.to_string()).collect(),
    };
    json!({"timezone": window.timezone.name(), "days": days, "start": start, "end": end})
}
