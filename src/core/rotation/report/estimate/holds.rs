//! Checks one node for a lasting hold, and finds what happens to the node if that hold remains.

use super::{Held, LastResort};
use crate::{
    api::{karpenter::NodeClaim, time::to_annotation},
    rotation::{
        blocker_table::{Act, BlockerKind, Urgency},
        blockers::{Hold, Holds, held_event, remedy, replacement},
        context::PoolContext,
        notice::Explains,
        report::repairs,
        rollouts,
        turn::Turn,
    },
    view::Missing,
};

/// Returns the lasting hold of this node, with what happens if it remains. The error is empty if its Pods can't be read.
pub(super) fn check_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Held>, Missing> {
    if claim.node().is_none() {
        return Ok(None);
    }
    let is_anchored = context.is_anchored(&claim.metadata.name);
    let holds = Holds::of(context, claim, if is_anchored { Act::Drain } else { Act::Start })?;
    // A full NodePool is a gate for all its nodes.
    let is_full = context.destination.full().is_some() && !replacement::has_spare_node(context)?;
    let no_placeholder = if is_anchored { None } else { repairs::placeholder_obstacle(context, claim)?.filter(|_| !is_full) };
    if let Some(obstacle) = no_placeholder.filter(|_| holds.decisive().is_none_or(|hold| hold.last_resort != LastResort::Never)) {
        let mut hold = Hold::of(context, claim, obstacle)?;
        if hold.blocker.kind == BlockerKind::Headroom && context.falls_back_when_full() && claim.deadline().is_some() {
            hold.last_resort = holds.decisive().map_or(LastResort::Drained, |other| other.last_resort.max(LastResort::Drained));
        }
        return Ok(Some(describe(context, claim, &holds, &hold)));
    }
    let is_lasting = |hold: &&Hold| !hold.is_brief && held_event::root_cause(context, claim, &holds, hold) != Explains::Repaired;
    // A brief hold must not hide what an overridden one costs.
    let before_start = || holds.decisive().into_iter().chain(holds.remaining()).find(is_lasting);
    let Some(hold) = (if is_anchored { holds.veto().filter(is_lasting) } else { before_start() }) else { return Ok(None) };
    match hold.blocker.kind {
        BlockerKind::Unreadable => Err(Missing::default()),
        // Its Jobs have probably finished long before it is due.
        BlockerKind::Work if !context.is_due(&claim.metadata.name) && holds.jobs.is_some() => Ok(None),
        _ => Ok(Some(describe(context, claim, &holds, hold))),
    }
}

/// Returns why this hold keeps the node from being replaced, and what happens if it remains.
fn describe(context: &PoolContext<'_>, claim: &NodeClaim, holds: &Holds, hold: &Hold) -> Held {
    let node = claim.node().unwrap_or_default();
    let (kind, mut last_resort) = (hold.blocker.kind, hold.last_resort);
    let cordon = match holds.only_jobs().filter(|jobs| jobs.is_in_time) {
        _ if kind != BlockerKind::Work || hold.overridden_by.is_some() => None,
        _ if claim.awaits_jobs() => holds.jobs.as_ref().map(|jobs| format!("it is cordoned, and will be replaced when {}", jobs.end)),
        jobs => jobs.map(|jobs| held_event::describe_cordon(context, jobs)),
    };
    let advice = match last_resort {
        _ if kind == BlockerKind::Protection && holds.switchover.is_some() => held_event::describe_switchover(claim, holds),
        LastResort::SparesJobs(..) if !context.rules().is_asked_for(claim) => {
            Some(format!("`noderotation open {} --for 2h` gives it another window", context.name()))
        }
        LastResort::OnlyCordoned if remedy::may_operator_end_hold(context, claim) => Some(describe_operator(context, claim)),
        _ if kind == BlockerKind::FailedRollout => rollouts::next_retry(context, claim)
            .map(|retry| format!("it is not retried before {}, except by `noderotation rotate {node}`", to_annotation(retry))),
        _ => None,
    };
    if cordon.is_some() {
        last_resort = LastResort::AfterJobs(last_resort.spares_jobs_until());
    }
    let loses_data = holds.all.iter().any(|hold| match hold.blocker.kind {
        BlockerKind::LocalVolume => hold.last_resort.can_drain(),
        kind => kind == BlockerKind::UnusedVolume,
    });
    let turns = [None, Some(Urgency::LastChance), Some(Urgency::LastMoment)].map(|urgency| Turn::of_held(context, claim, holds, urgency));
    let why = Vec::from_iter([Some(hold.blocker.detail.clone()), cordon, advice].into_iter().flatten()).join("; ");
    Held { why, last_resort, loses_data, losses: holds.against_losses().map(held_event::describe_loss).collect(), turns }
}

/// Returns the phrase for a node that is only ever cordoned, which may make an operator move its Pod.
fn describe_operator(context: &PoolContext<'_>, claim: &NodeClaim) -> String {
    let unless = "it is only replaced if an operator moves the Pod when the node is cordoned";
    if context.rules().is_asked_for(claim) || context.is_anchored(&claim.metadata.name) {
        return unless.into();
    }
    format!("{unless}, and `noderotation rotate {}` tries that now", claim.node().unwrap_or_default())
}
