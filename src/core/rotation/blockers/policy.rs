//! Detects that it is unclear which policy applies to a NodePool. noderotation then neither opens nor removes its
//! NodePool disruption budget.

use crate::rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext};

/// Returns a blocker if several policies tie for the NodePool, its policy is invalid, or any policy or selector is
/// unreadable.
pub(crate) fn unclear_policy_blocker(context: &PoolContext<'_>) -> Option<Blocker> {
    if !context.tied.is_empty() {
        return Some(Blocker::new(BlockerKind::Conflict, "several RotationPolicies select the NodePool with equal specificity"));
    }
    if let Some(policy) = context.policy.filter(|policy| !policy.is_valid()) {
        return Some(Blocker::new(BlockerKind::InvalidPolicy, format!("RotationPolicy {} is invalid", policy.name)));
    }
    let unreadable = context.view.unreadable.iter().filter(|object| object.kind == "RotationPolicy").map(|object| &object.name);
    let without_selector = context.view.policies.values().filter(|policy| policy.selector.is_none()).map(|policy| &policy.name);
    let name = unreadable.chain(without_selector).min()?;
    Some(Blocker::new(BlockerKind::PolicyUnreadable, format!("RotationPolicy {name} can't be read, and might select this NodePool")))
}
