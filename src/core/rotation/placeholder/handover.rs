//! Moves the Pods of the old node to a replacement that is ready for them: first by their rollouts, then by the drain.

use chrono::TimeDelta;

use super::{
    ending::{delete_claim, required_write},
    evictions::Surge,
    launches,
    phase::Rotation,
    placement, rolling_out, room,
};
use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim},
        state::State,
        time::{Time, format_duration},
    },
    effect::{ClaimWrite, Effect, NodeWrite, PoolWrite, SurgePath},
    rotation::{
        blocker_table::Act,
        blockers::{Hold, Holds, held_event},
        context::PoolContext,
        drain,
        notice::{NODE_OF_CLAIM, Notice},
        rollouts,
        step::{Action, Command, Next, OnLanded, Planned, Wait},
        surge::{self, dry_run, labels, pod::placeholder_name},
    },
    view::Missing,
};

/// Returns the command that moves the Pods to `node`, which has been Ready since `ready`: first by their rollouts, then
/// by the drain. It waits if the old node is held, or if the dry run of its deletion fails.
pub(super) fn move_pods(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    node: &str,
    ready: Time,
    mut next: Command,
) -> Result<Next, Missing> {
    let claim = rotation.claim;
    let (holds, refusal) = Missing::both(Holds::of(context, claim, Act::Drain), dry_run::check_deletion(context, claim))?;
    match (holds.veto(), refusal) {
        (Some(hold), _) => return Ok(await_end_of_hold(context, claim, &holds, hold, with_room(context, rotation, next)?).into()),
        (None, Some(refusal)) => return Ok(with_room(context, rotation, next)?.waiting_on(refusal).into()),
        (None, None) => {}
    }
    next.events.extend(placement::override_event(context, claim, node)?);
    let path = adopt_replacement(context, rotation, node, &mut next);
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
pub(super) fn with_room(context: &PoolContext<'_>, rotation: &Rotation<'_>, mut next: Command) -> Result<Command, Missing> {
    if let Some(record) = rotation.rollouts() {
        room::reserve(context, rotation, record, &mut next)?;
    }
    Ok(next)
}

/// Makes `next` wait for a hold to end while the node stays cordoned, with a `NodeHeld` Event unless that is expected.
pub(super) fn await_end_of_hold(context: &PoolContext<'_>, claim: &NodeClaim, holds: &Holds, hold: &Hold, next: Command) -> Command {
    let (name, why) = (&claim.metadata.name, &hold.blocker.detail);
    let next = Command { wait: Wait::poll(context.horizon()), ..next };
    let timeout = "The attempt is rolled back if this lasts until readyTimeout.";
    if holds.awaits_switchover() {
        return next.waiting(format!("it is cordoned until operators have moved its primaries: {why}. {timeout}"));
    }
    if hold.is_brief {
        return next.waiting(format!("its drain begins when this has passed: {why}. {timeout}"));
    }
    let message =
        format!("{NODE_OF_CLAIM} {name} is cordoned, but can't be drained now: {why}. {timeout}{}", held_event::advice(&hold.blocker));
    let event = context.notice(Reason::NodeHeld, message).on(name).explaining(held_event::root_cause(context, claim, holds, hold));
    next.waiting_on(Notice { pod: hold.blocker.pod.clone(), ..event })
}

/// Returns whether the old Node has Karpenter's disruption taint. Old versions of Karpenter show an attempt only by
/// that.
pub(super) fn is_disrupted(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    Ok(context.view.node(claim.node().unwrap_or_default())?.is_some_and(Node::is_disrupted))
}

/// Adds the writes that protect and untaint the replacement node. Returns whether it is new or already existed.
///
/// Surplus new nodes stay, because Karpenter may also have planned other Pods for them.
fn adopt_replacement(context: &PoolContext<'_>, rotation: &Rotation<'_>, host: &str, next: &mut Command) -> SurgePath {
    let claim = rotation.claim;
    let its_claim = context.destination.claim_on(host);
    // Karpenter may not have recorded the Node in its NodeClaim yet; until then the Node's own age counts. Timestamps
    // have whole seconds, so a node created in the same second is new.
    let of_node = || context.view.node(host).ok().flatten().and_then(|node| node.metadata.creation_timestamp);
    let is_new =
        its_claim.map_or_else(of_node, |claim| claim.metadata.creation_timestamp).is_some_and(|created| created >= rotation.started);
    let is_new = is_new || its_claim.is_some_and(|new| launches::is_new(context, claim, new));
    next.effects.extend(its_claim.filter(|_| is_new).and_then(|new| store_original_capacity_type(context, claim, new)));
    next.effects.push(context.dispensable(Effect::Node(host.into(), NodeWrite::Protect { claim: claim.metadata.name.clone() })));
    // Karpenter plans no Pod for a tainted node, and would launch another one for the Pods on the old node. Earlier
    // versions tainted the replacement during rollouts.
    if rotation.rollouts().is_some() || its_claim.is_some_and(|host| context.is_due(&host.metadata.name)) {
        next.effects.push(context.dispensable(Effect::Node(host.into(), NodeWrite::Taint { is_due: false })));
    }
    if is_new { SurgePath::Provisioned } else { SurgePath::Absorbed }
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
        delete_claim(context, claim, Surge::Ready),
    ]);
    next
}

/// Returns the write that stores the old node's original capacity type, such as spot, on its replacement; `None` unless
/// the replacement got a different one.
fn store_original_capacity_type(context: &PoolContext<'_>, old: &NodeClaim, new: &NodeClaim) -> Option<Planned> {
    let capacity_type = labels::original_capacity_type(context.settings(), old, new)?.into();
    Some(context.dispensable(Effect::Claim(new.metadata.name.clone(), ClaimWrite::NoteOriginal { capacity_type })).gone_is_fine())
}
