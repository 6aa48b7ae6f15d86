//! Finds the problems of a NodePool that last until a user acts. `status` lists them, and passes export their reasons.

use std::collections::BTreeSet;

use chrono::TimeDelta;

use super::repairs;
use crate::{
    api::{
        events::Reason,
        karpenter::{NodeClaim, NodePool},
        keys,
        rejections::RejectionKind,
        time::{Time, duration_in_words, later},
    },
    policy::drift::is_forbidden,
    rotation::{
        blockers::blocker::Blocker,
        context::PoolContext,
        drain,
        notice::Notice,
        postponement,
        step::{Assessment, Step},
    },
    schedule::findings::Code,
};

pub const DRAIN_HANGS: &str = "DrainHangs";
pub const EXPIRING: &str = "Expiring";
pub const FROZEN: &str = "Frozen";
pub const UNGOVERNED: &str = "Ungoverned";
pub const UNJUDGED: &str = "Unjudged";
const GATE: &str = "Gate";
const POSTPONED: &str = "Postponed";

/// The reasons of all problems, the most serious first. Most are those of Events.
pub const REASONS: [&str; 25] = [
    "NewNodesBad",
    "DrainForced",
    "WorkloadNotBack",
    "DrainStuck",
    "DrainBlocked",
    DRAIN_HANGS,
    FROZEN,
    UNJUDGED,
    GATE,
    "DriftBudgetMissing",
    EXPIRING,
    POSTPONED,
    "NodeTooOld",
    "NodeNeedsRepair",
    "NodeHeld",
    "NodeUnjudged",
    "PodFitsNoNewNode",
    "NoLaunches",
    "CapacityShortage",
    "QueryFailed",
    "MarkIgnored",
    "DriftNotHeld",
    "EndlessDrift",
    "DriftStalled",
    UNGOVERNED,
];

pub enum Problem<'a> {
    Event(&'a Notice),
    /// A reason, and a message.
    Other(&'static str, String),
}

/// Whether a freeze with this end is a problem, because no user will wait for it.
pub fn is_long_freeze(until: Time, now: Time) -> bool {
    until > later(now, TimeDelta::days(365))
}

/// Returns the problems that a NodePool's step describes.
pub fn of_step<'a>(pool: &NodePool, step: &'a Step, now: Time) -> Vec<Problem<'a>> {
    let Assessment { governed, gates, findings, down_by_force, .. } = &*step.assessment;
    let mut problems = Vec::from_iter(step.events().filter(|event| is_problem(event)).map(Problem::Event));
    let mut add = |reason, message| problems.push(Problem::Other(reason, message));
    if !governed {
        let was_governed = [keys::HISTORY, keys::TOTALS].iter().any(|key| pool.metadata.annotation(key).is_some());
        if was_governed && is_forbidden(pool) {
            let remedy = "Restore its RotationPolicy, or remove that budget";
            add(UNGOVERNED, format!("the NodePool has no policy anymore, but a disruption budget still blocks its drift. {remedy}."));
        }
        return problems;
    }
    // No Event reports these before `settleTimeout`, but their PodDisruptionBudget says that they must not be down at all.
    for message in down_by_force {
        add(Reason::DrainForced.about().name, format!("Karpenter forced a drain, and {message}"));
    }
    if let Some(error) = &step.error {
        add(UNJUDGED, format!("passes are failing: {error}"));
    }
    for gate in gates.iter().filter(|gate| gate.needs_repair() && !has_own_problem(step, gate)) {
        add(GATE, format!("rotations are blocked: {}", gate.detail));
    }
    for finding in findings.iter().filter(|finding| finding.code == Code::DriftBudgetMissing) {
        add(finding.code.name(), format!("the disruption budget for drift is missing: {}", finding.message));
    }
    if let Some(length) = postponement::length(&pool.metadata, now).filter(|length| *length >= postponement::TOO_LONG) {
        let length = duration_in_words(length);
        add(POSTPONED, format!("passes have postponed the NodePool for {length}. Their log names the limit that they reach."));
    }
    problems
}

/// Returns the reasons of all problems that a pass knows of a NodePool.
pub fn reasons(pool: &NodePool, step: &Step, now: Time) -> BTreeSet<&'static str> {
    let mut reasons = step.assessment.problems.clone();
    reasons.extend(of_step(pool, step, now).iter().map(|problem| match problem {
        Problem::Event(event) => event.reason,
        Problem::Other(reason, _) => reason,
    }));
    reasons
}

/// Returns the reasons of the problems that a pass sees, but only `status` describes, because that takes further reads.
pub(super) fn undescribed(context: &PoolContext<'_>) -> BTreeSet<&'static str> {
    // Forecasts and commands export no metrics.
    if context.policy.is_none() || context.config.history.is_none() {
        return BTreeSet::new();
    }
    let hangs =
        |claim: &&NodeClaim| drain::is_hanging(context, claim.metadata.deletion_timestamp) && !context.is_in_flight(&claim.metadata.name);
    let mut rejections = context.records.rejections.get(context.name()).into_iter().flat_map(|stored| stored.0.values());
    let is_rejected = rejections.any(|rejection| rejection.kind == RejectionKind::Rotation);
    let keeps_failing = context.claims.iter().any(|claim| repairs::from_stored_state(context, claim).is_some());
    let found = [
        context.claims.iter().any(hangs).then_some(DRAIN_HANGS),
        context.freeze().time().is_some_and(|until| is_long_freeze(until, context.now)).then_some(FROZEN),
        (is_rejected || keeps_failing).then_some(Reason::NodeNeedsRepair.about().name),
    ];
    found.into_iter().flatten().collect()
}

/// Whether an Event is a problem by itself. That of a finding lacks the context for `status`.
fn is_problem(event: &Notice) -> bool {
    REASONS.contains(&event.reason) && event.reason != Code::DriftBudgetMissing.name()
}

/// Whether an Event already reports this gate as a problem.
fn has_own_problem(step: &Step, gate: &Blocker) -> bool {
    let mut repairs = step.events().filter(|event| event.is(Reason::NodeNeedsRepair));
    gate.event.as_deref().is_some_and(is_problem) || repairs.any(|event| event.explains == Some(gate.code))
}
