//! Tracks how many disruptions the drains of a set of nodes need from each PDB and each workload.

use std::collections::BTreeMap;

/// The disruptions that a set of nodes needs, keyed by the kind, namespace and name of the PDB or workload.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Shares(pub BTreeMap<String, Share>);

/// What a set of nodes needs from one PDB or workload, and what that allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Share {
    /// The number of its Ready Pods on these nodes.
    pub pods: usize,
    /// The number of disruptions that it allows for these nodes together.
    pub allowed: usize,
    /// Whether exceeding `allowed` does harm: nothing delays those evictions, or Karpenter will force one of the
    /// drains.
    pub is_strict: bool,
}

impl Share {
    /// Adds up what two sets of nodes need from one PDB or workload: the Pods add up, and the stricter allowance
    /// applies.
    pub fn and(self, other: Self) -> Self {
        Self { pods: self.pods + other.pods, allowed: self.allowed.min(other.allowed), is_strict: self.is_strict || other.is_strict }
    }

    /// Returns whether the nodes have more Pods than the PDB or workload allows to be disrupted, and that does harm. A
    /// single node may, as it would when it expires, but several nodes together may not.
    pub fn is_overdrawn(self) -> bool {
        self.is_strict && self.pods > self.allowed
    }
}

impl Shares {
    /// Adds what more nodes need from the PDB or workload `budget` to what is already counted for it.
    pub fn add(&mut self, budget: String, share: Share) {
        self.0.entry(budget).and_modify(|known| *known = known.and(share)).or_insert(share);
    }

    /// Adds what the nodes of `other` need from each PDB and workload.
    pub fn extend(&mut self, other: Self) {
        other.0.into_iter().for_each(|(budget, share)| self.add(budget, share));
    }

    /// Returns the first PDB or workload that both sets of nodes use, and whose allowance they would exceed together.
    pub fn conflict<'a>(&self, other: &'a Self) -> Option<&'a str> {
        let mut shared = other.0.iter().filter_map(|(budget, share)| Some((budget, self.0.get(budget)?.and(*share))));
        shared.find(|(_, both)| both.is_overdrawn()).map(|(budget, _)| budget.as_str())
    }

    /// Returns whether both sets of nodes can drain at the same time.
    pub fn admit(&self, other: &Self) -> bool {
        self.conflict(other).is_none()
    }

    /// Returns these needs with each allowance reduced by what the nodes in flight use; `None` if both sets of nodes
    /// together would exceed one.
    pub fn beside(mut self, in_flight: &Self) -> Option<Self> {
        if !in_flight.admit(&self) {
            return None;
        }
        for (budget, share) in &mut self.0 {
            let Some(taken) = in_flight.0.get(budget) else { continue };
            share.allowed = share.allowed.saturating_sub(taken.pods);
            share.is_strict |= taken.is_strict;
        }
        Some(self)
    }
}
