//! The way and the setting for drift of one pool. The findings of `check` and `simulate` advise the same.

use super::chances::Chances;
use crate::{
    api::{
        budget::Nodes,
        karpenter::{NodePool, PATIENCE},
    },
    headroom,
    policy::{
        Way,
        drift::{self, Setting},
    },
    schedule::findings::{self, needed_at_once},
    world::{fleet::PoolSpec, scenario::Rule},
};

/// The values of `atOnce` that are tried, in percent. Few values let pools share a policy.
const SHARES: [u8; 3] = [10, 25, 50];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Choice {
    pub drift: Setting,
    /// The percent of nodes that Karpenter replaces at a time; `None` for the placeholder.
    pub at_once: Option<u8>,
}

/// The reason why a pool doesn't go by placeholder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Why {
    Large,
    Full,
    Dear,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chosen {
    pub choice: Choice,
    pub why: Option<Why>,
    /// Only for the placeholder.
    pub chances: Option<Chances>,
}

impl Chosen {
    /// `rule` has the pool under a plain policy with the wished windows.
    pub fn first(rule: &Rule<'_>, pools: &[&NodePool]) -> Self {
        let Rule { pool: spec, policy, schedule, derivation, .. } = rule;
        let (pool, nodes) = (&*spec.pool, spec.size());
        let by_placeholder = Self::of(pool, None, None);
        let Some(policy) = policy.filter(|_| !shares(spec).is_empty()) else { return by_placeholder };
        if let Some(needed) = needed_at_once(&policy.settings, schedule, pool, nodes, derivation) {
            let enough = shares(spec).iter().find(|share| Nodes::Percent(**share).of(nodes) >= needed);
            return Self::of(pool, enough.or(shares(spec).last()).copied(), Some(Why::Large));
        }
        if headroom::full(pool, nodes).is_some() || headroom::overflow(pool, pools).is_some() {
            return Self::of(pool, Some(SHARES[0]), Some(Why::Full));
        }
        if !findings::of_weights(pool, &policy.settings, pools, nodes, &[]).is_empty() {
            return Self::of(pool, Some(SHARES[0]), Some(Why::Dear));
        }
        Self { chances: Some(Chances::of(rule)), ..by_placeholder }
    }

    /// The next choice to try; `None` if there is no faster one.
    pub fn faster(self, spec: &PoolSpec) -> Option<Self> {
        let next = shares(spec).iter().copied().find(|share| Some(*share) > self.choice.at_once)?;
        Some(Self::of(&spec.pool, Some(next), self.why.or(Some(Why::Large))))
    }

    fn of(pool: &NodePool, at_once: Option<u8>, why: Option<Why>) -> Self {
        let by = if at_once.is_some() { Way::Karpenter } else { Way::Placeholder };
        Self { choice: Choice { drift: drift::choice(pool, by), at_once }, why, chances: None }
    }
}

impl Choice {
    pub fn way(self) -> Way {
        if self.at_once.is_some() { Way::Karpenter } else { Way::Placeholder }
    }

    /// The name of its policy.
    pub fn name(self) -> String {
        match (self.drift, self.at_once) {
            (Setting::None, _) => "built-in-pools".into(),
            (Setting::ReplaceDrifted, _) => "by-placeholder".into(),
            (Setting::DriftInWindows, None) => "static-pools".into(),
            (Setting::DriftInWindows, Some(share)) => format!("by-karpenter-{share}"),
        }
    }
}

/// The shares that a pool can have. Nobody can raise the budgets of a built-in one.
fn shares(spec: &PoolSpec) -> &'static [u8] {
    let is_too_slow = spec.start.is_some_and(|start| start > PATIENCE);
    if spec.pool.spec.replicas.is_some() || is_too_slow {
        &[]
    } else if drift::is_built_in(&spec.pool) {
        &SHARES[..1]
    } else {
        &SHARES
    }
}
