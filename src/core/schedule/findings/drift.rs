//! Findings on drift, and on the NodePool disruption budgets that limit it.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{Datelike, TimeDelta};
use serde_json::{Value, json};

use super::{PoolCheck, Text, advice::UNLESS_LIMITED};
use crate::{
    api::{
        budget::{self, Obstacle},
        karpenter::{DRIFTED, NodePool},
        safe_text::one_line,
        time::{Time, later, show},
    },
    policy::{
        Settings,
        drift::{can_replace, is_forbidden, is_stopped, keeps_nodes, remedy},
    },
    schedule::{
        derive::{Case, Derivation},
        window::Schedule,
    },
};

impl PoolCheck<'_> {
    /// Returns a warning if Karpenter can't parse one of the NodePool's disruption budgets.
    pub(super) fn budget_unreadable(&self) -> Option<String> {
        let entry = budget::unreadable(budget::all(self.pool))?;
        Some(format!(
            "Karpenter can't parse the NodePool's disruption budget {}, so it allows no disruption for any reason: ranges in a schedule \
             can't wrap around, so write sat,sun instead of sat-sun, and 22-23,0-4 instead of 22-4",
            one_line(&entry.to_string())
        ))
    }

    /// Returns a warning if `replaceDrifted` is set, but no disruption budget stops Karpenter's own drift replacement.
    pub(super) fn drift_budget_missing(&self) -> Option<String> {
        if !self.settings.replace_drifted || !can_replace(self.pool, self.settings) || is_stopped(self.pool) {
            return None;
        }
        let remedy = remedy(self.pool, self.settings)?;
        Some(format!("replaceDrifted is set, but the disruption budgets also let Karpenter replace drifted nodes at any hour: {remedy}"))
    }

    /// Returns a warning if `replaceDrifted` is set for a static NodePool, where it has no effect.
    pub(super) fn drift_in_static_pool(&self) -> Option<String> {
        self.pool.spec.replicas.filter(|_| self.settings.replace_drifted && !keeps_nodes(self.pool, self.settings))?;
        let remedy = remedy(self.pool, self.settings)?;
        Some(format!("replaceDrifted has no effect in a static NodePool, where Karpenter launches no node for a placeholder: {remedy}"))
    }

    /// Returns a message if drift is limited to the windows, and replacing all nodes takes more than one window.
    pub(super) fn drift_spans_windows(&self) -> Option<Text> {
        let is_held = if self.settings.replace_drifted { can_replace(self.pool, self.settings) } else { self.is_drift_by_karpenter() };
        let window = self.schedule.usually_shortest.filter(|_| is_held && !keeps_nodes(self.pool, self.settings))?;
        let nodes = usize::try_from(self.claims).ok()?;
        let settings = self.settings.for_drift(nodes);
        let derivation = Derivation::of_pool(&settings, self.schedule, self.pool, nodes, self.derivation.cadence);
        let starts = derivation.throughput(&settings, settings.by).starts_in(window, Case::Expected);
        let windows = nodes.div_ceil(usize::try_from(starts).ok().filter(|starts| *starts > 0)?);
        let faster = match (self.derivation.is_pace_limited, self.settings.replace_drifted) {
            (true, _) => "relax the limit that PaceLimited reports".into(),
            (false, true) => format!("raise surge.maxSurge {UNLESS_LIMITED}"),
            (false, false) => format!("raise atOnce and the NodePool's disruption budgets {UNLESS_LIMITED}"),
        };
        let summary = (windows > 1).then(|| format!("a new node image (AMI) or template takes {windows} windows"))?;
        let message = format!(
            "{summary}, because about {starts} of the {nodes} nodes are replaced in a window of {}: to roll out patches sooner, make the \
             windows longer, or {faster}",
            show(window)
        );
        Some(Text { message, summary: Some(summary) })
    }

    /// Whether `driftInWindows` is set and works, so that Karpenter replaces drifted nodes in the windows.
    fn is_drift_by_karpenter(&self) -> bool {
        self.settings.drift_in_windows && budget::obstacle(self.pool).is_none() && !is_forbidden(self.pool)
    }
}

/// Returns the message that explains why `driftInWindows` has no effect on this NodePool, with the remedy.
pub fn drift_not_held(pool: &NodePool, settings: &Settings, schedule: &Schedule, now: Time, obstacle: &Obstacle) -> String {
    let remedy = remedy(pool, settings).unwrap_or_default();
    let text = format!("driftInWindows has no effect, because {obstacle}");
    if can_replace(pool, settings) || !matches!(obstacle, Obstacle::Owned(_)) {
        return format!("{text}: {remedy}");
    }
    let entries = weekly(schedule, now, DRIFTED);
    if entries.iter().all(|entry| budget::all(pool).contains(entry)) {
        return format!("{text}. Its entries already match the windows: set driftInWindows to false if they are enough, or {remedy}");
    }
    format!("{text}: {remedy}. Or add these entries, which ignore blackouts, freezes and daylight saving time: {}", Value::from(entries))
}

/// Builds weekly NodePool disruption budgets that forbid disruptions for `reason` between the coming week's windows.
pub fn weekly(schedule: &Schedule, now: Time, reason: &str) -> Vec<Value> {
    let week = now..later(now, TimeDelta::weeks(1));
    let mut days: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for pair in schedule.occurrences.windows(2).filter(|pair| week.contains(&pair[0].end)) {
        let end = pair[0].end;
        days.entry((end.time(), pair[1].start - end)).or_default().insert(end.weekday().num_days_from_sunday().to_string());
    }
    let entries = days.into_iter().map(|((time, length), days)| {
        let schedule = format!("{} * * {}", time.format("%-M %-H"), Vec::from_iter(days).join(","));
        // Go's own form, so that the entry stays equal if Karpenter writes the NodePool back.
        let duration = format!("{}h{}m0s", length.num_hours(), length.num_minutes() % 60);
        json!({"nodes": "0", "reasons": [reason], "schedule": schedule, "duration": duration})
    });
    entries.collect()
}
