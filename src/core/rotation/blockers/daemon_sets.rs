//! Delays a drain until the DaemonSets that are Ready on the old node are also Ready on the placeholder's node, and
//! while EKS reports that node as broken.

use chrono::TimeDelta;

use super::overrides;
use crate::{
    api::{
        karpenter::{Condition, Node, NodeClaim},
        safe_text::{one_line, with_colons},
        time::{Time, later},
    },
    rotation::{
        blocker::Blocker,
        blocker_table::{BlockerKind, Urgency},
        context::PoolContext,
        recovery::new_nodes,
    },
    stored::canary::Verdict,
    view::Missing,
};

/// The number of passes that an attempt reserves at its end for starting the drain.
const LAST_PASSES: i32 = 2;

/// How long even a requested node waits for the DaemonSets of a new node, such as the CNI plugin.
const USUAL_START: TimeDelta = TimeDelta::minutes(2);

/// The Node conditions of the EKS node monitoring agent. A node that fails one stays Ready and gets no taint.
const EKS_CONDITIONS: [&str; 5] = ["NetworkingReady", "KernelReady", "ContainerRuntimeReady", "StorageReady", "AcceleratedHardwareReady"];

/// Returns a hold if a DaemonSet is Ready on the old node, but not on the Node `new`, or if that is broken.
pub(crate) fn find_hold(context: &PoolContext<'_>, claim: &NodeClaim, new: &str) -> Result<Option<Blocker>, Missing> {
    if context.settings().settle_timeout.is_zero() {
        return Ok(None);
    }
    let nodes = new_nodes::expectations_for(context, claim, context.now).map_err(|missing| missing.and(context.view.pods_on(new)))?;
    let message = |daemon_set| format!("DaemonSet {daemon_set} is Ready on the old node, but not on Node {new}");
    let (unready, broken) = Missing::both(new_nodes::unready_daemon_set(context, &nodes, new), hold_of_broken_node(context, claim, new))?;
    Ok(broken.or(unready.map(|daemon_set| Blocker::new(BlockerKind::DaemonSetNotReady, message(daemon_set)))))
}

/// Returns a hold if one of the conditions of EKS is `False` on the Node `new`, and not on the old node.
pub(in crate::rotation) fn hold_of_broken_node(
    context: &PoolContext<'_>,
    claim: &NodeClaim,
    new: &str,
) -> Result<Option<Blocker>, Missing> {
    if context.settings().settle_timeout.is_zero() {
        return Ok(None);
    }
    let (old, host) = Missing::both(context.view.node(claim.node().unwrap_or_default()), context.view.node(new))?;
    let fails_on_old_node = |kind: &str| failed_conditions(old).any(|condition| condition.kind == kind);
    Ok(failed_conditions(host).find(|condition| !fails_on_old_node(&condition.kind)).map(|condition| {
        let state = format!("Node {new} reports {}=False", condition.kind);
        Blocker::new(BlockerKind::NewNodeUnhealthy, one_line(&with_colons(&[&state, &condition.reason, &condition.message])))
    }))
}

fn failed_conditions(node: Option<&Node>) -> impl Iterator<Item = &Condition> {
    let conditions = node.into_iter().flat_map(|node| &node.status.conditions);
    conditions.filter(|condition| condition.status == "False" && EKS_CONDITIONS.contains(&&*condition.kind))
}

/// Returns the urgency that lets the drain begin without waiting for DaemonSets on the Node `new`, or `None` if it must
/// wait. A slow DaemonSet first gets as much time as the attempt, which began at `started`, can spare.
pub(crate) fn override_reason(
    context: &PoolContext<'_>,
    verdict: &Verdict,
    claim: &NodeClaim,
    (new, started): (&str, Time),
) -> Result<Option<Urgency>, Missing> {
    let settings = context.settings();
    let end = claim.deadline().into_iter().fold(later(started, settings.ready_timeout), Time::min);
    let is_ending = later(context.now, context.config.cadence * LAST_PASSES) >= end;
    for &urgency in BlockerKind::DaemonSetNotReady.overridden_by() {
        let has_waited = match urgency {
            Urgency::Requested => is_ending || new_nodes::is_ready_for(context, new, USUAL_START.min(settings.settle_timeout)),
            Urgency::RequestedSinceFailure | Urgency::RequestedForRepair | Urgency::TwoWindows => true,
            Urgency::Failing | Urgency::LastChanceInHalt => false,
            // The canary tests the AMI for all other nodes.
            Urgency::LastMoment => !verdict.needs_canary() && context.now - started >= context.derivation.provisioning_estimate(),
            Urgency::LastChance | Urgency::LastAttempt => is_ending || new_nodes::is_ready_for(context, new, settings.settle_timeout),
        };
        if has_waited && overrides::has_urgency(context, claim, urgency)? {
            return Ok(Some(urgency));
        }
    }
    Ok(None)
}
