//! Turns moved workloads that have not recovered into holds and gates. `recovery` tracks those workloads.

use super::availability;
use crate::{
    api::{karpenter::NodeClaim, time::to_annotation},
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        recovery::{progress, time_to_act},
        state::{Absence, Recovery, Stage},
    },
    view::Missing,
};

/// Returns the holds of a node with a Ready Pod of a workload that has not recovered, or isn't available yet.
pub(crate) fn holds(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Vec<Blocker>, Missing> {
    let Some(node) = claim.node().filter(|_| !context.settings().settle_timeout.is_zero()) else { return Ok(Vec::new()) };
    let pods = context.view.or_default_if_failed(context.view.pods_on(node))?;
    let unavailable = Missing::all(pods.ready_workloads().iter().map(|workload| availability::hold(context, workload, node)));
    let absent = progress::absent_in_all_pools(context, |workload| pods.ready_workloads().contains(workload));
    let (absent, unavailable) = Missing::both(absent, unavailable)?;
    let hold = hold_for_worst(absent.iter());
    Ok(hold.into_iter().chain(unavailable.into_iter().flatten().take(1)).collect())
}

/// Returns the unrecovered workloads of all NodePools that have a Ready Pod on this node.
pub(crate) fn served_by(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Vec<Absence>, Missing> {
    let pods = context.view.pods_of_claim(claim).ok();
    let mut absent = progress::absent_in_all_pools(context, |workload| pods.is_none_or(|pods| pods.ready_workloads().contains(workload)))?;
    absent.retain(|absence| absence.ready_nodes.contains(claim.node().unwrap_or_default()));
    Ok(absent)
}

/// Returns the hold for a node that runs Ready Pods of these workloads, if one is late or broken.
fn hold_for_worst<'a>(absent: impl Iterator<Item = &'a Absence>) -> Option<Blocker> {
    let worst = absent.max_by_key(|absence| (absence.stage, absence.recovers_at.is_none()))?;
    match worst.stage {
        Stage::Starting => None,
        Stage::Late => Some(Blocker::new(BlockerKind::WorkloadLate, &worst.message)),
        Stage::Overdue => {
            let remedy = worst.recovers_at.is_some().then(|| "The hold ends by itself if they stay Ready".into());
            Some(Blocker { remedy, ..Blocker::new(BlockerKind::WorkloadNotBack, &worst.message) })
        }
    }
}

/// Returns the gate that delays the next rotation until the last drain's workloads are Ready or broken.
pub(crate) fn settling_gate(recovery: &Recovery) -> Option<Blocker> {
    let absence = recovery.settling.values().min_by_key(|absence| absence.until)?;
    let until = absence.until?;
    let detail = format!("{}; the next rotation waits until {} at the latest (twice settleTimeout)", absence.message, to_annotation(until));
    Some(Blocker { until: Some(until), ..Blocker::new(BlockerKind::Settling, detail) })
}

/// Returns the gate that gives whoever is paged time to stop the NodePool.
pub(crate) fn time_to_act_gate(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Blocker> {
    Some(Blocker::until(
        BlockerKind::TimeToAct,
        "a moved workload is down, so nothing starts while you check the AMI",
        time_to_act::end(context, recovery)?,
    ))
}
