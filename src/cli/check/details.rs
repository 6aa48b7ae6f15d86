//! Renders the result of `check` with all its figures, for `-o wide` and `-o json`.

use std::fmt::Write;

use noderotation_core::{
    api::time::{Time, format_duration},
    schedule::window::{Closure, Occurrence},
    stored::history::stored,
};
use serde_json::{Value, json};

use super::validate::{CheckOptions, CheckResult, CheckedPolicy, PolicyOnPool};
use crate::cli::{
    objects::diagnostic::Severity,
    screen::{Screen, Tone, counted, format_minute},
};

/// The number of upcoming windows and blackouts to show.
const UPCOMING: usize = 3;

/// Renders `-o wide`: the diagnostics, then each policy's next windows and blackouts and its figures per NodePool.
pub(super) fn text(result: &CheckResult, options: &CheckOptions, screen: Screen) -> String {
    let mut text = headline(result, screen);
    for checked in &result.policies {
        let _ = writeln!(text, "\n{}", screen.wrap(&format!("{}: {}", checked.policy.name, describe_schedule(checked)), 2));
        for occurrence in upcoming_windows(checked, options.now) {
            let _ = writeln!(text, "  next    {}", format_window(checked, occurrence));
        }
        for Closure { start, end, reason, .. } in checked.schedule.blackouts.ahead(options.now).take(UPCOMING) {
            let zone = checked.policy.settings.zone();
            let [start, end] = [*start, *end].map(|time| format_minute(zone, time));
            let reason = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
            let _ = writeln!(text, "  closed  {start} to {end} {zone}{reason}");
        }
        for on in result.pools.iter().filter(|on| on.policy == checked.policy.name) {
            let _ = writeln!(text, "  {}", screen.wrap(&format_figures(on), 10));
        }
    }
    text
}

/// Renders the line that says whether the policies are ready to apply, followed by each diagnostic.
pub(super) fn headline(result: &CheckResult, screen: Screen) -> String {
    let count = |severity| result.diagnostics.iter().filter(|diagnostic| diagnostic.severity == severity).count();
    let (answer, tone) = match (count(Severity::Error), count(Severity::Warning)) {
        _ if result.not_built.is_some() => ("Unknown", Tone::Warning),
        (0, 0) => ("Ready to apply", Tone::Good),
        (0, _) => ("Ready to apply, with warnings", Tone::Warning),
        _ => ("Not ready to apply", Tone::Bad),
    };
    let policies = counted(result.policies.len(), "policy", "policies");
    let errors = counted(count(Severity::Error), "error", "errors");
    let warnings = counted(count(Severity::Warning), "warning", "warnings");
    let cause = result.not_built.as_ref().map(|cause| format!("{cause}. The files have ")).unwrap_or_default();
    let mut text = format!("{}: {cause}{policies}, {errors}, {warnings}\n", screen.paint(answer, tone));
    for diagnostic in &result.diagnostics {
        let (place, code) = (diagnostic.location(), diagnostic.code);
        let line = format!("{place}: {}: {} [{code}]", severity_label(diagnostic.severity, screen), diagnostic.sentence());
        let _ = writeln!(text, "{}", screen.wrap(&line, 2));
    }
    text
}

/// Returns `error`, `warning` or `note` in its color.
fn severity_label(severity: Severity, screen: Screen) -> String {
    match severity {
        Severity::Error => screen.paint("error", Tone::Bad),
        Severity::Warning => screen.paint("warning", Tone::Warning),
        Severity::Note => screen.paint("note", Tone::Faint),
    }
}

/// Describes the spacing and length of a policy's windows, or says that it is invalid, suspended or always open.
fn describe_schedule(checked: &CheckedPolicy) -> String {
    let schedule = &checked.schedule;
    let show = |span: Option<_>| span.map_or("-".into(), format_duration);
    if !checked.policy.is_valid() {
        return "invalid, so it starts no rotations".into();
    }
    if checked.policy.settings.suspend {
        return "suspended, so no rotation starts until spec.suspend is false".into();
    }
    if schedule.always_open {
        return "always open".into();
    }
    let [period, shortest, gap] = [schedule.period, schedule.shortest, schedule.gap].map(show);
    format!("windows start up to {period} apart, last at least {shortest}, and are closed for at least {gap}")
}

/// Returns the open and next windows of a policy, minus blackouts. Returns none if the policy is invalid, suspended or
/// always open.
pub(super) fn upcoming_windows(checked: &CheckedPolicy, now: Time) -> impl Iterator<Item = Occurrence> + '_ {
    let (policy, schedule) = (&checked.policy, &checked.schedule);
    let is_shown = policy.is_valid() && !policy.settings.suspend && !schedule.always_open;
    let occurrences = if is_shown { schedule.occurrences.as_slice() } else { &[] };
    let open = occurrences.iter().flat_map(|occurrence| schedule.blackouts.left_of(*occurrence));
    open.filter(move |open| open.end > now).take(UPCOMING)
}

/// Formats the start and end of a window in the policy's time zone.
fn format_window(checked: &CheckedPolicy, occurrence: Occurrence) -> String {
    let zone = checked.policy.settings.zone();
    let (start, end) = (zone.local(occurrence.start), zone.local(occurrence.end));
    let end = if start.date_naive() == end.date_naive() { end.format("%H:%M") } else { end.format("%a %H:%M") };
    format!("{} to {end} {zone}", format_minute(zone, occurrence.start))
}

/// Formats the figures that are derived for a NodePool, such as its age threshold, on one line.
fn format_figures(on: &PolicyOnPool) -> String {
    let (name, derivation) = (on.pool.as_ref().map_or("--expire-after: ".into(), |pool| format!("NodePool {pool}: ")), &on.derivation);
    let age = derivation.age_threshold.map_or("never".into(), format_duration);
    let lifetime = derivation.expire_after.map_or("Never".into(), format_duration);
    let chances = derivation.chances.map_or("-".into(), |chances| chances.to_string());
    let (bound, capacity) = (format_duration(derivation.t_rot), derivation.capacity);
    format!(
        "{name}expireAfter {lifetime}, longest rotation {bound}, age threshold {age}, guaranteed windows {chances}, \
         capacity {capacity} per window"
    )
}

/// Renders `-o json`: the policies, NodePools and diagnostics, as described in `docs/json.md`.
pub(super) fn json(result: &CheckResult, options: &CheckOptions) -> String {
    let policies: Vec<Value> = result.policies.iter().map(|checked| policy_json(checked, options.now)).collect();
    let pools: Vec<Value> = result.pools.iter().map(pool_json).collect();
    let mut whole = json!({"policies": policies, "pools": pools, "diagnostics": result.diagnostics});
    if let Some(cause) = &result.not_built {
        whole["notBuilt"] = json!(cause);
    }
    format!("{whole:#}\n")
}

/// Returns a policy's entry in `-o json`: whether it is valid, the spacing of its windows, and its next windows.
fn policy_json(checked: &CheckedPolicy, now: Time) -> Value {
    let schedule = &checked.schedule;
    json!({
        "name": checked.policy.name,
        "valid": checked.policy.is_valid(),
        "suspended": checked.policy.settings.suspend,
        "alwaysOpen": schedule.always_open,
        "period": schedule.period.map(format_duration),
        "shortestWindow": schedule.shortest.map(format_duration),
        "gap": schedule.gap.map(format_duration),
        "nextWindows": Vec::from_iter(upcoming_windows(checked, now)),
    })
}

/// Returns a NodePool's entry in `-o json`: its policy, derived figures such as the age threshold, and findings.
fn pool_json(on: &PolicyOnPool) -> Value {
    let derivation = &on.derivation;
    let findings: Vec<Value> = on.findings.iter().map(|finding| json!({"code": finding.code.name(), "message": finding.message})).collect();
    json!({
        "pool": on.pool,
        "policy": on.policy,
        "expireAfter": derivation.expire_after.map(format_duration),
        "leadTime": derivation.lead_time.map(format_duration),
        "tRot": format_duration(derivation.t_rot),
        "tRotEstimate": format_duration(derivation.t_rot_est),
        "ageThreshold": derivation.age_threshold.map(format_duration),
        "chances": derivation.chances,
        "capacity": derivation.capacity,
        "maxAge": derivation.max_age.map(format_duration),
        "maxAgeKeptFor": on.max_age_kept_for.map(stored),
        "findings": findings,
    })
}
