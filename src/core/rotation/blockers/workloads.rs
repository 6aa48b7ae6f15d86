//! Blockers by moved workloads that aren't back. `recovery` follows them.

use super::{blocker::Blocker, table::BlockerCode};
use crate::{
    api::{karpenter::NodeClaim, time::to_annotation},
    rotation::{
        context::PoolContext,
        recovery::protection,
        state::{Absence, Recovery, Stage},
    },
    view::Missing,
};

/// The hold of a node with a Ready Pod of such a workload.
pub fn hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let Some(node) = claim.node().filter(|_| !context.settings().settle_timeout.is_zero()) else { return Ok(None) };
    let pods = context.view.or_default(context.view.pods_on(node))?;
    Ok(protection::among(context, pods)?.as_ref().map(of_absence))
}

/// The same for each of many nodes, without a list of Pods for each.
pub fn holds_of_all(context: &PoolContext<'_>, recovery: &Recovery, claims: &[&NodeClaim]) -> Result<Vec<Option<Blocker>>, Missing> {
    if context.settings().settle_timeout.is_zero() {
        return Ok(vec![None; claims.len()]);
    }
    let elsewhere = protection::everywhere(context)?;
    let absent: Vec<&Absence> = recovery.absent.iter().chain(&elsewhere).filter(|absence| absence.stage != Stage::Starting).collect();
    let hold = |claim: &&NodeClaim| {
        let served = absent.iter().copied().filter(|absence| absence.ready_nodes.contains(claim.node().unwrap_or_default()));
        served.max_by_key(|absence| absence.stage).map(of_absence)
    };
    Ok(claims.iter().map(hold).collect())
}

fn of_absence(absence: &Absence) -> Blocker {
    let code = if absence.is_overdue() { BlockerCode::WorkloadNotBack } else { BlockerCode::WorkloadLate };
    Blocker::new(code, &absence.message)
}

/// The gate of a pool by placeholder that has no other slot.
pub fn settling(recovery: &Recovery) -> Option<Blocker> {
    let until = recovery.settles_at?;
    let absent = recovery.absent.iter().find(|absence| !absence.is_overdue())?;
    let detail = format!("{}; the next node waits until {} at most (settleTimeout)", absent.message, to_annotation(until));
    Some(Blocker { until: Some(until), ..Blocker::new(BlockerCode::Settling, detail) })
}
