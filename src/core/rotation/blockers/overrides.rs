//! Decides whether a node is urgent enough to override a blocker, and builds the Event that reports the override.

use super::last_moment;
use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, time::Time},
    rotation::{
        blocker::Blocker,
        blocker_table::{BlockerKind, Urgency},
        context::PoolContext,
        deadline,
        notice::{Explains, Notice},
        recovery::{expiring_nodes, failing_nodes},
        state::Stage,
    },
    stored::history::Yield,
    view::Missing,
};

/// Returns the urgency that overrides this blocker for this node, or `None` if the blocker still applies.
pub(crate) fn reason_for(context: &PoolContext<'_>, claim: &NodeClaim, kind: BlockerKind) -> Result<Option<Urgency>, Missing> {
    for &urgency in kind.overridden_by() {
        if has_urgency(context, claim, urgency)? {
            return Ok(Some(urgency));
        }
    }
    Ok(None)
}

/// The same for a blocker whose `until` postpones its overrides: all of a wait for moved Pods, and the last chance of Jobs.
pub(crate) fn reason_against(context: &PoolContext<'_>, claim: &NodeClaim, blocker: &Blocker) -> Result<Option<Urgency>, Missing> {
    match blocker.kind {
        BlockerKind::WorkloadMoving if blocker.until > Some(context.now) => Ok(None),
        BlockerKind::Work if blocker.until.is_some() => Ok(context.rules().is_asked_for(claim).then_some(Urgency::Requested)),
        kind => reason_for(context, claim, kind),
    }
}

/// Whether this urgency applies to the node now.
pub(crate) fn has_urgency(context: &PoolContext<'_>, claim: &NodeClaim, urgency: Urgency) -> Result<bool, Missing> {
    Ok(match urgency {
        Urgency::Requested => context.rules().is_asked_for(claim),
        Urgency::RequestedSinceFailure => is_requested_since_failure(context, claim),
        Urgency::RequestedForRepair => is_requested_for_repair(context, claim),
        Urgency::Failing => failing_nodes::is_retried(context, claim),
        _ if is_in_one_off_window(context) && !started_in_regular_window(context, claim) => false,
        Urgency::LastChanceInHalt => expiring_nodes::may_pass_halt(context, claim),
        Urgency::LastChance => deadline::is_last_chance(context, claim),
        Urgency::LastMoment => last_moment::has_come(context, claim)?,
        Urgency::TwoWindows => deadline::has_waited_two_windows(context, claim),
        Urgency::LastAttempt => deadline::is_last_attempt(context, claim),
    })
}

/// Whether a user has requested the node since the NodePool's last failure.
pub(crate) fn is_requested_since_failure(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let failed_at = context.pool.metadata.stamp(keys::LAST_FAILURE_AT).time();
    failed_at.is_some_and(|failed_at| context.rules().is_requested_after(claim, failed_at))
}

/// Whether a user has requested the node, and it runs unready Pods of a late or broken workload.
pub(super) fn is_requested_for_repair(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let mut failing = context.absent_here.get().into_iter().flatten().filter(|absence| absence.stage >= Stage::Late);
    failing.any(|absence| claim.node().is_some_and(|node| absence.unready_nodes.contains(node))) && context.rules().is_asked_for(claim)
}

/// Whether any node of the NodePool would expire if it waited longer, and can therefore override safeguards.
pub(crate) fn is_any_out_of_time(context: &PoolContext<'_>) -> Result<bool, Missing> {
    Ok(!is_in_one_off_window(context) && last_moment::excess_nodes(context)?.nodes > 0)
}

/// Whether only a one-off window is open. Deadlines override nothing then: the user asked for more time, not for force.
fn is_in_one_off_window(context: &PoolContext<'_>) -> bool {
    context.window().is_some() && context.schedule.open_at(context.now).is_none()
}

/// Returns when the node's last chance first overrides a blocker, which is in a window of the policy for the same reason.
pub(crate) fn from_last_chance(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Time> {
    Some(context.schedule.open_from(deadline::last_chance(context, claim)?).next()?.start)
}

/// Whether the node's rotation started inside one of the policy's windows.
fn started_in_regular_window(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    claim.metadata.stamp(keys::STARTED_AT).time().is_some_and(|started| context.schedule.open_at(started).is_some())
}

/// Builds the Event that reports that this urgency overrides a safeguard for the node.
pub(crate) fn override_event(context: &PoolContext<'_>, claim: &NodeClaim, safeguard: &Blocker, urgency: Urgency) -> Notice {
    let why = match urgency {
        Urgency::Requested | Urgency::RequestedSinceFailure | Urgency::RequestedForRepair => "a user requested it",
        Urgency::LastChance | Urgency::LastChanceInHalt | Urgency::LastMoment => "it would otherwise risk expiring",
        Urgency::TwoWindows => "it never expires and has been due for two windows",
        Urgency::Failing => "a new node may fix the Pods that fail on it",
        Urgency::LastAttempt => "a retry would be too late for its expiration",
    };
    override_event_because(context, claim, safeguard, why)
}

/// Builds the Event that reports an overridden safeguard, with `why` as the explanation.
pub(crate) fn override_event_because(context: &PoolContext<'_>, claim: &NodeClaim, safeguard: &Blocker, why: &str) -> Notice {
    let Blocker { kind, detail, .. } = safeguard;
    let is_pause = matches!(kind, BlockerKind::Paused | BlockerKind::QueryFailed);
    let reason = if is_pause { Reason::PauseOverridden } else { Reason::SafeguardYielded };
    let name = &claim.metadata.name;
    let message = format!("NodeClaim {name} is replaced although a safeguard ({kind}) applies, because {why}. Overridden: {detail}.");
    context.notice(reason, message).on_part_of(name, kind).explaining(*kind)
}

/// Extracts the NodeClaim and the safeguard from an Event about an override. Returns `None` for other Events.
pub(crate) fn parse_override_event(event: &Notice) -> Option<Yield> {
    let is_override = event.is(Reason::PauseOverridden) || event.is(Reason::SafeguardYielded);
    match event.explains {
        Some(Explains::Blocker(kind)) if is_override => Some(Yield { claim: event.claim().into(), safeguard: kind.to_string() }),
        _ => None,
    }
}
