//! Recognizes a due node that keeps getting new protected Jobs, as CI runners do. Its hold never ends unless it is
//! cordoned. `placeholder/awaiting_jobs.rs` has the steps of that wait.

use chrono::TimeDelta;

use super::pods::{self, Drainer};
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    rotation::context::PoolContext,
};

/// How long a node stays cordoned for its Jobs, if the window doesn't close first.
pub const LONGEST_WAIT: TimeDelta = TimeDelta::hours(6);

/// The Jobs of a node that keeps getting new ones.
pub struct Stream {
    /// When the node can next be cordoned.
    pub cordon_at: Time,
    /// Whether one of the Pods has been running for so long that a cordon probably won't help.
    pub has_long_job: bool,
}

/// Returns the stream of Jobs on a due node, if one of the Pods that block its drain was created after it became due.
/// Those Pods must have been read already.
pub fn stream(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Stream> {
    let due_at = due_since(context, claim)?;
    let held = pods::blocking_pods(context, claim, Drainer::Pass).ok()?.ok()?.held;
    let created = || held.iter().filter_map(|held| held.pod.metadata.creation_timestamp);
    if created().max()? <= due_at {
        return None;
    }
    // A cordon breaks runners that start further Pods on their own node, so the node first gets a window without one.
    let first_window_end = match context.schedule.always_open {
        true => later(due_at, TimeDelta::days(1)),
        false => context.schedule.open_from(due_at).next()?.end,
    };
    Some(Stream {
        cordon_at: context.open_from(first_window_end.max(context.now)).next()?.start,
        has_long_job: context.now - created().min()? > LONGEST_WAIT,
    })
}

/// Returns when the node became due, or `None` if it isn't due.
fn due_since(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Time> {
    let name = &claim.metadata.name;
    if !context.is_due(name) {
        return None;
    }
    match context.candidates().iter().find(|candidate| candidate.claim == *name) {
        Some(candidate) => Some(candidate.triggered_at),
        None => Some(context.rules().upcoming(&[claim]).pop()?.triggered_at),
    }
}
