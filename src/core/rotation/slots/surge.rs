//! The slots of `maxSurge`. A rotation by placeholder keeps its slot until its Pods are back, and its cooldown is over.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    api::{
        anchors::cooldowns,
        keys,
        time::{Time, later},
    },
    rotation::{context::PoolContext, drain, state::Recovery},
};

/// A window begins with one node, and so does the time after a failure. If new nodes are bad, their blocker says which
/// nodes go.
fn width(context: &PoolContext<'_>, recovery: &Recovery) -> usize {
    if recovery.new_nodes.are_tried() { context.max_surge() } else { 1 }
}

/// Returns how many more rotations the NodePool can start. With one slot, a gate enforces the cooldown instead.
pub fn free(context: &PoolContext<'_>, recovery: &Recovery) -> usize {
    let width = width(context, recovery);
    let resting = if width == 1 { 0 } else { resting(context, recovery) };
    let orphaned = drain::in_slots(context).filter(|claim| !context.is_anchored(&claim.metadata.name)).count();
    let free = context.max_surge().saturating_sub(context.anchors.len() + orphaned + resting);
    // A stuck drain never takes the canary's turn.
    free.min(width.saturating_sub(advancing(context)))
}

/// Returns the number of rotations by placeholder, without stuck drains.
pub fn advancing(context: &PoolContext<'_>) -> usize {
    context.anchors.len() - context.anchored().filter(|claim| drain::is_stuck(context, claim)).count()
}

/// Whether cooldowns, and Pods that aren't back, close the whole pool.
pub fn do_rests_close_pool(context: &PoolContext<'_>, recovery: &Recovery) -> bool {
    let width = width(context, recovery);
    width == 1 || resting(context, recovery) >= width
}

/// The end of the cooldown that closes the whole pool.
pub fn cooldown(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Time> {
    if width(context, recovery) == 1 {
        return last_cooldown(context);
    }
    first_cooled(context).filter(|_| do_rests_close_pool(context, recovery))
}

/// When the next cooldown of a slot ends.
pub fn first_cooled(context: &PoolContext<'_>) -> Option<Time> {
    cooling(context).into_values().chain(last_cooldown(context)).min()
}

fn last_cooldown(context: &PoolContext<'_>) -> Option<Time> {
    context.pause(keys::LAST_ROTATION_AT, context.settings().cooldown_after)
}

/// The end of each cooldown, by the NodeClaim that was replaced.
fn cooling(context: &PoolContext<'_>) -> BTreeMap<String, Time> {
    let successes = cooldowns(&context.pool.metadata).into_iter().filter(|(_, success)| *success <= context.horizon());
    let ends = successes.map(|(claim, success)| (claim, later(success, context.settings().cooldown_after)));
    ends.filter(|(_, end)| context.now < *end).collect()
}

/// The slots whose rotations have ended, and that aren't free yet.
fn resting(context: &PoolContext<'_>, recovery: &Recovery) -> usize {
    let cooling = cooling(context);
    let settling = recovery.moved.drains.iter().filter(|(_, drained)| drained.ended.is_some() && drained.overdue.is_none());
    let ended: BTreeSet<&String> = settling.map(|(claim, _)| claim).chain(cooling.keys()).collect();
    // A success from before `maxSurge` was raised has no entry.
    ended.into_iter().filter(|claim| !context.is_anchored(claim)).count().max(usize::from(last_cooldown(context).is_some()))
}
