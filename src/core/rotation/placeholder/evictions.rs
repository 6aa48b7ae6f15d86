//! Reports a drain to the owners of the workloads that it evicts. They may read neither nodes nor policies, and Karpenter's
//! own Event says "Forceful Termination" for every NodeClaim that something else has deleted (`evictionReason` in its
//! `pkg/controllers/node/termination/terminator/eviction.go`).

use std::collections::BTreeMap;

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        pod::Pod,
        safe_text::list_first,
        state::Due,
        time::{later, to_annotation},
    },
    pods::{
        eviction::{is_waited_for, pod_grace_period},
        is_daemonset,
        workload::Workload,
    },
    rotation::{
        blockers::pods::is_own,
        context::PoolContext,
        notice::{Notice, Regarding},
        step::OnLanded,
    },
};

/// The maximum number of Events of one drain.
const EVENTS: usize = 50;
/// The maximum number of workloads in the log line. Few nodes can run more Pods.
const LOGGED: usize = 250;
/// The maximum number of Pods in one Event.
const NAMED: usize = 3;

/// Whether a drain has a replacement node.
#[derive(Clone, Copy)]
pub(super) enum Surge {
    Ready,
    /// The drain is a forceful fallback.
    Skipped,
}

/// Returns the log line and the Events for the deletion of this NodeClaim. It uses only the Pods that the checks before
/// the drain have read, so it never makes the drain wait.
pub(super) fn report(context: &PoolContext<'_>, claim: &NodeClaim, surge: Surge) -> OnLanded {
    let workloads = evicted_workloads(context, claim);
    let node = claim.node().unwrap_or_default();
    let evicted = if workloads.is_empty() { "no workload".into() } else { list_first(workloads.keys(), LOGGED) };
    let log = format!("the drain of Node {node} (NodeClaim {}) evicts {evicted}", claim.metadata.name);

    let cause = describe_cause(context, claim);
    let replacement = match surge {
        Surge::Ready => "Its replacement node was Ready first",
        Surge::Skipped => "There was no time to launch a replacement node first",
    };
    let event = |(workload, pods): (&Regarding, &Vec<&Pod>)| {
        let names = list_first(pods.iter().map(|pod| format!("Pod {}", pod.metadata.name)), NAMED);
        let message = format!(
            "noderotation drains Node {node}{cause}, which evicts {names}. {replacement}. PodDisruptionBudgets apply{}, although \
             Karpenter will call this \"Forceful Termination\".",
            describe_grace(context, claim, pods)
        );
        Notice::new(Reason::EvictedByRotation, workload.clone(), context.name(), message)
    };
    OnLanded::Drain { log, events: by_turns(&workloads).take(EVENTS).map(event).collect() }
}

/// Returns the Pods that the drain evicts, by their workload. Those of DaemonSets end with their node, and don't move.
fn evicted_workloads<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> BTreeMap<Regarding, Vec<&'a Pod>> {
    let is_evicted =
        |pod: &&Pod| is_waited_for(pod, context.now) && !pod.metadata.is_deleting() && !is_daemonset(pod) && !is_own(context, pod);
    let mut workloads = BTreeMap::<_, Vec<_>>::new();
    for pod in context.view.pods_of_claim(claim).unwrap_or_default().iter().filter(is_evicted) {
        workloads.entry(workload_of(pod)).or_default().push(pod);
    }
    workloads
}

/// Returns the object that the Pod's owner knows: its Deployment, another controller, or else the Pod itself.
fn workload_of(pod: &Pod) -> Regarding {
    let itself = Regarding::namespaced("v1", "Pod", &pod.metadata);
    let Some(owner) = pod.metadata.owner_references.iter().find(|owner| owner.controller == Some(true)) else { return itself };
    let (kind, name, uid) = match Workload::of(pod).filter(|workload| workload.kind() != owner.kind) {
        Some(deployment) => (deployment.kind().to_owned(), deployment.name().into(), String::new()),
        None => (owner.kind.clone(), owner.name.clone(), owner.uid.clone()),
    };
    Regarding { api_version: owner.api_version.clone().into(), kind: kind.into(), name, uid, ..itself }
}

/// Orders the workloads so that the namespaces take turns. Otherwise one tenant could use up the limit.
fn by_turns<T>(workloads: &BTreeMap<Regarding, T>) -> impl Iterator<Item = (&Regarding, &T)> {
    let mut turns = BTreeMap::<_, usize>::new();
    let mut ordered = Vec::from_iter(workloads);
    ordered.sort_by_cached_key(|(workload, _)| *turns.entry(&workload.namespace).and_modify(|turn| *turn += 1).or_default());
    ordered.into_iter()
}

/// Returns the clause that says why the node is replaced. It is empty if that reason has ended since the rotation began.
fn describe_cause(context: &PoolContext<'_>, claim: &NodeClaim) -> &'static str {
    let name = &claim.metadata.name;
    // A forceful fallback drains a candidate at once.
    let of_candidate = || context.candidates().iter().find(|candidate| candidate.claim == *name).map(|candidate| candidate.due);
    match context.census.as_ref().and_then(|census| census.anchored.get(name).copied()).or_else(of_candidate) {
        Some(Due::Asked | Due::Restart) => " at an administrator's request",
        Some(Due::Age) => " because of its age",
        Some(Due::Blackout) => " because of its age, ahead of a period without maintenance",
        Some(Due::Repair) => " because Pods fail on it",
        Some(Due::Drift) => " because it has drifted, as after a new node image (AMI)",
        None => "",
    }
}

/// Returns the clause that says when Karpenter deletes the first of these Pods without an eviction, if it ever does.
fn describe_grace(context: &PoolContext<'_>, claim: &NodeClaim, pods: &[&Pod]) -> String {
    let Some(grace) = claim.spec.grace() else { return String::new() };
    let own = pods.iter().map(|pod| pod_grace_period(pod)).max().unwrap_or_default();
    format!(" until {}", to_annotation(later(context.now, grace - own.min(grace))))
}
