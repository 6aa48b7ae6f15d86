//! Writes on a Node: protection from voluntary disruption, cordon, taint, and their removal. Only noderotation's own
//! changes are ever reverted.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Taint;

use super::{Patch, Verdict};
use crate::api::{karpenter::Node, keys, meta::Meta};

#[derive(Debug, Clone, PartialEq)]
pub enum NodeWrite {
    /// Sets `karpenter.sh/do-not-disrupt` for the rotation of `claim`.
    Protect { claim: String },
    /// Protects it, and cordons it unless it is cordoned.
    Cordon { claim: String },
    /// Removes the annotations, the cordon and the protection that this owner set.
    Restore { owner: Owner },
    /// Adds or removes the `due` taint. A label goes with it, because metadata-only lists show no taints.
    Taint { is_due: bool },
}

/// The rotations whose changes to a Node are reverted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Owner {
    Claim(String),
    /// Any rotation except those of these NodeClaims.
    NoneOf(BTreeSet<String>),
}

const TRUE: &str = "true";
/// The value of [`keys::MARKED`] on a Node that only has the `due` taint, so that one list finds all changed Nodes.
const ONLY_TAINTED: &str = "due";
/// The annotations of this program on a Node.
const MARKS: [&str; 4] = [keys::SURGE_FOR, keys::DO_NOT_DISRUPT_OWNED, keys::DO_NOT_DISRUPT_WAS, keys::CORDONED];

impl NodeWrite {
    /// Returns descriptions of the write and of its precondition.
    pub(super) fn describe(&self, node: &str) -> (String, String) {
        let (message, condition) = match self {
            Self::Protect { claim } => ("protect from voluntary disruption", format!("only the rotation of {claim} uses it")),
            Self::Cordon { claim } => ("protect from voluntary disruption, and cordon", format!("only the rotation of {claim} uses it")),
            Self::Taint { is_due: true } => ("taint, so that evicted Pods avoid it", "it exists".into()),
            Self::Taint { is_due: false } => ("remove noderotation's taint", "it exists".into()),
            Self::Restore { .. } => ("remove noderotation's annotations, cordon and protection", "they belong to this rotation".into()),
        };
        (format!("Node {node}: {message}"), condition)
    }

    /// Returns the patch that applies this write to the Node, or why none is sent.
    pub(super) fn evaluate(&self, node: &Node) -> Verdict {
        match self {
            Self::Protect { claim } => foreign_rotation(&node.metadata, claim).unwrap_or_else(|| protect(node, claim).into()),
            Self::Cordon { claim } => foreign_rotation(&node.metadata, claim).unwrap_or_else(|| cordon(node, claim).into()),
            Self::Restore { owner } => restore(node, owner),
            Self::Taint { is_due } => taint(node, *is_due),
        }
    }
}

/// Whether the Node has the annotations or the label that a rotation sets when it protects or cordons it.
pub fn has_our_annotations(node: &Meta) -> bool {
    node.annotations.keys().any(|key| MARKS.contains(&key.as_ref())) || node.label(keys::MARKED) == Some(TRUE)
}

/// Whether the Node's labels show that it has noderotation's `due` taint.
pub fn is_tainted(node: &Meta) -> bool {
    node.label(keys::DUE).is_some() || node.label(keys::MARKED) == Some(ONLY_TAINTED)
}

/// Returns `Verdict::NotMine` if the Node belongs to the rotation of a NodeClaim other than `claim`.
fn foreign_rotation(meta: &Meta, claim: &str) -> Option<Verdict> {
    match meta.annotation(keys::SURGE_FOR) {
        Some(other) if other != claim => Some(Verdict::NotMine(format!("the Node belongs to the rotation of {other}"))),
        _ => None,
    }
}

/// Builds the patch that assigns the Node to the rotation of `claim`, and sets `karpenter.sh/do-not-disrupt`.
fn protect(node: &Node, claim: &str) -> Patch {
    let meta = &node.metadata;
    let mut patch = Patch::of(meta).note(meta, keys::SURGE_FOR, Some(claim.into()));
    if meta.label(keys::MARKED) != Some(TRUE) {
        patch = patch.label(keys::MARKED, Some(TRUE));
    }
    match meta.annotation(keys::DO_NOT_DISRUPT) {
        Some(TRUE) => patch,
        // Any other value is a user's, and is restored afterwards. One that was removed meanwhile stays removed.
        was => patch.set(keys::DO_NOT_DISRUPT, TRUE).set(keys::DO_NOT_DISRUPT_OWNED, TRUE).note(
            meta,
            keys::DO_NOT_DISRUPT_WAS,
            was.map(str::to_owned),
        ),
    }
}

/// Builds the patch that protects the Node and cordons it. An existing cordon isn't recorded as noderotation's.
fn cordon(node: &Node, claim: &str) -> Patch {
    let patch = protect(node, claim);
    if node.spec.unschedulable { patch } else { patch.set(keys::CORDONED, TRUE).cordon(true) }
}

/// Returns the patch that adds (`is_due`) or removes noderotation's `PreferNoSchedule` taint and its labels.
fn taint(node: &Node, is_due: bool) -> Verdict {
    let meta = &node.metadata;
    if has_taint(node) == is_due && is_tainted(meta) == is_due {
        return Verdict::Already;
    }
    let mut taints = taints_of_others(node);
    taints.extend(is_due.then(|| Taint {
        key: keys::DUE.into(),
        value: Some(TRUE.into()),
        effect: "PreferNoSchedule".into(),
        time_added: None,
    }));
    let patch = Patch::of(meta).label(keys::DUE, is_due.then_some(TRUE)).taints(taints);
    if meta.label(keys::MARKED) == Some(TRUE) {
        return patch.into();
    }
    patch.label(keys::MARKED, is_due.then_some(ONLY_TAINTED)).into()
}

fn has_taint(node: &Node) -> bool {
    node.spec.taints.iter().any(|taint| taint.key == keys::DUE)
}

fn taints_of_others(node: &Node) -> Vec<Taint> {
    node.spec.taints.iter().filter(|taint| taint.key != keys::DUE).cloned().collect()
}

/// Returns the patch that reverts a rotation's annotations, protection and cordon, if they belong to `owner`.
fn restore(node: &Node, owner: &Owner) -> Verdict {
    let meta = &node.metadata;
    if !has_our_annotations(meta) {
        return Verdict::Already;
    }
    let of = meta.annotation(keys::SURGE_FOR);
    let meant = match owner {
        Owner::Claim(claim) => of.is_none_or(|of| of == claim),
        Owner::NoneOf(anchored) => of.is_none_or(|of| !anchored.contains(of)),
    };
    if !meant {
        return Verdict::NotMine(format!("the Node belongs to the rotation of {}", of.unwrap_or_default()));
    }
    let mut patch = Patch::of(meta).clear_all(meta, &MARKS);
    if meta.annotation(keys::DO_NOT_DISRUPT_OWNED) == Some(TRUE) && meta.annotation(keys::DO_NOT_DISRUPT) == Some(TRUE) {
        patch = match meta.annotation(keys::DO_NOT_DISRUPT_WAS) {
            Some(was) => patch.set(keys::DO_NOT_DISRUPT, was),
            None => patch.clear(keys::DO_NOT_DISRUPT),
        };
    }
    if meta.annotation(keys::CORDONED) == Some(TRUE) && node.spec.unschedulable {
        patch = patch.cordon(false);
    }
    // Earlier versions gave a replacement the taint without its label.
    if has_taint(node) && !is_tainted(meta) {
        patch = patch.taints(taints_of_others(node));
    }
    if meta.label(keys::MARKED).is_some() {
        patch = patch.label(keys::MARKED, is_tainted(meta).then_some(ONLY_TAINTED));
    }
    patch.into()
}
