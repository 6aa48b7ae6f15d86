//! Counts the slots of `maxSurge`. A rotation occupies its slot until its Pods have recovered and its
//! cooldown is over.

use std::collections::{BTreeMap, BTreeSet};

use super::canary;
use crate::{
    api::{
        keys,
        time::{Time, later},
    },
    rotation::{
        context::PoolContext,
        drain,
        state::{PoolState, Recovery},
    },
    stored::anchors::{MOST, cooldowns},
};

/// Returns the number of usable slots: one while the NodePool needs a canary, and otherwise `maxSurge`.
fn usable_slots(context: &PoolContext<'_>, recovery: &Recovery) -> usize {
    if recovery.canary.verdict.needs_canary() { 1 } else { context.max_surge() }
}

/// Returns how many more rotations the NodePool can start. With one open slot, a gate enforces the cooldown instead.
pub(crate) fn free_slots(context: &PoolContext<'_>, state: &PoolState) -> usize {
    let resting = if state.lends_slot_to_repair() || usable_slots(context, &state.recovery) == 1 {
        0
    } else {
        count_finished_but_occupied(context, &state.recovery)
    };
    let orphaned = drain::in_slots(context).filter(|claim| !context.is_anchored(&claim.metadata.name)).count();
    let free = context.max_surge().saturating_sub(context.taken_slots() + orphaned + resting);
    free.min(canary::placeholder_limit(context, state)).min(MOST.saturating_sub(context.anchors.len()))
}

/// Whether cooldowns and recovering workloads block the whole NodePool, because it has only one usable slot or they
/// occupy all.
pub(crate) fn do_finished_rotations_block_pool(context: &PoolContext<'_>, recovery: &Recovery) -> bool {
    let width = usable_slots(context, recovery);
    width == 1 || count_finished_but_occupied(context, recovery) >= width
}

/// Returns the end of the cooldown that blocks the whole NodePool, or `None` if there is none.
pub(crate) fn blocking_cooldown_end(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Time> {
    if usable_slots(context, recovery) == 1 {
        return last_cooldown_end(context);
    }
    next_cooldown_end(context).filter(|_| do_finished_rotations_block_pool(context, recovery))
}

/// Returns when the next cooldown of any slot ends.
pub(crate) fn next_cooldown_end(context: &PoolContext<'_>) -> Option<Time> {
    cooldown_ends(context).into_values().chain(last_cooldown_end(context)).min()
}

/// Returns the end of the cooldown after the NodePool's last rotation, or `None` if it is over.
fn last_cooldown_end(context: &PoolContext<'_>) -> Option<Time> {
    context.pause(keys::LAST_ROTATION_AT, context.settings().cooldown_after)
}

/// Returns the end of each running cooldown, by the NodeClaim that was replaced.
fn cooldown_ends(context: &PoolContext<'_>) -> BTreeMap<String, Time> {
    let successes = cooldowns(&context.pool.metadata).into_iter().filter(|(_, success)| *success <= context.horizon());
    let ends = successes.map(|(claim, success)| (claim, later(success, context.settings().cooldown_after)));
    ends.filter(|(_, end)| context.now < *end).collect()
}

/// Counts the slots whose rotations have ended, but that are still in a cooldown or waiting for workloads to recover.
fn count_finished_but_occupied(context: &PoolContext<'_>, recovery: &Recovery) -> usize {
    let cooling = cooldown_ends(context);
    let ended: BTreeSet<&String> = recovery.settling.keys().chain(cooling.keys()).collect();
    // A success from before `maxSurge` was raised has no entry.
    ended.into_iter().filter(|claim| !context.is_anchored(claim)).count().max(usize::from(last_cooldown_end(context).is_some()))
}
