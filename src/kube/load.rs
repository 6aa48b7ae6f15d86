//! Reads the View with five concurrent lists. Of Pods and Nodes, only those with noderotation's labels are listed.

use std::collections::BTreeMap;

use noderotation_core::{
    api::{
        json,
        karpenter::{Node, NodeClaim, NodePool},
        keys,
        pod::Pod,
        shared::Shared,
    },
    policy::{Policy, read},
    view::{Unreadable, View},
};

use super::{
    call::Api,
    list::{List, Listed},
    resource::{NODECLAIMS, NODEPOOLS, NODES, POLICIES, pods},
};
use crate::{cluster::Failure, compact::Compactor};

/// Lists the policies, NodePools, NodeClaims, placeholders and marked Nodes. Objects that can't be parsed go into
/// `view.unreadable`. If several lists fail, returns the first failure in preflight's order, so that every pass reports
/// the same error.
pub(super) async fn load(api: &Api) -> Result<View, Failure> {
    let placeholders = List::new("Pod", pods(&api.settings.namespace)).with_label_selector(keys::SURGE_FOR);
    let marked = List::new("Node", NODES).with_label_selector(keys::MARKED).metadata_only();
    let (policies, view, placeholders, marked) = futures::join!(
        policies(api),
        karpenter(api),
        placeholders.read(api, json::from_slice::<Shared<Pod>>),
        marked.read(api, json::direct::<Shared<Node>>),
    );
    let mut view = view?;
    add_policies(&mut view, policies?);
    view.placeholders = by_name(placeholders?, &mut view.unreadable, |pod| pod.metadata.name.clone());
    view.marked = by_name(marked?, &mut view.unreadable, |node| node.metadata.name.clone()).into();
    Ok(view)
}

/// Lists the NodePools and NodeClaims, and returns a View that contains only those.
pub(super) async fn karpenter(api: &Api) -> Result<View, Failure> {
    let (pools, claims, compactor) = (List::new("NodePool", NODEPOOLS), List::new("NodeClaim", NODECLAIMS), Compactor::default());
    let claim = |raw: &[u8]| json::direct::<NodeClaim>(raw).map(|claim| Shared::from(compactor.compact_claim(claim)));
    let (pools, claims) = futures::join!(pools.read(api, json::direct::<Shared<NodePool>>), claims.read(api, claim));
    let mut unreadable = Vec::new();
    Ok(View {
        pools: by_name(pools?, &mut unreadable, |pool| pool.metadata.name.clone()),
        claims: by_name(claims?, &mut unreadable, |claim| claim.metadata.name.clone()).into(),
        unreadable,
        ..View::default()
    })
}

/// Lists and parses the RotationPolicies.
pub(super) async fn policies(api: &Api) -> Result<Listed<Policy>, Failure> {
    List::new("RotationPolicy", POLICIES).read(api, |raw| json::direct(raw).map(|object| read::policy(&object))).await
}

pub(super) fn add_policies(view: &mut View, policies: Listed<Policy>) {
    view.policies = by_name(policies, &mut view.unreadable, |policy| policy.name.clone()).into();
}

/// Indexes the listed items by name, and appends those that could not be parsed to `unreadable`.
fn by_name<T>(listed: Listed<T>, unreadable: &mut Vec<Unreadable>, name: impl Fn(&T) -> String) -> BTreeMap<String, T> {
    unreadable.extend(listed.unreadable);
    listed.items.into_iter().map(|item| (name(&item), item)).collect()
}

#[cfg(test)]
mod tests;
