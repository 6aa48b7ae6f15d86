//! The cases in which nobody knows which policy is meant for a pool. They never open our NodePool budget, and never
//! remove it.

use super::{blocker::Blocker, table::BlockerCode};
use crate::rotation::context::PoolContext;

pub fn doubt(context: &PoolContext<'_>) -> Option<Blocker> {
    if !context.tied.is_empty() {
        return Some(Blocker::new(BlockerCode::Conflict, "several RotationPolicies select the NodePool with equal specificity"));
    }
    if let Some(policy) = context.policy.filter(|policy| !policy.is_valid()) {
        return Some(Blocker::new(BlockerCode::InvalidPolicy, format!("RotationPolicy {} is invalid", policy.name)));
    }
    let unreadable = context.view.unreadable.iter().filter(|object| object.kind == "RotationPolicy").map(|object| &object.name);
    let without_selector = context.view.policies.values().filter(|policy| policy.selector.is_none()).map(|policy| &policy.name);
    let name = unreadable.chain(without_selector).min()?;
    Some(Blocker::new(BlockerCode::PolicyUnreadable, format!("RotationPolicy {name} can't be read, and might select this NodePool")))
}
