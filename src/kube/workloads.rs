//! Reads the Pods of workloads, and how many are wanted. Those of one namespace share a list, so a node costs few requests.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use super::{call::Api, list::List, resource::pods};
use crate::{
    api::{
        json,
        pod::Pod,
        scale::{Controller, Scalable, Scales},
    },
    pods::workload::{Replicas, Workload},
    view::Unread,
};

/// Values in one label selector.
const VALUES: usize = 50;

/// The workloads that one list serves: those of a namespace whose labels have the same key.
pub fn batches<'a>(workloads: impl Iterator<Item = &'a Workload>) -> Vec<Vec<&'a Workload>> {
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

/// Pods are counted as they are read, and none is kept. One that can't be read is left out.
pub async fn read(api: &Api, batch: &[&Workload], page: u32) -> Result<BTreeMap<Workload, Replicas>, Unread> {
    let Some((namespace, label)) = batch.first().map(|first| (first.namespace(), first.label())) else { return Ok(BTreeMap::new()) };
    let mut list = List::of("Pod", pods(namespace)).where_field("status.phase!=Succeeded,status.phase!=Failed");
    if let Some((key, _)) = label {
        let values: BTreeSet<&str> = batch.iter().filter_map(|workload| Some(workload.label()?.1)).collect();
        list = list.labelled(format!("{key} in ({})", Vec::from_iter(values).join(",")));
    }
    let found: BTreeMap<Workload, Replicas> = batch.iter().map(|workload| ((*workload).clone(), Replicas::default())).collect();
    let found = RefCell::new(found);
    // A list begins again if its continuation expires.
    let seen = RefCell::new(BTreeSet::new());
    let count = |pod: Pod| {
        for workload in Workload::all_of(&pod) {
            if let Some(replicas) = found.borrow_mut().get_mut(&workload)
                && seen.borrow_mut().insert((workload, pod.metadata.name.clone()))
            {
                replicas.add(&pod);
            }
        }
    };
    list.limited(format!("namespace {namespace}"), page).read(api, |raw| json::direct(raw).map(count)).await?;
    Ok(found.into_inner())
}

/// The objects are counted as they are read, and none is kept.
pub async fn scales(api: &Api, namespace: &str, controller: Controller, page: u32) -> Result<Scales, Unread> {
    let list = List::of(controller.kind(), format!("/apis/apps/v1/namespaces/{namespace}/{}s", controller.kind().to_lowercase()));
    let scales = RefCell::new(Scales::new());
    let add = |object: Scalable| object.add_to(&mut scales.borrow_mut(), controller);
    list.limited(format!("namespace {namespace}"), page).read_if_allowed(api, |raw| json::direct(raw).map(add)).await?;
    Ok(scales.into_inner())
}
