//! Applies merge patches to objects as the API server does, but without checking their resource version.

use noderotation_core::{
    api::{karpenter::Node, meta::Meta},
    effect::Patch,
};

/// Applies the patch's labels and annotations to `meta`.
pub(super) fn metadata(meta: &mut Meta, patch: Patch) {
    for (changes, list) in [(patch.annotations, &mut meta.annotations), (patch.labels, &mut meta.labels)] {
        for (key, value) in changes {
            match value {
                Some(value) => drop(list.insert(key, value)),
                None => drop(list.remove(&key)),
            }
        }
    }
}

/// Applies the patch's taints, cordon, labels and annotations to a Node.
pub(super) fn node(node: &mut Node, mut patch: Patch) {
    if let Some(taints) = patch.taints.take() {
        node.spec.taints = taints;
    }
    node.spec.unschedulable = patch.unschedulable.unwrap_or(node.spec.unschedulable);
    metadata(&mut node.metadata, patch);
}
