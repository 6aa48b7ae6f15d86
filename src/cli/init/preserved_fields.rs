//! Carries over the fields of an existing policy that `init` doesn't choose. Applying the new policy would otherwise
//! remove them.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation_core::{
    api::{budget::Nodes, karpenter::NodePool, time::format_duration},
    policy::{AgeThreshold, Blackout, Policy, Settings, resolve::governing},
};
use serde_json::json;

/// The non-default fields of an existing policy.
pub(super) struct PreservedFields {
    pub max_age: Option<TimeDelta>,
    pub chances: Option<i64>,
    pub max_surge: Option<Nodes>,
    pub ready_timeout: Option<TimeDelta>,
    /// The `required` and `preferred` lists of `matchNodeRequirements`. The first is `None` if it is the default.
    pub labels: Option<(Option<Vec<String>>, Vec<String>)>,
    /// YAML lines for the other fields of `spec`.
    pub spec: Vec<String>,
    /// YAML lines for the other fields of `spec.surge`.
    pub surge: Vec<String>,
}

/// Returns the existing policy that a new one replaces: the one with the same name, or else the only one that applies
/// to any of `pools`.
pub(super) fn replaced_policy<'a>(existing: &'a BTreeMap<String, Policy>, name: &str, pools: &[&NodePool]) -> Option<&'a Policy> {
    let mut governing = Vec::from_iter(pools.iter().flat_map(|pool| governing(existing, &pool.metadata.labels)));
    governing.dedup_by_key(|policy| &policy.name);
    existing.get(name).or(governing.first().copied().filter(|_| governing.len() == 1))
}

impl PreservedFields {
    /// Collects the non-default fields of `settings`.
    pub(super) fn from_settings(settings: &Settings) -> Self {
        // All fields are listed, so that a new one doesn't compile until it is handled here.
        #[rustfmt::skip]
        let Settings {
            windows: _, replace_drifted: _,
            age_threshold, max_age, min_rotation_chances, blackouts, suspend, pause_while, max_surge, ready_timeout,
            cooldown_after, settle_timeout, failure_pause, retry_backoff, provisioning_estimate, drain_estimate, drain_timeout,
            required, preferred, requires_default, forceful_fallback, whole_node_reservation,
        } = settings;
        let default = Settings::default();
        let span = |field: &str, value: TimeDelta| format!("{field}: {}", format_days(value));
        let changed = |field, value: &TimeDelta, default: TimeDelta| (*value != default).then(|| span(field, *value));
        let spec = [
            if let AgeThreshold::Override(age) = age_threshold { Some(span("ageThreshold", *age)) } else { None },
            suspend.then(|| "suspend: true".into()),
            pause_while.as_ref().map(|query| format!("pauseWhile: {}", json!(query))),
            (!blackouts.is_empty()).then(|| "blackouts:".into()),
        ];
        let surge = [
            changed("cooldownAfter", cooldown_after, default.cooldown_after),
            changed("settleTimeout", settle_timeout, default.settle_timeout),
            changed("failurePause", failure_pause, Settings::default_failure_pause(*cooldown_after)),
            changed("retryBackoff", retry_backoff, default.retry_backoff),
            provisioning_estimate.map(|estimate| span("provisioningEstimate", estimate)),
            drain_estimate.map(|estimate| span("drainEstimate", estimate)),
            changed("drainTimeout", drain_timeout, default.drain_timeout),
            whole_node_reservation.then(|| "wholeNodeReservation: true".into()),
            forceful_fallback.then(|| "forcefulFallback: {enabled: true}".into()),
        ];
        let has_labels = !(*requires_default && preferred.is_empty());
        Self {
            max_age: *max_age,
            chances: Some(*min_rotation_chances).filter(|chances| *chances != default.min_rotation_chances),
            max_surge: Some(*max_surge).filter(|slots| *slots != default.max_surge),
            ready_timeout: Some(*ready_timeout).filter(|timeout| *timeout != default.ready_timeout),
            labels: has_labels.then(|| ((!requires_default).then(|| required.clone()), preferred.clone())),
            spec: spec.into_iter().flatten().chain(blackouts.iter().map(blackout_yaml)).collect(),
            surge: surge.into_iter().flatten().collect(),
        }
    }
}

/// Renders a blackout as an item of a YAML list.
fn blackout_yaml(Blackout { timezone, from, to, reason }: &Blackout) -> String {
    let reason = if reason.is_empty() { String::new() } else { format!(", reason: {}", json!(reason)) };
    format!("  - {{timezone: {timezone}, from: \"{from}\", to: \"{to}\"{reason}}}")
}

/// Formats a duration as days (`21d`) if it is a whole number of them, and otherwise as hours, minutes and seconds.
pub(super) fn format_days(span: TimeDelta) -> String {
    let is_whole = !span.is_zero() && span == TimeDelta::days(span.num_days());
    if is_whole { format!("{}d", span.num_days()) } else { format_duration(span) }
}
