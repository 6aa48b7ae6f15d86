//! Says what a NodePool with broken workloads does next, for `status` and for their Events. The answer comes from the
//! estimate, which `plan` and `nodes` show too.

use super::estimate::{self, DespiteHalt, Estimate, Fate, HeldNodes};
use crate::{
    api::{events::Reason, meta::Stamp, safe_text::list_first, state::State, time::to_annotation},
    rotation::{
        context::{LookAhead, PoolContext},
        notice::Notice,
        recovery::{advice::advise_freeze, canary, expiring_nodes},
        state::Recovery,
        step::{Assessment, InFlight},
    },
};

/// The maximum number of workloads, and of nodes, in a summary.
pub(super) const NAMED: usize = 3;

/// Returns a sentence, without its period, on when the AMI may take a due node. Returns `None` if it takes none, or if a
/// user has already acted.
pub(super) fn describe(context: &PoolContext<'_>, recovery: &Recovery, assessment: &Assessment, forecast: &Estimate) -> Option<String> {
    if context.freeze() != Stamp::Absent || is_being_repaired(context, recovery) {
        return None;
    }
    if expiring_nodes::is_halt_lasting(context) && recovery.overdue().all(|absence| absence.recovers_at.is_some()) {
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
    let next = forecast.next_start(context.now);
    if expiring_nodes::is_halt_lasting(context) && next.is_none_or(|(node, _)| node.is_retry_of_halt()) {
        return describe_halt(context, forecast);
    }
    let Some((node, at)) = next else {
        let first = forecast.nodes.iter().find(|node| matches!(node.fate, Fate::LastChance(_)))?.fate.start()?;
        let from = if first > context.now { format!(", from {}", to_annotation(first)) } else { String::new() };
        return Some(format!("Only nodes that would expire are replaced{from}"));
    };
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
        Some(name) if node.despite_halt == Some(DespiteHalt::Canary) => format!("Rotations {when} with the canary {name}"),
        Some(_) | None => format!("Rotations {when}"),
    })
}

/// Says which nodes are replaced during a halt that time doesn't end, and from when.
fn describe_halt(context: &PoolContext<'_>, forecast: &Estimate) -> Option<String> {
    let group = |why| {
        let nodes = Vec::from_iter(forecast.nodes.iter().filter(|node| node.despite_halt == Some(why)));
        let from = to_annotation(nodes.first()?.fate.start()?.max(context.now));
        Some((from, list_first(nodes.iter().map(|node| node.node.as_ref().unwrap_or(&node.claim)), NAMED)))
    };
    let last_window = |(from, nodes)| format!("go in their last window, from {from} ({nodes})");
    match (group(DespiteHalt::Failing), group(DespiteHalt::LastChance).map(last_window)) {
        (Some((from, _)), Some(others)) => Some(format!("Only the failing nodes are retried, from {from}. Others {others}")),
        (Some((from, _)), None) => Some(format!("Only the failing nodes are retried, from {from}")),
        (None, others) => Some(format!("Nodes only {}", others?)),
    }
}

/// Appends those sentences to the Event of a halt, and of each broken workload that isn't recovering. A pass has not read the
/// Pods of the waiting nodes. Commands have, so they append their own.
pub(crate) fn add_to_events(context: &PoolContext<'_>, recovery: &Recovery, assessment: &Assessment, events: &mut [Notice]) {
    let failing = recovery.overdue().filter(|absence| absence.recovers_at.is_none());
    let failing = Vec::from_iter(failing.map(|absence| absence.workload.to_string()));
    if failing.is_empty() || context.config.look_ahead != LookAhead::Nowhere {
        return;
    }
    let Some(next) = describe(context, recovery, assessment, &estimate::of_pool(context, assessment, &HeldNodes::new())) else { return };
    let is_about_them =
        |event: &&mut Notice| event.is(Reason::NewNodesBad) || (event.is(Reason::WorkloadNotBack) && failing.contains(&event.subject));
    for event in events.iter_mut().filter(is_about_them) {
        event.message += &format!(" {next}, unless nodes are held. {}", how_to_stop(context));
    }
}
