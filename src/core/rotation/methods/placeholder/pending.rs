//! Handles the state `pending`: the old Node is cordoned and waits for its replacement. Every pass repeats the
//! attempt's writes, and rolls it back at `readyTimeout`.

use chrono::TimeDelta;

use super::{
    abandon, attempt, drifted,
    ending::{Cancellation, cancel, delete_claim, required_write},
    larger_node,
    launches::{self, UselessLaunches},
    phase::Rotation,
    placement, ready,
    replacement::{self, Replacement},
    rollback::{RollbackCause, rollback},
    rolled_out, rolling_out, room, turns, unscheduled,
};
use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim},
        keys,
        pod::Pod,
        state::State,
        time::{Time, format_duration, later, to_annotation},
    },
    effect::{ClaimWrite, Effect, NodeWrite, PoolWrite, SurgePath},
    rotation::{
        blockers::{blocker::Blocker, daemon_sets, node, overrides, table::Act},
        context::PoolContext,
        drain,
        notice::NODE_OF_CLAIM,
        records::canary::Verdict,
        recovery::new_nodes,
        rollouts,
        step::{Action, Command, Next, OnLanded, Planned, Wait},
        surge::{
            self, dry_run, labels,
            pod::{PlaceholderState, avoid_marked_nodes, placeholder_name, placeholder_of, smaller_placeholder_of},
            request::Reservation,
            size::{self, Sizing},
        },
    },
    view::Missing,
};

/// Returns the next command of a rotation that is waiting for its replacement node. `gate` is what blocks its drain, if
/// anything, and `verdict` is the result of the window's canary.
pub fn pending(context: &PoolContext<'_>, verdict: &Verdict, rotation: &Rotation<'_>, gate: Option<&Blocker>) -> Result<Next, Missing> {
    let claim = rotation.claim;
    if claim.is("DisruptionReason") {
        return Ok(cancel(context, claim, Cancellation::DisruptedByKarpenter).into());
    }
    if let Some(cancellation) = drifted::cancel_attempt(context, rotation)? {
        return Ok(cancellation.into());
    }
    let record = rotation.rollouts();
    let started = rotation.timed_from();
    let timeout = context.settings().ready_timeout;
    if context.now - started > timeout {
        let eviction = record.filter(|_| gate.is_none()).map_or(Ok(None), |record| abandon::step_at_timeout(context, rotation, record))?;
        return eviction.map_or_else(|| rollback(context, rotation, RollbackCause::Timeout { after: timeout, gate }), Ok).map(Next::from);
    }
    let name = &claim.metadata.name;
    let (pod_name, pod) = (placeholder_name(name), placeholder_of(context.view, name));
    let (state, size) = (PlaceholderState::of(pod), next_reservation(context, pod));
    let host = state.node().and_then(|node| context.claim_on(node));
    let mut next = Command::new(Action::AwaitSurge, "");
    next.wait = attempt::launch_wait(context, claim, started);
    next.effects = attempt::cordon(context, claim, &[State::None, State::Pending]);
    let note = |host: &NodeClaim| {
        context.dispensable(Effect::Claim(name.clone(), ClaimWrite::NoteSurgeClaim { induced: host.metadata.name.clone() }))
    };
    next.effects.extend(host.filter(|host| host.metadata.name != *name).map(note));
    if let Some(gate) = gate {
        let next = with_room(context, rotation, next)?;
        let times_out = to_annotation(later(started, timeout));
        let state = if node::is_brief(context, claim, gate) { "is waiting".into() } else { format!("is blocked ({})", gate.code) };
        return Ok(next.waiting(format!("the drain of {name} {state}: {}; the attempt times out at {times_out}", gate.detail)).into());
    }
    if let Some(record) = record {
        return rolled_out::await_rollouts(context, verdict, rotation, record, next);
    }
    if let Some(node) = state.node()
        && let Some(again) = reason_to_recreate(context, rotation, size, node, host)?
    {
        return add_placeholder(context, rotation, Some(again), next).map(Next::from);
    }
    let command = match state {
        PlaceholderState::Missing => match node::veto(context, claim, Act::Drain)? {
            Some(hold) => Ok(await_end_of_hold(context, claim, &hold, next)),
            None => add_placeholder(context, rotation, None, next),
        },
        // A placeholder that was evicted, preempted or rejected by a kubelet is recreated.
        PlaceholderState::Terminal { why } => {
            add_placeholder(context, rotation, Some((format!("its placeholder terminated ({why})"), size)), next)
        }
        PlaceholderState::Terminating => Ok(next.waiting(format!("the previous placeholder {pod_name} is terminating"))),
        PlaceholderState::Unbound => match pod {
            Some(pod) => await_node(context, rotation, pod, next),
            None => Ok(next),
        },
        PlaceholderState::Bound { node, waiting } => {
            let why = waiting.unwrap_or_else(|| "its container is starting".into());
            Ok(next.waiting(format!("the placeholder is scheduled on Node {node} but is not Running: {why}")))
        }
        PlaceholderState::Running { .. } => return await_replacement(context, verdict, rotation, size, next),
    };
    command.map(Next::from)
}

/// Returns the next command once the placeholder is running: move the Pods, keep waiting, or ask for a different node.
fn await_replacement(
    context: &PoolContext<'_>,
    verdict: &Verdict,
    rotation: &Rotation<'_>,
    size: Reservation,
    next: Command,
) -> Result<Next, Missing> {
    let claim = rotation.claim;
    if let Some(why) = drifted::reason_to_reject(context, rotation)?
        && let Some(again) = reject_host(context, rotation, size, &why, &next)?
    {
        return Ok(again.into());
    }
    let (node, overridden) = match replacement::find_state(context, claim)? {
        Replacement::Ready(node) => (node, None),
        Replacement::AwaitingDaemonSets(node, hold) => {
            let urgency = daemon_sets::override_reason(context, verdict, claim, (&node, rotation.started))?;
            // A node that can't wait gets no second try with a whole node.
            let may_reject = is_established(context, rotation, &node) && (urgency.is_none() || size == Reservation::Pods);
            if may_reject && let Some(again) = reject_host(context, rotation, size, &hold.detail, &next)? {
                return Ok(again.into());
            }
            match urgency {
                Some(urgency) => (node, Some(overrides::override_event(context, claim, &hold, urgency))),
                None => return Ok(Command { wait: Wait::until(context.horizon()), ..next }.waiting(hold.detail).into()),
            }
        }
        Replacement::Misfit(why) => {
            if size == Reservation::WholeNode
                && let Some(command) = larger_node::next_command(context, rotation, &next)?
            {
                return Ok(command.into());
            }
            return Ok(reject_host(context, rotation, size, &why, &next)?.unwrap_or_else(|| next.waiting(why)).into());
        }
        Replacement::Awaited(why) => return Ok(next.waiting(why).into()),
    };
    if is_disrupted(context, claim)? {
        return Ok(cancel(context, claim, Cancellation::DisruptedByKarpenter).into());
    }
    let (veto, turn) = Missing::both(node::veto(context, claim, Act::Drain), turns::reason_to_wait(context, claim))
        .map_err(|missing| missing.and(dry_run::check_deletion(context, claim)))?;
    if let (None, Some(why)) = (&veto, turn) {
        return Ok(Command { wait: Wait::until(context.horizon()), ..next }.waiting(format!("Node {node} is Ready, and {why}")).into());
    }
    let mut next = move_pods(context, rotation, &node, context.now, next)?;
    if veto.is_none() {
        next.command.events.extend(overridden.into_iter().chain(placement::override_event(context, claim, &node)?));
    }
    Ok(next)
}

/// Returns the command that moves the placeholder off its node, or `None` if no other node can be had.
///
/// It first grows to a whole node, which fits on no node of that size that is in use. If it lands on an older node again,
/// that is cordoned until the attempt ends, because Karpenter ignores a Pod whose affinity names a hostname. The cordon
/// comes second, because it makes some operators move their Pods.
fn reject_host(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    size: Reservation,
    why: &str,
    next: &Command,
) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    let mut next = next.clone();
    if size == Reservation::WholeNode {
        let host = rotation.replacement.as_ref().and_then(|node| context.claim_on(node));
        let is_older =
            host.is_some_and(|host| !launches::is_new(context, claim, host)) || drifted::older_host(context, rotation)?.is_some();
        let Some(node) = host.and_then(NodeClaim::node).filter(|_| is_older && launches::is_possible(context, claim)) else {
            return Ok(None);
        };
        next.effects.push(context.dispensable(Effect::Node(node.into(), NodeWrite::Cordon { claim: claim.metadata.name.clone() })));
    } else if !whole_node_fits(context, claim, size)? {
        return Ok(None);
    }
    add_placeholder(context, rotation, Some((why.into(), Reservation::WholeNode)), next).map(Some)
}

/// Returns whether this Node is older than the attempt, and its DaemonSets have had time to start.
fn is_established(context: &PoolContext<'_>, rotation: &Rotation<'_>, node: &str) -> bool {
    context.claim_on(node).is_some_and(|host| !ready::came_after(host, rotation.started))
        && new_nodes::has_had_time_in_attempt(context, node)
}

/// Returns the command that moves the Pods to `node`, which has been Ready since `ready`: first by their rollouts, then
/// by the drain. It waits if the old node is held, or if the dry run of its deletion fails.
pub fn move_pods(context: &PoolContext<'_>, rotation: &Rotation<'_>, node: &str, ready: Time, mut next: Command) -> Result<Next, Missing> {
    let claim = rotation.claim;
    match Missing::both(node::veto(context, claim, Act::Drain), dry_run::check_deletion(context, claim))? {
        (Some(hold), _) => return Ok(await_end_of_hold(context, claim, &hold, with_room(context, rotation, next)?).into()),
        (None, Some(refusal)) => return Ok(with_room(context, rotation, next)?.waiting_on(refusal).into()),
        (None, None) => {}
    }
    let path = adopt_replacement(context, rotation, node, &mut next)?;
    let moving = rollouts::moving(context, claim)?;
    if !moving.is_empty() {
        return rolling_out::begin(context, rotation, node, &moving, next);
    }
    let wait = (ready - rotation.started).max(TimeDelta::zero());
    let mut next = start_drain(context, claim, node, (wait, path), next);
    next.effects.extend(drain::unprotect(context, claim)?);
    Ok(rotation.with_intent(next))
}

/// Returns `next` with the writes that keep the replacement's room, if rollouts have begun.
pub fn with_room(context: &PoolContext<'_>, rotation: &Rotation<'_>, mut next: Command) -> Result<Command, Missing> {
    if let Some(record) = rotation.rollouts() {
        room::reserve(context, rotation, record, &mut next)?;
    }
    Ok(next)
}

/// Makes `next` wait for a hold to end while the node stays cordoned, with a `NodeHeld` Event unless the hold is brief.
fn await_end_of_hold(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker, next: Command) -> Command {
    let (name, why) = (&claim.metadata.name, &hold.detail);
    let next = Command { wait: Wait::until(context.horizon()), ..next };
    let timeout = "The attempt is rolled back if this lasts until readyTimeout.";
    if node::is_brief(context, claim, hold) {
        return next.waiting(format!("its drain begins when this has passed: {why}. {timeout}"));
    }
    let message = format!("{NODE_OF_CLAIM} {name} is cordoned, but can't be drained now: {why}. {timeout}{}", node::advice(hold));
    next.waiting_on(context.notice(Reason::NodeHeld, message).on(name))
}

/// Returns the size of the next placeholder: the policy's, or a whole node if the present placeholder already has that
/// size.
fn next_reservation(context: &PoolContext<'_>, pod: Option<&Pod>) -> Reservation {
    let is_whole = pod.is_some_and(|pod| pod.metadata.annotation(keys::RESERVATION).is_some());
    if is_whole { Reservation::WholeNode } else { size::reservation(context) }
}

/// Returns why the placeholder can't stay on this node, and the size with which to recreate it; `None` if it can stay.
fn reason_to_recreate(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    size: Reservation,
    node: &str,
    host: Option<&NodeClaim>,
) -> Result<Option<(String, Reservation)>, Missing> {
    let claim = rotation.claim;
    // The scheduler may see the placeholder before a cordon.
    if claim.node() == Some(node) {
        return Ok(Some((format!("the placeholder is running on the old node {node}"), size)));
    }
    if rotation.rejected_hosts.contains(&node) {
        return Ok(Some((format!("the placeholder is running on the rejected node {node}"), size)));
    }
    // A cluster may forbid the label that keeps placeholders off such a node.
    if let Some(other) = context.owner_of(node).filter(|owner| *owner != claim.metadata.name && context.is_anchored(owner)) {
        return Ok(Some((format!("the placeholder's node {node} is reserved for the rotation of {other}"), size)));
    }
    let Some(host) = host else { return Ok(None) };
    if host.metadata.is_deleting() {
        // Karpenter evicts no protected Pod, so the placeholder would hold the drain of that node.
        return Ok(Some((format!("the placeholder's node {node} is being deleted"), size)));
    }
    // With a short lifetime, a node launched for this attempt may be due from its first second.
    let is_due = !ready::came_after(host, rotation.started) && context.is_due(&host.metadata.name);
    // The Pods would move twice. Not every version of Karpenter accepts a term that keeps a Pod off one node, but a Pod
    // of the size of a whole node fits on no node that is in use.
    let objection = if is_due {
        Some(format!("the placeholder's node {node} is also due for replacement"))
    } else if drifted::older_host(context, rotation)?.is_some() {
        Some(format!("the placeholder's node {node} has drifted"))
    } else {
        let of_spread = placement::objection_of_spread(context, claim, node)?;
        of_spread.or(context.view.or_default(placement::objection_of_preferences(context, claim, node))?)
    };
    match objection {
        Some(why) if whole_node_fits(context, claim, size)? => Ok(Some((why, Reservation::WholeNode))),
        Some(_) | None => Ok(None),
    }
}

/// Returns whether a placeholder of this size can be enlarged to a whole node within the NodePool's limits.
fn whole_node_fits(context: &PoolContext<'_>, claim: &NodeClaim, size: Reservation) -> Result<bool, Missing> {
    Ok(size == Reservation::Pods
        && matches!(size::surge_with_size(Reservation::WholeNode, context, claim)?, Sizing::Done(surge) if surge.shortfall.is_none()))
}

/// Returns whether the old Node has Karpenter's disruption taint. Old versions of Karpenter show an attempt only by
/// that.
pub fn is_disrupted(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    Ok(context.view.node(claim.node().unwrap_or_default())?.is_some_and(Node::is_disrupted))
}

/// Adds the creation of the placeholder to `next`. With `again`, a reason and a size, it replaces a useless placeholder
/// within the same attempt and its timeout.
pub fn add_placeholder(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    again: Option<(String, Reservation)>,
    mut next: Command,
) -> Result<Command, Missing> {
    let claim = rotation.claim;
    let name = &claim.metadata.name;
    let reservation = again.as_ref().map_or_else(|| size::reservation(context), |(_, reservation)| *reservation);
    let mut surge = match size::surge_with_size(reservation, context, claim)? {
        Sizing::Done(surge) => surge,
        Sizing::Failed(error) => {
            next.error = Some(error.clone());
            return Ok(next.waiting(error));
        }
    };
    // After a new AMI, the next larger node is due too. With several slots, every placeholder avoids those.
    if !context.has_several() && launches::is_possible(context, claim) && drifted::older_host(context, rotation)?.is_some() {
        avoid_marked_nodes(&mut surge.pod);
    }
    if again.is_some() || smaller_placeholder_of(context.view, name).is_some() {
        next.effects.push(surge::delete(context, &placeholder_name(name), name));
    }
    if again.is_some() && reservation != next_reservation(context, placeholder_of(context.view, name)) {
        let is_outgrown = |new_claim: &&NodeClaim| !launches::is_of_same_type(new_claim, claim);
        next.effects.extend(
            launches::unused(context, claim)?
                .into_iter()
                .filter(is_outgrown)
                .map(|new_claim| launches::delete_unused(context, claim, new_claim)),
        );
    }
    next.effects.push(attempt::create_placeholder(context, claim, &surge));
    next.events.extend(surge.notices);
    Ok(next.waiting(match again {
        None => "creating its placeholder".into(),
        Some((why, Reservation::Pods)) => format!("{why}, so the placeholder is recreated"),
        Some((why, Reservation::WholeNode)) => format!("{why}, so the placeholder is recreated with the size of a whole node"),
    }))
}

/// Returns the next command while the placeholder is not scheduled: wait, enlarge it, or roll back. If Karpenter
/// overestimates an instance type, it launches one useless node after the other.
fn await_node(context: &PoolContext<'_>, rotation: &Rotation<'_>, pod: &Pod, next: Command) -> Result<Command, Missing> {
    let claim = rotation.claim;
    match context.view.or_default(launches::find_useless(context, claim, pod))? {
        None if is_crowded_out(context, claim, pod)? => {
            let why = "no node can fit both the placeholder and the DaemonSet Pods that are Pending on the old node".into();
            add_placeholder(context, rotation, Some((why, Reservation::WholeNode)), next)
        }
        None => unscheduled::wait(context, claim, pod, next),
        Some(UselessLaunches::TooSmall(node)) => {
            let why = format!("the new node {node} has less allocatable capacity than Karpenter expected");
            if next_reservation(context, Some(pod)) == Reservation::WholeNode {
                return rollback(context, rotation, RollbackCause::UselessLaunches(why));
            }
            // The useless nodes count toward the limits, so they are deleted now.
            add_placeholder(context, rotation, Some((why, Reservation::WholeNode)), next)
        }
        Some(UselessLaunches::TooMany(count)) => rollback(
            context,
            rotation,
            RollbackCause::UselessLaunches(format!("the placeholder was not scheduled on any of {count} new nodes")),
        ),
    }
}

/// Returns whether Karpenter found no node for the placeholder while DaemonSet Pods are Pending on the old node. A
/// larger instance would fit both, so Karpenter is asked first; a whole-node request then leaves room for them.
fn is_crowded_out(context: &PoolContext<'_>, claim: &NodeClaim, pod: &Pod) -> Result<bool, Missing> {
    let is_declined = next_reservation(context, Some(pod)) == Reservation::Pods
        && context.view.or_default(unscheduled::karpenters_error(context, pod))?.is_some();
    Ok(is_declined && !size::pending_daemonset_pods(context, claim)?.is_empty())
}

/// Adds the writes that protect and untaint the replacement node, and delete surplus new nodes. Returns whether the
/// replacement is new or already existed.
fn adopt_replacement(context: &PoolContext<'_>, rotation: &Rotation<'_>, host: &str, next: &mut Command) -> Result<SurgePath, Missing> {
    let claim = rotation.claim;
    let its_claim = context.claim_on(host);
    // Karpenter may not have recorded the Node in its NodeClaim yet; until then the Node's own age counts. Timestamps
    // have whole seconds, so a node created in the same second is new.
    let of_node = || context.view.node(host).ok().flatten().and_then(|node| node.metadata.creation_timestamp);
    let is_new =
        its_claim.map_or_else(of_node, |claim| claim.metadata.creation_timestamp).is_some_and(|created| created >= rotation.started);
    let is_new = is_new || its_claim.is_some_and(|new| launches::is_new(context, claim, new));
    let is_surplus = |other: &&NodeClaim| its_claim.is_some_and(|host| host.metadata.name != other.metadata.name);
    next.effects.extend(
        launches::unused(context, claim)?.into_iter().filter(is_surplus).map(|other| launches::delete_unused(context, claim, other)),
    );
    next.effects.extend(its_claim.filter(|_| is_new).and_then(|new| store_original_capacity_type(context, claim, new)));
    next.effects.push(context.dispensable(Effect::Node(host.into(), NodeWrite::Protect { claim: claim.metadata.name.clone() })));
    // Karpenter plans no Pod for a tainted node, and would launch another one for the Pods on the old node. Earlier
    // versions tainted the replacement during rollouts.
    if rotation.rollouts().is_some() || its_claim.is_some_and(|host| context.is_due(&host.metadata.name)) {
        next.effects.push(context.dispensable(Effect::Node(host.into(), NodeWrite::Taint { is_due: false })));
    }
    Ok(if is_new { SurgePath::Provisioned } else { SurgePath::Absorbed })
}

/// Turns `next` into the command that drains the old node, whose replacement `host` was Ready after `wait`. The
/// placeholder is deleted just before the old NodeClaim; otherwise Karpenter would find no room for the evicted Pods,
/// and launch a third node.
fn start_drain(
    context: &PoolContext<'_>,
    claim: &NodeClaim,
    host: &str,
    (wait, path): (TimeDelta, SurgePath),
    mut next: Command,
) -> Command {
    let name = claim.metadata.name.clone();
    next.action = Action::Drain;
    next.detail =
        format!("Node {host} ({}) is Ready after {}: deleting and draining NodeClaim {name}", path.as_str(), format_duration(wait));
    next.wait = drain::wait(context, &context.rules().derivation(claim), claim, context.now);
    let set_draining = Effect::Claim(name.clone(), ClaimWrite::SetDraining { from: &[State::Pending] });
    let log = format!("the replacement for NodeClaim {name}, Node {host}, is Ready after {}: draining", format_duration(wait));
    next.effects.extend([
        Planned::on_pool(context.pool, PoolWrite::MirrorDraining { claim: name.clone(), at: context.now, surge: Some((wait, path)) }),
        required_write(context, claim, set_draining).on_landed(OnLanded::Log(log)),
        surge::delete(context, &placeholder_name(&name), &name),
        delete_claim(context, claim),
    ]);
    next
}

/// Returns the write that stores the old node's original capacity type, such as spot, on its replacement; `None` unless
/// the replacement got a different one.
fn store_original_capacity_type(context: &PoolContext<'_>, old: &NodeClaim, new: &NodeClaim) -> Option<Planned> {
    let capacity_type = labels::original_capacity_type(context.settings(), old, new)?.into();
    Some(context.dispensable(Effect::Claim(new.metadata.name.clone(), ClaimWrite::NoteOriginal { capacity_type })).gone_is_fine())
}
