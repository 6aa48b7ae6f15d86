//! The state of a pool before any decision: census, derivation, findings, gates.

use super::{
    gates,
    notice::Notice,
    scene::Scene,
    step::{Assessment, GateCode},
    unreadable,
};
use crate::{
    api::{events::Reason, keys, meta::Stamp, shared::Shared, totals::Totals},
    schedule::{
        derive::Derivation,
        findings::{Finding, all_opted_out, blackout_cuts_chances, blackout_outlasts_nodes, findings},
    },
    view::Missing,
};

/// Looks at the pool.
pub fn assess(scene: &Scene<'_>) -> Result<Box<Assessment>, Missing> {
    let seen = Assessment {
        pool: scene.name().into(),
        totals: Totals::of(&scene.pool.metadata).unwrap_or_default(),
        freeze_until: scene.pool.metadata.stamp(keys::FREEZE).time(),
        ..Assessment::default()
    };
    let Some((policy, census)) = scene.policy.zip(scene.census.as_ref()) else { return Ok(seen.into()) };
    if !census.triggered.is_empty() {
        // The census looks at the Nodes if they are known.
        scene.view.nodes_of_pool(scene.name())?;
    }
    // Many replacements at a time would bring findings that go with them.
    let nodes = if policy.settings.uses_drift() { scene.size() } else { census.claims };
    let derivation = Derivation::of_pool(&policy.settings, scene.schedule, scene.pool, nodes, scene.config.cadence);
    let of_template = findings(policy, scene.schedule, scene.pool, nodes, &derivation, scene.config.advise);
    let of_claims = all_opted_out(scene.pool, census.due, &census.opted_out).into_iter().chain(blackouts(scene, &derivation));
    let findings: Vec<Shared<Finding>> = of_template.into_iter().chain(of_claims).map(Into::into).collect();
    Ok(Box::new(Assessment {
        governed: true,
        policy: Some(policy.name.clone()),
        conflict: scene.tied.iter().map(|policy| policy.name.clone()).collect(),
        gates: gates::closed(scene, policy, &findings),
        findings,
        derivation: Some(derivation),
        window: scene.schedule.open_at(scene.now),
        next_window: scene.schedule.next_start(scene.now),
        short_lead: census.short_lead.len(),
        next_deadline: census.next_deadline,
        retry_count: census.retry_count,
        next_change: census.next_change,
        outstanding: census.outstanding.clone(),
        census: census.buckets.clone(),
        due: census.reasons.clone(),
        candidates: census.candidates.clone(),
        ..seen
    }))
}

/// A blackout that no node can outlive, or claims that it leaves too few chances.
fn blackouts(scene: &Scene<'_>, derivation: &Derivation) -> Option<Finding> {
    if scene.schedule.blackouts.is_empty() || scene.claims.is_empty() {
        return None;
    }
    let (k, nodes) = (scene.settings().min_rotation_chances, Some(scene.claims.len()));
    if let Some(finding) = blackout_outlasts_nodes(scene.pool, scene.schedule, k, scene.now, derivation, nodes) {
        return Some(finding);
    }
    let rules = scene.rules();
    let alive = scene.claims.iter().filter(|claim| !claim.metadata.is_deleting());
    let claims = alive.filter_map(|claim| Some((claim.metadata.name.as_str(), rules.latest_start(claim)?)));
    blackout_cuts_chances(scene.schedule, scene.settings().min_rotation_chances, scene.now, scene.config.cadence, claims)
}

/// The conditions that hold on the pool, independent of its step.
pub fn conditions(scene: &Scene<'_>, assessment: &Assessment) -> Vec<Notice> {
    let findings = assessment.findings.iter();
    let mut notices: Vec<Notice> = findings.map(|finding| Notice::of_finding(finding, &scene.pool.metadata)).collect();
    for gate in &assessment.gates {
        let reason = match gate.code {
            GateCode::Conflict => Reason::PolicyConflict,
            GateCode::InvalidPolicy => Reason::PolicyInvalid,
            _ => continue,
        };
        notices.push(scene.notice(reason, format!("No rotation starts: {}", gate.detail)));
    }
    if scene.policy.is_some() && scene.pool.metadata.stamp(keys::FREEZE) == Stamp::Unreadable {
        let value = scene.pool.metadata.annotation(keys::FREEZE).unwrap_or_default();
        let message = format!(
            "{}: {value:?} is not an RFC 3339 time such as 2027-01-04T06:00:00Z. The pool counts as frozen until it is mended or removed.",
            keys::FREEZE
        );
        notices.push(scene.notice(Reason::FreezeUnreadable, message));
    }
    notices.extend(unreadable::notices(scene, &assessment.totals).into_iter().chain(short_lead(scene)));
    notices
}

fn short_lead(scene: &Scene<'_>) -> Vec<Notice> {
    let Some(census) = &scene.census else { return Vec::new() };
    let rules = scene.rules();
    let short = census.short_lead.iter().filter_map(|name| scene.claim(name)).filter_map(|claim| {
        let derivation = rules.derivation(claim);
        let (lifetime, lead) = (derivation.expire_after?, derivation.lead_time?);
        derivation.is_short_lead().then(|| {
            let (lifetime, lead) = (crate::api::time::format_duration(lifetime), crate::api::time::format_duration(lead));
            let message = format!("expireAfter {lifetime} is not longer than the lead time {lead}: the node is rotated at the first opportunity. Raise expireAfter, or add maintenance windows.");
            scene.notice_on(claim, Reason::ShortLead, message)
        })
    });
    short.collect()
}
