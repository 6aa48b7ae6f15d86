//! Restricts `plan` and `status` to one NodePool, or to the NodePools of one policy.

use std::collections::BTreeMap;

use clap::Args;
use noderotation_core::{
    api::{karpenter::NodePool, safe_text::first_of, shared::Shared},
    policy::resolve::governing,
    view::View,
};

use crate::pass::Look;

/// The maximum number of names that an error lists.
const NAMED: usize = 20;

/// The arguments that select NodePools. Without them, all NodePools are selected.
#[derive(Debug, Default, Args)]
pub(crate) struct PoolFilterArgs {
    /// Show only this NodePool. `plan` also lists its nodes and blockers
    #[arg(value_name = "POOL")]
    pub pool: Option<String>,

    /// Show only the NodePools that this RotationPolicy governs, including those where it conflicts with another policy
    #[arg(long, value_name = "NAME", conflicts_with = "pool")]
    pub policy: Option<String>,
}

impl PoolFilterArgs {
    /// Restricts a pass's decision (`look`) to the selected NodePools. Fails if the named NodePool or policy doesn't
    /// exist.
    pub(crate) fn select(&self, mut look: Look) -> Result<Look, String> {
        let Look { view, decision, .. } = &mut look;
        if let Some(pool) = &self.pool {
            ensure_exists(view, "NodePool", pool, &view.pools)?;
            view.unreadable.retain(|broken| broken.kind == "NodePool");
        }
        if let Some(policy) = &self.policy {
            ensure_exists(view, "RotationPolicy", policy, &view.policies)?;
        }
        decision.steps.retain(|name, _| self.has(view, name));
        decision.errors.retain(|name, _| self.has(view, name));
        Ok(look)
    }

    /// Returns whether this NodePool is selected.
    pub(super) fn has(&self, view: &View, name: &str) -> bool {
        match self {
            Self { pool: Some(pool), .. } => pool == name,
            Self { policy: Some(policy), .. } => is_governed_by(view, name, policy),
            _ => true,
        }
    }
}

/// Returns whether the policy governs the NodePool, or conflicts with another policy over it. An unreadable NodePool
/// matches every policy.
fn is_governed_by(view: &View, pool: &str, policy: &str) -> bool {
    let is_among = |pool: &Shared<NodePool>| governing(&view.policies, &pool.metadata.labels).iter().any(|one| one.name == policy);
    view.pools.get(pool).is_none_or(is_among)
}

/// Checks that an object of this kind and name exists, even if it is unreadable. The error lists the known names.
pub(super) fn ensure_exists<T>(view: &View, kind: &str, name: &str, known: &BTreeMap<String, T>) -> Result<(), String> {
    if known.contains_key(name) || view.why_unreadable(kind, name).is_some() {
        return Ok(());
    }
    let text = first_of(known.keys(), NAMED, [", ", " "]);
    let known = match known.len() {
        0 => "the cluster has none".into(),
        1 => format!("the cluster has only {text}"),
        _ => format!("the cluster has {text}"),
    };
    Err(format!("there is no {kind} {name}; {known}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[test]
    fn a_policy_means_the_pools_that_it_governs_or_is_in_conflict_on() {
        let taken = |pool: Option<&str>, policy: Option<&str>| {
            let filter = PoolFilterArgs { pool: pool.map(str::to_owned), policy: policy.map(str::to_owned) };
            filter.select(fixture::look()).map(|look| look.decision.steps.into_keys().collect::<Vec<_>>().join(" "))
        };
        assert_eq!(taken(None, None).unwrap(), "alone api batch tied web");
        assert_eq!(taken(None, Some("nights")).unwrap(), "batch web");
        assert_eq!(taken(None, Some("a")).unwrap(), "tied");
        assert_eq!(taken(Some("web"), None).unwrap(), "web");
        assert_eq!(taken(Some("wbe"), None).unwrap_err(), "there is no NodePool wbe; the cluster has alone, api, batch, tied, web");
        assert_eq!(taken(None, Some("night")).unwrap_err(), "there is no RotationPolicy night; the cluster has a, b, nights, weekdays");
        assert!(is_governed_by(&fixture::view(), "a pool that can't be read", "nights"));
        let missing = ensure_exists(&View::default(), "NodePool", "web", &BTreeMap::<String, ()>::new()).unwrap_err();
        assert_eq!(missing, "there is no NodePool web; the cluster has none");
    }
}
