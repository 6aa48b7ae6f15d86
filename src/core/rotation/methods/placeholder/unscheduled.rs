//! Explains why a placeholder is not scheduled, from the Events of Karpenter and the scheduler.

use chrono::TimeDelta;

use super::{launches, ready, replacement::attempt_start};
use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, pod::Pod, time::format_duration},
    rotation::{
        context::PoolContext,
        step::Command,
        surge::{affinity, startup::unlisted_taint},
    },
    view::{FAILED_SCHEDULING, Missing, NOMINATED, PodEvent},
};

/// How long Karpenter gets to react to a placeholder. It records an Event within seconds, whether or not it can launch
/// a node (`pkg/controllers/provisioning/scheduling/events.go`).
pub const SILENCE: TimeDelta = TimeDelta::minutes(2);
const SCHEDULER: &str = "default-scheduler";
/// The reason of Karpenter's Event about a launch without capacity (`pkg/controllers/nodeclaim/lifecycle/events.go`).
const NO_CAPACITY: &str = "InsufficientCapacityError";
/// The message to show if Karpenter's error only mentions other NodePools.
const NO_OFFERING: &str = "the NodePool has no available offering, or is not Ready";

/// Makes `next` wait for an unscheduled placeholder, and explains why. It adds a warning Event only if something is
/// wrong, not while Karpenter is launching a node.
pub fn wait(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod, next: Command) -> Result<Command, Missing> {
    let pod = &placeholder.metadata.name;
    let started = attempt_start(context.now, &claim.metadata);
    let new = context.claims.iter().filter(|came| ready::came_after(came, started)).filter_map(|came| came.node());
    if let Some(unlisted) = unlisted_taint(context, new)? {
        // Karpenter's own message is about the next node, which may exceed the limits.
        return Ok(next.waiting_on(unlisted));
    }
    if let Some(text) = unregistered_node_message(context, claim) {
        return Ok(next.waiting_on(context.notice_on(
            claim,
            Reason::SurgeUnschedulable,
            format!("The placeholder {pod} is not scheduled yet: {text}."),
        )));
    }
    let event_message = context.view.events_about(pod)?;
    if let Some(planned) = event_message.values().find(|event_message| event_message.reason == NOMINATED) {
        return Ok(next.waiting(format!("Karpenter is launching a node for the placeholder {pod}: {}", planned.message)));
    }
    // In the next two cases, Karpenter's last Event is outdated.
    if let Some(assigned) = event_message.get(SCHEDULER).filter(|event_message| event_message.reason == "Scheduled") {
        return Ok(next.waiting(assigned.message.clone()));
    }
    if let Some(came) = launches::launched_after(context, claim, started).find(|came| launches::is_on_its_way(context, came)) {
        return Ok(next.waiting(format!("Karpenter is launching a node for the placeholder {pod}: NodeClaim {}", came.metadata.name)));
    }
    // The scheduler's message is long and the least useful, so it comes last.
    let (scheduler, others): (Vec<_>, Vec<_>) = event_message.iter().partition(|(reporter, _)| *reporter == SCHEDULER);
    let has_failed = others.iter().any(|(_, event_message)| [FAILED_SCHEDULING, NO_CAPACITY].contains(&event_message.reason.as_str()));
    let text = others
        .iter()
        .chain(&scheduler)
        .map(|(reporter, event_message)| format!("{reporter}: {}", message_for_pool(context.name(), event_message)));
    let text = text.collect::<Vec<_>>().join("; ");
    // Karpenter drops Events when it has many, so a new NodeClaim also counts as a reaction.
    let is_silent = placeholder
        .metadata
        .creation_timestamp
        .is_some_and(|created| context.now - created >= SILENCE && !context.claims.iter().any(|came| ready::came_after(came, created)));
    let (reason, message) = if has_failed {
        (Reason::SurgeUnschedulable, format!("The placeholder {pod} is not scheduled yet. {text}"))
    } else if is_silent {
        let silence = format_duration(SILENCE);
        let message = format!(
            "Karpenter has not reacted to the placeholder {pod} for {silence}. Check that Karpenter is running. Its log lists the \
             Pods that it ignores, for example because an admission controller added a node selector. It also reports nothing if a \
             capacity reservation is full. {text}"
        );
        (Reason::SurgeIgnored, message)
    } else {
        return Ok(next.waiting(format!("the placeholder {pod} is not scheduled yet")));
    };
    Ok(next.waiting_on(context.notice_on(claim, reason, message.trim_end().to_owned())))
}

/// Returns a message about an instance of this attempt that has not joined the cluster within half of `readyTimeout`.
/// Karpenter reports nothing about it.
pub fn unregistered_node_message(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<String> {
    let patience = context.settings().ready_timeout / 2;
    let is_late = |came: &&NodeClaim| came.metadata.creation_timestamp.is_some_and(|created| context.now - created > patience);
    let mut launched =
        launches::launched_after(context, claim, attempt_start(context.now, &claim.metadata)).filter(|came| came.is("Launched"));
    let name = &launched.find(|came| !came.is("Registered") && came.node().is_none() && is_late(came))?.metadata.name;
    Some(format!("NodeClaim {name} was launched, but its Node has not registered. Check the instance's boot log, IAM role and network"))
}

/// Returns whether the cloud has no capacity for this placeholder. In a shortage Karpenter's latest Event changes every
/// few minutes: it nominates a NodeClaim, fails to launch it, deletes it, and then has no offering for a while.
pub fn lacks_capacity(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<bool, Missing> {
    if launches::launched_after(context, claim, attempt_start(context.now, &claim.metadata)).any(|came| came.is("Launched")) {
        return Ok(false);
    }
    let tells_it = |event_message: &PodEvent| match event_message.reason.as_str() {
        NO_CAPACITY => true,
        NOMINATED => !context.claims.iter().any(|came| came.is("Launched") && nominates_claim(event_message, came)),
        FAILED_SCHEDULING => {
            ["offering", "filtered out all"].iter().any(|message| message_for_pool(context.name(), event_message).contains(message))
        }
        _ => false,
    };
    Ok(affinity::is_reserved(placeholder) || context.view.events_about(&placeholder.metadata.name)?.values().any(tells_it))
}

/// Returns whether Karpenter's latest Event says that it can't schedule this placeholder.
pub fn is_declined(context: &PoolContext<'_>, placeholder: &Pod) -> Result<bool, Missing> {
    Ok(karpenters_error(context, placeholder)?.is_some())
}

/// Returns the reason why Karpenter can't schedule this placeholder, from its latest Event.
pub fn karpenters_error(context: &PoolContext<'_>, placeholder: &Pod) -> Result<Option<String>, Missing> {
    let mut event_message = context.view.events_about(&placeholder.metadata.name)?.iter();
    let error = event_message.find(|(reporter, event_message)| *reporter != SCHEDULER && event_message.reason == FAILED_SCHEDULING);
    Ok(error.map(|(_, event_message)| message_for_pool(context.name(), event_message)))
}

/// Returns whether a nomination Event names this NodeClaim or its Node.
pub fn nominates_claim(event_message: &PodEvent, came: &NodeClaim) -> bool {
    let names_it = |word: &str| match word.split_once('/') {
        Some(("nodeclaim", name)) => name == came.metadata.name,
        Some(("node", name)) => came.node() == Some(name),
        _ => false,
    };
    event_message.message.split([' ', ',']).any(names_it)
}

/// Returns an Event's message. If Karpenter lists why each NodePool can't run the Pod, only the reasons of `pool` are
/// kept.
fn message_for_pool(pool: &str, event_message: &PodEvent) -> String {
    let Some(reasons) = event_message.message.strip_prefix("Failed to schedule pod, ") else { return event_message.message.clone() };
    let parts: Vec<&str> = reasons.split("; ").collect();
    // One NodePool may have several mismatches. All but the first begin with their key or label.
    let by_pool = parts.chunk_by(|_, next| next.starts_with("key ") || next.starts_with("label "));
    let own: Vec<String> = by_pool.map(|parts| parts.join("; ")).filter(|reason| !is_of_other_pool(pool, reason)).collect();
    if own.is_empty() { NO_OFFERING.into() } else { own.join("; ") }
}

/// Returns whether a part of Karpenter's scheduling error is about a different NodePool.
fn is_of_other_pool(pool: &str, reason: &str) -> bool {
    let named = ["NodePool=", "nodepool \"", "nodepool: \""].iter().find_map(|before| reason.split_once(before));
    let named = named.and_then(|(_, rest)| rest.split([')', '"', ',']).next());
    // The placeholder tolerates the taints of its own NodePool.
    named.is_some_and(|name| name != pool)
        || reason.contains(&format!("key {},", keys::NODEPOOL_LABEL))
        || reason.contains("did not tolerate")
}
