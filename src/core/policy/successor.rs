//! Checks the annotation `noderotation.io/successor`, which moves a NodePool's Pods to the nodes of another.

use std::collections::BTreeMap;

use super::{Policy, resolve::governing};
use crate::api::{karpenter::NodePool, keys, safe_text::one_line};

/// Returns why the NodePool's successor can't take its Pods, with the remedy; `None` if it can, or if there is none.
pub fn obstacle(pool: &NodePool, pools: &[&NodePool], policies: &BTreeMap<String, Policy>) -> Option<String> {
    let name = pool.successor()?;
    let correct = format!("correct the annotation {}", keys::SUCCESSOR);
    let why = match pools.iter().find(|other| other.metadata.name == name) {
        _ if name == pool.metadata.name => format!("is the NodePool itself: {correct}"),
        None => format!("doesn't exist: create that NodePool, or {correct}"),
        Some(other) if other.metadata.is_deleting() => format!("is being deleted: {correct}"),
        Some(other) if other.spec.replicas.is_some() => format!("is static, so it launches no node for a Pod: {correct}"),
        Some(other) if other.successor().is_some() => format!("has a successor of its own: {correct} of one of them"),
        Some(other) if governing(policies, &other.metadata.labels).is_empty() => {
            "has no RotationPolicy, so its nodes would expire unreported: let a policy select it".into()
        }
        Some(_) => return None,
    };
    Some(format!("its successor {:?} {why}", one_line(name)))
}

/// Returns the advice for a NodePool that seems to be retired.
pub fn offer() -> String {
    format!("To move its Pods to another NodePool, name that in this one's annotation {}", keys::SUCCESSOR)
}
