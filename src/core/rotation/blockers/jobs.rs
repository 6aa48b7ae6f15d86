//! Recognizes a due node that keeps getting new protected Jobs, as CI runners do. Its hold never ends unless it is
//! cordoned. `placeholder/awaiting_jobs.rs` has the steps of that wait.
//!
//! Beside protected services, only the node's last chance cordons it. Busy nodes take turns, beside the rotations of other
//! nodes. A node is reported as held once a Job has run for [`LONGEST_WAIT`], once its Jobs have outlasted a cordon that began
//! in the first half of a window, in the second half of its last window, or if it expires before it could be cordoned.

use chrono::TimeDelta;

use super::pods;
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        time::{Time, later},
    },
    pods::start_time,
    rotation::{context::PoolContext, deadline},
};

/// How long a node stays cordoned for its Jobs, if the window doesn't close first.
pub(crate) const LONGEST_WAIT: TimeDelta = TimeDelta::hours(6);

/// What a cordon can do for a node that only Jobs hold.
pub(crate) struct Outlook {
    /// When the node can next be cordoned.
    pub cordon_at: Time,
    /// Whether that time has come, and one of the Jobs was created after the node became due, or a new one would make it
    /// expire. Otherwise they end without a cordon.
    pub needs_cordon: bool,
    /// Whether an earlier cordon has ended before its Jobs did, or half of the node's last window has passed.
    pub is_overdue: bool,
    /// Whether the cordon is expected to end the hold, so that no user has to act.
    pub is_in_time: bool,
    /// What ends the hold. Pods that terminate slowly hold a node in the same way as Jobs.
    pub end: &'static str,
}

/// Returns the outlook of a node that Jobs hold, or `None` if a cordon probably won't help: one of them is too old, or
/// another Pod would still hold the node. Those Pods must have been read already.
pub(super) fn outlook(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Outlook> {
    let held = pods::blocking_pods(context, claim).ok()?.ok()?.held;
    let (held, others): (Vec<_>, Vec<_>) = held.into_iter().partition(|held| held.would_lose_work(context.now));
    let started = held.iter().filter_map(|held| start_time(held.pod).or(held.pod.metadata.creation_timestamp)).min()?;
    let last_created = held.iter().filter_map(|held| held.pod.metadata.creation_timestamp).max();
    let is_last_chance = deadline::is_last_chance(context, claim);
    if context.now - started > LONGEST_WAIT || !(others.is_empty() || is_last_chance) {
        return None;
    }
    let due_at = match context.candidates().iter().find(|candidate| candidate.claim == claim.metadata.name) {
        Some(candidate) => candidate.triggered_at,
        None => context.rules().upcoming(&[claim]).pop()?.triggered_at,
    };
    // A cordon breaks runners that start further Pods on their own node, so the node first gets a window without one,
    // unless that is its last.
    let first_window_end = match context.schedule.always_open {
        true => later(due_at, TimeDelta::days(1)),
        false => context.schedule.open_from(due_at).next()?.end,
    };
    let from = if is_last_chance { context.now } else { first_window_end.max(context.now) };
    let has_half_left = context.window().is_some_and(|window| context.now - window.start < window.end - context.now);
    let cordon_at = context.open_from(from).next()?.start;
    let is_overdue = (is_last_chance && !has_half_left) || claim.metadata.stamp(keys::BACKED_OFF_AT).time() > Some(first_window_end);
    Some(Outlook {
        cordon_at,
        needs_cordon: cordon_at <= context.now && (is_last_chance || last_created > Some(due_at)),
        is_overdue,
        is_in_time: !is_overdue && claim.deadline().is_none_or(|deadline| cordon_at < deadline),
        end: if held.iter().all(|held| held.pod.metadata.is_deleting()) {
            "its terminating Pods are gone"
        } else {
            "its Jobs have finished"
        },
    })
}
