//! Watches each workload from the time it has left its node until it has recovered, because a Pod can become Ready and
//! crash minutes later. `progress` follows it until then.

use chrono::SubsecRound;

use super::workload_status::{Successors, WorkloadStatus};
use crate::{
    api::time::{Time, later, to_annotation},
    candidates::soonest,
    pods::workload::Workload,
    rotation::{
        context::PoolContext,
        records::watch::{Health, Watch},
        state::{Absence, Recovery, Stage},
    },
    view::Missing,
};

/// Updates the watched workloads in `recovery`: it removes those that have recovered, and reports the broken ones.
pub fn update(context: &PoolContext<'_>, recovery: &mut Recovery) -> Result<(), Missing> {
    let watches = std::mem::take(&mut recovery.moved.watches);
    let check_all = |watch: &Watch| Missing::all(watch.workloads.iter().map(|(workload, pods)| check(context, watch, workload, *pods)));
    for (watch, checked) in watches.iter().zip(Missing::all(watches.iter().map(check_all))?) {
        let (next, absent): (Vec<_>, Vec<_>) = checked.into_iter().unzip();
        recovery.moved.watches.extend(watch.split(&next));
        recovery.absent.extend(absent.into_iter().flatten());
    }
    for watch in &recovery.moved.watches {
        let ends = watch.health.ready_at.map(|ready_at| later(ready_at, context.settings().settle_timeout));
        let is_starting = ends.is_none() && !watch.is_broken();
        recovery.next_look = soonest(recovery.next_look, if is_starting { Some(context.now) } else { ends });
    }
    Ok(())
}

/// Whether these workloads are expected to recover soon. Pods that keep restarting between passes are never found
/// broken, and never recover.
pub fn is_ending_soon(context: &PoolContext<'_>, watch: &Watch) -> bool {
    !watch.is_broken() && watch.health.ready_at.is_some_and(|ready_at| context.now - ready_at <= context.settings().settle_timeout * 2)
}

/// Describes this workload if it is broken after a rotation in any NodePool.
pub fn absence_of(context: &PoolContext<'_>, workload: &Workload) -> Result<Option<Absence>, Missing> {
    let has_unready_pod = context.view.or_default(context.view.pods_of(workload).map(|replicas| !replicas.unready.is_empty()))?;
    let watches = context.records.watches().filter(|watch| has_unready_pod || watch.is_broken());
    let checked = watches.filter_map(|watch| Some(check(context, watch, workload, watch.pods_of(workload)?)));
    Ok(Missing::all(checked)?.into_iter().find_map(|(_, absence)| absence))
}

/// Describes the workloads that are broken after a rotation in any NodePool.
pub fn all_absences(context: &PoolContext<'_>) -> Result<Vec<Absence>, Missing> {
    let watches = context.records.watches();
    let checked = watches.flat_map(|watch| watch.workloads.iter().map(move |(workload, pods)| check(context, watch, workload, *pods)));
    Ok(Missing::all(checked)?.into_iter().filter_map(|(_, absence)| absence).collect())
}

/// Returns the next state of a workload that had `pods` Ready, or `None` if it has recovered, and its description if it
/// is broken. Its state doesn't change while its Pods can't be read.
fn check(context: &PoolContext<'_>, watch: &Watch, workload: &Workload, pods: usize) -> Result<(Option<Health>, Option<Absence>), Missing> {
    // A time from a wrong clock would prolong the watch.
    let credible = |time: Time| if time <= context.horizon() { time } else { context.now.trunc_subsecs(0) };
    let health = Health { ready_at: watch.health.ready_at.map(credible), broken_at: watch.health.broken_at.map(credible), ..watch.health };
    let successors = Successors { since: watch.since, until: health.ready_at };
    // Most workloads are healthy, and their controllers need not be read before the end.
    let are_all_ready = context.view.pods_of(workload).map(|replicas| successors.unready(replicas).next().is_none());
    let is_early = health.ready_at.is_some_and(|ready_at| context.now - ready_at < context.settings().settle_timeout);
    if !watch.is_broken() && is_early && context.view.or_default(are_all_ready)? {
        return Ok((Some(health), None));
    }
    let status = match WorkloadStatus::read(context, workload) {
        Ok(Some(status)) => status,
        Ok(None) => return Ok((None, None)),
        Err(missing) => {
            let why = context.view.failure(missing)?;
            return Ok((Some(health), watch.is_broken().then(|| Absence::new(workload, &watch.claim, Stage::Overdue, &why))));
        }
    };
    let broken = |why: String| status.locate(successors, Absence::new(workload, &watch.claim, Stage::Overdue, &why));
    if let Some(node) = awaited_node(context, &status, watch, pods) {
        let absence = watch.is_broken().then(|| broken(status.describe(pods, &format!("A Pod has yet to leave Node {node}"))));
        return Ok((Some(health), absence));
    }
    let next = next_health(context, &status, successors, pods, health);
    let absence = next.filter(|next| next.broken_at.is_some()).map(|next| broken(describe(context, &status, successors, pods, next)));
    Ok((next, absence))
}

/// Returns the draining node if the workload has enough Ready Pods only with those that have yet to leave it. Behind a
/// PDB, that is so for a moment before each eviction.
fn awaited_node<'a>(context: &PoolContext<'a>, status: &WorkloadStatus<'_>, watch: &Watch, pods: usize) -> Option<&'a str> {
    let node = context.view.claims.get(&watch.claim).filter(|old| old.metadata.is_deleting())?.node()?;
    let staying = status.replicas.ready.get(node)?.pods;
    let enough = status.enough(pods);
    (enough..enough + staying).contains(&status.ready()).then_some(node)
}

/// Returns the state that follows `health`, or `None` if the workload has recovered or is gone.
fn next_health(
    context: &PoolContext<'_>,
    status: &WorkloadStatus<'_>,
    successors: Successors,
    pods: usize,
    health: Health,
) -> Option<Health> {
    let (now, settle_timeout) = (context.now.trunc_subsecs(0), context.settings().settle_timeout);
    if status.failed_pod(context, successors, pods).is_some() {
        return Some(Health { ready_at: None, broken_at: health.broken_at.or(Some(now)), ..health });
    }
    let is_short = status.ready() < status.enough(pods);
    let has_lost_pod = health.ready_at.is_none() && (status.unreplaced_pod().is_some() || status.describe_lost_pod().is_some());
    if is_short && (has_lost_pod || successors.unready(status.replicas).next().is_some()) {
        return Some(health);
    }
    let ready_lately = |successors: Successors| successors.count_ready_after(status.replicas, later(context.now, -settle_timeout));
    let steady = status.ready().saturating_sub(ready_lately(Successors { until: None, ..successors }));
    if steady >= status.enough(pods) || (status.replicas.existing_pods() == 0 && !status.is_scale_known) {
        return None;
    }
    let ready_at = health.ready_at.unwrap_or(now);
    if context.now - ready_at < settle_timeout || ready_lately(successors) > 0 {
        return Some(Health { ready_at: Some(ready_at), ..health });
    }
    // Without a known scale, Pods that can't be created look like a scale-down. The last Pods stay protected.
    let may_lack_pods = is_short && !status.is_scale_known && status.uncreated() > 0;
    may_lack_pods.then_some(Health { ready_at: Some(ready_at), ..Health::default() })
}

/// Says why a broken workload has not recovered.
fn describe(context: &PoolContext<'_>, status: &WorkloadStatus<'_>, successors: Successors, pods: usize, health: Health) -> String {
    let unready = status.failed_pod(context, successors, pods).or_else(|| successors.unready(status.replicas).min());
    let why = match health.ready_at {
        Some(ready_at) if unready.is_none() => {
            Some(format!("It was Ready again at {}, and must stay so for settleTimeout", to_annotation(ready_at)))
        }
        _ => unready.or(status.unreplaced_pod()).map(ToString::to_string).or_else(|| status.describe_lost_pod()),
    };
    status.describe(pods, &why.unwrap_or_default())
}
