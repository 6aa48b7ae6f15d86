//! Finds the nodes that are at their last moment: the remaining windows are only just enough to replace them and the
//! competing nodes before they expire.

use super::{
    pods::{self, Drainer},
    ready_replicas, urgency,
};
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    candidates::{Excess, beyond_time_left},
    rotation::{
        blocker::Blocker,
        blocker_table::{Shown, Then, Urgency},
        context::PoolContext,
    },
    view::Missing,
};

/// The maximum number of competing nodes whose Pods are read. The others are assumed to be replaceable.
const MAX_NODES_CHECKED: usize = 100;

/// Whether this node can't wait any longer: the remaining windows are only just enough to replace it and the competing
/// nodes before they expire.
pub fn has_come(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    let Some(start) = context.rules().start_before_expiry(claim) else { return Ok(false) };
    Ok(Some(start) <= excess_nodes(context)?.until)
}

/// Whether this node has no time for an attempt that fails: it is in its last one, or at its last moment.
pub fn must_succeed(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    Ok(urgency::is_last_attempt(context, claim) || has_come(context, claim)?)
}

/// Whether the remaining windows are only just enough to replace the due nodes before `maxAge`. Nodes that no window can
/// reach in time don't count, because a held one may stay forever.
pub fn has_come_for_max_age(context: &PoolContext<'_>) -> bool {
    let Some((census, max_age)) = context.census.as_ref().zip(context.settings().max_age) else { return false };
    let Some(open) = context.schedule.open_from(context.now).next() else { return false };
    let created = context.claims.iter().filter(|claim| census.is_waiting(claim)).filter_map(|claim| claim.metadata.creation_timestamp);
    let mut latest_starts = Vec::from_iter(created.map(|created| later(created, max_age - context.derivation.t_rot_est)));
    latest_starts.retain(|latest| open.start <= *latest);
    latest_starts.sort();
    beyond_time_left(&context.rules(), &context.derivation, &latest_starts).nodes > 0
}

/// Returns how many nodes would expire if the NodePool waited any longer, and the start deadline up to which nodes are
/// at their last moment. The result is cached in the context.
pub fn excess_nodes(context: &PoolContext<'_>) -> Result<Excess, Missing> {
    context.out_of_time.get_or_init(|| compute_excess(context)).clone()
}

/// Computes which waiting nodes don't fit in the remaining windows. Nodes that stay held anyway don't compete for time.
fn compute_excess(context: &PoolContext<'_>) -> Result<Excess, Missing> {
    let Some(census) = &context.census else { return Ok(Excess::default()) };
    let rules = context.rules();
    let excess = |queue: &[(Time, &NodeClaim)]| {
        beyond_time_left(&rules, &context.derivation, &Vec::from_iter(queue.iter().map(|(start, _)| *start)))
    };
    let waiting = context.claims.iter().copied().filter(|claim| census.is_waiting(claim) && claim.is("Ready"));
    let mut queue = Vec::from_iter(waiting.filter_map(|claim| Some((rules.start_before_expiry(claim)?, claim))));
    queue.sort_by_key(|(start, _)| *start);
    let until = excess(&queue).until;
    queue.retain(|(start, _)| Some(*start) <= until);
    let stuck = queue.iter().take(MAX_NODES_CHECKED).map(|(_, claim)| context.view.or_default(stays_held(context, claim)));
    let mut stuck = Missing::all(stuck)?.into_iter();
    queue.retain(|_| stuck.next() != Some(true));
    Ok(excess(&queue))
}

/// Whether the node has a hold that prevents its replacement even when it is about to expire.
fn stays_held(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    let of_pods = Missing::both(pods::unschedulable_pod_blocker(context, claim), pods::hold(context, claim, Drainer::Pass));
    let ((irreplaceable, hold), of_replicas) = Missing::both(of_pods, ready_replicas::holds(context, claim))?;
    let stays = |hold: &Blocker| match hold.code.override_effect() {
        None => true,
        Some(Then::NeedsGrace) => claim.spec.grace().is_none() && !pods::is_held_by_moved_pods(context, claim, hold),
        Some(Then::Lifted | Then::GoesLast | Then::AwaitsPods) => hold.code.overridden_by() == [Urgency::Requested],
    };
    let mut lasting = irreplaceable.iter().chain(&hold).chain(&of_replicas).filter(|hold| hold.code.row().shown == Shown::Held);
    Ok(lasting.any(stays))
}
