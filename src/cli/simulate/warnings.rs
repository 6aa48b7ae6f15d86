//! Collects the warnings of a report: objects that were left out, and the findings and Events of the NodePools.

use noderotation_core::{
    api::events::{Kind, REASONS, Reason},
    schedule::findings::{Code, Finding},
};

use super::advice::{is_step, list_pools, starts_nothing};
use crate::{
    cli::calendar::Calendar,
    world::{
        history::Condition,
        scenario::{
            forecast::{Forecast, PoolForecast},
            verdict::Exception,
        },
    },
};

/// A warning about one NodePool.
pub(crate) struct Warning<'a> {
    pub pool: &'a str,
    /// The finding code or Event reason. The default report has one line for each.
    pub reason: Option<&'static str>,
    pub text: String,
}

/// Returns the warnings for the default report, including `others`. Each kind is listed once for all NodePools, but
/// each loss that holds a node has its own line.
pub(crate) fn summary<'a>(forecast: &'a Forecast, calendar: Calendar, others: Vec<Warning<'a>>) -> Vec<String> {
    let left_out = forecast.left_out.iter().map(|objects| format!("Left out: {objects}"));
    let label = forecast.label_without_effect.iter().map(|warning| format!("{warning} To forecast with rollouts, add `--rollouts`."));
    let of_pools = forecast.pools.iter().flat_map(|pool| main_warnings(pool, calendar));
    let losses = forecast.pools.iter().flat_map(|pool| &pool.losses).map(|loss| format!("Node {}", calendar.localize_timestamps(loss)));
    left_out.chain(label).chain(grouped(of_pools.chain(others), calendar)).chain(losses).collect()
}

/// Returns every finding, and the first Event of each reason, with their full messages.
pub(crate) fn all_findings(forecast: &Forecast, calendar: Calendar) -> Vec<String> {
    let warnings = forecast.pools.iter().flat_map(|pool| {
        let texts = pool.findings.iter().map(finding_text).chain(events(pool).map(|event| event_text(event, calendar)));
        texts.map(|text| Warning { pool: &pool.name, reason: None, text })
    });
    grouped(warnings, calendar)
}

/// Returns a NodePool's warnings for the default report. Findings that are steps and Normal Events are omitted.
fn main_warnings(pool: &PoolForecast, calendar: Calendar) -> Vec<Warning<'_>> {
    let warning = |reason, text| Warning { pool: &pool.name, reason, text };
    let mut all = Vec::from_iter(missing_policy(pool).map(|text| warning(None, text)));
    all.extend(pool.verdict.trouble.map(|trouble| warning(None, trouble.to_string())));
    let with_cause = [(Exception::WorkloadNotBack, Reason::WorkloadNotBack), (Exception::HeldNodes, Reason::NodeHeld)];
    for (exception, reason) in with_cause {
        all.extend(pool.verdict.exceptions.get(&exception).map(|message| warning(Some(reason.about().name), message.clone())));
    }
    for finding in pool.findings.iter().filter(|finding| !is_step(pool, finding)) {
        all.extend(short_finding_text(finding).map(|text| warning(Some(finding.code.name()), text)));
    }
    let mut covered = with_cause.map(|(_, reason)| reason).to_vec();
    if pool.verdict.exceptions.contains_key(&Exception::HeldNodes) {
        covered.extend([Reason::DrainBlocked, Reason::DrainStuck, Reason::DrainForced, Reason::DriftStalled, Reason::ForceExpected]);
        // A cordon that doesn't end a hold is canceled.
        covered.push(Reason::RotationReleased);
    }
    covered.extend(starts_nothing(pool).then_some(Reason::ShortLead));
    let is_covered = |event: &Condition| covered.iter().any(|reason| reason.about().name == event.reason);
    let is_warning = |event: &Condition| REASONS.iter().all(|about| about.name != event.reason || about.kind == Kind::Warning);
    let events = events(pool).filter(|event| is_warning(event) && !is_covered(event));
    all.extend(events.map(|event| warning(Some(event.reason), event_text(event, calendar))));
    all
}

/// Returns a warning if no policy selects the NodePool, or if several conflict.
fn missing_policy(pool: &PoolForecast) -> Option<String> {
    match (&pool.policy, &pool.conflict[..]) {
        (Some(_), _) => None,
        // The verdict and a step say that.
        (None, []) if pool.verdict.exceptions.contains_key(&Exception::LeftToKarpenter) => None,
        (None, []) => Some("no policy selects this NodePool, so it is not rotated.".into()),
        (None, tied) => Some(format!(
            "the policies {} match equally well, so nothing is rotated. Add a constraint to the nodePoolSelector of one of them.",
            tied.join(", ")
        )),
    }
}

/// Returns a finding's text for the default report, or `None` if the verdict covers it. Risks that didn't occur in the
/// forecast are shortened, and lose their advice.
fn short_finding_text(finding: &Finding) -> Option<String> {
    match finding.code {
        // The verdict has an exception for it.
        Code::StaticNodePool => None,
        Code::ThroughputBurstShortfall => {
            Some("if all nodes ever have the same age, the windows are too short for them. `-o wide` has the figures.".into())
        }
        _ => Some(finding.summary.as_ref().map_or_else(|| finding_text(finding), |summary| format!("{summary}."))),
    }
}

/// Formats a finding with its level, code and full message.
fn finding_text(Finding { code, message, .. }: &Finding) -> String {
    format!("{} {}: {message}", if code.is_only_a_pace() { "note" } else { code.level().name() }, code.name())
}

/// Returns the NodePool's first Event of each reason, except those that repeat a finding or a policy conflict.
fn events(pool: &PoolForecast) -> impl Iterator<Item = &Condition> {
    let is_finding = |reason: &str| pool.findings.iter().any(|finding| finding.code.name() == reason);
    pool.conditions.iter().filter(move |event| !is_finding(event.reason) && event.reason != Reason::PolicyConflict.about().name)
}

/// Formats a simulated Event with its reason, the time of its first occurrence, and its message.
fn event_text(event: &Condition, calendar: Calendar) -> String {
    format!("{}, first at {}: {}", event.reason, calendar.date_time(event.first), event.message)
}

/// Joins the warnings with the same text or reason into one line. If their texts differ, the first one is the example.
fn grouped<'a>(warnings: impl Iterator<Item = Warning<'a>>, calendar: Calendar) -> Vec<String> {
    let mut groups: Vec<Vec<Warning<'_>>> = Vec::new();
    for warning in warnings {
        let is_alike = |first: &Warning<'_>| first.text == warning.text || (first.reason.is_some() && first.reason == warning.reason);
        match groups.iter_mut().find(|group| is_alike(&group[0])) {
            Some(group) => group.push(warning),
            None => groups.push(vec![warning]),
        }
    }
    let line = |group: Vec<Warning<'_>>| {
        let (same, similar): (Vec<_>, Vec<_>) = group.iter().partition(|warning| warning.text == group[0].text);
        let [same, similar] = [same, similar].map(|warnings| list_pools(&Vec::from_iter(warnings.iter().map(|warning| warning.pool))));
        let similar = if similar.is_empty() { similar } else { format!(" (similar in {similar})") };
        format!("{same}{similar}: {}", calendar.localize_timestamps(&group[0].text))
    };
    groups.into_iter().map(line).collect()
}
