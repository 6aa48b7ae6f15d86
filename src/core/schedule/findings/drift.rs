//! Findings on drift, and on the NodePool disruption budgets that limit it.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{Datelike, TimeDelta};
use serde_json::{Value, json};

use super::{PoolCheck, Text, advice::UNLESS_LIMITED};
use crate::{
    api::{
        budget,
        karpenter::DRIFTED,
        safe_text::one_line,
        time::{Time, later, show},
    },
    policy::drift::{is_forbidden, is_stopped, keeps_nodes, remedy},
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

    /// Returns a warning if a disruption budget blocks drift, and no placeholder replaces the drifted nodes either.
    pub(super) fn budget_forbids_drift(&self) -> Option<String> {
        // `BudgetUnreadable` reports an entry that can't be parsed.
        if self.settings.replace_drifted || !is_forbidden(self.pool) || budget::unreadable(budget::all(self.pool)).is_some() {
            return None;
        }
        let remedy = remedy(self.pool, self.settings)?;
        Some(format!(
            "the NodePool's disruption budgets block drift, so a node gets a new node image (AMI) only when it is due by age: unless that \
             is intended, {remedy}"
        ))
    }

    /// Returns a warning if `replaceDrifted` is set, but no disruption budget stops Karpenter's own drift replacement.
    pub(super) fn drift_budget_missing(&self) -> Option<String> {
        if !self.settings.replace_drifted || self.pool.spec.replicas.is_some() || is_stopped(self.pool) {
            return None;
        }
        let remedy = remedy(self.pool, self.settings)?;
        Some(format!("replaceDrifted is set, but the disruption budgets also let Karpenter replace drifted nodes at any hour: {remedy}"))
    }

    /// Returns a warning if `replaceDrifted` is set for a static NodePool, where it has no effect.
    pub(super) fn drift_in_static_pool(&self) -> Option<String> {
        self.pool.spec.replicas.filter(|_| self.settings.replace_drifted && !keeps_nodes(self.pool, self.settings))?;
        remedy(self.pool, self.settings)?;
        let instead = if is_stopped(self.pool) { " in place of the one that always blocks drift" } else { "" };
        let advice = match between_windows(self.schedule) {
            entries if !entries.is_empty() => format!(
                "add these disruption budgets{instead}, which ignore blackouts, freezes and daylight saving time: {}",
                Value::from(entries)
            ),
            _ => is_stopped(self.pool).then(|| "remove the disruption budget that blocks drift".to_owned())?,
        };
        Some(format!("replaceDrifted has no effect in a static NodePool, where Karpenter launches no node for a placeholder: {advice}"))
    }

    /// Returns a message if drift is limited to the windows, and replacing all nodes takes more than one window.
    pub(super) fn drift_spans_windows(&self) -> Option<Text> {
        let is_held = self.settings.replace_drifted && self.pool.spec.replicas.is_none();
        let window = self.schedule.usually_shortest.filter(|_| is_held && !keeps_nodes(self.pool, self.settings))?;
        let nodes = usize::try_from(self.claims).ok()?;
        let derivation = Derivation::of_pool(self.settings, self.schedule, self.pool, nodes, self.derivation.cadence);
        let starts = derivation.throughput(self.settings).starts_in(window, Case::Expected);
        let windows = nodes.div_ceil(usize::try_from(starts).ok().filter(|starts| *starts > 0)?);
        let faster = match self.derivation.is_pace_limited {
            true => "relax the limit that PaceLimited reports".into(),
            false => format!("raise surge.maxSurge {UNLESS_LIMITED}"),
        };
        let summary = (windows > 1).then(|| format!("a new node image (AMI) or template takes {windows} windows"))?;
        let message = format!(
            "{summary}, because about {starts} of the {nodes} nodes are replaced in a window of {}: to roll out patches sooner, make the \
             windows longer, or {faster}",
            show(window)
        );
        Some(Text { message, summary: Some(summary) })
    }
}

/// Returns the NodePool disruption budgets with which Karpenter itself replaces drifted nodes only in the windows.
pub(super) fn between_windows(schedule: &Schedule) -> Vec<Value> {
    schedule.coming_week().map(|week| weekly(schedule, week.start, DRIFTED)).unwrap_or_default()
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
