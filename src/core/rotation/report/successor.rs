//! Describes the move of a NodePool's Pods to its successor.

use crate::{
    api::keys,
    rotation::{blockers::gates, context::PoolContext},
};

/// Says how far the move has come and what is left to do; `None` without a successor.
pub(super) fn describe_progress(context: &PoolContext<'_>) -> Option<String> {
    if !context.destination.is_successor {
        return None;
    }
    let (old, new, left) = (context.name(), context.destination.name(), context.claims.len());
    let is_idle = |name: &str| !context.is_due(name) && !context.is_in_flight(name);
    let not_due = context.claims.iter().filter(|claim| !claim.is_leaving() && is_idle(&claim.metadata.name)).count();
    let is_watching = !context.anchors.is_empty() || !context.stored.moved.watches.is_empty();
    let halt = gates::halted_successor(context).filter(|_| left > 0).map(|gate| format!(" For now, {}.", gate.detail));
    let progress = match (left, not_due) {
        (0, _) if is_watching => {
            format!("NodePool {old} has moved to {new}. Keep it until its workloads have recovered, because it watches them.")
        }
        (0, _) => format!("NodePool {old} has moved to {new}, and can be deleted."),
        (_, 0) => format!("NodePool {old} is moving to {new}. Nodes left: {left}."),
        _ => format!(
            "NodePool {old} is moving to {new}. Nodes left: {left}, of which {not_due} only move when they are due, or after \
             `noderotation rotate --pool {old}`."
        ),
    };
    Some(progress + &halt.unwrap_or_default())
}

/// Returns a sentence with a leading space on how to undo the move.
pub(super) fn describe_way_back(context: &PoolContext<'_>) -> String {
    let (old, new, key) = (context.name(), context.destination.name(), keys::SUCCESSOR);
    format!(
        " To go back, let {old} launch nodes again, remove its annotation {key}, set {key}: {old} on {new}, and rotate the failing nodes."
    )
}
