//! Defines the only write to a workload's Pod: the removal of `karpenter.sh/do-not-disrupt`.

use super::{Patch, Verdict};
use crate::api::{keys, pod::Pod};

/// Returns descriptions of the removal of the Pod's `do-not-disrupt`, and of its precondition.
pub(super) fn describe(namespace: &str, name: &str) -> (String, String) {
    (format!("Pod {namespace}/{name}: remove {}", keys::DO_NOT_DISRUPT), "it is the same Pod, and has opted in".into())
}

/// Returns the patch that removes the Pod's `do-not-disrupt`, if it still has this UID and has opted in.
pub(super) fn evaluate(uid: &str, pod: &Pod) -> Verdict {
    let meta = &pod.metadata;
    // The successor in a StatefulSet has the same name, and must stay protected.
    if meta.uid != uid {
        return Verdict::Gone;
    }
    if meta.annotation(keys::MOVE) != Some(keys::BY_DRAIN) {
        return Verdict::NotMine(format!("the Pod {} no longer has {}: {}", meta.name, keys::MOVE, keys::BY_DRAIN));
    }
    Patch::of(meta).clear_all(meta, &[keys::DO_NOT_DISRUPT]).into()
}
