//! Keeps the problems that only a search finds, until a pass finds them solved, and the nodes on which workloads have
//! failed. It requests no fact.

use super::{problems::Kind, repairs};
use crate::{
    api::karpenter::NodeClaim,
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        blockers::{held_event, unrecovered_workloads},
        context::PoolContext,
        notice::Notice,
        recovery::repair,
        state::Recovery,
    },
    stored::history::{Obstacle, Unsolved},
    view::Missing,
};

/// Returns the stored problems, corrected by what this pass has read anyway.
pub(crate) fn recheck(context: &PoolContext<'_>, recovery: &Recovery) -> Unsolved {
    let mut unsolved = Unsolved::default();
    if context.config.history.is_none() {
        return unsolved;
    }
    for (&stored, names) in &context.records.unsolved_of(context.pool).blocked {
        let waiting = names.iter().filter(|name| context.is_due(name) && !context.view.has_drain_begun(name));
        for claim in waiting.filter_map(|name| context.claim(name)) {
            match check(context, claim) {
                Ok(Some(obstacle)) => unsolved.block(&claim.metadata.name, obstacle),
                Ok(None) => {}
                Err(_) if stored == Obstacle::MovedWorkload && has_recovered(context, claim) => {}
                Err(_) => unsolved.block(&claim.metadata.name, stored),
            }
        }
    }
    for absence in recovery.overdue() {
        if let Some(nodes) = repair::failed_nodes(context, absence) {
            unsolved.add_failure(absence.workload.to_string(), nodes);
        }
    }
    unsolved
}

/// Adds the obstacles that a step has found, from its Events and the blockers of its skipped candidates.
pub(crate) fn add_found(context: &PoolContext<'_>, unsolved: &mut Unsolved, events: &[&Notice], skipped: &[Blocker]) {
    let mut found = Vec::from_iter(events.iter().filter_map(|event| Some((event.claim(), obstacle_in(event)?))));
    // These blockers name no NodeClaim.
    if skipped.iter().any(lacks_replacement) && !unsolved.blocked.contains_key(&Obstacle::NoReplacement) {
        let mut claims = context.candidates().iter().filter_map(|candidate| context.claim(&candidate.claim));
        let first = claims.find(|claim| check(context, claim) == Ok(Some(Obstacle::NoReplacement)));
        found.extend(first.map(|claim| (claim.metadata.name.as_str(), Obstacle::NoReplacement)));
    }
    for (claim, obstacle) in found {
        if context.is_due(claim) && !unsolved.is_blocked(claim) {
            unsolved.block(claim, obstacle);
        }
    }
}

/// Returns the obstacle of a due node.
fn check(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Obstacle>, Missing> {
    context.view.or_default_if_failed(context.view.pods_of_claim(claim))?;
    if let Some(blocker) = held_event::of_node(context, claim)? {
        return Ok(blocker.event.as_deref().and_then(obstacle_in));
    }
    let has_no_replacement = repairs::placeholder_obstacle(context, claim)?.as_ref().is_some_and(lacks_replacement);
    Ok(has_no_replacement.then_some(Obstacle::NoReplacement))
}

fn obstacle_in(event: &Notice) -> Option<Obstacle> {
    match Kind::of(event)? {
        _ if event.is_settling() => None,
        Kind::NodeHeld if event.explains == Some(BlockerKind::WorkloadNotBack.into()) => Some(Obstacle::MovedWorkload),
        Kind::NodeHeld => Some(Obstacle::Held),
        Kind::NodeUnjudged => Some(Obstacle::Unjudged),
        Kind::PodFitsNoNewNode => Some(Obstacle::FitsNoNewNode),
        _ => None,
    }
}

fn lacks_replacement(blocker: &Blocker) -> bool {
    matches!(blocker.kind, BlockerKind::Headroom | BlockerKind::Unsatisfiable)
}

/// Whether the moved workloads that have held this node no longer need action. Each pass reads those.
fn has_recovered(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    unrecovered_workloads::served_by(context, claim).is_ok_and(|absent| absent.iter().all(|absence| repair::is_done(context, absence)))
}
