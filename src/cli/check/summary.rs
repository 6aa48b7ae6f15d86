//! Renders the default output of `check`: the diagnostics, then a few sentences for each policy.

use chrono::{Weekday, WeekdaySet};
use noderotation_core::{
    api::{safe_text::first_of, time::duration_in_words},
    policy::Window,
    schedule::findings::Code,
};

use super::{
    details,
    validate::{CheckOptions, CheckResult, CheckedPolicy, PolicyOnPool},
};
use crate::cli::{
    calendar::Calendar,
    lifetime,
    screen::{Screen, Styled, counted},
};

/// The maximum number of windows, and of blackouts, that a sentence lists.
const NAMED: usize = 3;

/// Renders the diagnostics, then each policy's windows and when the nodes of its NodePools are replaced.
pub(super) fn text(result: &CheckResult, options: &CheckOptions, screen: Screen) -> String {
    let mut text = details::headline(result, screen);
    for checked in &result.policies {
        text += "\n";
        text += &screen.lines(&[Styled::plain(format!("{}: {}", checked.policy.name, describe_windows(checked, options)))]);
        let pools = result.pools.iter().filter(|on| on.policy == checked.policy.name);
        for on in pools {
            let name = on.pool.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
            // Without a pool or a lifetime, only maxAge can be judged.
            let is_known = on.pool.is_some() || options.pool.is_some();
            let life = is_known.then(|| lifetime::describe(&on.derivation, checked.schedule.always_open));
            let sentences: Vec<String> = life.into_iter().chain(describe_max_age(on)).collect();
            text.extend((!sentences.is_empty()).then(|| format!("  {}\n", screen.wrap(&(name + &sentences.join(" ")), 4))));
        }
    }
    text
}

/// Describes a policy's windows, its next window and its coming blackouts, or says that it is invalid or suspended.
fn describe_windows(checked: &CheckedPolicy, options: &CheckOptions) -> String {
    let CheckedPolicy { policy, schedule, .. } = checked;
    if !policy.is_valid() {
        return "invalid, so it starts no rotations".into();
    }
    if policy.settings.suspend {
        return "suspended, so no rotation starts until spec.suspend is false".into();
    }
    let calendar = Calendar { now: options.now, zone: policy.settings.zone() };
    let mut entries: Vec<String> = policy.settings.windows.iter().map(describe_window).collect();
    entries.dedup();
    let mut text = if schedule.always_open { "always open".into() } else { first_of(entries, NAMED, ["; "; 2]) };
    text += &match details::upcoming_windows(checked, options.now).next() {
        Some(next) if next.start <= options.now => format!(". Open until {}.", calendar.date_time(next.end)),
        Some(next) => format!(". Next window: {}.", calendar.date_time(next.start)),
        None => ".".into(),
    };
    for closure in schedule.blackouts.ahead(options.now).take(NAMED) {
        let reason = if closure.reason.is_empty() { String::new() } else { format!(" ({})", closure.reason) };
        text += &format!(" Blackout from {}{reason}.", calendar.time_range(closure.start, closure.end));
    }
    text
}

/// Describes one window, such as `every night 01:00 to 05:00 Europe/Berlin`.
fn describe_window(window: &Window) -> String {
    let is_by_day = (6 * 60..18 * 60).contains(&window.start);
    let days = match window.days {
        WeekdaySet::ALL if is_by_day => "every day".into(),
        WeekdaySet::ALL => "every night".into(),
        days => days.iter(Weekday::Mon).map(|day| day.to_string()).collect::<Vec<_>>().join(", "),
    };
    let [start, end] = [window.start, window.end].map(|minutes| format!("{:02}:{:02}", minutes / 60, minutes % 60));
    format!("{days} {start} to {end} {}", window.timezone)
}

/// Returns a sentence that says up to which NodePool size `maxAge` is met. Returns `None` if it is unset or can't be
/// met, which a diagnostic reports.
fn describe_max_age(on: &PolicyOnPool) -> Option<String> {
    let limit = duration_in_words(on.derivation.max_age?);
    let most = on.max_age_kept_for.filter(|_| on.findings.iter().all(|finding| finding.code != Code::MaxAgeNotKept))?;
    Some(match most {
        usize::MAX => format!("No node exceeds the maxAge of {limit}, because Karpenter expires it earlier."),
        most => {
            format!("In a NodePool of up to {}, no node exceeds the maxAge of {limit} unless it is held.", counted(most, "node", "nodes"))
        }
    })
}
