//! Checks recovered workloads once more after `settleTimeout`, because a Pod can become Ready and crash a moment later.
//! It also keeps a workload's count for a day if no controller states its desired replicas.

use std::collections::BTreeSet;

use chrono::SubsecRound;

use super::workload_status::{REMEMBERED, WorkloadStatus};
use crate::{
    api::time::later,
    candidates::soonest,
    pods::workload::Workload,
    rotation::{
        context::PoolContext,
        records::moved::{Drained, Earlier, Moved},
        state::{Absence, Recovery, Stage},
    },
    view::Missing,
};

/// Adds the workloads that have just recovered from a drain to `moved.earlier`, if they need another check or their Pod
/// count is still needed. `before` and `after` are the drain's old and new entries.
pub fn remember_recovered(context: &PoolContext<'_>, moved: &mut Moved, before: &Drained, after: Option<&Drained>) {
    let stays = |workload: &Workload| after.is_some_and(|after| after.workloads.iter().any(|(other, _)| other == workload));
    for (workload, pods) in before.workloads.iter().filter(|(workload, _)| !stays(workload)) {
        let last = moved.earlier.iter().position(|earlier| earlier.workload == *workload).map(|index| moved.earlier.remove(index));
        let in_doubt = !before.ill.contains(workload) || last.as_ref().is_some_and(|last| last.in_doubt);
        let pods = last.filter(|last| context.now - last.at < REMEMBERED).map_or(*pods, |last| last.pods.max(*pods));
        let has_min_ready = context.view.min_ready(workload).is_ok_and(|seconds| seconds > 0);
        if in_doubt || has_min_ready || !is_scale_known(context, workload) {
            moved.earlier.push(Earlier { workload: workload.clone(), pods, at: context.now.trunc_subsecs(0), in_doubt });
        }
    }
}

/// Whether a controller states the workload's desired number of replicas.
fn is_scale_known(context: &PoolContext<'_>, workload: &Workload) -> bool {
    context.view.scale(workload).is_ok_and(|scale| scale.is_some())
}

/// Rechecks the workloads that recovered at least `settleTimeout` ago. Unhealthy ones are added to `recovery` as
/// overdue, and entries that are no longer needed are removed.
pub fn recheck_recovered(context: &PoolContext<'_>, recovery: &mut Recovery) -> Result<(), Missing> {
    let timeout = context.settings().settle_timeout;
    let entries = std::mem::take(&mut recovery.moved.earlier).into_iter().map(|earlier| {
        // If a later drain tracks the workload, that drain creates a new entry.
        let is_due = earlier.in_doubt && context.now - earlier.at >= timeout && context.baselines_of(&earlier.workload).next().is_none();
        let status = if is_due { context.view.or_default(WorkloadStatus::read(context, &earlier.workload).map(Some))? } else { None };
        Ok((earlier, status))
    });
    for (mut earlier, status) in Missing::all(entries)? {
        earlier.at = earlier.at.min(context.horizon());
        match status {
            None => {}
            Some(Some(status)) if !status.is_fully_ready() => recovery.absent.extend(relapse(context, &earlier.workload, &status)),
            Some(_) if is_scale_known(context, &earlier.workload) => continue,
            Some(_) => earlier.in_doubt = false,
        }
        let next = later(earlier.at, if earlier.in_doubt { timeout } else { REMEMBERED });
        if earlier.in_doubt || context.now < next {
            recovery.next_look = soonest(recovery.next_look, Some(next));
            recovery.moved.earlier.push(earlier);
        }
    }
    recovery.moved.fit();
    Ok(())
}

/// Describes a workload that became unhealthy after it had recovered. Returns `None` while its missing Pods are young,
/// or could be due to a scale-down.
fn relapse(context: &PoolContext<'_>, workload: &Workload, status: &WorkloadStatus<'_>) -> Option<Absence> {
    let late = || status.replicas.unready.iter().filter(|pod| context.now - pod.created >= context.settings().settle_timeout);
    let pod = late().min().map(ToString::to_string).or_else(|| status.describe_lost_pod().filter(|_| status.orphans.is_empty()))?;
    let (ready, wanted) = (status.ready(), status.wanted);
    Some(Absence {
        workload: workload.clone(),
        stage: Stage::Overdue,
        since: None,
        message: format!("{workload} became unhealthy again after a drain: {ready} of {wanted} Pods are Ready. {pod}"),
        ready_nodes: status.serving.iter().map(|(node, _)| (*node).to_owned()).collect(),
        unready_nodes: BTreeSet::from_iter(late().filter_map(|pod| pod.node.clone())),
    })
}
