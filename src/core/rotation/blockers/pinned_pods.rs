//! Holds a node whose drain would strand a Pod that selects nodes by name. No replacement has such a name, so placeholders
//! and the checks of their nodes leave these Pods out.

use std::collections::{BTreeMap, BTreeSet};

use super::volumes;
use crate::{
    api::{
        karpenter::{Node, NodeClaim},
        keys,
        pod::Pod,
    },
    pods::{
        fit, is_completed, node_of, pod_name,
        requests::{effective_requests, is_pinned, named_nodes},
        workload::{Workload, is_serving},
    },
    rotation::{blocker_table::BlockerKind, cause::Blocker, context::PoolContext},
    view::Missing,
};

/// The maximum number of other nodes that are read for the Pods of one node.
const MOST_NODES: usize = 10;

/// Returns the hold of a node with such a Pod. The last moment overrides it, because operators pin their helpers in the
/// same way, and move them afterwards.
pub fn hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let pods = context.view.or_default(context.view.pods_of_claim(claim))?;
    if pods.excess().is_some() {
        return Ok(None);
    }
    let Some(pod) = first_stranded(context, pods)? else { return Ok(None) };
    let detail = format!(
        "Pod {} selects nodes by name, and would stay Pending after a drain (select nodes by another label in its Pod template)",
        pod_name(pod)
    );
    let remedy = format!("To accept that outage, run `noderotation rotate {}`", claim.node().unwrap_or_default());
    Ok(Some(Blocker { remedy: Some(remedy), ..Blocker::new(BlockerKind::PodPinned, detail) }))
}

/// Returns the first of these Pods of one node that must stay Ready, and for which no other node that it names has room.
pub fn first_stranded<'a>(context: &PoolContext<'a>, pods: impl IntoIterator<Item = &'a Pod>) -> Result<Option<&'a Pod>, Missing> {
    // Other controllers that name nodes, such as custom DaemonSets, create a Pod for each new node.
    let is_of_replicas = |pod: &Pod| Workload::of(pod).is_some_and(|own| ["Deployment", "ReplicaSet", "StatefulSet"].contains(&own.kind()));
    let mut pinned = Vec::from_iter(pods.into_iter().filter(|pod| is_pinned(pod) && is_serving(pod) && is_of_replicas(pod)));
    pinned.sort_by_cached_key(|pod| pod_name(pod));
    let names = BTreeSet::from_iter(pinned.iter().flat_map(|pod| other_nodes(context, pod)));
    let hosts = Missing::all(names.into_iter().take(MOST_NODES).map(|name| context.view.or_default(Host::read(context, name))))?;
    let mut hosts = BTreeMap::from_iter(hosts.into_iter().flatten().map(|host| (host.node.metadata.name.as_str(), host)));
    for pod in pinned {
        let named = other_nodes(context, pod);
        let volumes = context.view.or_default(volumes::bound_volumes(context, pod))?;
        let attaches = |node: &Node| volumes.iter().all(|volume| fit::matches_a_term(volume.terms, &node.metadata.labels));
        match hosts.iter_mut().find(|(name, host)| named.contains(name) && attaches(host.node) && host.has_room_for(pod)) {
            Some((_, host)) => host.pods.push(pod),
            None => return Ok(Some(pod)),
        }
    }
    Ok(None)
}

/// Returns the Nodes that the Pod names, except its own. A hostname is assumed to be the Node's name, unless a Node of the
/// NodePool has it as its label.
fn other_nodes<'a>(context: &PoolContext<'a>, pod: &'a Pod) -> Vec<&'a str> {
    let of_pool = context.view.nodes_of_pool(context.name()).ok();
    let resolve = |name: &'a str| {
        let labeled = of_pool.into_iter().flatten().find(|(_, node)| node.metadata.label(keys::HOSTNAME_LABEL) == Some(name));
        labeled.map_or(name, |(name, _)| name)
    };
    named_nodes(pod).take(MOST_NODES).map(resolve).filter(|name| node_of(pod) != Some(name)).collect()
}

/// A node that takes Pods, with those that use its room. A placeholder counts, because other Pods move there.
struct Host<'a> {
    node: &'a Node,
    pods: Vec<&'a Pod>,
}

impl<'a> Host<'a> {
    /// Returns `None` if the Node is gone, NotReady, cordoned or being replaced.
    fn read(context: &PoolContext<'a>, name: &str) -> Result<Option<Self>, Missing> {
        let mut claims = context.view.claims.values();
        if claims.any(|claim| claim.node() == Some(name) && (claim.is_leaving() || claim.is_marked())) {
            return Ok(None);
        }
        let Some(node) = context.view.node(name)? else { return Ok(None) };
        if !node.is_ready() || node.spec.unschedulable || node.metadata.is_deleting() {
            return Ok(None);
        }
        let pods = context.view.pods_on(name)?;
        Ok(pods.excess().is_none().then(|| Self { node, pods: pods.iter().filter(|pod| !is_completed(pod)).collect() }))
    }

    fn has_room_for(&self, pod: &Pod) -> bool {
        let requests = effective_requests(pod).unwrap_or_default();
        requests.0.keys().all(|resource| fit::lack_of(resource, &[pod], self.node, &self.pods).is_none())
            && fit::lack_of_slots(1, self.node, &self.pods).is_none()
            && fit::first_refusal(&[pod], self.node, &self.pods).is_none()
    }
}
