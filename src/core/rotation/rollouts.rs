//! Decides which Pods of a node move by a rollout of their Deployment instead of an eviction. The new Pod is Ready
//! before the old one terminates, so a Deployment with all its Pods on this node has no downtime.
//! `placeholder/rolling_out.rs` has the steps.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use k8s_openapi::api::{core::v1::Taint, policy::v1::PodDisruptionBudget};

use crate::{
    api::{
        deployment::{Deployment, OptIn},
        events::Reason,
        karpenter::NodeClaim,
        keys,
        pod::Pod,
        safe_text::{NAMED, list_first, one_line},
        state::State,
        time::{Time, later},
    },
    effect::DeploymentWrite,
    pods::{
        budgets::demands,
        eviction::is_waited_for,
        fit::untolerated,
        pod_name,
        requests::is_pinned,
        workload::{Workload, is_serving},
    },
    rotation::{
        blocker::Blocker, blocker_table::BlockerKind, context::PoolContext, deadline, notice::Notice,
        recovery::workload_status::WorkloadStatus, state::Obstacle, step::Planned,
    },
    schedule::window::Occurrence,
    stored::rollouts::{Abandoned, Abandonment, Record},
    view::{Answer, Missing},
};

pub(super) mod best_effort;
mod opted_in;

use best_effort::Deploy;
pub use opted_in::{OptedIn, label_without_effect};

/// The time after which a failed rollout is retried if the window never closes.
pub(super) const TRIED_AGAIN: TimeDelta = TimeDelta::hours(6);

impl Record {
    /// Reads the rollouts of the present attempt from a `pending` NodeClaim; `None` if it has no valid record.
    pub fn of(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Self> {
        Self::read(claim, context.horizon())
    }

    /// Returns the recorded Deployments that still have Ready Pods on the old node.
    pub fn staying<'a>(&self, context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<OptedIn<'a>>, Missing> {
        opted_in::named_deployments(context, claim, |name| self.deployments.contains(name))
    }

    /// Whether the Pod belongs to a recorded Deployment.
    pub(super) fn includes(&self, pod: &Pod) -> bool {
        Workload::of(pod)
            .is_some_and(|workload| workload.kind() == "Deployment" && self.deployments.contains(&opted_in::name_of(&workload)))
    }

    /// Returns the write that reverts this attempt's rollout of a Deployment. It changes nothing if the owner has
    /// deployed since.
    pub(super) fn revert(&self, context: &PoolContext<'_>, opted: &OptedIn<'_>) -> Planned {
        let to = opted.pod.metadata.annotation(keys::MOVED_AT).map(str::to_owned);
        opted.optional_write(context, opted.write(DeploymentWrite::Restore { at: self.since, to }))
    }
}

/// Returns the Deployments that are moving off this node by a rollout, or would if the replacement were Ready now.
pub fn moving<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<OptedIn<'a>>, Missing> {
    // Even a pass without `--rollouts` must not evict the Pods of recorded rollouts.
    if let Some(record) = Record::of(context, claim) {
        return record.staying(context, claim);
    }
    Ok(opted_in_with_obstacles(context, claim)?.into_iter().filter_map(|(pod, obstacle)| obstacle.is_none().then_some(pod)).collect())
}

/// Returns the node's Pods that need no eviction: those that move by a rollout, are terminating after one, or are being
/// replaced by their owner's deploy.
pub fn not_evicted<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<&'a Pod>, Missing> {
    let Some(record) = Record::of(context, claim) else {
        let all = opted_in_with_obstacles(context, claim)?.into_iter();
        let leaving = all.filter(|(_, obstacle)| matches!(obstacle, None | Some(Obstacle::OwnerDeploys)));
        return Ok(leaving.flat_map(|(opted, _)| opted.pods).collect());
    };
    let staying = record.staying(context, claim)?.into_iter().flat_map(|opted| opted.pods);
    let has_moved = |pod: &&Pod| pod.metadata.annotation(keys::MOVE) == Some(keys::BY_ROLLOUT) || record.includes(pod);
    let terminating = context.view.pods_of_claim(claim)?.iter().filter(|pod| pod.metadata.is_deleting());
    Ok(staying.chain(terminating.filter(has_moved)).collect())
}

/// Returns each opted-in workload on the node, with the obstacle to its rollout if there is one.
fn opted_in_with_obstacles<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<(OptedIn<'a>, Option<Obstacle>)>, Missing> {
    if !context.config.rollouts {
        return Ok(Vec::new());
    }
    let name = &claim.metadata.name;
    if let Some(known) = context.rollout_obstacles.borrow().get(name) {
        let on_node = opted_in::not_opted_out(context, claim)?.into_iter();
        return Ok(on_node.filter_map(|opted| known.get(&opted.workload).map(|obstacle| (opted, obstacle.clone()))).collect());
    }
    let all = opted_in::all(context, claim)?.into_iter();
    let found = Missing::all(all.map(|opted| find_obstacle(context, claim, &opted).map(|obstacle| (opted, obstacle))))?;
    let by_workload = found.iter().map(|(opted, obstacle)| (opted.workload.clone(), obstacle.clone())).collect();
    context.rollout_obstacles.borrow_mut().insert(name.clone(), by_workload);
    Ok(found)
}

/// Returns why this workload can't move by a rollout now; `None` if it can.
fn find_obstacle(context: &PoolContext<'_>, claim: &NodeClaim, opted: &OptedIn<'_>) -> Result<Option<Obstacle>, Missing> {
    let lasting = |why: &str| Ok(Some(Obstacle::Lasting(why.into())));
    let passing = |why: &str| Ok(Some(Obstacle::Passing(why.into())));
    let abandoned = |why: &str| Ok(Some(Obstacle::Abandoned(why.into())));
    if opted.workload.kind() != "Deployment" {
        return lasting("it is not a Deployment");
    }
    let Some(deployment) = opted.deployment(context)? else { return lasting("it doesn't exist") };
    let is_by_label = opted.opt_in() == OptIn::Label;
    let may_abandon = may_abandon(claim, opted);
    match lasting_obstacle(context, opted, deployment)? {
        Some(why) if is_by_label && deployment.has_owner() => return abandoned(&why),
        Some(why) => return lasting(&why),
        None => {}
    }
    if recently_failed(context, claim).contains(opted.name().as_str()) {
        return passing("its last rollout failed");
    }
    if !has_time(context, claim) {
        let why = "the node is too close to its expiration";
        return if has_failed(claim, opted) { passing(why) } else { lasting(why) };
    }
    if deployment.is_rolling_out() {
        let deploy = is_by_label.then(|| best_effort::classify_deploy(context, opted, deployment, attempt_start(context, claim)));
        return match deploy.transpose()? {
            Some(Deploy::Progressing) => Ok(Some(Obstacle::OwnerDeploys)),
            Some(Deploy::FailedEarlier) if may_abandon => abandoned("its last deploy has exceeded its progress deadline"),
            Some(Deploy::FailedEarlier | Deploy::Unfinished) | None => passing("another rollout is in progress"),
        };
    }
    if let Some(abandonment) = recently_abandoned(context, claim, opted).filter(|_| may_abandon) {
        return abandoned(&abandonment.describe());
    }
    // `request_dry_runs` has requested it, unless the node is held anyway.
    match context.view.dry_run(opted.roll_out(context.now)).ok() {
        Some(Answer::Refused { status, words: message }) => {
            let why = format!("the API server rejected a dry run of the update ({status}): {message}");
            if may_abandon { abandoned(&why) } else { passing(&why) }
        }
        Some(Answer::Agreed { .. } | Answer::Unknown(_)) | None => Ok(None),
    }
}

/// Requests the dry runs of the rollouts that nothing else prevents on this node. Each costs as much as a write.
pub(super) fn request_dry_runs(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<(), Missing> {
    if !context.config.rehearse || Record::of(context, claim).is_some() {
        return Ok(());
    }
    Missing::all(moving(context, claim)?.iter().map(|opted| context.view.dry_run(opted.roll_out(context.now)))).map(drop)
}

/// Returns whether a Deployment's Pods may be evicted if its rollout can't happen: it is opted in only by its
/// Namespace's label, and no rollout of it from this node has failed. After a failure, new Pods are known not to start.
pub(super) fn may_abandon(claim: &NodeClaim, opted: &OptedIn<'_>) -> bool {
    opted.opt_in() == OptIn::Label && !has_failed(claim, opted)
}

/// Returns whether a rollout of this Deployment from this node has ever failed.
fn has_failed(claim: &NodeClaim, opted: &OptedIn<'_>) -> bool {
    failed(claim).contains(opted.name().as_str())
}

/// Returns why this Deployment can't move by a rollout or needs none, for a reason that waiting doesn't resolve.
pub fn lasting_obstacle(context: &PoolContext<'_>, opted: &OptedIn<'_>, deployment: &Deployment) -> Result<Option<String>, Missing> {
    if opted.opt_in() == OptIn::Label && !context.view.rollout_namespaces()?.contains(opted.workload.namespace()) {
        return Ok(Some(format!("its Namespace no longer has {}: {}", keys::MOVE, keys::BY_ROLLOUT)));
    }
    if let Some(why) = obstacle_of_pod(opted.pod).or_else(|| deployment.obstacle(opted.opt_in())) {
        return Ok(Some(why));
    }
    if is_pinned(opted.pod) {
        return Ok(Some("its Pod selects nodes by name, so the new Pod would stay Pending".into()));
    }
    let (replicas, rounds) = (deployment.replicas(), deployment.rounds());
    if opted.pods.len() < replicas as usize {
        return Ok(Some(format!("spec.replicas is {replicas}, and not all of them are Ready on this node")));
    }
    if i64::from(deployment.spec.min_ready_seconds).saturating_mul(rounds.into()) >= context.settings().ready_timeout.num_seconds() {
        let times = if rounds > 1 { format!(", {rounds} times in a row,") } else { String::new() };
        return Ok(Some(format!("spec.minReadySeconds{times} must be less than readyTimeout")));
    }
    obstacle_of_budgets(context, opted.pod, deployment)
}

/// Returns a reason if the Deployment's strategy could violate a PDB. PDBs don't restrict rollouts, and one that also
/// covers other workloads has no allowance for each of them, so only evictions can honor it.
fn obstacle_of_budgets(context: &PoolContext<'_>, pod: &Pod, deployment: &Deployment) -> Result<Option<String>, Missing> {
    let (replicas, unavailable) = (deployment.replicas(), deployment.unavailable());
    if unavailable == 0 {
        return Ok(None);
    }
    let is_kept = |budget: &PodDisruptionBudget| {
        let status = budget.status.as_ref().filter(|status| i64::from(status.expected_pods) == i64::from(replicas));
        status.is_some_and(|status| i64::from(status.desired_healthy) <= i64::from(replicas - unavailable))
    };
    let broken = context.view.budgets_in(&pod.metadata.namespace)?.selecting(pod).filter(|budget| !is_kept(budget));
    let name = broken.map(|budget| one_line(budget.metadata.name.as_deref().unwrap_or_default())).min();
    Ok(name.map(|name| {
        format!("its strategy allows {unavailable} of {replicas} Pods to be unavailable, which may violate PodDisruptionBudget {name}")
    }))
}

/// Returns why the Pod's own annotations, tolerations or affinity rule out a rollout.
pub fn obstacle_of_pod(pod: &Pod) -> Option<String> {
    let value = pod.metadata.annotation(keys::MOVE).unwrap_or(keys::BY_ROLLOUT);
    let cordon = [Taint { key: "node.kubernetes.io/unschedulable".into(), effect: "NoSchedule".into(), ..Taint::default() }];
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.pod_affinity.as_ref());
    let mut neighbours =
        affinity.into_iter().flat_map(|affinity| affinity.required_during_scheduling_ignored_during_execution.iter().flatten());
    Some(if value != keys::BY_ROLLOUT {
        format!(
            "the annotation {} is {value:.40?}, but must be {:?}, {:?} or {:?}",
            keys::MOVE,
            keys::BY_ROLLOUT,
            keys::BY_DRAIN,
            keys::BY_EVICTION
        )
    } else if pod.metadata.annotation(keys::DO_NOT_DISRUPT).is_some_and(|value| value != "false") {
        format!("its Pod has {}", keys::DO_NOT_DISRUPT)
    } else if untolerated(&cordon, Some(pod)).is_none() {
        "its Pod tolerates cordons, so the new Pod may be scheduled on the old node".into()
    } else if neighbours.any(|term| term.topology_key == keys::HOSTNAME_LABEL) {
        "its Pod has a required affinity to another Pod on the same node, which only moves with the drain".into()
    } else {
        return None;
    })
}

/// Returns whether the node has time for rollouts before it expires. They may take another `readyTimeout`, which its
/// latest start doesn't allow for.
fn has_time(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let started = attempt_start(context, claim);
    context.rules().latest_start(claim).is_none_or(|latest| later(started, context.settings().ready_timeout) <= latest)
}

/// Returns when the pending attempt started, or the present time if there is none.
fn attempt_start(context: &PoolContext<'_>, claim: &NodeClaim) -> Time {
    let is_pending = State::of(&claim.metadata) == State::Pending;
    claim.metadata.stamp(keys::STARTED_AT).time().filter(|_| is_pending).unwrap_or(context.now)
}

/// Returns the Deployments whose new Pods did not become Ready in an earlier attempt, as `namespace/name`.
pub fn failed(claim: &NodeClaim) -> BTreeSet<&str> {
    claim.metadata.annotation(keys::ROLLOUTS_FAILED).into_iter().flat_map(|names| names.split(',')).collect()
}

/// Returns the Deployments, as `namespace/name`, whose rollouts from this node failed and are not retried now. Each
/// window and each request tries once, and the node's last window as often as it can.
fn recently_failed<'a>(context: &PoolContext<'_>, claim: &'a NodeClaim) -> BTreeSet<&'a str> {
    let failed = failed(claim);
    if failed.is_empty() || !context.config.rollouts {
        return failed;
    }
    let failed_at = claim.metadata.stamp(keys::FAILED_AT).time();
    let is_requested = failed_at.is_some_and(|failed_at| context.rules().is_requested_after(claim, failed_at));
    let is_due = failed_at.is_some_and(|failed_at| is_due_for_retry(context, failed_at)) || deadline::is_last_chance(context, claim);
    if is_requested || is_due { BTreeSet::new() } else { failed }
}

/// Returns why an earlier attempt gave up this Deployment's rollout; `None` if none did, or it is time to try again.
fn recently_abandoned(context: &PoolContext<'_>, claim: &NodeClaim, opted: &OptedIn<'_>) -> Option<Abandonment> {
    let abandoned = Abandoned::read(claim, context.horizon()).filter(|abandoned| !is_due_for_retry(context, abandoned.at))?;
    abandoned.deployments.get(&opted.name()).copied().filter(|abandonment| *abandonment != Abandonment::OptedOut)
}

/// Returns whether a rollout tried at this time may be retried now.
fn is_due_for_retry(context: &PoolContext<'_>, tried_at: Time) -> bool {
    context.window().is_some_and(|window| end_of_wait(window, tried_at) < context.now)
}

/// Returns the time after which this window may retry a rollout. It waits six hours if it has tried that rollout itself.
fn end_of_wait(window: Occurrence, tried_at: Time) -> Time {
    if tried_at < window.start { tried_at } else { later(tried_at, TRIED_AGAIN) }
}

/// Returns from when a failed rollout that holds this node can be retried without a request, if one does.
pub(super) fn next_retry(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Time> {
    first_failed(context, claim).ok()??;
    let failed_at = claim.metadata.stamp(keys::FAILED_AT).time()?;
    let from = context.window().map_or(context.now, |window| end_of_wait(window, failed_at).min(window.end));
    let due_at = context.rules().upcoming(&[claim]).pop()?.triggered_at;
    Some(context.open_from(from.max(due_at).max(context.now)).next()?.start)
}

/// Returns the blocker that holds a node because one of its Deployments can't move by a rollout now, but may later. It
/// requests no dry run.
pub(super) fn find_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    if let Some(opted) = first_failed(context, claim)? {
        return Ok(Some(hold_after_failure(&opted, None)));
    }
    // With a record, the rollouts in progress are noderotation's own.
    if Record::of(context, claim).is_some() {
        return Ok(None);
    }
    let holds = opted_in_with_obstacles(context, claim)?.into_iter().filter_map(|(opted, obstacle)| match obstacle? {
        Obstacle::Lasting(_) | Obstacle::Abandoned(_) => None,
        Obstacle::Passing(why) if has_failed(claim, &opted) => Some(hold_after_failure(&opted, Some(&why))),
        Obstacle::OwnerDeploys if has_failed(claim, &opted) => Some(hold_after_failure(&opted, Some("its owner is deploying it"))),
        Obstacle::Passing(why) => {
            let why = format!("{} can't move by a rollout now, because {why}", opted.workload);
            Some(Blocker { remedy: remedy(context, &opted), ..Blocker::new(BlockerKind::NoRollout, why) })
        }
        Obstacle::OwnerDeploys => Some(Blocker::new(BlockerKind::OwnerDeploys, format!("{} is in the middle of a deploy", opted.workload))),
    });
    Ok(holds.min_by_key(|hold| (hold.kind.overridden_by().len(), hold.kind, hold.detail.clone())))
}

/// Returns the hold of a node from which this Deployment's rollout has failed. `obstacle` keeps it from being retried.
fn hold_after_failure(opted: &OptedIn<'_>, obstacle: Option<&str>) -> Blocker {
    let mut why = format!("the rollout of {} produced no Ready Pod, so only the old Pod is serving", opted.workload);
    why.extend(obstacle.map(|obstacle| format!(", and {obstacle}")));
    let remedy = "Its Event RolloutFailed has the cause. Fix that, or opt out of rollouts and risk its outage".into();
    Blocker { remedy: Some(remedy), pod: Some(pod_name(opted.pod)), ..Blocker::new(BlockerKind::FailedRollout, why) }
}

/// Returns the advice for a node that this Deployment's rollout holds.
fn remedy(context: &PoolContext<'_>, opted: &OptedIn<'_>) -> Option<String> {
    let allow_write = || {
        format!(
            "Allow that update, or allow eviction with {}: {} in its Pod template, which restarts the Pod",
            keys::MOVE,
            keys::BY_EVICTION
        )
    };
    is_rejected(context, opted).then(allow_write)
}

/// Returns a Deployment whose failed or impossible rollout holds this node.
pub(super) fn holding<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Option<OptedIn<'a>>, Missing> {
    if let Some(failed) = first_failed(context, claim)? {
        return Ok(Some(failed));
    }
    let mut all = opted_in_with_obstacles(context, claim)?.into_iter();
    Ok(all.find(|(_, obstacle)| matches!(obstacle, Some(Obstacle::Passing(_)))).map(|(opted, _)| opted))
}

/// Returns whether this pass has seen the API server reject the dry run of a rollout on this node.
pub fn is_any_rejected(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    opted_in::named_deployments(context, claim, |_| true).unwrap_or_default().iter().any(|opted| is_rejected(context, opted))
}

/// Returns whether this pass has seen the API server reject the dry run of this rollout.
fn is_rejected(context: &PoolContext<'_>, opted: &OptedIn<'_>) -> bool {
    matches!(context.view.dry_run(opted.roll_out(context.now)), Ok(Answer::Refused { .. }))
}

/// Returns the first Deployment on the node whose rollout has failed recently, and that has not opted out since.
fn first_failed<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Option<OptedIn<'a>>, Missing> {
    let failed = recently_failed(context, claim);
    if failed.is_empty() {
        return Ok(None);
    }
    let on_node = opted_in::named_deployments(context, claim, |name| failed.contains(name))?;
    let opted_out =
        Missing::all(on_node.iter().map(|opted| context.view.or_default_if_failed(best_effort::has_opted_out(context, opted))))?;
    Ok(on_node.into_iter().zip(opted_out).find_map(|(opted, has_opted_out)| (!has_opted_out).then_some(opted)))
}

/// Returns a message that says why the rollout of this Pod's Deployment was given up; `None` if it wasn't. The rollout
/// would have moved the Pod despite its PodDisruptionBudget.
pub fn why_abandoned(context: &PoolContext<'_>, claim: &NodeClaim, pod: &Pod) -> Option<String> {
    let mut evaluated = opted_in_with_obstacles(context, claim).unwrap_or_default().into_iter();
    match evaluated.find(|(opted, _)| Workload::of(pod).as_ref() == Some(&opted.workload))? {
        (opted, Some(Obstacle::Abandoned(why))) => Some(format!("{} can't move by a rollout, because {why}", opted.workload)),
        _ => None,
    }
}

/// Returns Events for the workloads whose Pods are evicted although they have opted in to rollouts. It only uses data
/// that [`find_hold`] has already requested.
pub fn notices(context: &PoolContext<'_>, claim: &NodeClaim) -> Vec<Notice> {
    let notice = |(opted, obstacle): (OptedIn<'_>, Option<Obstacle>)| match obstacle? {
        Obstacle::Lasting(why) | Obstacle::Passing(why) => skipped(context, claim, &opted, &why),
        Obstacle::Abandoned(why) => Some(best_effort::abandoned_event(context, claim, &opted, &why)),
        Obstacle::OwnerDeploys => None,
    };
    opted_in_with_obstacles(context, claim).unwrap_or_default().into_iter().filter_map(notice).collect()
}

/// Returns the Event that a workload is evicted instead of rolled out, if it opted in by annotation. A label covers all
/// Deployments in its Namespace, so those that can't have a rollout get none.
pub fn skipped(context: &PoolContext<'_>, claim: &NodeClaim, pod: &OptedIn<'_>, why: &str) -> Option<Notice> {
    (pod.opt_in() == OptIn::Annotation).then(|| evicted(context, claim, pod, why))
}

/// Returns the Event that a workload is evicted instead of moved by a rollout.
pub fn evicted(context: &PoolContext<'_>, claim: &NodeClaim, pod: &OptedIn<'_>, why: &str) -> Notice {
    let (workload, node) = (&pod.workload, claim.node().unwrap_or_default());
    pod.notice(
        context,
        Reason::RolloutSkipped,
        format!("{workload} is evicted from Node {node} instead of being moved by a rollout: {why}."),
    )
}

/// Returns an Event that lists the workloads that would have downtime, because the drain evicts all their Ready Pods.
/// It lists the Pods of each namespace, so only commands call it.
pub fn expected_outages(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Notice>, Missing> {
    let pods = context.view.pods_on(claim.node().unwrap_or_default())?;
    let moving = moving(context, claim)?;
    let evicted = pods.iter().filter(|pod| is_serving(pod) && is_waited_for(pod, context.now));
    let mut evicted = BTreeMap::from_iter(evicted.filter_map(|pod| Some((Workload::of(pod)?, pod))));
    evicted.retain(|workload, _| moving.iter().all(|pod| pod.workload != *workload));
    let exposed =
        Missing::all(evicted.iter().map(|(workload, pod)| Ok(exposed_pods(context, workload, pod)?.map(|count| (workload, count)))))?;
    let (alone, together): (Vec<_>, Vec<_>) = exposed.into_iter().flatten().partition(|(_, count)| *count == 1);
    let opted_in = opted_in_with_obstacles(context, claim)?;
    let could_roll_out =
        |workload: &Workload| workload.kind() == "Deployment" && opted_in.iter().all(|(opted, _)| opted.workload != *workload);
    let remedies = [
        (!alone.is_empty()).then_some("Add a replica"),
        (!together.is_empty()).then_some("Spread replicas across nodes with topologySpreadConstraints, or add a PodDisruptionBudget"),
        alone.iter().chain(&together).any(|(workload, _)| could_roll_out(workload)).then_some(ROLLOUTS),
    ];
    let remedies = Vec::from_iter(remedies.into_iter().flatten()).join(". ");
    let alone: Vec<&Workload> = alone.into_iter().chain(together).map(|(workload, _)| workload).collect();
    Ok((!alone.is_empty()).then(|| {
        let (name, workloads) = (&claim.metadata.name, list_first(alone, NAMED));
        let message = format!("The drain of NodeClaim {name} causes brief downtime for these workloads: {workloads}. {remedies}");
        context.notice(Reason::GapExpected, message).on(name)
    }))
}

/// Returns the number of a workload's Ready Pods if they share one node and can all be evicted at once. A PDB prevents
/// that if it covers only this workload, or its app, which may have a StatefulSet in each zone.
fn exposed_pods(context: &PoolContext<'_>, workload: &Workload, pod: &Pod) -> Result<Option<usize>, Missing> {
    let (replicas, budgets) = Missing::both(context.view.pods_of(workload), context.view.budgets_in(workload.namespace()))?;
    let count = replicas.ready_pods();
    // The node waits until the missing replica is Ready.
    if WorkloadStatus::read(context, workload)?.is_some_and(|workload_status| count < workload_status.wanted) {
        return Ok(None);
    }
    let keeps_a_pod = |budget: &PodDisruptionBudget| {
        let Some(status) = &budget.status else { return false };
        let is_alone = usize::try_from(status.expected_pods) == Ok(count);
        let is_of_app = workload.label().is_some_and(|label| demands(budget, label));
        (is_alone || is_of_app) && (1..status.current_healthy).contains(&status.desired_healthy)
    };
    Ok((replicas.ready.len() == 1 && !budgets.selecting(pod).any(keeps_a_pod)).then_some(count))
}

/// The advice for a Deployment that has not opted in. Its strategy is unknown, because that needs further permissions.
const ROLLOUTS: &str = "A Deployment with the strategy RollingUpdate can also move by a rollout (docs/workloads.md)";
