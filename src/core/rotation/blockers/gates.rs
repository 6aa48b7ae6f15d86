//! Finds the gates that follow from the NodePool, its policy and the time alone.

use chrono::TimeDelta;

use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        meta::Stamp,
        safe_text::{NAMED, list_first, with_colons},
        time::{format_duration, later, to_annotation},
    },
    policy::{Policy, successor},
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        drain,
        slots::surge,
        state::{PoolState, Recovery},
    },
    schedule::findings::{Code, Level},
    stored::canary::Verdict,
};

/// Returns all gates (blockers of the whole NodePool) that currently follow from the NodePool, its policy and the time.
pub(crate) fn find_all(context: &PoolContext<'_>, policy: &Policy, state: &PoolState) -> Vec<Blocker> {
    let mut gates = Vec::new();
    if !context.tied.is_empty() {
        let names: Vec<&str> = context.tied.iter().map(|policy| policy.name.as_str()).collect();
        let detail = format!("RotationPolicies {} select the NodePool with equal specificity", names.join(", "));
        gates.push(Blocker::new(BlockerKind::Conflict, detail));
    }
    if !policy.is_valid() {
        let problems: Vec<String> = policy.problems.iter().map(ToString::to_string).collect();
        gates.push(Blocker::new(BlockerKind::InvalidPolicy, format!("RotationPolicy {}: {}", policy.name, problems.join("; "))));
    }
    for finding in state.findings.iter().filter(|finding| finding.code.level() == Level::Fatal) {
        let detail = format!("{}: {}", finding.code.name(), finding.message);
        gates.push(Blocker { finding: Some(finding.code), ..Blocker::new(BlockerKind::Finding, detail) });
    }
    if policy.settings.suspend {
        gates.push(Blocker::new(BlockerKind::Suspended, format!("suspended: spec.suspend of RotationPolicy {} is true", policy.name)));
    }
    if context.pool.metadata.is_deleting() {
        gates.push(Blocker::new(BlockerKind::Deleting, "the NodePool is being deleted"));
    }
    if let Some(ready) = context.destination.pool.unready_condition() {
        let message = with_colons(&[&ready.reason, &ready.message]);
        let detail = format!("{} is not Ready, so Karpenter can't launch nodes for it ({message})", context.destination.describe());
        gates.push(Blocker {
            until: context.destination.pool.reconciling_until(context.now),
            ..Blocker::new(BlockerKind::PoolNotReady, detail)
        });
    }
    if let Some(replicas) = context.pool.spec.replicas {
        let code = Code::StaticNodePool.name();
        let detail = format!("{code}: spec.replicas is {replicas}, and Karpenter doesn't launch nodes for Pods in a static NodePool");
        gates.push(Blocker::new(BlockerKind::StaticPool, detail));
    }
    if context.pool.successor().is_some() {
        let obstacle = successor::obstacle(context.pool, &context.view.all_pools(), &context.view.policies);
        gates.extend(obstacle.map(|why| Blocker::new(BlockerKind::Successor, why)).or_else(|| frozen_successor(context)));
        gates.extend(halted_successor(context));
    }
    gates.extend(orphaned_drain(context));
    gates.extend(stuck_drains(context));
    if let Some(max) = context.config.max_in_flight.filter(|max| context.in_flight >= *max) {
        gates
            .push(Blocker::new(BlockerKind::MaxInFlight, format!("{}, with {} in flight", describe_max_in_flight(max), context.in_flight)));
    }
    gates.extend(timed_gates(context, policy, &state.recovery).into_iter().chain(stagger_gate(context)));
    gates
}

/// Returns the gate of a NodePool whose successor is frozen, as after a bad AMI. Its own freeze says enough.
fn frozen_successor(context: &PoolContext<'_>) -> Option<Blocker> {
    let why = format!("its successor {:?} is paused (freeze)", context.destination.name());
    match context.destination.pool.metadata.stamp(keys::FREEZE) {
        _ if context.freeze() != Stamp::Absent => None,
        Stamp::At(until) if context.now < until => Some(Blocker::until(BlockerKind::Successor, &why, until)),
        Stamp::Unreadable => Some(Blocker::new(BlockerKind::Successor, why)),
        Stamp::At(_) | Stamp::Absent => None,
    }
}

/// Returns the gate of a NodePool whose successor has halted. A retry lifts it, because the successor may have no due node for
/// its canary, as when a move is reversed.
pub(crate) fn halted_successor(context: &PoolContext<'_>) -> Option<Blocker> {
    let name = context.destination.is_successor.then(|| context.destination.name())?;
    let Verdict::Halted(_) = context.records.pools.get(name)?.moved.canary.verdict else { return None };
    let detail = format!("its successor {name:?} is halted, so only nodes that are requested or would expire move");
    Some(Blocker::new(BlockerKind::SuccessorHalted, detail))
}

/// Returns the gates that depend on the time: a closed window, a blackout, a freeze, a cooldown and a failure pause.
fn timed_gates(context: &PoolContext<'_>, policy: &Policy, recovery: &Recovery) -> Vec<Blocker> {
    let settings = &policy.settings;
    let mut gates = Vec::new();
    if context.window().is_none() {
        let next = context.schedule.next_start(context.now);
        let detail = next.map_or("no maintenance window is scheduled".into(), |next| {
            format!("the next maintenance window opens at {}", to_annotation(next))
        });
        gates.push(Blocker { until: next, ..Blocker::new(BlockerKind::WindowClosed, detail) });
    }
    if let Some(blackout) = context.schedule.blackouts.covering(context.now) {
        let why = if blackout.reason.is_empty() { "blackout".into() } else { format!("blackout ({})", blackout.reason) };
        gates.push(Blocker::until(BlockerKind::Blackout, &why, blackout.end));
    }
    match context.freeze() {
        Stamp::Absent => {}
        Stamp::At(until) if context.pool.metadata.annotation(keys::FROZEN_BY_LEASE).is_some() => {
            gates.push(Blocker::until(BlockerKind::Frozen, "all NodePools are paused (freeze --all)", until));
        }
        Stamp::At(until) => gates.push(Blocker::until(BlockerKind::Frozen, "the NodePool is paused (freeze)", until)),
        Stamp::Unreadable => {
            let value = context.pool.metadata.annotation(keys::FREEZE).unwrap_or_default();
            let place = context.pool.metadata.annotation(keys::FROZEN_BY_LEASE).map_or("", |_| " on the Lease");
            let detail = format!("{}{place}: {value:?} is not an RFC 3339 timestamp, so rotations stay paused", keys::FREEZE);
            gates.push(Blocker::new(BlockerKind::Frozen, detail));
        }
    }
    if let Some(until) = surge::blocking_cooldown_end(context, recovery) {
        let why = format!("cooldownAfter {} after the last rotation", format_duration(settings.cooldown_after));
        gates.push(Blocker::until(BlockerKind::Cooldown, &why, until));
    }
    if let Some(until) = context.pause(keys::LAST_FAILURE_AT, settings.failure_pause) {
        let why = format!("failurePause {} after the last failure", format_duration(settings.failure_pause));
        gates.push(Blocker::until(BlockerKind::FailurePause, &why, until));
    }
    gates
}

/// Returns a gate if a node is still draining from a rotation that the NodePool's annotations no longer record, because
/// it lost its policy or a user removed them. A drain can't be undone, so nothing starts next to it. Once it is stuck,
/// it occupies only one slot.
fn orphaned_drain(context: &PoolContext<'_>) -> Option<Blocker> {
    if context.taken_slots() > 0 && !context.has_several() {
        return None;
    }
    let is_orphaned = |claim: &&NodeClaim| !context.is_anchored(&claim.metadata.name) && !drain::is_stuck(context, claim);
    let name = &drain::in_slots(context).find(is_orphaned)?.metadata.name;
    let detail = format!("NodeClaim {name} is still draining, from a rotation that the NodePool no longer tracks");
    Some(Blocker::new(BlockerKind::StillDraining, detail))
}

/// Returns the gate of a NodePool in which every slot has a drain that is taking too long.
fn stuck_drains(context: &PoolContext<'_>) -> Option<Blocker> {
    let stuck = drain::in_slots(context).filter(|claim| drain::is_overlong(context, claim));
    let names = Vec::from_iter(stuck.map(|claim| &claim.metadata.name));
    if names.len() < context.max_surge() {
        return None;
    }
    let drains = list_first(names, NAMED);
    let detail = format!("every slot has a stuck drain ({drains}); a slot is released when other nodes would otherwise expire");
    Some(Blocker::new(BlockerKind::StuckDrains, detail))
}

/// The number of NodePools in each start group, and also the number of groups.
const STAGGER: usize = 5;

/// Returns the gate that delays this NodePool by a few passes after a window opens.
///
/// NodePools start in groups, in name order, so that they don't all request instances and container images in the same
/// second. This is skipped in short windows, and with `--max-in-flight`, which already orders starts by urgency.
fn stagger_gate(context: &PoolContext<'_>) -> Option<Blocker> {
    let window =
        context.schedule.open_at(context.now).filter(|_| !context.schedule.always_open && context.config.max_in_flight.is_none())?;
    let step = context.config.cadence.min(TimeDelta::minutes(1));
    let begin = |turn: usize| later(window.start, step * i32::try_from(turn).unwrap_or_default());
    if context.now >= begin(STAGGER) || window.end < begin(4 * STAGGER) {
        return None;
    }
    let rank = context.view.pools.keys().take_while(|name| *name != context.name()).count();
    let until = begin(rank / STAGGER % STAGGER);
    (context.now < until)
        .then(|| Blocker::until(BlockerKind::Staggered, "starts are staggered when a window opens, and other NodePools are first", until))
}

/// Describes the `--max-in-flight` limit for a message.
pub(crate) fn describe_max_in_flight(max: usize) -> String {
    format!("the cluster's limit on concurrent rotations is {max} (--max-in-flight)")
}
