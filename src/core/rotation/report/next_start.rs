//! Says what a NodePool with broken workloads does next, for `status` and for their Events. The answer comes from the
//! estimate, which `plan` and `nodes` show too.

use super::estimate::{self, Estimate, Fate, HeldNodes};
use crate::{
    api::{events::Reason, meta::Stamp, state::State, time::to_annotation},
    rotation::{
        context::{LookAhead, PoolContext},
        notice::Notice,
        recovery::{advice::advise_freeze, canary, failing_nodes},
        state::Recovery,
        step::{Assessment, InFlight},
    },
};

/// Returns a sentence, without its period, on when the AMI may take a due node. Returns `None` if it takes none, or if a
/// user has already acted.
pub(super) fn describe(context: &PoolContext<'_>, recovery: &Recovery, assessment: &Assessment, forecast: &Estimate) -> Option<String> {
    if context.freeze() != Stamp::Absent || is_being_repaired(context, recovery) {
        return None;
    }
    let will_drain = |flight: &InFlight| flight.state == State::Pending && flight.gate.is_none() && !flight.awaits_jobs;
    if assessment.flights().any(will_drain) {
        return Some("A rotation in flight continues".into());
    }
    describe_first_start(context, assessment, forecast)
}

pub(super) fn how_to_stop(context: &PoolContext<'_>) -> String {
    advise_freeze("that", context.name()) + "."
}

/// Whether a user has requested a node with failing Pods, or may have pinned an AMI after a halt.
fn is_being_repaired(context: &PoolContext<'_>, recovery: &Recovery) -> bool {
    let mut failing = recovery.overdue().flat_map(|absence| &absence.unready_nodes).filter_map(|node| context.claim_on(node));
    let may_be_pinned = recovery.canary.verdict.halt().is_some_and(|halt| canary::may_ami_have_changed(context, halt));
    may_be_pinned || failing.any(|claim| context.rules().is_asked_for(claim))
}

fn describe_first_start(context: &PoolContext<'_>, assessment: &Assessment, forecast: &Estimate) -> Option<String> {
    let Some((node, at)) = forecast.next_start(context.now) else {
        let first = forecast.nodes.iter().find(|node| matches!(node.fate, Fate::LastChance(_)))?.fate.start()?;
        let from = if first > context.now { format!(", from {}", to_annotation(first)) } else { String::new() };
        return Some(format!("Only nodes that would expire are replaced{from}"));
    };
    if node.is_canary_of_halt() && failing_nodes::are_only_retries(context) {
        return Some(format!("Only the failing nodes are retried, from {}", to_annotation(at)));
    }
    let when = if at <= context.now {
        "continue".into()
    } else if node.awaits_settling() {
        format!("resume by {}", to_annotation(at))
    } else if assessment.flights().next().is_some() {
        format!("resume around {}", to_annotation(at))
    } else {
        format!("resume at {}", to_annotation(at))
    };
    Some(match &node.node {
        Some(name) if node.is_canary_of_halt() => format!("Rotations {when} with the canary {name}"),
        Some(_) | None => format!("Rotations {when}"),
    })
}

/// Appends those sentences to the Event of each broken workload that isn't recovering. A pass has not read the Pods of
/// the waiting nodes. Commands have, so they append their own.
pub(crate) fn add_to_events(context: &PoolContext<'_>, recovery: &Recovery, assessment: &Assessment, events: &mut [Notice]) {
    let failing = recovery.overdue().filter(|absence| absence.recovers_at.is_none());
    let failing = Vec::from_iter(failing.map(|absence| absence.workload.to_string()));
    if failing.is_empty() || context.config.look_ahead != LookAhead::Nowhere {
        return;
    }
    let Some(next) = describe(context, recovery, assessment, &estimate::of_pool(context, assessment, &HeldNodes::new())) else { return };
    for event in events.iter_mut().filter(|event| event.is(Reason::WorkloadNotBack) && failing.contains(&event.subject)) {
        event.message += &format!(" {next}, unless nodes are held. {}", how_to_stop(context));
    }
}
