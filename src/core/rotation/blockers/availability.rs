//! Delays a workload's next drain until its moved Pod is available, that is, Ready for `minReadySeconds`. A load
//! balancer may need that long to send it traffic. This wait says nothing about the health of the workload or the AMI.

use chrono::TimeDelta;

use super::ready_replicas;
use crate::{
    api::time::{later, to_annotation},
    pods::workload::Workload,
    rotation::{
        blocker::Blocker, blocker_table::BlockerKind, context::PoolContext, drain, records::Baseline,
        recovery::workload_status::WorkloadStatus,
    },
    view::Missing,
};

/// Returns how long a moved Pod of this workload must be Ready before the next drain.
fn delay(context: &PoolContext<'_>, workload: &Workload) -> Result<TimeDelta, Missing> {
    Ok(TimeDelta::seconds(context.view.min_ready(workload)?.into()).min(context.settings().settle_timeout))
}

/// Returns a hold for the Node named `own` while another Pod of this workload is being moved, or has not been Ready for
/// `minReadySeconds` since its move.
pub(crate) fn hold(context: &PoolContext<'_>, workload: &Workload, own: &str) -> Result<Option<Blocker>, Missing> {
    let delay = delay(context, workload)?;
    if delay.is_zero() {
        return Ok(None);
    }
    let Some(status) = context.view.or_default_if_failed(WorkloadStatus::read(context, workload))? else { return Ok(None) };
    let held = |why: String| Ok(Some(Blocker::new(BlockerKind::NotAvailable, format!("{workload} has minReadySeconds, and {why}"))));
    let elsewhere = || status.serving.iter().filter(|(node, _)| *node != own);
    if let Some((node, _)) = elsewhere().find(|(node, _)| ready_replicas::is_being_rotated(context, node, own)) {
        return held(format!("its Pod on Node {node} is moved first"));
    }
    let drains = || context.baselines_of(workload).filter(|baseline| is_on_time(context, baseline));
    if let Some(drain) = drains().find(|drain| status.ready() < status.enough(drain.ready)) {
        return held(format!("its Pod from NodeClaim {} is not Ready yet", drain.claim));
    }
    let was_moved = drains().next().is_some() || has_just_recovered(context, workload, delay);
    let newest = elsewhere().filter_map(|(node, ready)| Some((later(ready.since?, delay), node))).max();
    match newest.filter(|(available, _)| was_moved && context.now < *available) {
        Some((available, node)) => held(format!("its moved Pod on Node {node} becomes available at {}", to_annotation(available))),
        None => Ok(None),
    }
}

/// Whether the drain of this baseline is proceeding normally. Other rules handle one that is stuck.
fn is_on_time(context: &PoolContext<'_>, baseline: &Baseline) -> bool {
    let deleted = context.view.claims.get(&*baseline.claim).and_then(|claim| claim.metadata.deletion_timestamp);
    !drain::is_hanging(context, deleted)
}

/// Whether the workload was Ready after a drain less than `within` ago.
fn has_just_recovered(context: &PoolContext<'_>, workload: &Workload, within: TimeDelta) -> bool {
    context.records.earlier.get(workload).into_iter().flatten().any(|(_, recovered)| context.now - *recovered < within)
}
