//! Reads the Pods and the desired replicas of workloads. Workloads of one namespace share a list, so a node costs few
//! requests.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use futures::{StreamExt, stream};
use kube::core::Selector;
use noderotation_core::{
    api::{
        json,
        pod::Pod,
        scale::{Controller, MinReady, Scalable, Scales},
    },
    pods::workload::{Replicas, Workload},
    view::Unread,
};

use super::{call::Api, list::List, resource::pods};

/// The maximum number of values in one label selector.
const VALUES: usize = 50;
/// How many workloads are listed concurrently when each needs its own list.
const AT_ONCE: usize = 4;

/// Groups workloads so that one list request serves each group: same namespace, and same key of the identifying label.
pub(super) fn batches<'a>(workloads: impl Iterator<Item = &'a Workload>) -> Vec<Vec<&'a Workload>> {
    let mut alike: BTreeMap<_, Vec<&Workload>> = BTreeMap::new();
    for workload in workloads {
        let key = workload.label().map(|(key, _)| key);
        alike.entry((workload.namespace(), key)).or_default().push(workload);
    }
    let chunks = alike.into_iter().flat_map(|((_, key), workloads)| {
        let size = if key.is_some() { VALUES } else { workloads.len() };
        workloads.chunks(size).map(<[_]>::to_vec).collect::<Vec<_>>()
    });
    chunks.collect()
}

/// The Pods of one workload.
pub(super) enum ListedPods {
    All(Replicas),
    /// The Pods that were read before the list failed, and the reason.
    Some(Replicas, Unread),
}

/// Lists the Pods of a batch of workloads with one request. If that exceeds a size limit, lists each workload
/// separately, so that a large one does not fail the others.
pub(super) async fn read(api: &Api, batch: &[&Workload], page: u32) -> Vec<(Workload, ListedPods)> {
    let Some(first) = batch.first() else { return Vec::new() };
    let values: BTreeSet<&str> = batch.iter().filter_map(|workload| Some(workload.label()?.1)).collect();
    let selector = first.label().map(|(key, _)| format!("{key} in ({})", Vec::from_iter(values).join(",")));
    let together = list_and_tally(api, batch, selector, format!("namespace {}", first.namespace()), page).await;
    let each = stream::iter(together).map(async |(workload, found)| {
        let own = if matches!(found, ListedPods::Some(_, Unread::OverLimit(_) | Unread::Postponed(_))) {
            read_alone(api, &workload, page).await
        } else {
            None
        };
        own.unwrap_or((workload, found))
    });
    each.buffered(AT_ONCE).collect().await
}

/// Lists the Pods of one workload by its own selector. Returns `None` if it has no selector or identifying label.
async fn read_alone(api: &Api, workload: &Workload, page: u32) -> Option<(Workload, ListedPods)> {
    let of_controller = match controller(api, workload).await {
        Ok(controller) => controller.and_then(|controller| Selector::try_from(controller.selector()?.clone()).ok()),
        Err(why) => return Some((workload.clone(), ListedPods::Some(Replicas::default(), why))),
    };
    let by_label = || workload.label().map(|(key, value)| format!("{key}={value}"));
    let selector = of_controller.map(|selector| selector.to_string()).or_else(by_label)?;
    list_and_tally(api, &[workload], Some(selector), limit_owner(workload), page).await.pop()
}

/// Lists Pods and counts the replicas of each workload in `batch`, without keeping the Pod objects. Skips Pods that
/// can't be parsed.
async fn list_and_tally(api: &Api, batch: &[&Workload], selector: Option<String>, owner: String, page: u32) -> Vec<(Workload, ListedPods)> {
    let Some(first) = batch.first() else { return Vec::new() };
    let list = List::new("Pod", pods(first.namespace())).with_field_selector("status.phase!=Succeeded,status.phase!=Failed");
    let list = selector.into_iter().fold(list, List::with_label_selector).limited(owner, page);
    let found: BTreeMap<Workload, Replicas> = batch.iter().map(|workload| ((*workload).clone(), Replicas::default())).collect();
    let found = RefCell::new(found);
    // A list restarts if its continue token expires, so a Pod may be seen twice.
    let seen = RefCell::new(BTreeSet::new());
    let add = |pod: Pod| {
        for workload in Workload::all_of(&pod) {
            if let Some(replicas) = found.borrow_mut().get_mut(&workload)
                && seen.borrow_mut().insert((workload, pod.metadata.name.clone()))
            {
                replicas.add(&pod);
            }
        }
    };
    let listed = async {
        api.has_time_for_tenants()?;
        Ok::<_, Unread>(list.read(api, |raw| json::direct(raw).map(add)).await?)
    };
    let failure = listed.await.err();
    let with_end = |(workload, replicas)| match &failure {
        None => (workload, ListedPods::All(replicas)),
        Some(why) => (workload, ListedPods::Some(replicas, why.clone())),
    };
    found.into_inner().into_iter().map(with_end).collect()
}

/// Gets the workload's Deployment, ReplicaSet or StatefulSet. Returns `None` for other kinds, if it is missing, or
/// without the permission to list it.
pub(super) async fn controller(api: &Api, workload: &Workload) -> Result<Option<Scalable>, Unread> {
    let Some(kind) = ["Deployment", "ReplicaSet", "StatefulSet"].into_iter().find(|kind| *kind == workload.kind()) else { return Ok(None) };
    api.has_time_for_tenants()?;
    let name = workload.name().replace(',', "\\,").replace('=', "\\=");
    let list = list_of_apps_kind(kind, workload.namespace()).with_field_selector(format!("metadata.name={name}"));
    Ok(list.limited(limit_owner(workload), 1).read_if_allowed(api, json::direct).await?.pop())
}

/// Returns the name under which reads of single workloads count against the size limits. It differs from the
/// namespace's, whose allowance the shared lists may have used up.
fn limit_owner(workload: &Workload) -> String {
    format!("the workloads of namespace {}", workload.namespace())
}

/// Returns a list request for one kind of the `apps/v1` API group in a namespace.
pub(super) fn list_of_apps_kind(kind: &'static str, namespace: &str) -> List {
    List::new(kind, format!("/apis/apps/v1/namespaces/{namespace}/{}s", kind.to_lowercase()))
}

/// Returns the desired replicas and the `minReadySeconds` of a namespace's workloads whose Pods have this kind of controller.
///
/// Kubernetes keeps ten old ReplicaSets of each Deployment, so those are only listed if the Deployments can't be.
pub(super) async fn scales(api: &Api, namespace: &str, controller: Controller, page: u32) -> Result<(Scales, MinReady), Unread> {
    let list_of = |kind| list_of_apps_kind(kind, namespace).limited(format!("namespace {namespace}"), page);
    let (scales, min_ready) = (RefCell::new(Scales::new()), RefCell::new(MinReady::default()));
    let mut list = list_of(controller.kind());
    if controller == Controller::ReplicaSet {
        let add = |deployment: Scalable| {
            min_ready.borrow_mut().add("Deployment", &deployment);
            scales.borrow_mut().insert(("Deployment".into(), deployment.metadata.name.clone()), deployment.replicas());
        };
        let deployments = list_of("Deployment").read_if_allowed(api, |raw| json::direct(raw).map(add)).await?;
        if !deployments.is_empty() {
            list = list.with_label_selector("!pod-template-hash");
        }
    }
    let add = |object: Scalable| {
        min_ready.borrow_mut().add(controller.kind(), &object);
        object.add_to(&mut scales.borrow_mut(), controller);
    };
    list.read_if_allowed(api, |raw| json::direct(raw).map(add)).await?;
    Ok((scales.into_inner(), min_ready.into_inner()))
}
