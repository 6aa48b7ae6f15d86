//! Summarizes the unrecovered workloads and the halt of a NodePool for `status`: what is down, and the one thing to do.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use chrono::TimeDelta;

use super::{
    estimate::{Basis, Estimate, Fate, NodeEstimate, Obstacle},
    next_start::{self, NAMED},
    problems::Kind,
    successor,
};
use crate::{
    api::{
        karpenter::{NodeClaim, NodePool},
        keys,
        meta::Stamp,
        safe_text::list_first,
        time::{Time, later, to_annotation},
    },
    rotation::{
        context::PoolContext,
        recovery::{advice, advice::advise_freeze, canary, expiring_nodes, progress, repair},
        state::{Absence, Recovery, Stage},
        step::Assessment,
    },
    stored::canary::{Cause, Halt},
};

/// How far the alert on broken workloads looks back, in `kustomize/overlays/monitoring/rules.yaml`.
const ALERT_LAG: TimeDelta = TimeDelta::minutes(5);

pub struct Incident {
    phase: Phase,
    summary: String,
    next_start: Option<String>,
    /// The Nodes with the remaining Ready Pods of its workloads.
    serving: BTreeSet<String>,
    /// The Nodes on which its Pods fail, or have failed.
    failed: BTreeSet<String>,
}

#[derive(PartialEq, Eq)]
enum Phase {
    /// Its workloads still have time to start.
    Late,
    Broken,
    /// Its Pods are Ready on other nodes, but the NodePool is halted, and those have the same AMI.
    Recovering,
    Repaired,
}

impl Incident {
    /// Returns the incident of a NodePool, if a moved workload is late, has no Ready Pod, or is broken.
    pub fn with_forecast(basis: Basis<'_>, assessment: &Assessment, forecasts: &BTreeMap<String, Estimate>) -> Option<Self> {
        basis.in_pool(&assessment.pool, |context| find(context, &progress::observe_again(context), assessment, forecasts))?
    }

    /// Returns the sentences of its summary that say what the NodePool does next, and how to stop that.
    pub fn next_start(&self) -> Option<&str> {
        self.next_start.as_deref()
    }

    /// Returns its sentences, which begin with the name of the NodePool. Times are in RFC 3339.
    pub fn summary(&self) -> &str {
        &self.summary
    }

    pub fn has_broken_workload(&self) -> bool {
        self.phase == Phase::Broken
    }

    pub fn is_repaired(&self) -> bool {
        self.phase == Phase::Repaired
    }

    pub fn has_failed_on(&self, node: &str) -> bool {
        self.failed.contains(node)
    }

    /// Whether this Node has a Ready Pod of one of its workloads.
    pub fn holds(&self, node: &str) -> bool {
        self.serving.contains(node)
    }
}

/// Returns the command that ends the freeze of a NodePool.
pub fn unfreeze_command(pool: &NodePool) -> String {
    let argument = if pool.metadata.annotation(keys::FROZEN_BY_LEASE).is_some() { "--all" } else { &pool.metadata.name };
    format!("noderotation unfreeze {argument}")
}

fn find(
    context: &PoolContext<'_>,
    recovery: &Recovery,
    assessment: &Assessment,
    forecasts: &BTreeMap<String, Estimate>,
) -> Option<Incident> {
    let forecast = forecasts.get(context.name())?;
    let failing = failing_workloads(context, recovery);
    let halt = recovery.canary.verdict.halt();
    let Some(worst) = failing.first() else {
        let summary = describe_repair(context, recovery, repair::end(context, recovery)?);
        let phase = if halt.is_none_or(|halt| canary::may_ami_have_changed(context, halt)) { Phase::Repaired } else { Phase::Recovering };
        return Some(Incident { phase, summary, next_start: None, serving: BTreeSet::new(), failed: BTreeSet::new() });
    };
    // Pods that only start say nothing about their node while others fail.
    let alike = Vec::from_iter(failing.iter().copied().filter(|absence| absence.is_overdue() == worst.is_overdue()));
    let nodes = BTreeSet::from_iter(alike.iter().filter_map(|absence| repair::failed_nodes(context, absence)).flatten());
    let image = advice::check_image_first(&worst.message);
    let next = if worst.is_overdue() { next_start::describe(context, recovery, assessment, forecast) } else { None };
    let next = next.map(|next| format!("{next}. {}", next_start::how_to_stop(context)));
    let repair = || advice::replace_node(context, &alike).unwrap_or_else(|| describe_wait(context, &nodes, worst));
    let serving = BTreeSet::from_iter(failing.iter().flat_map(|absence| absence.ready_nodes.clone()));
    let is_held = |node: &&NodeEstimate| worst.is_overdue() && node.node.as_ref().is_some_and(|name| serving.contains(name));
    let held = forecasts.values().flat_map(|forecast| &forecast.nodes).filter(is_held);
    let at_risk = describe_nodes_at_risk(held.chain(forecast.nodes.iter().filter(|_| halt.is_some())), context.now);
    let next_step = match &next {
        Some(next) => format!("{} {next}", repair()),
        None if worst.is_overdue() || halt.is_some() || context.freeze() != Stamp::Absent => repair(),
        None => advise_freeze("further rotations", context.name()) + ".",
    };
    let ways_out = if halt.is_some() && worst.recovers_at.is_none() && expiring_nodes::is_halt_lasting(context) {
        describe_ways_out(forecast, &nodes, &serving)
    } else {
        String::new()
    };
    let way_back = if halt.is_some() && context.destination.is_successor { successor::describe_way_back(context) } else { String::new() };
    let state = if halt.is_some() { " is halted" } else { "" };
    Some(Incident {
        phase: if worst.is_overdue() { Phase::Broken } else { Phase::Late },
        summary: format!(
            "{}{state}: {}. {image}{next_step}{ways_out}{way_back}{at_risk}",
            context.name(),
            describe_failure(context, &failing, halt)
        ),
        next_start: next,
        serving,
        failed: nodes,
    })
}

/// Returns a sentence with a leading space on how to end a halt if the AMI is good, because time doesn't.
fn describe_ways_out(forecast: &Estimate, failed: &BTreeSet<String>, serving: &BTreeSet<String>) -> String {
    let is_only_halted = |node: &&NodeEstimate| matches!(node.obstacle, Some(Obstacle::Gate(_))) && !node.is_retry_of_halt();
    let mut names = forecast.nodes.iter().filter(is_only_halted).filter_map(|node| node.node.as_ref());
    let healthy = names.find(|name| !failed.contains(*name) && !serving.contains(*name));
    let test = healthy.map(|node| format!(", or risk a healthy node: `noderotation rotate {node}`")).unwrap_or_default();
    format!(" If the AMI is good, fix or delete these workloads{test}.")
}

/// Returns a sentence with a leading space that names those of these nodes that are due or held, and get no rotation before
/// their deadlines. It is empty if there are none.
pub fn describe_nodes_at_risk<'a>(nodes: impl IntoIterator<Item = &'a NodeEstimate>, now: Time) -> String {
    let is_waiting = |node: &NodeEstimate| node.is_due(now) || matches!(node.obstacle, Some(Obstacle::Held(_)));
    let is_at_risk = |node: &&NodeEstimate| matches!(node.fate, Fate::Waits | Fate::Expires(_)) && is_waiting(node);
    let at_risk = BTreeSet::from_iter(nodes.into_iter().filter(is_at_risk).filter_map(|node| Some((node.deadline?, node.node.as_ref()?))));
    let Some((first, _)) = at_risk.first() else { return String::new() };
    let (names, first) = (list_first(at_risk.iter().map(|(_, node)| node), NAMED), to_annotation(*first));
    match at_risk.len() {
        1 => format!(" Without a repair, {names} may expire on {first}."),
        _ => format!(" Without a repair, nodes may expire from {first}: {names}."),
    }
}

/// Returns each workload that isn't just starting another replica or repaired, once, and the worst first.
fn failing_workloads<'a>(context: &PoolContext<'_>, recovery: &'a Recovery) -> Vec<&'a Absence> {
    let mut failing = Vec::from_iter(&recovery.absent);
    failing.retain(|absence| absence.stage > Stage::Starting || absence.ready_nodes.is_empty());
    failing.retain(|absence| !repair::is_done(context, absence));
    failing.sort_by_key(|absence| (Reverse(absence.is_overdue()), absence.recovers_at, absence.counts));
    let mut seen = BTreeSet::new();
    failing.retain(|absence| seen.insert(&absence.workload));
    failing
}

/// Says which Pods aren't Ready, where, and why. Those that are in another state than the worst follow without a place.
fn describe_failure(context: &PoolContext<'_>, failing: &[&Absence], halt: Option<&Halt>) -> String {
    let worst = failing[0];
    let state = |absence: &Absence| (absence.is_overdue(), place_of(context, absence).is_empty());
    let (alike, others): (Vec<&Absence>, Vec<_>) = failing.iter().partition(|absence| state(absence) == state(worst));
    let nodes = BTreeSet::from_iter(alike.iter().flat_map(|absence| place_of(context, absence)));
    let place = if nodes.is_empty() { String::new() } else { format!(" on {}", list_first(&nodes, NAMED)) };
    let workloads = list_with_counts(&alike);
    let symptom = match halt {
        Some(Halt { cause: Cause::DaemonSet(_), why, .. }) => why,
        Some(_) | None => worst.symptom.trim_end_matches('.'),
    };
    let failure = match worst.recovers_at {
        _ if worst.counts.is_none() => format!("moved Pods can't be checked ({workloads}): {symptom}"),
        Some(end) => format!("Pods have failed{place}, and are recovering until {} ({workloads})", to_annotation(end)),
        None if worst.is_overdue() && !nodes.is_empty() => format!("Pods fail{place} ({workloads}): {symptom}"),
        None => format!("moved Pods are not Ready yet{place} ({workloads}): {symptom}"),
    };
    if others.is_empty() { failure } else { format!("{failure}. Also affected: {}", list_with_counts(&others)) }
}

/// Returns the Nodes on which a workload's Pods fail now or, if it is recovering, on which they have failed.
fn place_of(context: &PoolContext<'_>, absence: &Absence) -> BTreeSet<String> {
    let failed = repair::failed_nodes(context, absence).unwrap_or_default();
    if absence.recovers_at.is_some() { failed } else { &failed & &absence.unready_nodes }
}

fn list_with_counts(absent: &[&Absence]) -> String {
    let with_counts = |Absence { workload, counts, .. }: &&Absence| {
        let counts = counts.map(|(ready, enough)| format!(" {ready}/{enough}")).unwrap_or_default();
        format!("{}/{}{counts}", workload.namespace(), workload.name())
    };
    list_first(absent.iter().map(with_counts), NAMED)
}

/// Returns what a NodePool waits for if no further node must be requested.
fn describe_wait(context: &PoolContext<'_>, nodes: &BTreeSet<String>, worst: &Absence) -> String {
    let pool = context.name();
    let is_bad = |claim: &&NodeClaim| claim.node().is_some_and(|node| nodes.contains(node));
    let bad = context.view.claims.values().map(|claim| &**claim).filter(is_bad);
    let waiting = Vec::from_iter(bad.filter(|claim| !claim.is_leaving() && context.rules().is_asked_for(claim)));
    if waiting.is_empty() && worst.recovers_at.is_some() {
        "Check that they stay Ready.".into()
    } else if waiting.is_empty() {
        format!("If that lasts, `noderotation status {pool} -o wide` names the Pods.")
    } else if context.freeze() != Stamp::Absent {
        format!("The repair starts after `{}`.", unfreeze_command(context.pool))
    } else if context.window().is_none() && !waiting.iter().all(|claim| context.is_in_flight(&claim.metadata.name)) {
        format!("To start the repair now, run `noderotation open {pool} --for 2h`.")
    } else {
        "Wait for the repair.".into()
    }
}

/// Says until when a repaired NodePool is still halted, and its alert fires.
fn describe_repair(context: &PoolContext<'_>, recovery: &Recovery, end: Time) -> String {
    let rest = if recovery.canary.verdict.halt().is_some() { "its halt ends by" } else { "their watch ends by" };
    let alert = Kind::WorkloadNotBack.alert().unwrap_or_default();
    let [end, silent] = [end, later(end, ALERT_LAG)].map(to_annotation);
    format!("{} is recovering: if its Pods stay Ready, {rest} {end}. The alert {alert} fires until {silent}.", context.name())
}
