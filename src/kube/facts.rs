//! Reads facts concurrently: the additional data that a decision asks for, such as the Pods of a node. A fact is
//! complete or missing: if one Pod of a node can't be parsed, or its list exceeds a limit, the whole fact has failed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
    time::Duration,
};

use futures::{StreamExt, stream};
use k8s_openapi::api::{events::v1::Event, policy::v1::PodDisruptionBudget};
use kube::core::Selector;
use noderotation_core::{
    api::{
        json,
        json::Unreadable,
        karpenter::Node,
        keys,
        pod::Pod,
        safe_text::one_line,
        scale::Controller,
        shared::Shared,
        time::{Time, from_api, from_micro},
    },
    effect::{Effect, Fresh, Kind, Target},
    pods::{nodes_of_pods_with, workload::Workload},
    view::{Answer, BLOCKED, Facts, NO_POOL, Need, PodEvent, Unread, View},
};

use super::{
    call::Api,
    dry_run::dry_run,
    execute,
    limits::estimate_memory,
    list::{List, Listed},
    resource::{NODES, PODS, events, pod_disruption_budgets, pods},
    workloads,
    workloads::ListedPods,
};
use crate::{
    cluster::Failure,
    compact::{Compactor, PartialPdb},
};

/// How many facts a pass reads concurrently.
const AT_ONCE: usize = 8;
/// The same for a command. A laptop is farther from the API server, and has memory for more responses.
const AT_ONCE_IN_COMMANDS: usize = 24;
/// The initial page size for lists of tenants' objects.
pub(super) const SMALL_PAGE: u32 = 64;
/// The initial page size for the Pods of a node.
const NODE_PAGE: u32 = 256;
/// The maximum number of volumes that one pass reads in a namespace. Each costs two requests.
const VOLUMES: usize = 1000;
/// The time within which a controller is expected to replace a deleted Pod.
const SUCCESSOR: Duration = Duration::from_secs(1);

/// A closure that stores a result in [`Facts`].
type Store = Box<dyn FnOnce(&mut Facts)>;

/// Reads the data that `needs` asks for into `view.facts`, and records failures in `view.facts.failed`. Skips
/// Prometheus queries.
pub(super) async fn read(api: &Api, pass: &str, view: &mut View, needs: &BTreeSet<Need>) {
    let known = &*view;
    let mut volumes: BTreeMap<&str, usize> = BTreeMap::new();
    known.facts.volumes.keys().for_each(|(namespace, _)| *volumes.entry(namespace).or_default() += 1);
    let singles = needs.iter().filter(|need| !matches!(need, Need::PodsOf(_)));
    let answers = stream::iter(singles).map(|need| {
        let allowed = check_read_limits(api, need, &mut volumes);
        async move { (need, if let Err(why) = allowed { Err(why) } else { read_fact(api, pass, need, known).await }) }
    });
    let answers: Vec<_> = answers.buffer_unordered(at_once(api)).collect().await;
    for (need, answer) in answers {
        match answer {
            Ok(store) => store(&mut view.facts),
            Err(why) => drop(view.facts.failed.insert(need.clone(), why)),
        }
    }
    let wanted = Vec::from_iter(needs.iter().filter_map(|need| if let Need::PodsOf(workload) = need { Some(workload) } else { None }));
    read_workloads(api, &mut view.facts, &wanted).await;
    read_again_if_lacking(api, view, wanted).await;
}

fn at_once(api: &Api) -> usize {
    if api.is_of_pass() { AT_ONCE } else { AT_ONCE_IN_COMMANDS }
}

/// Lists the Pods of workloads that are missing one again after a second, at most once per pass. Otherwise the moment
/// before a controller replaces a Pod would be reported as a failure to create it.
async fn read_again_if_lacking(api: &Api, view: &mut View, mut read: Vec<&Workload>) {
    read.retain(|workload| lacks_a_pod(view, workload));
    if read.is_empty() || api.has_waited.swap(true, Ordering::Relaxed) {
        return;
    }
    tokio::time::sleep(SUCCESSOR).await;
    for (workload, found) in pods_of(api, &read).await {
        if let ListedPods::All(replicas) = found {
            view.facts.pods_of.insert(workload, replicas);
        }
    }
}

/// Whether a workload has fewer Pods than desired, counting only up to one page. Larger lists are expensive, and one
/// missing Pod of so many holds no node.
fn lacks_a_pod(view: &View, workload: &Workload) -> bool {
    let (Ok(replicas), Ok(Some(wanted))) = (view.pods_of(workload), view.scale(workload)) else { return false };
    replicas.existing_pods() < wanted.min(SMALL_PAGE as usize)
}

/// Lists the Pods of each workload, in concurrent batches.
async fn pods_of(api: &Api, wanted: &[&Workload]) -> Vec<(Workload, ListedPods)> {
    let batches = workloads::batches(wanted.iter().copied());
    stream::iter(batches).map(async |batch| workloads::read(api, &batch, SMALL_PAGE).await).buffer_unordered(at_once(api)).concat().await
}

/// Lists the Pods of the workloads into `facts`. If a list fails, stores the partial result and the reason.
async fn read_workloads(api: &Api, facts: &mut Facts, wanted: &[&Workload]) {
    for (workload, found) in pods_of(api, wanted).await {
        match found {
            ListedPods::All(replicas) => drop(facts.pods_of.insert(workload, replicas)),
            ListedPods::Some(replicas, why) => {
                facts.some_pods_of.insert(workload.clone(), replicas);
                facts.failed.insert(Need::PodsOf(workload), why);
            }
        }
    }
}

/// Fails if a read must be skipped, because the pass is running out of time or has read too many volumes in the
/// namespace. `volumes` counts the volumes of each namespace.
fn check_read_limits<'n>(api: &Api, need: &'n Need, volumes: &mut BTreeMap<&'n str, usize>) -> Result<(), Unread> {
    if let Need::Volume(namespace, _) = need {
        let count = volumes.entry(namespace).or_default();
        *count += 1;
        if *count > VOLUMES {
            return Err(Unread::OverLimit(format!("more than {VOLUMES} volumes in one namespace")));
        }
    }
    let is_of_tenants = matches!(
        need,
        Need::PodsOn(_)
            | Need::PodsWith(..)
            | Need::LocalVolumes
            | Need::BudgetsIn(_)
            | Need::Scales(..)
            | Need::Deployment(..)
            | Need::Volume(..)
    );
    if is_of_tenants { api.has_time_for_tenants() } else { Ok(()) }
}

/// Reads the data for one `need`, and returns a closure that stores it.
async fn read_fact(api: &Api, pass: &str, need: &Need, view: &View) -> Result<Store, Unread> {
    Ok(match need.clone() {
        Need::NodesOfPool(pool) => {
            let nodes = nodes_of(api, &pool).await?;
            Box::new(|facts| drop(facts.nodes_of_pool.insert(pool, nodes.into())))
        }
        Need::Node(name) => {
            let target = Target { kind: Kind::Node, namespace: String::new(), name: name.clone() };
            let found = execute::read(api, &target).await?;
            let node = found.and_then(|found| if let Fresh::Node(node) = found { Some(node) } else { None });
            Box::new(|facts| drop(facts.nodes.insert(name, node)))
        }
        Need::PodsOn(node) => {
            let pods = pods_on(api, &node, view).await?;
            Box::new(|facts| drop(facts.pods_on.insert(node, pods.into_iter().collect())))
        }
        Need::Scale(workload) => read_scale(api, workload).await?,
        Need::Scales(namespace, controller) => read_scales(api, namespace, controller).await?,
        Need::Deployment(namespace, name) => {
            let target = Target { kind: Kind::Deployment, namespace: namespace.clone(), name: name.clone() };
            let found = execute::read(api, &target).await.map_err(|failure| unread_for_rollouts(api, failure))?;
            let deployment = found.and_then(|found| if let Fresh::Deployment(deployment) = found { Some(deployment) } else { None });
            Box::new(|facts| drop(facts.deployments.insert((namespace, name), deployment)))
        }
        Need::RolloutNamespaces => {
            let found = super::namespaces::opted_in(api).await.map_err(|failure| unread_for_rollouts(api, failure))?;
            Box::new(|facts| facts.rollout_namespaces = Some(found))
        }
        Need::BudgetsIn(namespace) => {
            let found = budgets_in(api, &namespace).await?;
            Box::new(|facts| drop(facts.budgets.insert(namespace, found.into_iter().collect())))
        }
        Need::Volume(namespace, claim) => {
            let found = super::volume::read(api, &namespace, &claim).await?;
            Box::new(|facts| drop(facts.volumes.insert((namespace, claim), found)))
        }
        Need::LocalVolumes => {
            let found = super::volume::list_local(api, view).await?;
            Box::new(|facts| facts.local_volumes = Some(found))
        }
        Need::CsiDrivers(node) => {
            let found = super::volume::read_drivers(api, &node).await?;
            Box::new(|facts| drop(facts.csi_drivers.insert(node, found)))
        }
        Need::PodsWith(namespace, labels) => {
            let nodes = nodes_with(api, &namespace, &labels).await?;
            Box::new(|facts| drop(facts.pods_with.insert((namespace, labels), nodes)))
        }
        Need::DryRun(write) => {
            let answer = dry_run(api, pass, &write.0, view.copy_of(&write.0.target())).await;
            require_rollout_permission(api, &write.0, &answer)?;
            Box::new(|facts| drop(facts.dry_runs.insert(write, answer)))
        }
        Need::BlockedClaims => {
            let notes = blocked_claims(api).await?;
            Box::new(|facts| facts.blocked_claims = Some(notes))
        }
        // The session queries Prometheus, and workloads are read in batches.
        Need::Query(_) | Need::PodsOf(_) => Box::new(|_| ()),
        Need::EventsAbout(pod) => {
            let newest = newest_by_reporter(events_about(api, &pod, view).await?);
            Box::new(|facts| drop(facts.events.insert(pod, newest)))
        }
    })
}

/// Returns the Events about a placeholder, without those of an earlier one of the same name.
async fn events_about(api: &Api, pod: &str, view: &View) -> Result<Vec<Event>, Unread> {
    let uid = view.placeholders.get(pod).map(|pod| format!(",regarding.uid={}", pod.metadata.uid)).unwrap_or_default();
    let list = List::new("Event", events(&api.settings.namespace));
    read_all_items(api, &list.with_field_selector(format!("regarding.kind=Pod,regarding.name={pod}{uid}")), json::from_slice).await
}

/// Returns the newest message of the `DisruptionBlocked` Events about each NodeClaim, by its UID.
async fn blocked_claims(api: &Api) -> Result<BTreeMap<String, String>, Unread> {
    let list = super::events::list(format!("regarding.kind=NodeClaim,reason={BLOCKED}"));
    let to_entry = |event: Event| Some((last_seen(&event), event.regarding?.uid?, one_line(&event.note?).into_owned()));
    let mut entries = read_all_items(api, &list, |raw| json::from_slice(raw).map(to_entry)).await?;
    entries.sort();
    Ok(entries.into_iter().flatten().map(|(_, uid, note)| (uid, note)).collect())
}

/// Converts the failure of a read that only rollouts need.
fn unread_for_rollouts(api: &Api, failure: Failure) -> Unread {
    match &failure {
        Failure::Forbidden { .. } if api.are_rollouts_implicit => Unread::Forbidden(failure.to_string()),
        _ => failure.into(),
    }
}

/// Fails if a pass that took `--rollouts` from the Lease may not patch this Deployment. If an admission policy rejects
/// the write instead, it would do so in a scheduled pass too.
fn require_rollout_permission(api: &Api, write: &Effect, answer: &Answer) -> Result<(), Unread> {
    match (write, answer) {
        // The message is from `forbiddenMessage` in `k8s.io/apiserver/pkg/endpoints/handlers/responsewriters/errors.go`.
        (Effect::Deployment { .. }, Answer::Refused { status: 403, words })
            if api.are_rollouts_implicit && words.contains("cannot patch resource") =>
        {
            Err(Unread::Forbidden(words.clone()))
        }
        _ => Ok(()),
    }
}

/// Reads the desired replicas and `minReadySeconds` of one workload, and returns a closure that stores them.
async fn read_scale(api: &Api, workload: Workload) -> Result<Store, Unread> {
    let controller = workloads::controller(api, &workload).await?;
    Ok(Box::new(move |facts| {
        controller.iter().for_each(|controller| facts.min_ready.add(workload.kind(), controller));
        facts.scale.insert(workload, controller.map(|controller| controller.replicas()));
    }))
}

/// Reads the desired replicas and `minReadySeconds` of all controllers of one kind in a namespace, and returns a
/// closure that stores them.
async fn read_scales(api: &Api, namespace: String, controller: Controller) -> Result<Store, Unread> {
    let (scales, min_ready) = workloads::scales(api, &namespace, controller, SMALL_PAGE).await?;
    Ok(Box::new(move |facts| {
        facts.scales.insert((namespace, controller), scales);
        facts.min_ready.0.extend(min_ready.0);
    }))
}

/// Lists the metadata of a NodePool's Nodes, by name. [`NO_POOL`] selects the Nodes outside of any NodePool.
async fn nodes_of(api: &Api, pool: &str) -> Result<BTreeMap<String, Shared<Node>>, Unread> {
    let selector = if pool == NO_POOL { format!("!{}", keys::NODEPOOL_LABEL) } else { format!("{}={pool}", keys::NODEPOOL_LABEL) };
    let list = List::new("Node", NODES).with_label_selector(selector).metadata_only();
    let nodes = read_all_items(api, &list, json::direct::<Shared<Node>>).await?;
    Ok(nodes.into_iter().map(|node| (node.metadata.name.clone(), node)).collect())
}

/// Lists the Pods on a node, except those that have succeeded or failed.
async fn pods_on(api: &Api, node: &str, view: &View) -> Result<Vec<Pod>, Unread> {
    let pool = view.claims.values().find(|claim| claim.node() == Some(node)).and_then(|claim| claim.pool());
    let list = List::new("Pod", PODS).with_field_selector(format!("spec.nodeName={node},status.phase!=Succeeded,status.phase!=Failed"));
    // Before Kubernetes 1.34, a second page makes the API server scan the cluster's Pods in etcd.
    let list = list.limited(pool.map_or_else(|| "the Pods outside of NodePools".into(), |pool| format!("NodePool {pool}")), NODE_PAGE);
    let compactor = Compactor::default();
    let read = |raw: &[u8]| json::direct(raw).map(|pod| compactor.compact_pod(pod));
    let listed =
        list.read_weighed(api, read, |pod| Some((&pod.metadata.namespace, estimate_memory(&(&pod.metadata, &pod.spec, &pod.status)))));
    require_all_items(&list, listed.await)
}

/// Returns the node of each Pod in a namespace that has these labels, and has neither completed nor begun to terminate.
async fn nodes_with(api: &Api, namespace: &str, labels: &BTreeMap<String, String>) -> Result<Vec<String>, Unread> {
    let list = List::new("Pod", pods(namespace)).with_field_selector("status.phase!=Succeeded,status.phase!=Failed");
    let list =
        list.with_label_selector(Selector::from_iter(labels.clone()).to_string()).limited(format!("namespace {namespace}"), SMALL_PAGE);
    let node = |pod: Pod| nodes_of_pods_with([&pod], namespace, labels);
    Ok(read_all_items(api, &list, |raw| json::direct(raw).map(node)).await?.into_iter().flatten().collect())
}

/// Lists the PodDisruptionBudgets of a namespace.
async fn budgets_in(api: &Api, namespace: &str) -> Result<Vec<PodDisruptionBudget>, Unread> {
    let list = List::new("PodDisruptionBudget", pod_disruption_budgets(namespace)).limited(format!("namespace {namespace}"), SMALL_PAGE);
    let read = |raw: &[u8]| json::direct::<PartialPdb>(raw).map(PodDisruptionBudget::from);
    require_all_items(
        &list,
        list.read_weighed(api, read, |budget| Some((budget.metadata.namespace.as_deref()?, estimate_memory(budget)))).await,
    )
}

/// Lists all items, and fails if any of them can't be parsed.
async fn read_all_items<T>(api: &Api, list: &List, read: impl Fn(&[u8]) -> Result<T, Unreadable>) -> Result<Vec<T>, Unread> {
    require_all_items(list, list.read(api, read).await)
}

/// Returns the listed items, or an error if the list failed or any item could not be parsed.
fn require_all_items<T>(list: &List, listed: Result<Listed<T>, Failure>) -> Result<Vec<T>, Unread> {
    let listed = listed?;
    match listed.unreadable.first() {
        None => Ok(listed.items),
        Some(broken) => {
            Err(Unread::OverLimit(format!("{}: {} {} can't be read: {}", list.description(), broken.kind, broken.name, broken.why)))
        }
    }
}

/// Returns the newest Event of each reporting controller. Events of the older API have their reporter and times in the
/// deprecated fields.
fn newest_by_reporter(mut events: Vec<Event>) -> BTreeMap<String, PodEvent> {
    events.sort_by_key(last_seen);
    let with_reporter = |event: Event| {
        let source = event.deprecated_source.and_then(|source| source.component);
        let reporter = event.reporting_controller.filter(|name| !name.is_empty()).or(source).unwrap_or_else(|| "unknown".into());
        (reporter, PodEvent { reason: event.reason.unwrap_or_default(), message: one_line(&event.note.unwrap_or_default()).into_owned() })
    };
    events.into_iter().map(with_reporter).collect()
}

/// Returns when an Event last occurred: the latest of all its timestamps.
fn last_seen(event: &Event) -> Option<Time> {
    let times = [
        event.series.as_ref().map(|series| from_micro(&series.last_observed_time)),
        event.deprecated_last_timestamp.as_ref().map(from_api),
        event.event_time.as_ref().map(from_micro),
        event.deprecated_first_timestamp.as_ref().map(from_api),
        event.metadata.creation_timestamp.as_ref().map(from_api),
    ];
    times.into_iter().flatten().max()
}

#[cfg(test)]
mod tests;
