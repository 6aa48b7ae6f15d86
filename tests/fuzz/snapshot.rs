//! The stored objects as the judges read them. Objects that can't be read are left out.

use std::{collections::BTreeMap, sync::Arc};

use control_plane::memory::Store;
use noderotation_core::{
    api::{
        json,
        karpenter::{Node, NodeClaim, NodePool},
        keys,
        meta::Meta,
        pod::Pod,
        shared::Shared,
    },
    policy::{read, resolve::governing},
};
use serde::de::DeserializeOwned;

use super::{
    judge::of_kind,
    world::judges::snapshot::{Pool, Snapshot},
};

pub fn snapshot(store: &Store) -> Snapshot {
    let policies = of_kind(store, "rotationpolicies").map(read::policy).map(|policy| (policy.name.clone(), policy)).collect();
    let claims = readable::<NodeClaim>(store, "nodeclaims");
    let nodes = readable::<Node>(store, "nodes");
    let mut placeholders = readable::<Pod>(store, "pods");
    placeholders.retain(|pod| pod.metadata.name.starts_with(keys::PLACEHOLDER_PREFIX));
    let pool = |object: Shared<NodePool>| {
        let is_own = |meta: &Meta| meta.label(keys::NODEPOOL_LABEL) == Some(&object.metadata.name);
        let nodes = nodes.iter().filter(|node| is_own(&node.metadata));
        let nodes: BTreeMap<_, _> = nodes.map(|node| (node.metadata.name.clone(), node.clone())).collect();
        Pool {
            policies: governing(&policies, &object.metadata.labels).into_iter().cloned().collect(),
            claims: claims.iter().filter(|claim| is_own(&claim.metadata)).cloned().collect(),
            nodes: Arc::new(nodes),
            placeholders: placeholders.iter().filter(|pod| is_own(&pod.metadata)).cloned().collect(),
            // Nobody launches nodes here.
            is_hindered: true,
            object,
            ..Pool::default()
        }
    };
    let pools = readable(store, "nodepools").into_iter().map(pool).collect();
    Snapshot {
        now: store.now.unwrap(),
        pools,
        services: Vec::new(),
        jobs: Vec::new(),
        others: Vec::new(),
        local_volumes: Default::default(),
        is_incident: false,
    }
}

fn readable<T: DeserializeOwned>(store: &Store, plural: &str) -> Vec<Shared<T>> {
    of_kind(store, plural).filter_map(|object| json::from_value::<T>(object).ok()).map(Shared::from).collect()
}
