//! Finds the NodePools in which replacement nodes may launch. `rotation::destination` narrows them for a single node.

use std::collections::BTreeSet;

use super::View;
use crate::{api::karpenter::NodePool, headroom::shares_pods, policy::resolve::governing};

impl View {
    /// Returns the NodePool whose template shapes the replacement nodes of `pool`: its successor if that exists, or else itself.
    pub fn destination<'a>(&'a self, pool: &'a NodePool) -> &'a NodePool {
        pool.successor().and_then(|name| self.pools.get(name)).map_or(pool, |successor| successor)
    }

    /// Returns that NodePool and its siblings, in the order in which Karpenter tries them.
    pub fn destinations<'a>(&'a self, pool: &'a NodePool) -> Vec<&'a NodePool> {
        let mut pools = self.all_pools();
        pools.retain(|other| self.is_sibling(pool, other));
        pools.push(self.destination(pool));
        pools.sort_by(|one, other| one.cmp_by_weight(other));
        pools
    }

    /// Whether `other` shares the Pods of `pool` by weight, and has a policy. Without one, its nodes would expire unreported.
    fn is_sibling(&self, pool: &NodePool, other: &NodePool) -> bool {
        shares_pods(pool, other) && !governing(&self.policies, &other.metadata.labels).is_empty()
    }

    /// Returns the names of the NodePools whose replacement nodes may launch in one of these.
    pub(crate) fn launching_in(&self, destinations: &[&NodePool]) -> impl Iterator<Item = &String> {
        let uses =
            |pool: &NodePool, other: &NodePool| self.destination(pool).metadata.name == other.metadata.name || self.is_sibling(pool, other);
        self.pools.iter().filter(move |(_, pool)| destinations.iter().any(|other| uses(pool, other))).map(|(name, _)| name)
    }

    /// Drops the NodePools that have no part in the launches of this one, so that a command reads no facts for them.
    pub fn narrow_to(&mut self, name: &str) {
        let destinations = self.pools.get(name).map(|pool| self.destinations(pool)).unwrap_or_default();
        let names = destinations.iter().map(|pool| &pool.metadata.name);
        let needed = BTreeSet::from_iter(names.chain(self.launching_in(&destinations)).cloned());
        self.pools.retain(|name, _| needed.contains(name));
    }
}
