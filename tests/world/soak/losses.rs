//! The judge of losses. It plays a cluster with passes and with Karpenter alone, and objects if a drain of ours destroys a
//! local volume earlier, ends a Pod that doesn't come back, kills a protected Job that would have finished, or takes the
//! majority of a workload that a bad node has hurt. It reads the Pods and the scenario, and none of our records.

use std::cell::LazyCell;

use chrono::TimeDelta;
use noderotation::world::{fleet::GRACE_PERIOD, models::pod_fault::FaultyNodes};
use noderotation_core::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    pods::{is_ownerless, volume_claims},
};

use super::{Told, alone::without_passes, play};
use crate::{
    at_risk::{EMPTY_DIR, EPHEMERAL},
    defects::Defect,
    judges::{
        history::History,
        snapshot::{Pool, Replica, Service, Snapshot, is_local},
    },
    outcomes::{Case, Exception, drains, drains::Drain, first, stranding::is_lost_by_drain},
    scenario::{Scenario, begin},
};

pub const NAME: &str = "(losses)";

/// An objection ends with its cause, if that is one of these.
pub const IN_LAST_GRACE_PERIOD: &str = ", because the node's deadline is less than its grace period away";
pub const NAMES_NO_NODE: &str = ", because its Pod is gone, and it names no node";
pub const ON_REQUEST: &str = ", because a request overrides the hold";
pub const WITHOUT_SAFEGUARDS: &str = ", because `settleTimeout: 0s` turns off the safeguards for workloads";

/// Plays a scenario, and adds this judge's objections and exceptions to those of the others.
pub fn play_and_compare(scenario: &Scenario, defect: Option<Defect>) -> Told {
    let mut told = play(scenario, defect, None);
    let alone = LazyCell::new(|| play(&without_passes(scenario.clone()), None, None));
    let deleted_alone = |claim: &NodeClaim| deletion_time(&alone, claim);
    let (history, drains) = (&told.history, drains::of(&told.history));
    let rollouts = drains::rollouts(history);
    for drain in &drains {
        let mut cases = destroyed_volumes(scenario, history, drain);
        cases.extend(lost_pods(drain));
        cases.extend(evictions_after_failed_rollouts(history, &rollouts, drain));
        cases.retain(|_| is_destroyed_before(history, drain, deleted_alone(drain.claim)));
        cases.extend(killed_jobs(history, drain, deleted_alone));
        cases.extend(lost_majorities(scenario, history, &drains, drain));
        for Case { words, exception } in cases {
            let words = format!("{NAME} {}: the drain of {} {words}", drain.now(), drain.name());
            match exception {
                Some(exception) => told.exceptions.push((exception, words)),
                None => told.wrong.push(words),
            }
        }
    }
    told
}

/// Returns when a NodeClaim is deleted without passes, or `None` for never. One that was launched during the simulation has
/// no counterpart there, and would expire. Consolidation doesn't count, because it only removes empty nodes.
fn deletion_time(alone: &Told, claim: &NodeClaim) -> Option<Time> {
    let is_initial = claim.metadata.creation_timestamp <= Some(begin());
    let deletion = alone.world.history.iter().find(|entry| is_initial && entry.claim == claim.metadata.name && entry.event.begins_drain());
    deletion.map(|entry| entry.at).or(claim.deadline())
}

/// Returns each change of the cluster from the beginning of a drain until its NodeClaim is gone.
fn changes_during<'a>(history: &'a History, drain: &'a Drain<'_>) -> impl Iterator<Item = (&'a Snapshot, &'a Snapshot)> {
    let changes = history.moments[drain.begun - 1..].windows(2).map(|pair| (&pair[0].cluster, &pair[1].cluster));
    changes.take_while(|(before, _)| has_claim(before, drain))
}

fn has_claim(cluster: &Snapshot, drain: &Drain<'_>) -> bool {
    cluster.pool(drain.pool.name()).is_some_and(|pool| pool.claim(drain.name()).is_some())
}

fn is_destroyed_before(history: &History, drain: &Drain<'_>, limit: Option<Time>) -> bool {
    let is_gone = changes_during(history, drain).any(|(_, after)| !has_claim(after, drain));
    is_gone && limit.is_none_or(|limit| history.moments[drain.begun].cluster.now < limit)
}

/// Returns the local volumes on a drained node. The data of one that names no node is where its Pod last ran.
fn destroyed_volumes(scenario: &Scenario, history: &History, drain: &Drain<'_>) -> Vec<Case> {
    let case = |volume: &String| {
        let uses_it = |pod: &&Replica| pod.node().is_some() && volume_claims(&pod.object).any(|claim| claim == volume);
        let last_pod = || history.moments[..drain.begun].iter().rev().flat_map(|moment| moment.cluster.pods()).find(uses_it);
        let named = drain.cluster.local_volumes.get(volume).map(String::as_str);
        named.or_else(|| last_pod()?.node()).filter(|node| *node == drain.node())?;
        let is_given_up = last_pod().is_some_and(Replica::allows_eviction);
        let cause = if named.is_none() && !drain.pods().any(|pod| uses_it(&pod)) { NAMES_NO_NODE } else { "" };
        Some(Case {
            words: format!("destroys the local volume {volume} early{cause}"),
            exception: first([(Exception::LossRequested, drain.is_asked_for()), (Exception::MoveEvict, is_given_up)]),
        })
    };
    scenario.given.volumes.keys().map(|(_, claim)| claim).filter(|claim| is_local(claim)).filter_map(case).collect()
}

/// Returns the Pods on a drained node that don't come back, or only without their data or work.
fn lost_pods(drain: &Drain<'_>) -> impl Iterator<Item = Case> {
    drain.pods().filter_map(|pod| {
        let meta = &pod.object.metadata;
        let is_killed = pod.is_idle_runner() && drain.is_forced_before_deadline();
        let exception = match is_lost_by_drain(pod) || is_killed {
            true => first([(Exception::LossRequested, drain.is_asked_for()), (Exception::MoveEvict, pod.allows_eviction())]),
            false => Some(first([
                (Exception::EmptyDir, meta.label("app") == Some(EMPTY_DIR)),
                (Exception::EphemeralVolume, meta.label("app") == Some(EPHEMERAL)),
                (Exception::OwnerlessPod, is_ownerless(&pod.object)),
            ])?),
        };
        Some(Case { words: format!("ends the Pod {} early", meta.name), exception })
    })
}

/// Returns the workloads that have all their Pods on a drained node, although a rollout from it has failed.
fn evictions_after_failed_rollouts(history: &History, rollouts: &[(Drain<'_>, usize)], drain: &Drain<'_>) -> Vec<Case> {
    let has_only_old_pods = |service: &Service| {
        service.serving().count() >= service.wanted.max(1) && service.serving().all(|pod| pod.node() == Some(drain.node()))
    };
    let failed = drains::failed_rollouts(history, rollouts, drain).map(|index| &drain.cluster.services[index]);
    let case = |service: &Service| Case { words: format!("evicts {}, whose rollout has failed", service.name), exception: None };
    failed.filter(|service| has_only_old_pods(service)).map(case).collect()
}

/// Returns the protected Jobs that a drain has killed, and that would have finished before Karpenter's own drain was forced.
fn killed_jobs(history: &History, drain: &Drain<'_>, deleted_alone: impl Fn(&NodeClaim) -> Option<Time>) -> Vec<Case> {
    let forced_alone = || Some(later(deleted_alone(drain.claim)?, drain.claim.spec.grace()? - TimeDelta::seconds(GRACE_PERIOD)));
    let mut cases = Vec::new();
    for (before, after) in changes_during(history, drain) {
        for job in before.jobs.iter().filter(|job| job.node() == Some(drain.node()) && job.is_protected() && is_ended(job, after)) {
            let Some(finish) = job.finishes_at.filter(|finish| after.now < *finish) else { continue };
            if forced_alone().is_none_or(|forced| finish < forced) {
                let is_in_last_grace_period = drain.claim.deadline().is_some() && !drain.is_forced_before_deadline();
                let (name, cause) = (&job.object.metadata.name, if is_in_last_grace_period { IN_LAST_GRACE_PERIOD } else { "" });
                cases.push(Case {
                    words: format!("kills the Job {name} at {}, which would have finished at {finish}{cause}", after.now),
                    exception: drain.is_asked_for().then_some(Exception::LossRequested),
                });
            }
        }
    }
    cases
}

/// Whether a running Pod is terminating or gone at the next moment.
fn is_ended(pod: &Replica, next: &Snapshot) -> bool {
    !pod.is_ending && !next.pods().any(|other| other.id == pod.id && !other.is_ending)
}

/// Returns the workloads that lose their majority by an eviction of this drain, after another drain has hurt them.
fn lost_majorities(scenario: &Scenario, history: &History, drains: &[Drain<'_>], drain: &Drain<'_>) -> Vec<Case> {
    let has_majority = |service: &Service| service.serving().count() * 2 > service.wanted;
    let mut cases = Vec::new();
    for (before, after) in changes_during(history, drain) {
        for (index, service) in before.services.iter().enumerate() {
            let is_evicted = |pod: &Replica| pod.node() == Some(drain.node()) && is_ended(pod, after);
            if !has_majority(service) || has_majority(&after.services[index]) || !service.serving().any(is_evicted) {
                continue;
            }
            let others = || drains.iter().filter(|other| other.begun < drain.begun);
            let is_moved = |pod: &&Replica| others().any(|other| has_moved(history, other, index, pod));
            if let Some(hurt) = service.pods.iter().filter(|pod| fails_on_bad_node(scenario, before, pod)).find(is_moved) {
                let cause = cause_of_lost_majority(drain);
                let (name, hurt) = (&service.name, &hurt.object.metadata.name);
                let words = format!("takes the majority of {name} at {}, whose Pod {hurt} fails on a bad node{cause}", after.now);
                cases.push(Case { words, exception: None });
            }
        }
    }
    cases
}

fn cause_of_lost_majority(drain: &Drain<'_>) -> &'static str {
    if drain.is_unguarded() {
        WITHOUT_SAFEGUARDS
    } else if drain.is_asked_for() {
        ON_REQUEST
    } else {
        ""
    }
}

/// Whether a drain took a Ready Pod of the workload of this index, and `pod` was created during that drain.
fn has_moved(history: &History, drain: &Drain<'_>, service: usize, pod: &Replica) -> bool {
    let has_pod = |cluster: &Snapshot| cluster.services[service].pods.iter().any(|other| other.id == pod.id);
    drain.takes_ready_pod_of(&drain.cluster.services[service])
        && changes_during(history, drain).any(|(before, after)| !has_pod(before) && has_pod(after))
}

fn fails_on_bad_node(scenario: &Scenario, cluster: &Snapshot, pod: &Replica) -> bool {
    let claim = cluster.pools.iter().flat_map(Pool::claims).find(|claim| claim.node() == pod.node());
    let launched = claim.and_then(|claim| claim.metadata.creation_timestamp);
    let has_fault = scenario.pod_fault.as_ref().zip(launched).is_some_and(|(fault, launched)| {
        let is_affected = fault.period.contains(&cluster.now) && pod.object.metadata.name.contains(fault.workloads);
        is_affected && fault.nodes == FaultyNodes::New && fault.period.contains(&launched)
    });
    pod.is_on_bad_image || (pod.is_starting && has_fault)
}
