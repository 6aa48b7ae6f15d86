//! Decides whether a broken workload or a halt still needs a user's action. Only reports ask: holds and halts last until
//! the workloads have recovered.

use std::collections::BTreeSet;

use super::verdict;
use crate::{
    api::time::Time,
    rotation::{
        context::PoolContext,
        state::{Absence, Recovery},
    },
    stored::{
        canary::{Cause, Halt},
        watch::Watch,
    },
};

/// Returns the remaining Nodes on which a workload fails or has failed. It is `None` if no pass has seen one.
pub(crate) fn failed_nodes(context: &PoolContext<'_>, absence: &Absence) -> Option<BTreeSet<String>> {
    let mut nodes = match recorded_nodes(context, absence) {
        Some(recorded) => recorded,
        None if absence.failing_nodes.is_empty() => return None,
        None => BTreeSet::new(),
    };
    nodes.extend(absence.failing_nodes.iter().cloned());
    // Only its Pods show that a Node without a NodeClaim is still there.
    let is_left = |node: &String| {
        let has_claim = context.view.claims.values().any(|claim| claim.node() == Some(node) && !claim.metadata.is_deleting());
        has_claim || absence.ready_nodes.contains(node) || absence.unready_nodes.contains(node)
    };
    Some(nodes.into_iter().filter(is_left).collect())
}

/// Returns the Nodes that the history of the NodePool whose drain has broken the workload lists for it.
fn recorded_nodes(context: &PoolContext<'_>, absence: &Absence) -> Option<BTreeSet<String>> {
    let is_its_watch = |watch: &Watch| watch.is_broken() && watch.claim == absence.claim;
    let (pool, _) = context.records.pools.iter().find(|(_, stored)| stored.moved.watches.iter().any(is_its_watch))?;
    context.records.unsolved_of(context.view.pools.get(pool)?).failed_on.get(&absence.workload.to_string()).cloned()
}

/// Whether a broken workload has its Pods again, and no Node on which it has failed is left.
pub(crate) fn is_done(context: &PoolContext<'_>, absence: &Absence) -> bool {
    absence.recovers_at.is_some() && failed_nodes(context, absence).is_some_and(|nodes| nodes.is_empty())
}

/// Returns when all broken workloads have recovered and any halt has ended, if that takes no further action.
pub(crate) fn end(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Time> {
    if let Some(halt) = recovery.canary.verdict.halt() {
        let is_moved_back = |watch: &Watch| watch.counted().any(|workload| verdict::is_moved_back(context, watch, workload));
        let ends_by_recovery = matches!(halt, Halt { cause: Cause::Workloads, is_moved_back: false, is_unwatched: false, .. });
        if !ends_by_recovery || recovery.moved.watches.iter().any(is_moved_back) {
            return None;
        }
    }
    if !recovery.overdue().all(|absence| is_done(context, absence)) {
        return None;
    }
    recovery.overdue().filter_map(|absence| absence.recovers_at).max()
}
