//! Finds the nodes that keep the data of a PersistentVolume.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::NodeSelectorRequirement;

use super::requests::named_nodes;
use crate::api::{karpenter::Node, volume::Volume};

/// How the keys end by which Kubernetes and storage drivers name a node.
const NODE_KEYS: [&str; 5] = ["metadata.name", "/hostname", "/node", "/nodeid", "/nodename"];

/// The namespace and the name of a PersistentVolumeClaim.
pub type ClaimName = (String, String);

/// The bound PersistentVolumes that name their nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalVolumes {
    /// Their claims, by each value that names a node.
    pub by_node: BTreeMap<String, Vec<ClaimName>>,
    /// Why none is known, for a reason that lasts. Only the volumes of a node's Pods hold it then.
    pub why_unlisted: Option<String>,
}

impl LocalVolumes {
    /// Picks them from the volumes of these claims.
    pub fn among(volumes: &BTreeMap<ClaimName, Volume>, is_node: impl Fn(&str) -> bool) -> Self {
        let entries = volumes.iter().flat_map(|(claim, volume)| nodes_of(volume, &is_node).into_iter().map(move |node| (node, claim)));
        entries.map(|(node, claim)| (node.clone(), claim.clone())).collect()
    }

    /// Returns the claims of the volumes that name this Node, or one of its labels that identify it.
    pub fn on<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a ClaimName> {
        let ids = node.metadata.labels.iter().filter(|(key, id)| is_node_key(key) && **id != node.metadata.name).map(|(_, id)| id);
        ids.chain([&node.metadata.name]).filter_map(|id| self.by_node.get(id)).flatten()
    }
}

impl FromIterator<(String, ClaimName)> for LocalVolumes {
    fn from_iter<T: IntoIterator<Item = (String, ClaimName)>>(entries: T) -> Self {
        let mut volumes = Self::default();
        entries.into_iter().for_each(|(node, claim)| volumes.by_node.entry(node).or_default().push(claim));
        volumes
    }
}

/// Returns the nodes to which its node affinity limits a volume, if it names them. A node's name counts under any key, because
/// storage drivers use their own.
pub fn nodes_of(volume: &Volume, is_node: impl Fn(&str) -> bool) -> Vec<&String> {
    let (Volume::Bound { terms, .. } | Volume::Local { terms, .. }) = volume else { return Vec::new() };
    let has_one_node = |requirement: &NodeSelectorRequirement| matches!(requirement.values.as_deref(), Some([value]) if is_node(value));
    named_nodes(terms, |requirement| requirement.operator == "In" && (is_node_key(&requirement.key) || has_one_node(requirement)))
}

fn is_node_key(key: &str) -> bool {
    NODE_KEYS.iter().any(|end| key.ends_with(end))
}
