//! The cases in which nobody knows which policy is meant for a pool. They never open our budget, and never remove it.

use std::fmt;

use crate::rotation::context::PoolContext;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt<'a> {
    Conflict,
    /// The governing policy has a wrong field.
    Invalid(&'a str),
    /// This policy, or its selector, can't be read. It may be meant for any pool.
    Unreadable(&'a str),
}

pub fn doubt<'a>(context: &PoolContext<'a>) -> Option<Doubt<'a>> {
    if !context.tied.is_empty() {
        return Some(Doubt::Conflict);
    }
    if let Some(policy) = context.policy.filter(|policy| !policy.is_valid()) {
        return Some(Doubt::Invalid(&policy.name));
    }
    let unreadable = context.view.unreadable.iter().filter(|object| object.kind == "RotationPolicy").map(|object| &object.name);
    let without_selector = context.view.policies.values().filter(|policy| policy.selector.is_none()).map(|policy| &policy.name);
    unreadable.chain(without_selector).min().map(|name| Doubt::Unreadable(name))
}

impl fmt::Display for Doubt<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Conflict => formatter.write_str("several policies match the pool equally well"),
            Self::Invalid(policy) => write!(formatter, "RotationPolicy {policy} is invalid"),
            Self::Unreadable(policy) => write!(formatter, "RotationPolicy {policy} can't be read, and may be meant for this pool"),
        }
    }
}
