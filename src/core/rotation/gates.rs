//! The start gates: every reason why no rotation may start now is collected, none hides another.

use chrono::TimeDelta;

use super::{
    scene::Scene,
    step::{Gate, GateCode},
};
use crate::{
    api::{
        keys,
        line::with_colons,
        meta::Stamp,
        shared::Shared,
        time::{Time, format_duration, later, to_annotation},
    },
    policy::Policy,
    schedule::findings::{Code, Finding, Level},
};

pub fn closed(scene: &Scene<'_>, policy: &Policy, findings: &[Shared<Finding>]) -> Vec<Gate> {
    let mut gates = Vec::new();
    if !scene.tied.is_empty() {
        let names: Vec<&str> = scene.tied.iter().map(|policy| policy.name.as_str()).collect();
        gates.push(Gate::new(GateCode::Conflict, format!("the policies {} match with equal specificity", names.join(", "))));
    }
    if !policy.is_valid() {
        let problems: Vec<String> = policy.problems.iter().map(ToString::to_string).collect();
        gates.push(Gate::new(GateCode::InvalidPolicy, format!("RotationPolicy {}: {}", policy.name, problems.join("; "))));
    }
    for finding in findings.iter().filter(|finding| finding.code.level() == Level::Fatal) {
        gates.push(Gate::new(GateCode::Finding, format!("{}: {}", finding.code.name(), finding.message)));
    }
    if policy.settings.suspend {
        gates.push(Gate::new(GateCode::Suspended, format!("suspended: spec.suspend of RotationPolicy {} is true", policy.name)));
    }
    if scene.pool.metadata.is_deleting() {
        gates.push(Gate::new(GateCode::Deleting, "the NodePool is being deleted".into()));
    }
    if let Some(ready) = scene.pool.status.conditions.iter().find(|condition| condition.kind == "Ready" && condition.status != "True") {
        let words = with_colons(&[&ready.reason, &ready.message]);
        gates.push(Gate::new(GateCode::PoolNotReady, format!("the NodePool is not Ready, so Karpenter launches no node for it ({words})")));
    }
    if let Some(replicas) = scene.pool.spec.replicas {
        let detail =
            format!("{}: spec.replicas is {replicas}: Karpenter launches no node for a Pod in a static pool", Code::StaticNodePool.name());
        gates.push(Gate::new(GateCode::StaticPool, detail));
    }
    if let Some(max) = scene.config.max_in_flight.filter(|max| scene.in_flight >= *max) {
        gates.push(Gate::new(GateCode::MaxInFlight, format!("{}, and {} are", at_most(max), scene.in_flight)));
    }
    gates.extend(timed(scene, policy).into_iter().chain(staggered(scene)));
    gates
}

/// The gates that open by themselves.
fn timed(scene: &Scene<'_>, policy: &Policy) -> Vec<Gate> {
    let settings = &policy.settings;
    let mut gates = Vec::new();
    if scene.schedule.open_at(scene.now).is_none() {
        let next = scene.schedule.next_start(scene.now);
        let detail = next
            .map_or("no maintenance window opens".into(), |next| format!("the next maintenance window opens at {}", to_annotation(next)));
        gates.push(Gate { code: GateCode::WindowClosed, detail, until: next });
    }
    if let Some(blackout) = scene.schedule.blackouts.covering(scene.now) {
        let why = if blackout.reason.is_empty() { "blackout".into() } else { format!("blackout ({})", blackout.reason) };
        gates.push(until_gate(GateCode::Blackout, &why, blackout.end));
    }
    match scene.freeze() {
        Stamp::Absent => {}
        Stamp::At(until) if scene.pool.metadata.annotation(keys::FROZEN_BY_LEASE).is_some() => {
            gates.push(until_gate(GateCode::Frozen, "frozen with all pools (freeze --all)", until));
        }
        Stamp::At(until) => gates.push(until_gate(GateCode::Frozen, "frozen by the operator", until)),
        Stamp::Unreadable => {
            let value = scene.pool.metadata.annotation(keys::FREEZE).unwrap_or_default();
            let place = scene.pool.metadata.annotation(keys::FROZEN_BY_LEASE).map_or("", |_| " on the Lease");
            let detail = format!("{}{place}: {value:?} is not an RFC 3339 time, and counts as frozen", keys::FREEZE);
            gates.push(Gate::new(GateCode::Frozen, detail));
        }
    }
    if let Some(until) = scene.pause(keys::LAST_ROTATION_AT, settings.cooldown_after) {
        let why = format!("cooldownAfter {} after the last rotation", format_duration(settings.cooldown_after));
        gates.push(until_gate(GateCode::Cooldown, &why, until));
    }
    if let Some(until) = scene.pause(keys::LAST_FAILURE_AT, settings.failure_pause) {
        let why = format!("failurePause {} after the last failure", format_duration(settings.failure_pause));
        gates.push(until_gate(GateCode::FailurePause, &why, until));
    }
    gates
}

/// NodePools begin in groups of this size, and there are as many turns.
const STAGGER: usize = 5;

/// When a window opens, NodePools begin one pass apart, in groups by their names. Otherwise all would ask for instances
/// and images in the same second. `--max-in-flight` does that by urgency, and a short window has no time for it.
fn staggered(scene: &Scene<'_>) -> Option<Gate> {
    let window = scene.schedule.open_at(scene.now).filter(|_| !scene.schedule.always_open && scene.config.max_in_flight.is_none())?;
    let step = scene.config.cadence.min(TimeDelta::minutes(1));
    let begin = |turn: usize| later(window.start, step * i32::try_from(turn).unwrap_or_default());
    if scene.now >= begin(STAGGER) || window.end < begin(4 * STAGGER) {
        return None;
    }
    let rank = scene.view.pools_before + scene.view.pools.keys().take_while(|name| *name != scene.name()).count();
    let until = begin(rank / STAGGER % STAGGER);
    (scene.now < until).then(|| until_gate(GateCode::Staggered, "other NodePools begin this window", until))
}

fn until_gate(code: GateCode, why: &str, until: Time) -> Gate {
    Gate { code, detail: format!("{why}, until {}", to_annotation(until)), until: Some(until) }
}

/// The limit, for people.
pub(super) fn at_most(max: usize) -> String {
    format!("at most {max} rotations may be in flight in the cluster (--max-in-flight)")
}
