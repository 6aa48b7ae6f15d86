//! Plans the writes of the record of moved workloads, and the Events about workloads that have not recovered.

use std::collections::BTreeSet;

use super::{advice, baseline, canary, repair, time_to_act};
use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, meta::Stamp, safe_text::list_first, time::to_annotation},
    effect::PoolWrite,
    pods::workload::Workload,
    rotation::{
        context::PoolContext,
        notice::{Explains, Notice},
        state::{Absence, Recovery},
        step::{Bookkeeping, Command, Intent, Planned, Wait},
    },
    stored::{
        canary::{Cause, Halt, Scope, Verdict},
        encoded::Encoded,
        moved::Moved,
    },
    view::Missing,
};

/// The maximum number of workloads that are reported in one pass. The gauge counts all of them.
const MAX_REPORTED: usize = 10;

/// Returns the write of the record of moved workloads, the Events about overdue workloads and a halt, and when to check
/// again. `changed` is the new record, if it differs from the stored one.
pub(crate) fn plan(context: &PoolContext<'_>, recovery: &Recovery, changed: Option<&Encoded<Moved>>) -> Bookkeeping {
    let mut bookkeeping = Bookkeeping::default();
    bookkeeping.writes.extend(changed.map(|moved| record_write(context, &context.stored.moved, moved)));
    bookkeeping.writes.extend(Planned::note(context.pool, keys::ALERTED_AT, time_to_act::alerted_at(context, recovery).map(to_annotation)));
    // No object of the NodePool changes when a Pod becomes Ready.
    let holds_nodes = recovery.overdue().next().is_some() && context.window().is_some();
    if !recovery.settling.is_empty() || recovery.canary.run.is_some() || holds_nodes {
        bookkeeping.wait = Wait::poll(context.horizon());
    } else if let Some(next) = recovery.next_look {
        bookkeeping.wait = Wait::until_or_poll(next, context.horizon());
    }
    let mut broken = Vec::from_iter(recovery.overdue());
    // Repaired workloads must not crowd out those that need action.
    broken.sort_by_cached_key(|absence| repair::is_done(context, absence));
    for absence in broken.into_iter().take(MAX_REPORTED) {
        let message = describe_broken(context, recovery, absence);
        let event = context.notice(Reason::WorkloadNotBack, message).on(absence.workload.to_string());
        bookkeeping.events.push(if repair::is_done(context, absence) { event.explaining(Explains::Repaired) } else { event });
    }
    bookkeeping.events.extend(recovery.canary.verdict.halt().map(|halt| halt_event(context, recovery, halt)));
    bookkeeping.events.extend(unwatched_event(context, &recovery.unwatched));
    bookkeeping
}

/// Describes a broken workload, with advice unless it is already recovering.
fn describe_broken(context: &PoolContext<'_>, recovery: &Recovery, absence: &Absence) -> String {
    if absence.recovers_at.is_some() {
        return format!("{}.", absence.message);
    }
    let holds = if absence.ready_nodes.is_empty() { "" } else { " Nodes that run its Ready Pods are held, and may expire." };
    let image = advice::check_image_first(&absence.message);
    let is_stopped = recovery.canary.verdict.halt().is_some() || context.freeze() != Stamp::Absent;
    let repair = if is_stopped { describe_repair(context, absence) } else { String::new() };
    format!("{}. {image}{repair}", absence.message).trim_end().to_owned() + holds
}

/// Says how to replace the node of a broken workload, once rotations are stopped.
fn describe_repair(context: &PoolContext<'_>, absence: &Absence) -> String {
    let is_requested = |node: &&String| context.claim_on(node).is_some_and(|claim| context.rules().is_asked_for(claim));
    match absence.unready_nodes.iter().find(is_requested) {
        Some(node) => format!("The replacement of Node {node} has been requested."),
        None => advice::replace_node(context, &[absence]).unwrap_or_else(|| format!("{}.", advice::PIN)),
    }
}

/// Builds the `NewNodesBad` Event of a halted NodePool.
fn halt_event(context: &PoolContext<'_>, recovery: &Recovery, halt: &Halt) -> Notice {
    if let Some(end) = repair::end(context, recovery) {
        let message = format!("The workloads are recovering, and the halt ends by {} if they stay Ready.", to_annotation(end));
        return context.notice(Reason::NewNodesBad, message).explaining(Explains::Repaired);
    }
    if canary::may_ami_have_changed(context, halt) {
        let when = if context.freeze() == Stamp::Absent { "" } else { " after the freeze" };
        let message = format!(
            "The template or AMI may have changed, so one node tests it as a canary{when}. The NodePool halted because {}.",
            halt.why
        );
        return context.notice(Reason::NewNodesBad, message);
    }
    let recovered_at = recovery.overdue().map(|absence| absence.recovers_at).collect::<Option<Vec<_>>>();
    if let Some(end) = recovered_at.into_iter().flatten().max()
        && matches!(halt, Halt { cause: Cause::Workloads, is_moved_back: false, is_unwatched: false, .. })
    {
        let message = format!("The NodePool is halted, and its workloads are recovering until {}.", to_annotation(end));
        return context.notice(Reason::NewNodesBad, message);
    }
    let consequence = match recovery.canary.verdict {
        Verdict::Retrying(_) => "Canary nodes are tried one at a time, until one passes or fails. Other nodes wait, and may expire",
        _ if canary::has_witnesses(&recovery.moved) && context.destination.is_successor => {
            "Until you fix or delete a workload, change the successor's AMI or template, or request a healthy node, only nodes in their \
             last window are replaced. They may expire if a workload breaks in it"
        }
        _ if canary::has_witnesses(&recovery.moved) => {
            "Until you fix or delete a workload, change the AMI, or request a healthy node, only the failing nodes and those in their \
             last window are replaced. Those may expire if a workload breaks in it"
        }
        _ if halt.is_unwatched => "A broken workload is too large to watch, so the halt lasts until a new canary succeeds",
        _ if halt.is_moved_back => "Their Pods now run on old nodes. No node is replaced for the rest of this window, so nodes may expire",
        _ => "No node is replaced until the failing Pods recover or a new canary succeeds in the next window, so nodes may expire",
    };
    context.notice(Reason::NewNodesBad, format!("New nodes appear to be unhealthy: {}. {consequence}. Check the AMI.", halt.why))
}

/// Builds the `WorkloadUnwatched` Event about these workloads, if there are any.
fn unwatched_event(context: &PoolContext<'_>, unwatched: &[Workload]) -> Option<Notice> {
    let workloads = list_first(BTreeSet::from_iter(unwatched), MAX_REPORTED);
    let message = format!("Rotations don't wait for these workloads to recover, because they exceed a size limit: {workloads}");
    (!unwatched.is_empty()).then(|| context.notice(Reason::WorkloadUnwatched, message))
}

/// Prepends a write to `command` that records the workload counts of these nodes. `moved` is updated to the new record.
/// A wait for Jobs moves no Pod, so only the wait is recorded.
pub(crate) fn record_before(
    intent: &Intent,
    context: &PoolContext<'_>,
    recovery: &Recovery,
    moved: &mut Encoded<Moved>,
    claim: &NodeClaim,
    command: &mut Command,
) -> Result<(), Missing> {
    let mut counted = Moved::clone(moved);
    if *intent == Intent::AwaitJobs {
        counted.awaiting_jobs.insert(claim.metadata.name.clone());
        prepend_write(context, moved, counted, command);
        return Ok(());
    }
    if context.settings().settle_timeout.is_zero() {
        return Ok(());
    }
    let is_canary = !recovery.canary.verdict.covers(Scope::Workloads);
    let mut unwatched = baseline::record_counts(context, &mut counted, claim, is_canary)?;
    unwatched.extend(counted.make_room());
    if is_canary && intent.starts_drain() && can_be_canary(context, recovery, claim) {
        canary::start(context, &mut counted, claim)?;
    }
    if counted.canary.run.is_some() {
        command.wait = std::mem::take(&mut command.wait).and(Wait::poll(context.horizon()));
    }
    prepend_write(context, moved, counted, command);
    command.events.extend(unwatched_event(context, &unwatched));
    Ok(())
}

/// Whether the success of this node may open the slots, and end a halt. The other Pods of a failing node are known to run on bad
/// nodes, so they prove nothing. And a node that only passes a halt because it would expire must not free those that have time.
fn can_be_canary(context: &PoolContext<'_>, recovery: &Recovery, claim: &NodeClaim) -> bool {
    let is_halted = matches!(recovery.canary.verdict, Verdict::Halted(_));
    !recovery.canary.failing.contains_key(&claim.metadata.name) && (!is_halted || context.rules().is_asked_for(claim))
}

/// Replaces the record of moved workloads with `changed` if they differ, and makes that write the first effect of
/// `command`.
fn prepend_write(context: &PoolContext<'_>, moved: &mut Encoded<Moved>, changed: Moved, command: &mut Command) {
    if changed != **moved {
        let before = std::mem::replace(moved, changed.into());
        command.effects.insert(0, record_write(context, &before, moved));
    }
}

/// Returns the write that changes the NodePool's annotation of moved workloads from one value to the other.
fn record_write(context: &PoolContext<'_>, from: &Encoded<Moved>, to: &Encoded<Moved>) -> Planned {
    let [from, to] = [from, to].map(|moved| moved.text().map(str::to_owned));
    Planned::on_pool(context.pool, PoolWrite::Note { key: keys::MOVED, from, to })
}
