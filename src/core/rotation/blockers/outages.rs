//! Keeps parallel drains from widening an outage. An AMI may break only some workloads, so the canary can pass, and a
//! workload only counts as broken after `settleTimeout`.

use std::collections::{BTreeMap, BTreeSet};

use super::last_moment;
use crate::{
    api::safe_text::{NAMED, list_first},
    pods::workload::Workload,
    rotation::{
        blocker::Blocker, blocker_table::BlockerKind, context::PoolContext, drain, recovery::workload_status::WorkloadStatus,
        state::Recovery,
    },
    view::Missing,
};

/// The number of drains with a workload that is down, from which all other nodes wait.
const MOST_DRAINS: usize = 2;

/// Returns the blocker of a NodePool in which too many drains each have a workload without a Ready Pod. A halted
/// NodePool has its own rules.
pub(crate) fn blocker(context: &PoolContext<'_>, recovery: &Recovery) -> Result<Option<Blocker>, Missing> {
    if recovery.canary.verdict.halt().is_some() {
        return Ok(None);
    }
    let down = down_by_drain(context, recovery)?;
    if down.len() < MOST_DRAINS {
        return Ok(None);
    }
    let workloads = list_first(BTreeSet::from_iter(down.values()), NAMED);
    let detail = format!("{} drains have left {workloads} without a Ready Pod", down.len());
    Ok(Some(Blocker::new(BlockerKind::TwoOutages, detail)))
}

/// Whether that blocker is overridden for the whole NodePool. It is the only safeguard that slows healthy nodes enough to
/// make them exceed `maxAge`, but only if more of them are short of time than it lets drain at once.
pub(crate) fn is_overridden_for_max_age(context: &PoolContext<'_>) -> Result<bool, Missing> {
    last_moment::has_come_for_max_age(context, MOST_DRAINS)
}

/// Returns one workload without a Ready Pod for each drain that has one. Broken workloads and overlong drains don't
/// count, because they could stall the NodePool.
fn down_by_drain<'a>(context: &PoolContext<'_>, recovery: &'a Recovery) -> Result<BTreeMap<&'a String, &'a Workload>, Missing> {
    let absent = recovery.absent.iter().filter(|absence| absence.is_down && absence.ready_nodes.is_empty());
    let mut down = Vec::from_iter(absent.map(|absence| (&absence.claim, &absence.workload)));
    // A StatefulSet has no absence while its old Pod terminates.
    for (claim, drained) in recovery.moved.drains.iter().filter(|(claim, _)| context.view.has_drain_begun(claim)) {
        for (workload, _) in drained.workloads.iter() {
            let status = context.view.or_default_if_failed(WorkloadStatus::read(context, workload))?;
            if status.is_some_and(|status| status.ready() == 0) {
                down.push((claim, workload));
            }
        }
    }
    let broken = BTreeSet::from_iter(recovery.overdue().map(|absence| &absence.workload));
    down.retain(|(_, workload)| !broken.contains(workload));
    down.retain(|(claim, _)| !context.claim(claim).is_some_and(|old| drain::is_overlong(context, old)));
    Ok(down.into_iter().collect())
}
