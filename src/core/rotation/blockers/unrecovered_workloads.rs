//! Turns moved workloads that have not recovered into holds and gates. `recovery` tracks those workloads.

use std::collections::BTreeMap;

use super::{availability, blocker::Blocker, table::BlockerCode};
use crate::{
    api::{karpenter::NodeClaim, time::to_annotation},
    rotation::{
        context::PoolContext,
        recovery::unrecovered,
        state::{Absence, Recovery, Stage},
    },
    view::Missing,
};

/// Returns the holds of a node with a Ready Pod of a workload that has not recovered, or isn't available yet.
pub fn holds(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Vec<Blocker>, Missing> {
    let Some(node) = claim.node().filter(|_| !context.settings().settle_timeout.is_zero()) else { return Ok(Vec::new()) };
    let pods = context.view.or_default(context.view.pods_on(node))?;
    let unavailable = Missing::all(pods.ready_workloads().iter().map(|workload| availability::hold(context, workload, node)));
    let (absence, unavailable) = Missing::both(unrecovered::worst_among(context, pods), unavailable)?;
    Ok(absence.as_ref().map(hold_for_absence).into_iter().chain(unavailable.into_iter().flatten().take(1)).collect())
}

/// Returns, for each of these nodes in order, the first hold for a workload that has not recovered or isn't available
/// yet. It doesn't list the Pods of each node.
pub fn holds_of_all(context: &PoolContext<'_>, recovery: &Recovery, claims: &[&NodeClaim]) -> Result<Vec<Option<Blocker>>, Missing> {
    if context.settings().settle_timeout.is_zero() {
        return Ok(vec![None; claims.len()]);
    }
    let (elsewhere, unavailable) = Missing::both(unrecovered::in_all_pools(context), availability::holds_by_node(context))?;
    let unavailable = BTreeMap::from_iter(unavailable);
    let absent: Vec<&Absence> = recovery.absent.iter().chain(&elsewhere).filter(|absence| absence.stage != Stage::Starting).collect();
    let hold = |claim: &&NodeClaim| {
        let served = absent.iter().copied().filter(|absence| absence.ready_nodes.contains(claim.node().unwrap_or_default()));
        served.max_by_key(|absence| absence.stage).map(hold_for_absence).or_else(|| unavailable.get(claim.node()?).cloned())
    };
    Ok(claims.iter().map(hold).collect())
}

/// Converts a workload that has not recovered into a hold for the nodes that run its Ready Pods.
fn hold_for_absence(absence: &Absence) -> Blocker {
    let code = if absence.is_overdue() { BlockerCode::WorkloadNotBack } else { BlockerCode::WorkloadLate };
    Blocker::new(code, &absence.message)
}

/// Returns the gate that delays the next rotation until the last drain's workloads recover, for at most
/// `settleTimeout`.
pub fn settling_gate(recovery: &Recovery) -> Option<Blocker> {
    let until = recovery.settles_at?;
    let absent = recovery.absent.iter().find(|absence| !absence.is_overdue())?;
    let detail = format!("{}; the next rotation waits until {} at the latest (settleTimeout)", absent.message, to_annotation(until));
    Some(Blocker { until: Some(until), ..Blocker::new(BlockerCode::Settling, detail) })
}
