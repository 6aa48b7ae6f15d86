//! Finds the nodes that are at their last moment: the remaining windows are only just enough to replace them and the
//! competing nodes before they expire.

use super::checks;
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    candidates::{Excess, beyond_time_left},
    rotation::{context::PoolContext, deadline},
    view::Missing,
};

/// The maximum number of competing nodes whose Pods are read. The others are assumed to be replaceable.
const MAX_NODES_CHECKED: usize = 100;

/// Waiting nodes, each with the latest time at which its rotation can start.
type Queue<'a> = Vec<(Time, &'a NodeClaim)>;

/// Whether this node can't wait any longer: the remaining windows are only just enough to replace it and the competing
/// nodes before they expire.
pub(crate) fn has_come(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    let Some(start) = context.rules().start_before_expiry(claim) else { return Ok(false) };
    Ok(Some(start) <= excess_nodes(context)?.until)
}

/// Whether this node has no time for an attempt that fails: it is in its last one, or at its last moment.
pub(crate) fn must_succeed(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    Ok(deadline::is_last_attempt(context, claim) || has_come(context, claim)?)
}

/// Whether the remaining windows are only just enough to replace more than `few` due nodes before `maxAge`, and fewer than
/// those are too late anyway. Held nodes count as neither, because speed doesn't help them, and they may stay forever.
pub(crate) fn has_come_for_max_age(context: &PoolContext<'_>, few: usize) -> Result<bool, Missing> {
    let Some((census, max_age)) = context.census.as_ref().zip(context.settings().max_age) else { return Ok(false) };
    let Some(open) = context.schedule.open_from(context.now).next() else { return Ok(false) };
    let latest_start = |claim: &NodeClaim| Some(later(claim.metadata.creation_timestamp?, max_age - context.derivation.t_rot_est));
    let waiting = context.claims.iter().copied().filter(|claim| census.is_waiting(claim));
    let queue = waiting.filter_map(|claim| Some((latest_start(claim)?, claim)));
    let (mut too_late, mut short): (Queue<'_>, Queue<'_>) = queue.partition(|(latest, _)| *latest < open.start);
    keep_competing(context, &mut short);
    if short.len() <= few {
        return Ok(false);
    }
    let is_held = |claim: &NodeClaim| Ok(!checks::last_resorts(context, claim)?.is_empty());
    remove_held(context, &mut short, is_held)?;
    keep_competing(context, &mut short);
    if short.len() > few && short.len() <= too_late.len() {
        remove_held(context, &mut too_late, is_held)?;
    }
    Ok(short.len() > few.max(too_late.len()))
}

/// Returns how many nodes would expire if the NodePool waited any longer, and the start deadline up to which nodes are
/// at their last moment. The result is cached in the context.
pub(crate) fn excess_nodes(context: &PoolContext<'_>) -> Result<Excess, Missing> {
    context.out_of_time.get_or_init(|| compute_excess(context)).clone()
}

/// Computes which waiting nodes don't fit in the remaining windows. Nodes that stay held anyway don't compete for time.
fn compute_excess(context: &PoolContext<'_>) -> Result<Excess, Missing> {
    let Some(census) = &context.census else { return Ok(Excess::default()) };
    let rules = context.rules();
    let waiting = context.claims.iter().copied().filter(|claim| census.is_waiting(claim) && claim.is("Ready"));
    let mut queue = Vec::from_iter(waiting.filter_map(|claim| Some((rules.start_before_expiry(claim)?, claim))));
    keep_competing(context, &mut queue);
    remove_held(context, &mut queue, |claim| Ok(checks::last_resorts(context, claim)?.iter().any(|resort| resort.lets_expire())))?;
    Ok(keep_competing(context, &mut queue))
}

/// Sorts the queue, and keeps only the nodes that compete for too little window time. Returns their excess.
fn keep_competing(context: &PoolContext<'_>, queue: &mut Queue<'_>) -> Excess {
    queue.sort_by_key(|(start, _)| *start);
    let starts = Vec::from_iter(queue.iter().map(|(start, _)| *start));
    let excess = beyond_time_left(&context.rules(), &context.derivation, &starts);
    queue.retain(|(start, _)| Some(*start) <= excess.until);
    excess
}

/// Removes the held nodes from the beginning of the queue.
fn remove_held(
    context: &PoolContext<'_>,
    queue: &mut Queue<'_>,
    is_held: impl Fn(&NodeClaim) -> Result<bool, Missing>,
) -> Result<(), Missing> {
    let held = queue.iter().take(MAX_NODES_CHECKED).map(|(_, claim)| context.view.or_default_if_failed(is_held(claim)));
    let mut held = Missing::all(held)?.into_iter();
    queue.retain(|_| held.next() != Some(true));
    Ok(())
}
