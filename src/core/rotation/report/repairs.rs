//! Finds due nodes that passes can't replace until a user acts, although they have no hold. `status` lists them, and
//! `plan` and `nodes` promise no replacement. No rule depends on this.

use std::collections::BTreeMap;

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        safe_text::{NAMED, list_first},
        state::{State, retry_count},
    },
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        blockers::{checks::BATCH_SIZE, held_event, rejected, replacement},
        context::PoolContext,
        deadline,
        notice::Notice,
        rollouts,
    },
    stored::{
        failed_attempt::{FailedAttempt, FailureKind, REPEATED},
        last_failure::LastFailure,
    },
    view::Missing,
};

const ALLOW_WRITE: &str = "Change the admission policy, webhook, quota or RBAC role to allow that write (docs/runbook.md#refused-writes)";
const ALLOW_MORE_TYPES: &str = "Allow more or larger instance types in the NodePool, so that one node can hold all its Pods";
const FIX_CAUSE: &str = "Fix that cause (docs/runbook.md#noderotationrotationfailed). noderotation keeps retrying";

/// Why a node can't be replaced, and what a user must do about it.
pub(super) struct Repair {
    pub why: String,
    remedy: String,
    /// The blocker from which `why` comes, if any.
    blocker: Option<BlockerKind>,
}

/// Returns why this due node needs a user's action, from what earlier passes have stored: a rejected dry run, or
/// repeated failures.
pub(super) fn from_stored_state(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Repair> {
    if claim.is_leaving() || !context.is_due(&claim.metadata.name) {
        return None;
    }
    let refusal = rejected::stored_refusal(context, claim);
    let refusal = refusal.map(|refusal| Repair { why: refusal.detail, remedy: ALLOW_WRITE.into(), blocker: Some(refusal.kind) });
    refusal.or_else(|| repeated_failures(context, claim))
}

/// Returns each node for which [`from_stored_state`] has a cause.
pub(super) fn all_stored<'a>(context: &PoolContext<'a>) -> impl Iterator<Item = (&'a NodeClaim, Repair)> {
    context.claims.iter().filter_map(|claim| Some((*claim, from_stored_state(context, claim)?)))
}

/// Returns the cause and the remedy if this node's attempts keep failing.
fn repeated_failures(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Repair> {
    let failures = Some(retry_count(&claim.metadata)).filter(|failures| *failures >= REPEATED)?;
    let of_pool = || LastFailure::of(&context.pool.metadata).filter(|failure| failure.claim == claim.metadata.name);
    let (cause, remedy) = match FailedAttempt::last(&claim.metadata) {
        // That is reported as a hold, except in the last window, which keeps retrying.
        Some(FailedAttempt { kind: FailureKind::Rollout, .. }) if !deadline::is_last_chance(context, claim) => return None,
        Some(FailedAttempt { kind: FailureKind::NoNode, why, .. }) => (Some(why), ALLOW_MORE_TYPES),
        Some(FailedAttempt { kind: FailureKind::Other | FailureKind::Rollout, why, .. }) => (Some(why), FIX_CAUSE),
        None => (of_pool().map(|failure| failure.why), FIX_CAUSE),
    };
    let cause = cause.unwrap_or_else(|| format!("see `kubectl describe nodeclaim {}`", claim.metadata.name));
    Some(Repair { why: format!("{failures} attempts in a row have failed: {cause}"), remedy: remedy.into(), blocker: None })
}

/// Returns why no placeholder can be created for a due node. Passes only find this while a window is open. In a full NodePool
/// with a sibling, any node can lack headroom, because its Pods may not be able to use the sibling's room.
pub(super) fn placeholder_obstacle(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    // Headroom that other rotations use becomes free again by itself.
    let is_pool_busy = context.taken_slots() > 0 || context.claims.iter().any(|claim| claim.is_leaving());
    let (destination, is_due) = (&context.destination, context.is_due(&claim.metadata.name));
    let needs_sibling = || destination.siblings().next().is_some() && destination.full_in(destination.pool).is_some();
    if is_pool_busy || !(is_due || needs_sibling()) {
        return Ok(None);
    }
    // Pods that are over a limit are reported as holds.
    let is_over_limit = context.view.or_default_if_failed(context.view.pods_of_claim(claim))?.excess().is_some();
    let blocker = context.view.or_default_if_failed(replacement::plan_surge(context, claim).map(Result::err))?;
    // Karpenter removes a NodeClaim without a Node by itself.
    let has_node = claim.node().is_some_and(|node| matches!(context.view.node(node), Ok(Some(_))));
    Ok(blocker.filter(|blocker| has_node && !is_over_limit && (is_due || blocker.kind == BlockerKind::Headroom)))
}

/// Returns the Events about all nodes of the NodePool that need a user's action. Nodes with the same remedy share one
/// Event.
pub(super) fn events(context: &PoolContext<'_>) -> Result<Vec<Notice>, Missing> {
    let next = context.candidates().iter().take(BATCH_SIZE).filter_map(|candidate| context.claim(&candidate.claim));
    let obstacles = Missing::all(next.map(|claim| Ok(placeholder_obstacle(context, claim)?.map(|blocker| (claim, blocker)))))?;
    let obstacles = obstacles.into_iter().flatten().map(|(claim, blocker)| (claim, repair_of(context, claim, blocker)));
    let mut by_remedy: BTreeMap<String, Vec<(&str, Repair)>> = BTreeMap::new();
    for (claim, repair) in obstacles.chain(all_stored(context)) {
        by_remedy.entry(repair.remedy.clone()).or_default().push((&claim.metadata.name, repair));
    }
    let events = by_remedy.values().filter_map(|nodes| event(context, nodes));
    Ok(events.chain(failed_rollouts_in_backoff(context)?).collect())
}

/// Converts a blocker that prevents a placeholder into a cause with a remedy for the user.
fn repair_of(context: &PoolContext<'_>, claim: &NodeClaim, blocker: Blocker) -> Repair {
    let remedy = match blocker.kind {
        BlockerKind::Headroom => replacement::headroom_remedy(context, claim),
        BlockerKind::InvalidObject => "Fix that object".into(),
        // Its detail ends with the remedy.
        _ => String::new(),
    };
    Repair { why: blocker.detail, remedy, blocker: Some(blocker.kind) }
}

/// Builds one `NodeNeedsRepair` Event for nodes with the same remedy, with the cause of the first node.
fn event(context: &PoolContext<'_>, nodes: &[(&str, Repair)]) -> Option<Notice> {
    let ((name, Repair { why, remedy, blocker }), others) = nodes.split_first()?;
    let mut sentences = vec![format!("NodeClaim {name} can't be replaced: {}.", why.trim_end_matches('.'))];
    if !remedy.is_empty() {
        sentences.push(format!("{remedy}."));
    }
    if !others.is_empty() {
        let names = list_first(others.iter().map(|(name, _)| format!("NodeClaim {name}")), NAMED);
        sentences.push(format!("The same applies to {names}."));
    }
    Some(Notice { explains: blocker.map(Into::into), ..context.notice(Reason::NodeNeedsRepair, sentences.join(" ")).on(*name) })
}

/// Returns the `NodeHeld` Events for nodes that are in backoff after a failed rollout. The preview misses these,
/// because it only checks candidates.
fn failed_rollouts_in_backoff(context: &PoolContext<'_>) -> Result<Vec<Notice>, Missing> {
    let has_failed_rollout = |claim: &&&NodeClaim| State::of(&claim.metadata) == State::Failed && !rollouts::failed(claim).is_empty();
    let is_in_backoff =
        |claim: &&&NodeClaim| context.is_due(&claim.metadata.name) && !claim.is_leaving() && context.rules().backoff_until(claim).is_some();
    let claims = context.claims.iter().filter(has_failed_rollout).filter(is_in_backoff).take(BATCH_SIZE);
    let holds = Missing::all(claims.map(|claim| held_event::of_node(context, claim)))?;
    Ok(holds.iter().flatten().filter_map(Blocker::event).collect())
}
