//! Explains why a placeholder is not scheduled, from the Events of Karpenter and the scheduler.

use chrono::TimeDelta;

use super::{launches, phase::attempt_start, ready};
use crate::{
    api::{events::Reason, karpenter::NodeClaim, keys, pod::Pod, time::format_duration},
    pods::eviction,
    rotation::{
        context::PoolContext,
        recovery::advice::{CHECK_BOOT, CHECK_BOOT_UNLESS_LATE, CHECK_KARPENTER},
        step::{Action, Command},
        surge::{affinity, startup::unlisted_taint},
    },
    view::{FAILED_SCHEDULING, Missing, NOMINATED, PodEvent},
};

/// How long Karpenter gets to react to a placeholder. It records an Event within seconds, whether or not it can launch
/// a node (`pkg/controllers/provisioning/scheduling/events.go`).
pub(super) const SILENCE: TimeDelta = TimeDelta::minutes(2);
const SCHEDULER: &str = "default-scheduler";
/// The reason of Karpenter's Event about a launch without capacity (`pkg/controllers/nodeclaim/lifecycle/events.go`).
const NO_CAPACITY: &str = "InsufficientCapacityError";
/// The message to show if Karpenter's error only mentions other NodePools.
const NO_OFFERING: &str = "the NodePool has no available offering, or is not Ready";

/// Makes `next` wait for an unscheduled placeholder, and explains why. It adds a warning Event only if something is
/// wrong, not while Karpenter is launching a node.
pub(super) fn wait(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod, next: Command) -> Result<Command, Missing> {
    let pod = &placeholder.metadata.name;
    let started = attempt_start(context.now, &claim.metadata);
    let claims = context.destination.claims_for(placeholder, claim);
    let new = claims.iter().filter(|new_claim| ready::came_after(new_claim, started)).filter_map(|new_claim| new_claim.node());
    if let Some(unlisted) = unlisted_taint(context, new)? {
        // Karpenter's own message is about the next node, which may exceed the limits.
        return Ok(next.waiting_on(unlisted));
    }
    if let Some(text) = describe_late_node(context, claim) {
        return Ok(next.waiting_on(context.notice_on(
            claim,
            Reason::SurgeUnschedulable,
            format!("The placeholder {pod} is not scheduled yet: {text}."),
        )));
    }
    let events = context.view.events_about(pod)?;
    if let Some(planned) = events.values().find(|event| event.reason == NOMINATED) {
        return Ok(next.waiting(format!("Karpenter is launching a node for the placeholder {pod}: {}", planned.message)));
    }
    // In the next two cases, Karpenter's last Event is outdated.
    if let Some(assigned) = events.get(SCHEDULER).filter(|event| event.reason == "Scheduled") {
        return Ok(next.waiting(assigned.message.clone()));
    }
    if let Some(new_claim) = launches::launched_after(context, claim, started).find(|new_claim| launches::is_on_its_way(context, new_claim))
    {
        return Ok(next.waiting(format!("Karpenter is launching a node for the placeholder {pod}: NodeClaim {}", new_claim.metadata.name)));
    }
    // The scheduler's message is long and the least useful, so it comes last.
    let (scheduler, others): (Vec<_>, Vec<_>) = events.iter().partition(|(reporter, _)| *reporter == SCHEDULER);
    let has_failed = others.iter().any(|(_, event)| [FAILED_SCHEDULING, NO_CAPACITY].contains(&event.reason.as_str()));
    let text = others.iter().chain(&scheduler).map(|(reporter, event)| format!("{reporter}: {}", message_for(context, placeholder, event)));
    let text = text.collect::<Vec<_>>().join("; ");
    // Karpenter drops Events when it has many, so a new NodeClaim also counts as a reaction.
    let is_silent = placeholder
        .metadata
        .creation_timestamp
        .is_some_and(|created| context.now - created >= SILENCE && !claims.iter().any(|new_claim| ready::came_after(new_claim, created)));
    let (reason, message) = if has_failed {
        (Reason::SurgeUnschedulable, format!("The placeholder {pod} is not scheduled yet. {text}"))
    } else if is_silent {
        let silence = format_duration(SILENCE);
        let message = format!(
            "Karpenter has not reacted to the placeholder {pod} for {silence}. {CHECK_KARPENTER}. Its log lists the \
             Pods that it ignores, for example because an admission controller added a node selector. It also reports nothing if a \
             capacity reservation is full. {text}"
        );
        (Reason::SurgeIgnored, message)
    } else {
        return Ok(next.waiting(format!("the placeholder {pod} is not scheduled yet")));
    };
    Ok(next.waiting_on(context.notice_on(claim, reason, message.trim_end().to_owned())))
}

/// Describes a NodeClaim of this attempt that is not initialized within half of `readyTimeout`, by its first condition
/// that isn't true. No Event of the placeholder reports that.
pub(super) fn describe_late_node(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<String> {
    let describe = |new_claim: &NodeClaim| {
        let lacking = ["Launched", "Registered", "Initialized"].into_iter().find(|kind| !new_claim.is(kind))?;
        let condition = new_claim.status.conditions.iter().find(|condition| condition.kind == lacking)?;
        Some(eviction::describe_condition(new_claim, condition))
    };
    match early_launches(context, claim).find(|new_claim| is_unregistered(new_claim)) {
        Some(late) => Some(format!("NodeClaim {} was launched, but its Node has not registered. {CHECK_BOOT}", late.metadata.name)),
        None => early_launches(context, claim).find_map(describe),
    }
}

/// Returns the message for a failed attempt whose last instance has not joined the cluster. It may be young, because
/// Karpenter replaces such a NodeClaim after 15 minutes (`pkg/controllers/nodeclaim/lifecycle/liveness.go`).
pub(super) fn describe_unjoined_node(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<String> {
    let launched = Vec::from_iter(launches::launched_after(context, claim, attempt_start(context.now, &claim.metadata)));
    let unjoined = launched.iter().filter(|new_claim| is_unregistered(new_claim)).map(|new_claim| &new_claim.metadata);
    let last = unjoined.max_by_key(|metadata| metadata.creation_timestamp)?;
    let age = TimeDelta::seconds((context.now - last.creation_timestamp?).num_seconds());
    let (name, since) = (&last.name, format_duration(age));
    if age >= context.derivation.provisioning_estimate() {
        return Some(format!(
            "its last instance never joined the cluster: NodeClaim {name} was launched, but its Node has not registered after {since}. \
             {CHECK_BOOT_UNLESS_LATE}"
        ));
    }
    let booting = format!("its last instance, NodeClaim {name}, was launched only {since} ago");
    let has_another_joined = launched.iter().any(|new_claim| new_claim.node().is_some());
    Some(if has_another_joined { booting } else { format!("{booting}. {CHECK_BOOT_UNLESS_LATE}") })
}

/// Whether an instance was launched, and has no Node. Karpenter reports nothing about it.
fn is_unregistered(new_claim: &NodeClaim) -> bool {
    new_claim.is("Launched") && !new_claim.is("Registered") && new_claim.node().is_none()
}

/// Returns the NodeClaims of this attempt that are older than half of `readyTimeout`.
fn early_launches<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> impl Iterator<Item = &'a NodeClaim> {
    let patience = context.settings().ready_timeout / 2;
    launches::launched_after(context, claim, attempt_start(context.now, &claim.metadata))
        .filter(move |new_claim| new_claim.metadata.creation_timestamp.is_some_and(|created| context.now - created > patience))
}

/// Returns the warning that [`wait`] gives about this placeholder, if any. A rollback deletes its evidence.
pub(super) fn warning(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<Option<String>, Missing> {
    let mut events = wait(context, claim, placeholder, Command::new(Action::AwaitSurge, ""))?.events;
    Ok(events.pop().map(|event| event.message.trim_end_matches('.').to_owned()))
}

/// Returns whether the cloud has no capacity for this placeholder. In a shortage Karpenter's latest Event changes every
/// few minutes: it nominates a NodeClaim, fails to launch it, deletes it, and then has no offering for a while.
pub(super) fn lacks_capacity(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Result<bool, Missing> {
    if launches::launched_after(context, claim, attempt_start(context.now, &claim.metadata)).any(|new_claim| new_claim.is("Launched")) {
        return Ok(false);
    }
    let shows_shortage = |event: &PodEvent| match event.reason.as_str() {
        NO_CAPACITY => true,
        NOMINATED => !context.destination.claims.iter().any(|new_claim| new_claim.is("Launched") && nominates_claim(event, new_claim)),
        FAILED_SCHEDULING => {
            ["offering", "filtered out all"].iter().any(|message| message_for(context, placeholder, event).contains(message))
        }
        _ => false,
    };
    Ok(affinity::is_reserved(placeholder) || context.view.events_about(&placeholder.metadata.name)?.values().any(shows_shortage))
}

/// Returns the reason why Karpenter can't schedule this placeholder, from its latest Event.
pub(super) fn karpenters_error(context: &PoolContext<'_>, placeholder: &Pod) -> Result<Option<String>, Missing> {
    let mut events = context.view.events_about(&placeholder.metadata.name)?.iter();
    let error = events.find(|(reporter, event)| *reporter != SCHEDULER && event.reason == FAILED_SCHEDULING);
    Ok(error.map(|(_, event)| message_for(context, placeholder, event)))
}

/// Returns whether a nomination Event names this NodeClaim or its Node.
pub(super) fn nominates_claim(event: &PodEvent, new_claim: &NodeClaim) -> bool {
    let names_it = |word: &str| match word.split_once('/') {
        Some(("nodeclaim", name)) => name == new_claim.metadata.name,
        Some(("node", name)) => new_claim.node() == Some(name),
        _ => false,
    };
    event.message.split([' ', ',']).any(names_it)
}

/// Returns an Event's message. If Karpenter lists why each NodePool can't run the Pod, only the reasons of those that the
/// placeholder names are kept.
fn message_for(context: &PoolContext<'_>, placeholder: &Pod, event: &PodEvent) -> String {
    let pools = affinity::named_pools(placeholder).unwrap_or(std::slice::from_ref(&context.destination.pool.metadata.name));
    let Some(reasons) = event.message.strip_prefix("Failed to schedule pod, ") else { return event.message.clone() };
    let parts: Vec<&str> = reasons.split("; ").collect();
    // One NodePool may have several mismatches. All but the first begin with their key or label.
    let by_pool = parts.chunk_by(|_, next| next.starts_with("key ") || next.starts_with("label "));
    let own: Vec<String> = by_pool.map(|parts| parts.join("; ")).filter(|reason| !is_of_other_pool(pools, reason)).collect();
    if own.is_empty() { NO_OFFERING.into() } else { own.join("; ") }
}

/// Returns whether a part of Karpenter's scheduling error is about none of these NodePools.
fn is_of_other_pool(pools: &[String], reason: &str) -> bool {
    let named = ["NodePool=", "nodepool \"", "nodepool: \""].iter().find_map(|before| reason.split_once(before));
    let named = named.and_then(|(_, rest)| rest.split([')', '"', ',']).next());
    // The placeholder tolerates the taints of the NodePools that it names.
    named.is_some_and(|name| !pools.iter().any(|pool| pool == name))
        || reason.contains(&format!("key {},", keys::NODEPOOL_LABEL))
        || reason.contains("did not tolerate")
}
