//! Finds the problems of a NodePool that last until a user acts. `status` lists them, and passes export their reasons.

use std::collections::BTreeSet;

use chrono::TimeDelta;

use super::{preview, repairs};
use crate::{
    api::{
        karpenter::{NodeClaim, NodePool},
        keys,
        meta::Meta,
        time::{Time, duration_in_words, later},
    },
    policy::drift::is_stopped,
    rotation::{
        blocker::Blocker,
        context::PoolContext,
        drain,
        notice::Notice,
        postponement,
        step::{Assessment, Step},
    },
    schedule::findings::Code,
    stored::history::{Obstacle, Unsolved},
};

pub use crate::rotation::problem_table::Kind;

pub enum Problem<'a> {
    Event(&'a Notice),
    Other(Kind, String),
}

/// Whether a freeze with this end is a problem, because no user will wait for it.
pub fn is_long_freeze(until: Time, now: Time) -> bool {
    until > later(now, TimeDelta::days(365))
}

/// Returns the problems that a NodePool's step describes.
pub fn of_step<'a>(pool: &NodePool, step: &'a Step, now: Time) -> Vec<Problem<'a>> {
    let Assessment { governed, gates, findings, down_by_force, .. } = &*step.assessment;
    let mut problems = Vec::from_iter(step.events().filter(|event| is_problem(event)).map(Problem::Event));
    let mut add = |kind: Kind, message| problems.push(Problem::Other(kind, message));
    if !governed {
        let was_governed = [keys::HISTORY, keys::TOTALS].iter().any(|key| pool.metadata.annotation(key).is_some());
        if was_governed && is_stopped(pool) {
            let remedy = "Restore its RotationPolicy, or remove that budget";
            add(Kind::Ungoverned, format!("the NodePool has no policy anymore, but a disruption budget still blocks its drift. {remedy}."));
        }
        return problems;
    }
    // No Event reports these before `settleTimeout`, but their PodDisruptionBudget says that they must not be down at all.
    for message in down_by_force {
        add(Kind::DrainForced, format!("Karpenter forced a drain, and {message}"));
    }
    if let Some(error) = &step.error {
        add(Kind::Unjudged, format!("passes are failing: {error}"));
    }
    for gate in gates.iter().filter(|gate| gate.needs_repair() && !has_own_problem(step, gate)) {
        add(Kind::Gate, format!("rotations are blocked: {}", gate.detail));
    }
    for finding in findings.iter().filter(|finding| finding.code == Code::DriftBudgetMissing) {
        add(Kind::DriftBudgetMissing, format!("the disruption budget for drift is missing: {}", finding.message));
    }
    for finding in findings.iter().filter(|finding| finding.code == Code::UpgradeIncomplete) {
        add(Kind::UpgradeIncomplete, format!("the upgrade is incomplete, because {}", finding.message));
    }
    if let Some(length) = postponement::length(&pool.metadata, now).filter(|length| *length >= postponement::TOO_LONG) {
        let length = duration_in_words(length);
        add(Kind::Postponed, format!("passes have postponed the NodePool for {length}. Their log names the limit that they reach."));
    }
    problems
}

/// Returns the reasons of all problems that a pass knows of a NodePool.
pub fn reasons(pool: &NodePool, step: &Step, now: Time) -> BTreeSet<Kind> {
    let mut reasons = step.assessment.problems.clone();
    reasons.extend(of_step(pool, step, now).iter().filter_map(|problem| match problem {
        Problem::Event(event) => Kind::of(event),
        Problem::Other(kind, _) => Some(*kind),
    }));
    reasons
}

/// Returns the reasons of the problems that a pass sees, but only `status` describes, because that takes further reads.
pub(super) fn undescribed(context: &PoolContext<'_>, unsolved: &Unsolved) -> BTreeSet<Kind> {
    let mut found = BTreeSet::new();
    if context.policy.is_none() {
        return found;
    }
    if context.freeze().time().is_some_and(|until| is_long_freeze(until, context.now)) {
        found.insert(Kind::Frozen);
    }
    // Forecasts report no problems, and the others cost a look at each NodeClaim.
    if context.config.history.is_none() && !preview::is_requested(context) {
        return found;
    }
    let hangs = |claim: &&NodeClaim| drain::is_late(context, claim) && !context.is_in_flight(&claim.metadata.name);
    if context.claims.iter().any(hangs) {
        found.insert(Kind::DrainHangs);
    }
    if repairs::all_stored(context).next().is_some() {
        found.insert(Kind::NodeNeedsRepair);
    }
    found.extend(reasons_in(unsolved));
    found
}

/// Returns the reasons of a NodePool that a pass can't evaluate, which solves no problem.
pub fn of_unjudged(pool: &Meta) -> BTreeSet<Kind> {
    reasons_in(&Unsolved::of(pool)).chain([Kind::Unjudged]).collect()
}

fn reasons_in(unsolved: &Unsolved) -> impl Iterator<Item = Kind> {
    let kind = |obstacle: &Obstacle| match obstacle {
        Obstacle::Held | Obstacle::MovedWorkload => Kind::NodeHeld,
        Obstacle::Unjudged => Kind::NodeUnjudged,
        Obstacle::FitsNoNewNode => Kind::PodFitsNoNewNode,
        Obstacle::NoReplacement => Kind::Gate,
    };
    unsolved.blocked.keys().map(kind)
}

/// Whether an Event is a problem by itself. That of a finding lacks the context for `status`.
fn is_problem(event: &Notice) -> bool {
    !event.is_settling()
        && Kind::of(event).is_some_and(|kind| kind.needs_action() && !matches!(kind, Kind::DriftBudgetMissing | Kind::UpgradeIncomplete))
}

/// Whether an Event already reports this gate as a problem.
fn has_own_problem(step: &Step, gate: &Blocker) -> bool {
    let about_gate = step.events().filter(|event| event.explains_gate(gate.kind));
    about_gate.filter_map(Kind::of).any(|kind| Kind::Gate.is_replaced_by(kind))
}
