//! Handles the state `pending`: the old Node is cordoned and waits for its replacement. Every pass repeats the
//! attempt's writes, until `timeout` ends it at `readyTimeout`.

use super::{
    attempt, drifted,
    ending::{Cancellation, cancel},
    handover::{await_end_of_hold, is_disrupted, move_pods, with_room},
    launches::{self, UselessLaunches},
    phase::Rotation,
    placement, ready,
    recreate::{Recreation, recreate_placeholder, whole_node_fits},
    redirected,
    replacement::{self, Replacement},
    rollback::{RollbackCause, rollback},
    rolled_out, timeout, turns, unscheduled,
};
use crate::{
    api::{karpenter::NodeClaim, pod::Pod, state::State, time::to_annotation},
    effect::{ClaimWrite, Effect, NodeWrite},
    pods::fit,
    rotation::{
        blocker::Blocker,
        blocker_table::Act,
        blockers::{Holds, daemon_sets, overrides},
        context::PoolContext,
        recovery::new_nodes,
        state::PoolState,
        step::{Action, Command, Next, Wait, WaitKind},
        surge::{
            dry_run,
            pod::{PlaceholderState, placeholder_name},
            size::{self, Sizing},
        },
    },
    stored::canary::Verdict,
    view::Missing,
};

/// Returns the next command of a rotation that is waiting for its replacement node. `gate` is what blocks its drain, if
/// anything.
pub(super) fn pending(
    context: &PoolContext<'_>,
    state: &PoolState,
    rotation: &Rotation<'_>,
    gate: Option<&Blocker>,
) -> Result<Next, Missing> {
    let (claim, verdict) = (rotation.claim, &state.recovery.canary.verdict);
    if claim.is("DisruptionReason") {
        return Ok(cancel(context, claim, Cancellation::DisruptedByKarpenter).into());
    }
    if let Some(cancellation) = redirected::cancel_attempt(context, rotation)? {
        return Ok(cancellation.into());
    }
    if let Some(cancellation) = drifted::cancel_attempt(context, rotation)? {
        return Ok(cancellation.into());
    }
    if rotation.has_timed_out {
        return timeout::time_out(context, state, rotation, gate).map(Next::from);
    }
    let name = &claim.metadata.name;
    let host = rotation.placeholder_state.node().and_then(|node| context.destination.claim_on(node));
    let mut next = Command::new(Action::AwaitSurge, "");
    next.wait = attempt::launch_wait(context, claim, rotation.timed_from());
    next.effects = attempt::cordon(context, claim, &[State::None, State::Pending]);
    let note = |host: &NodeClaim| {
        context.dispensable(Effect::Claim(name.clone(), ClaimWrite::NoteSurgeClaim { induced: host.metadata.name.clone() }))
    };
    next.effects.extend(host.filter(|host| host.metadata.name != *name).map(note));
    if let Some(gate) = gate {
        let mut next = with_room(context, rotation, next)?;
        let times_out = to_annotation(rotation.times_out_at);
        let state = if gate.is_quiet() {
            next.wait = Wait::poll(context.horizon());
            "is waiting".into()
        } else {
            format!("is blocked ({})", gate.kind)
        };
        let next = next.waiting(format!("the drain of {name} {state}: {}; the attempt times out at {times_out}", gate.detail));
        return Ok(Command { wait_kind: WaitKind::Stopped, ..next }.into());
    }
    if let Some(record) = rotation.rollouts() {
        return rolled_out::await_rollouts(context, verdict, rotation, record, next);
    }
    if let Some(why) = rotation.placeholder_state.node().and_then(|node| reason_to_leave(context, rotation, node)) {
        return recreate_placeholder(context, rotation, Recreation::SameSize(why), next).map(Next::from);
    }
    if let Some(host) = host
        && let Some(why) = placement::objection(context, rotation, host)?
        && let Some(again) = reject_host(context, rotation, &why, &next)?
    {
        return Ok(again.into());
    }
    let command = match &rotation.placeholder_state {
        PlaceholderState::Missing => {
            let holds = Holds::of(context, claim, Act::Drain)?;
            let Some(hold) = holds.veto() else { return replace_missing(context, rotation, next).map(Next::from) };
            Ok(await_end_of_hold(context, claim, &holds, hold, next))
        }
        // A placeholder that was evicted, preempted or rejected by a kubelet is recreated.
        PlaceholderState::Terminal { why } => {
            recreate_placeholder(context, rotation, Recreation::SameSize(format!("its placeholder terminated ({why})")), next)
        }
        PlaceholderState::Terminating => Ok(next.waiting(format!("the previous placeholder {} is terminating", placeholder_name(name)))),
        PlaceholderState::Unbound => match rotation.placeholder {
            Some(pod) => await_node(context, rotation, pod, next),
            None => Ok(next),
        },
        PlaceholderState::Bound { node, waiting } => {
            let why = waiting.as_deref().unwrap_or("its container is starting");
            Ok(next.waiting(format!("the placeholder is scheduled on Node {node} but is not Running: {why}")))
        }
        PlaceholderState::Running { .. } => return await_replacement(context, verdict, rotation, next),
    };
    command.map(Next::from)
}

/// Returns the next command once the placeholder is running: move the Pods, keep waiting, or ask for a different node.
fn await_replacement(context: &PoolContext<'_>, verdict: &Verdict, rotation: &Rotation<'_>, next: Command) -> Result<Next, Missing> {
    let claim = rotation.claim;
    // After a shortage, a host that has only drifted is better than none.
    if let Some(why) = drifted::reason_to_reject(context, rotation)?
        && (launches::is_possible(context, claim) || !rotation.asks_for_whole_node())
        && placement::has_pods_to_move(context, claim)?
        && let Some(again) = reject_host(context, rotation, &why, &next)?
    {
        return Ok(again.into());
    }
    let (node, overridden) = match replacement::find_state(context, claim)? {
        Replacement::Ready(node) => (node, None),
        Replacement::AwaitingDaemonSets(node, hold) => {
            let urgency = daemon_sets::override_reason(context, verdict, claim, (&node, rotation.started))?;
            // A node that can't wait gets no second try with a whole node.
            let may_reject = is_established(context, rotation, &node) && (urgency.is_none() || !rotation.asks_for_whole_node());
            if may_reject && let Some(again) = reject_host(context, rotation, &hold.detail, &next)? {
                return Ok(again.into());
            }
            match urgency {
                Some(urgency) => (node, Some(overrides::override_event(context, claim, &hold, urgency))),
                None => return Ok(Command { wait: Wait::poll(context.horizon()), ..next }.waiting(hold.detail).into()),
            }
        }
        Replacement::Misfit(why) => {
            return Ok(reject_host(context, rotation, &why, &next)?.unwrap_or_else(|| next.waiting(why)).into());
        }
        Replacement::Awaited(why) => return Ok(next.waiting(why).into()),
    };
    if is_disrupted(context, claim)? {
        return Ok(cancel(context, claim, Cancellation::DisruptedByKarpenter).into());
    }
    let (holds, turn) = Missing::both(Holds::of(context, claim, Act::Drain), turns::reason_to_wait(context, rotation))
        .map_err(|missing| missing.and(dry_run::check_deletion(context, claim)))?;
    if let (None, Some(why)) = (holds.veto(), turn) {
        return Ok(Command { wait: Wait::poll(context.horizon()), ..next }.waiting(format!("Node {node} is Ready, and {why}")).into());
    }
    let mut next = move_pods(context, rotation, &node, context.now, next)?;
    if holds.veto().is_none() {
        next.command.events.extend(overridden);
    }
    Ok(next)
}

/// Returns the command that moves the placeholder off its node, or `None` if no other node can be had.
///
/// It first grows to a whole node, which fits on no node of that size that is in use. If it lands on such a node again,
/// that is cordoned until the attempt ends, because Karpenter ignores a Pod whose affinity names a hostname. The cordon
/// comes second, because it makes some operators move their Pods.
fn reject_host(context: &PoolContext<'_>, rotation: &Rotation<'_>, why: &str, next: &Command) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    let mut next = next.clone();
    if rotation.asks_for_whole_node() {
        let Some(node) = rotation.replacement.as_deref() else { return Ok(None) };
        if !launches::is_within_limits(context, claim) || !would_another_differ(context, rotation, node)? {
            return Ok(None);
        }
        next.effects.push(context.dispensable(Effect::Node(node.into(), NodeWrite::Cordon { claim: claim.metadata.name.clone() })));
    } else if !whole_node_fits(context, claim)? {
        return Ok(None);
    }
    recreate_placeholder(context, rotation, Recreation::WholeNode(why.into()), next).map(Some)
}

/// Whether a further node would differ from this one, which is older than the attempt or has taken other Pods.
fn would_another_differ(context: &PoolContext<'_>, rotation: &Rotation<'_>, node: &str) -> Result<bool, Missing> {
    let Some(host) = context.destination.claim_on(node) else { return Ok(false) };
    // With several slots, a node of an earlier rotation still counts as new, although it has taken Pods.
    if !launches::is_new(context, rotation.claim, host) || !ready::came_after(host, rotation.started) {
        return Ok(true);
    }
    let there = fit::staying(context.view.or_default_if_failed(context.view.pods_on(node))?, &context.config.placeholder.namespace);
    Ok(!replacement::are_own(context, rotation.claim, &there))
}

/// Returns whether this Node is older than the attempt, and its DaemonSets have had time to start.
fn is_established(context: &PoolContext<'_>, rotation: &Rotation<'_>, node: &str) -> bool {
    context.destination.claim_on(node).is_some_and(|host| !ready::came_after(host, rotation.started))
        && new_nodes::has_had_time_in_attempt(context, node)
}

/// Returns why the placeholder can't stay on this node, whatever its size; `None` if it can stay.
fn reason_to_leave(context: &PoolContext<'_>, rotation: &Rotation<'_>, node: &str) -> Option<String> {
    let claim = rotation.claim;
    // The scheduler may see the placeholder before a cordon.
    if claim.node() == Some(node) {
        return Some(format!("the placeholder is running on the old node {node}"));
    }
    if rotation.rejected_hosts.contains(&node) {
        return Some(format!("the placeholder is running on the rejected node {node}"));
    }
    // A cluster may forbid the label that keeps placeholders off such a node.
    if let Some(other) = context.user_of(node).filter(|user| *user != claim.metadata.name) {
        return Some(format!("the placeholder's node {node} is reserved for the rotation of {other}"));
    }
    // Karpenter evicts no protected Pod, so the placeholder would hold the drain of that node.
    context
        .destination
        .claim_on(node)
        .filter(|host| host.metadata.is_deleting())
        .map(|_| format!("the placeholder's node {node} is being deleted"))
}

/// Returns the next command while the placeholder is not scheduled: wait, enlarge it, or roll back. If Karpenter
/// overestimates an instance type, it launches one useless node after the other.
fn await_node(context: &PoolContext<'_>, rotation: &Rotation<'_>, pod: &Pod, next: Command) -> Result<Command, Missing> {
    let claim = rotation.claim;
    match context.view.or_default_if_failed(launches::find_useless(context, claim, pod))? {
        None if is_crowded_out(context, rotation, pod)? => {
            let why = "no node can fit both the placeholder and the DaemonSet Pods that are Pending on the old node".into();
            recreate_placeholder(context, rotation, Recreation::WholeNode(why), next)
        }
        None => unscheduled::wait(context, claim, pod, next),
        Some(UselessLaunches::TooSmall(node)) => outgrow(context, rotation, &node, next),
        Some(UselessLaunches::TooMany(count)) => rollback(
            context,
            rotation,
            RollbackCause::UselessLaunches(format!("the placeholder was not scheduled on any of {count} new nodes")),
        ),
    }
}

/// Returns the command that creates a missing placeholder. It is larger if the last one was preempted on a node that is too small.
fn replace_missing(context: &PoolContext<'_>, rotation: &Rotation<'_>, mut next: Command) -> Result<Command, Missing> {
    // A slow switchover must not shorten the launch's time. After the window, the drain could then begin too late.
    if rotation.claim.awaits_switchover() && context.open_part().is_some() {
        next.effects.push(attempt::restart(context, rotation.claim));
    }
    if let Sizing::Done(surge) = size::surge_with_size(rotation.size, context, rotation.claim)?
        && let Some(node) = context.view.or_default_if_failed(launches::find_too_small(context, rotation.claim, &surge.pod))?
    {
        return outgrow(context, rotation, &node, next);
    }
    recreate_placeholder(context, rotation, Recreation::Missing, next)
}

/// Returns the command for a new node that is too small: enlarge the placeholder, or roll back if it can't grow.
fn outgrow(context: &PoolContext<'_>, rotation: &Rotation<'_>, node: &str, next: Command) -> Result<Command, Missing> {
    let why = format!("the new node {node} has less allocatable capacity than Karpenter expected");
    if rotation.asks_for_whole_node() {
        return rollback(context, rotation, RollbackCause::UselessLaunches(why));
    }
    recreate_placeholder(context, rotation, Recreation::WholeNode(why), next)
}

/// Returns whether Karpenter found no node for the placeholder while DaemonSet Pods are Pending on the old node. A
/// larger instance would fit both, so Karpenter is asked first; a whole-node request then leaves room for them.
fn is_crowded_out(context: &PoolContext<'_>, rotation: &Rotation<'_>, pod: &Pod) -> Result<bool, Missing> {
    let is_declined =
        !rotation.asks_for_whole_node() && context.view.or_default_if_failed(unscheduled::karpenters_error(context, pod))?.is_some();
    Ok(is_declined && !size::pending_daemonset_pods(context, rotation.claim)?.is_empty())
}
