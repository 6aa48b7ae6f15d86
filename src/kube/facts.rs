//! Reads, concurrently, the facts that rules request in addition to the View. A fact is complete or missing: if one Pod
//! of a node can't be parsed, or its list exceeds a limit, the whole fact fails.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
    time::Duration,
};

use futures::{StreamExt, stream};
use k8s_openapi::api::{events::v1::Event, policy::v1::PodDisruptionBudget};

use super::{
    call::Api,
    dry_run::dry_run,
    execute,
    limits::estimate_memory,
    list::{List, Listed},
    resource::{NODES, PODS, events, pod_disruption_budgets},
    workloads::{self, ListedPods},
};
use crate::{
    api::{
        json::{self, Unreadable},
        karpenter::Node,
        keys,
        pod::Pod,
        safe_text::one_line,
        scale::Controller,
        shared::Shared,
        time::{Time, from_api, from_micro},
    },
    cluster::Failure,
    compact::{Compactor, PartialPdb},
    effect::{Fresh, Kind, Target},
    pods::workload::Workload,
    view::{Facts, NO_POOL, Need, PodEvent, Unread, View},
};

/// The number of facts that are read concurrently.
const AT_ONCE: usize = 8;
/// The page size for lists of tenant-controlled objects.
pub const SMALL_PAGE: u32 = 64;
/// The maximum number of volumes read per namespace and pass. Each costs two requests.
const VOLUMES: usize = 1000;
/// The time within which a controller is expected to replace a deleted Pod.
const SUCCESSOR: Duration = Duration::from_secs(1);

/// A closure that stores one fact in [`Facts`].
type Store = Box<dyn FnOnce(&mut Facts)>;

/// Reads the facts in `needs` into `view.facts`, and records the failures in `facts.failed`. Skips Prometheus queries.
pub async fn read(api: &Api, pass: &str, view: &mut View, needs: &BTreeSet<Need>) {
    let known = &*view;
    let mut volumes: BTreeMap<&str, usize> = BTreeMap::new();
    known.facts.volumes.keys().for_each(|(namespace, _)| *volumes.entry(namespace).or_default() += 1);
    let singles = needs.iter().filter(|need| !matches!(need, Need::PodsOf(_)));
    let answers = stream::iter(singles).map(|need| {
        let allowed = check_read_limits(api, need, &mut volumes);
        async move { (need, if let Err(why) = allowed { Err(why) } else { read_fact(api, pass, need, known).await }) }
    });
    let answers: Vec<_> = answers.buffer_unordered(AT_ONCE).collect().await;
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

/// Waits a second, then lists the Pods of the workloads that lack one again. This happens at most once per pass.
///
/// Between the deletion of a Pod and its replacement, a workload looks as if its controller couldn't create Pods. That
/// would hold its nodes, and report it as not recovered after an earlier drain.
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

/// Returns whether a workload has fewer Pods than its controller wants. Workloads of a page or more are excluded:
/// listing them is expensive, and one missing Pod holds no node.
fn lacks_a_pod(view: &View, workload: &Workload) -> bool {
    let (Ok(replicas), Ok(Some(wanted))) = (view.pods_of(workload), view.scale(workload)) else { return false };
    replicas.existing_pods() < wanted.min(SMALL_PAGE as usize)
}

/// Lists the Pods of these workloads, in concurrent batches.
async fn pods_of(api: &Api, wanted: &[&Workload]) -> Vec<(Workload, ListedPods)> {
    let batches = workloads::batches(wanted.iter().copied());
    stream::iter(batches).map(async |batch| workloads::read(api, &batch, SMALL_PAGE).await).buffer_unordered(AT_ONCE).concat().await
}

/// Lists the Pods of these workloads into `facts`. An incomplete list is stored separately, and recorded as a failure.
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

/// Fails if a limit forbids reading this fact: too many volumes in its namespace, or too little time left. `volumes`
/// counts the volumes per namespace.
fn check_read_limits<'n>(api: &Api, need: &'n Need, volumes: &mut BTreeMap<&'n str, usize>) -> Result<(), Unread> {
    if let Need::Volume(namespace, _) = need {
        let count = volumes.entry(namespace).or_default();
        *count += 1;
        if *count > VOLUMES {
            return Err(Unread::OverLimit(format!("more than {VOLUMES} volumes in one namespace")));
        }
    }
    let is_of_tenants = matches!(need, Need::PodsOn(_) | Need::BudgetsIn(_) | Need::Scales(..) | Need::Deployment(..) | Need::Volume(..));
    if is_of_tenants { api.has_time_for_tenants() } else { Ok(()) }
}

/// Reads one fact from the API server, and returns the closure that stores it.
async fn read_fact(api: &Api, pass: &str, need: &Need, view: &View) -> Result<Store, Unread> {
    Ok(match need.clone() {
        Need::NodesOfPool(pool) => {
            let nodes = nodes_of(api, &pool).await?;
            Box::new(|facts| drop(facts.nodes_of_pool.insert(pool, nodes.into())))
        }
        Need::UnreadyNodes(pool) => {
            let list = List::new("Node", NODES).with_label_selector(format!("{}={pool}", keys::NODEPOOL_LABEL));
            let unready = |node: Node| (!node.is_ready()).then_some(node.metadata.name);
            let names = read_all_items(api, &list, |raw| json::direct(raw).map(unready)).await?;
            Box::new(|facts| drop(facts.unready_nodes.insert(pool, names.into_iter().flatten().collect())))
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
            let found = execute::read(api, &target).await?;
            let deployment = found.and_then(|found| if let Fresh::Deployment(deployment) = found { Some(deployment) } else { None });
            Box::new(|facts| drop(facts.deployments.insert((namespace, name), deployment)))
        }
        Need::RolloutNamespaces => {
            let found = super::namespaces::opted_in(api).await?;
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
        Need::Rehearsal(write) => {
            let answer = dry_run(api, pass, &write.0, view.copy_of(&write.0.target())).await;
            Box::new(|facts| drop(facts.rehearsals.insert(write, answer)))
        }
        Need::ClaimEvents(reason) => {
            let list = super::events::list(format!("regarding.kind=NodeClaim,reason={reason}"));
            let event_message = |event: Event| Some((last_seen(&event), event.regarding?.uid?, one_line(&event.note?).into_owned()));
            let mut event_message = read_all_items(api, &list, |raw| json::from_slice(raw).map(event_message)).await?;
            event_message.sort();
            Box::new(move |facts| {
                drop(facts.claim_events.insert(reason, event_message.into_iter().flatten().map(|(_, uid, note)| (uid, note)).collect()))
            })
        }
        // The session queries Prometheus, and workloads are read in batches.
        Need::Query(_) | Need::PodsOf(_) => Box::new(|_| ()),
        Need::EventsAbout(pod) => {
            let uid = view.placeholders.get(&pod).map(|pod| format!(",regarding.uid={}", pod.metadata.uid)).unwrap_or_default();
            let list = List::new("Event", events(&api.terms.namespace))
                .with_field_selector(format!("regarding.kind=Pod,regarding.name={pod}{uid}"));
            let newest = newest_by_reporter(read_all_items(api, &list, json::from_slice).await?);
            Box::new(|facts| drop(facts.events.insert(pod, newest)))
        }
    })
}

/// Reads the desired replicas and `minReadySeconds` of one workload.
async fn read_scale(api: &Api, workload: Workload) -> Result<Store, Unread> {
    let controller = workloads::controller(api, &workload).await?;
    Ok(Box::new(move |facts| {
        controller.iter().for_each(|controller| facts.min_ready.add(workload.kind(), controller));
        facts.scale.insert(workload, controller.map(|controller| controller.replicas()));
    }))
}

/// Reads the desired replicas and `minReadySeconds` of all workloads in a namespace that have this kind of controller.
async fn read_scales(api: &Api, namespace: String, controller: Controller) -> Result<Store, Unread> {
    let (scales, min_ready) = workloads::scales(api, &namespace, controller, SMALL_PAGE).await?;
    Ok(Box::new(move |facts| {
        facts.scales.insert((namespace, controller), scales);
        facts.min_ready.0.extend(min_ready.0);
    }))
}

/// Lists the metadata of a NodePool's Nodes, by name. [`NO_POOL`] selects the Nodes of no NodePool.
async fn nodes_of(api: &Api, pool: &str) -> Result<BTreeMap<String, Shared<Node>>, Unread> {
    let selector = if pool == NO_POOL { format!("!{}", keys::NODEPOOL_LABEL) } else { format!("{}={pool}", keys::NODEPOOL_LABEL) };
    let list = List::new("Node", NODES).with_label_selector(selector).metadata_only();
    let nodes = read_all_items(api, &list, json::direct::<Shared<Node>>).await?;
    Ok(nodes.into_iter().map(|node| (node.metadata.name.clone(), node)).collect())
}

/// Lists the Pods on a Node that have not succeeded or failed, within the size limits.
async fn pods_on(api: &Api, node: &str, view: &View) -> Result<Vec<Pod>, Unread> {
    let pool = view.claims.values().find(|claim| claim.node() == Some(node)).and_then(|claim| claim.pool());
    let list = List::new("Pod", PODS).with_field_selector(format!("spec.nodeName={node},status.phase!=Succeeded,status.phase!=Failed"));
    let list = list.limited(pool.map_or_else(|| "the Pods outside of NodePools".into(), |pool| format!("NodePool {pool}")), SMALL_PAGE);
    let slimmer = Compactor::default();
    let read = |raw: &[u8]| json::direct(raw).map(|pod| slimmer.compact_pod(pod));
    let listed =
        list.read_weighed(api, read, |pod| Some((&pod.metadata.namespace, estimate_memory(&(&pod.metadata, &pod.spec, &pod.status)))));
    require_all_items(&list, listed.await)
}

/// Lists the PodDisruptionBudgets of a namespace, within the size limits.
async fn budgets_in(api: &Api, namespace: &str) -> Result<Vec<PodDisruptionBudget>, Unread> {
    let list = List::new("PodDisruptionBudget", pod_disruption_budgets(namespace)).limited(format!("namespace {namespace}"), SMALL_PAGE);
    let read = |raw: &[u8]| json::direct::<PartialPdb>(raw).map(PodDisruptionBudget::from);
    require_all_items(
        &list,
        list.read_weighed(api, read, |budget| Some((budget.metadata.namespace.as_deref()?, estimate_memory(budget)))).await,
    )
}

/// Reads all items of a list. Fails if any item can't be parsed.
async fn read_all_items<T>(api: &Api, list: &List, read: impl Fn(&[u8]) -> Result<T, Unreadable>) -> Result<Vec<T>, Unread> {
    require_all_items(list, list.read(api, read).await)
}

/// Returns the items of a list result. Fails if the request failed, or any item can't be parsed.
fn require_all_items<T>(list: &List, listed: Result<Listed<T>, Failure>) -> Result<Vec<T>, Unread> {
    let listed = listed?;
    match listed.unreadable.first() {
        None => Ok(listed.items),
        Some(broken) => {
            Err(Unread::OverLimit(format!("{}: {} {} can't be read: {}", list.description(), broken.kind, broken.name, broken.why)))
        }
    }
}

/// Returns the newest Event of each reporting controller. Events from the core API have their reporter and times in the
/// deprecated fields.
fn newest_by_reporter(mut events: Vec<Event>) -> BTreeMap<String, PodEvent> {
    events.sort_by_key(last_seen);
    let event_message = |event: Event| {
        let source = event.deprecated_source.and_then(|source| source.component);
        let reporter = event.reporting_controller.filter(|name| !name.is_empty()).or(source).unwrap_or_else(|| "unknown".into());
        (reporter, PodEvent { reason: event.reason.unwrap_or_default(), message: one_line(&event.note.unwrap_or_default()).into_owned() })
    };
    events.into_iter().map(event_message).collect()
}

/// Returns the latest of an Event's timestamps.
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
