//! Monitors a drain, and reports the Pods that block it. It never forces a drain.

use chrono::TimeDelta;

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        meta::Stamp,
        pod::Pod,
        state::State,
        time::{Time, format_duration, later, to_annotation},
    },
    effect::Effect,
    pods::{
        budgets::exhausted_at,
        eviction::{self, Cause, Remaining},
        limits, pod_name,
    },
    rotation::{
        blockers::remedy,
        context::PoolContext,
        deadline,
        notice::Notice,
        step::{Action, Awaited, Command, Drain, Planned, Wait},
    },
    schedule::derive::Derivation,
    view::Missing,
};

/// Returns the command that waits for a drain, with Events about the blocking Pods once it exceeds its estimate or its
/// time limit.
pub(super) fn watch(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Command, Missing> {
    let name = &claim.metadata.name;
    let mut next = Command::new(Action::AwaitDrain, "");
    let Some(since) = claim.metadata.deletion_timestamp.filter(|_| context.policy.is_some()) else {
        return Ok(next.waiting(format!("NodeClaim {name} is draining")));
    };
    let derivation = context.rules().derivation(claim);
    let elapsed = context.now - since;
    let (estimate, bound) = (derivation.drain_estimate, derivation.drain_bound);
    if elapsed <= estimate {
        next.wait = wait(context, &derivation, claim, since);
        return Ok(next.waiting(format!("NodeClaim {name} has been draining since {}", to_annotation(since))));
    }
    let found = pods_left_on(context, claim)?;
    let blockers = &found.summary;
    let describe = |blockers: &str| {
        let (elapsed, estimate) = (format_duration(elapsed), format_duration(estimate));
        format!("NodeClaim {name} has been draining for {elapsed} (expected {estimate}): {blockers}. {}", describe_outlook(context, claim))
    };
    // The blockers are part of the subject, so that a change is reported in a new Event.
    next.events.push(Notice { is_awaited: true, ..context.notice(Reason::DrainBlocked, describe(blockers)).on_part_of(name, blockers) });
    next.drain = Drain::Blocked;
    if elapsed > bound {
        let stuck = format!(
            "NodeClaim {name} has been draining for {}, longer than its limit of {}: {blockers}. {}. noderotation does not force \
             drains. {}",
            format_duration(elapsed),
            format_duration(bound),
            effect_on_other_nodes(context, name),
            describe_outlook(context, claim)
        );
        next.events.push(context.notice(Reason::DrainStuck, stuck).on_part_of(name, blockers));
        next.drain = Drain::Stuck;
    } else {
        next.wait = Wait::until(first_second_after(since, bound));
    }
    Ok(next.waiting(describe(&found.all())))
}

/// Returns the sentences that say when Karpenter forces a blocked drain, and how to unblock it.
pub(crate) fn describe_outlook(context: &PoolContext<'_>, claim: &NodeClaim) -> String {
    let forced = match claim.forced_at() {
        Some(end) if context.now < end => format!("Karpenter will force the drain at {}.", to_annotation(end)),
        Some(_) => "Its terminationGracePeriod has passed: check Karpenter's logs.".into(),
        None => "Karpenter will never force the drain, because terminationGracePeriod is not set.".into(),
    };
    match remedy::for_drain(context, claim).or_else(|| remedy_without_hold(context, claim)) {
        Some(remedy) => format!("{forced} {remedy}."),
        None => forced,
    }
}

/// Returns the advice for a drain whose Pods could all be evicted, but aren't. If Karpenter is down, and returns after the
/// grace period, it deletes them despite their PDBs.
fn remedy_without_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<String> {
    let pods = remaining(context, claim).ok()?.pods;
    if pods.is_empty() || pods.iter().any(|pod| !pod.held_by.is_empty()) {
        return None;
    }
    let when = if claim.forced_at().is_some_and(|end| context.now < end) { " before that time" } else { "" };
    Some(format!(
        "Nothing holds these Pods, so check that Karpenter is running. If it isn't, run `kubectl drain {} --ignore-daemonsets \
         --delete-emptydir-data`{when}",
        claim.node()?
    ))
}

/// Returns a sentence for an Event that says whether other nodes wait for the stuck drain of this NodeClaim.
fn effect_on_other_nodes(context: &PoolContext<'_>, stuck: &str) -> &'static str {
    match context.config.max_in_flight {
        _ if context.is_anchored(stuck) => "It keeps its rotation slot, unless other nodes would expire or it is held at its last chance",
        Some(_) => "Other nodes in the NodePool no longer wait for it, but it still counts toward --max-in-flight",
        None => "Other nodes no longer wait for it",
    }
}

/// Returns when to look again at a drain that started at `since`: when it ends, or exceeds its estimated duration.
pub(super) fn wait(context: &PoolContext<'_>, derivation: &Derivation, claim: &NodeClaim, since: Time) -> Wait {
    let on = Awaited::Drain {
        claim: claim.metadata.name.clone(),
        hangs_at: first_second_after(since, hanging_threshold(context).min(derivation.drain_bound)),
    };
    Wait { on, ..Wait::until(first_second_after(since, derivation.drain_estimate)) }
}

/// Returns whether a drain that started at `deleted` has taken about twice as long as expected.
pub(super) fn is_hanging(context: &PoolContext<'_>, deleted: Option<Time>) -> bool {
    deleted.is_some_and(|deleted| context.now - deleted > hanging_threshold(context))
}

/// Whether the drain hangs, or is that of a rotation which passes report as blocked.
pub(super) fn is_late(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let deleted = claim.metadata.deletion_timestamp;
    let is_blocked = |since| context.now - since > context.rules().derivation(claim).drain_estimate;
    is_hanging(context, deleted) || (context.is_anchored(&claim.metadata.name) && deleted.is_some_and(is_blocked))
}

/// Returns how long a drain may take before it counts as hanging.
pub(super) fn hanging_threshold(context: &PoolContext<'_>) -> TimeDelta {
    let derivation = &context.derivation;
    (derivation.drain_estimate * 2 + context.config.cadence * 4).min(derivation.drain_bound)
}

/// Returns whether the NodeClaim has been draining for longer than its time limit.
pub(super) fn is_stuck(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_some_and(|deleted| context.now - deleted > context.rules().derivation(claim).drain_bound)
}

/// Returns whether a drain is hanging or stuck. A node with a short grace period of its own is stuck before it hangs.
pub(super) fn is_overlong(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    is_hanging(context, claim.metadata.deletion_timestamp) || is_stuck(context, claim)
}

/// Returns whether an overlong drain should release its slot now: other nodes would otherwise expire, or
/// its node is held and at its last chance. Such a node is replaced first, and its drain would take the whole window.
pub(super) fn should_release_slot(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    if !is_overlong(context, claim) {
        return Ok(false);
    }
    if context.backlog.nodes > 0 && context.schedule.open_part(context.now).is_some() {
        return Ok(true);
    }
    let is_in_the_way = context.open_part().is_some() && !context.candidates().is_empty();
    Ok(is_in_the_way && deadline::is_last_chance(context, claim) && context.view.or_default_if_failed(is_held(context, claim))?)
}

/// Whether a Pod blocks the drain. A PDB that was only used up afterwards doesn't count: it waits for moved Pods, and
/// further drains behind it would be forced.
pub(super) fn is_held(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    context.view.budgets_of(eviction::first_tier(context.view.pods_of_claim(claim)?, context.now))?;
    let awaits_moved_pods = |pod: &Pod, cause: Cause| {
        let used_up = remedy::pdb_of(context, pod).and_then(exhausted_at);
        matches!(cause, Cause::BudgetUsedUp | Cause::BudgetAllowsNothing) && used_up >= claim.metadata.deletion_timestamp
    };
    Ok(remedy::blocking_drain(context, claim).iter().any(|held| held.holds.iter().any(|hold| !awaits_moved_pods(held.pod, hold.cause))))
}

/// Returns the NodeClaims that are draining after a rotation and still occupy a slot, even if the
/// NodePool no longer lists their rotation.
pub(super) fn in_slots<'a>(context: &PoolContext<'a>) -> impl Iterator<Item = &'a NodeClaim> {
    let is_draining = |claim: &&NodeClaim| claim.metadata.is_deleting() && State::of(&claim.metadata) == State::Draining;
    context.claims.iter().copied().filter(is_draining).filter(|claim| !has_released_slot(context, &claim.metadata.name))
}

/// Returns whether a drain has released its slot. The record of slow drains tracks it from then on.
pub(super) fn has_released_slot(context: &PoolContext<'_>, claim: &str) -> bool {
    context.policy.is_some() && context.slow_drains.claims.contains_key(claim)
}

/// Returns the writes that remove `do-not-disrupt` from the node's Pods that have opted in to that. They must be sent
/// after the NodeClaim's deletion, which is irreversible, so that no Pod on a remaining node loses its protection.
pub(super) fn unprotect(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Vec<Planned>, Missing> {
    let has_just_begun = claim.metadata.deletion_timestamp.is_none_or(|deleted| context.now - deleted <= context.config.longest_pause());
    let is_time = has_just_begun || context.open_part().is_some();
    if !context.config.drains || !is_time || context.freeze() != Stamp::Absent {
        return Ok(Vec::new());
    }
    let pods = context.view.or_default_if_failed(context.view.pods_of_claim(claim))?.iter();
    let is_kept =
        |pod: &&Pod| eviction::is_protected(pod, context.now) && eviction::is_waited_for(pod, context.now) && !pod.metadata.is_deleting();
    let write = |pod: &Pod| {
        let (pod_name, node) = (pod_name(pod), claim.node().unwrap_or_default());
        let message = format!(
            "Removed {} from Pod {pod_name}, which has opted in to this, so that Node {node} can be drained.",
            keys::DO_NOT_DISRUPT
        );
        context
            .dispensable(Effect::unprotect(pod))
            .gone_is_fine()
            .on_landed(context.notice(Reason::ProtectionRemoved, message).on(pod_name))
    };
    Ok(pods.filter(|pod| eviction::has_opted_in(pod)).filter(is_kept).map(write).collect())
}

/// Returns `since + span` plus one second, the first time at which `span` counts as exceeded.
fn first_second_after(since: Time, span: TimeDelta) -> Time {
    later(since, span + TimeDelta::seconds(1))
}

/// Returns the Pods that remain on a draining node, or a summary of why they can't be read.
pub(super) fn pods_left_on(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Remaining, Missing> {
    remaining(context, claim).or_else(|missing| context.view.failure(missing).map(unknown_pods))
}

/// Returns the Pods that remain on a draining node, with what blocks their eviction.
fn remaining(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Remaining, Missing> {
    let pods = context.view.pods_of_claim(claim)?;
    context.view.budgets_of(eviction::first_tier(pods, context.now))?;
    let budgets = &context.view.facts.budgets;
    let excess = limits::exceeded_by_pdbs(pods, budgets);
    Ok(excess.map_or_else(|| eviction::remaining(pods, budgets, claim, context.now), unknown_pods))
}

/// Returns an empty list of remaining Pods whose summary says why the node can't be evaluated.
fn unknown_pods(why: String) -> Remaining {
    Remaining { pods: Vec::new(), summary: format!("the Pods on the node can't be evaluated: {why}") }
}
