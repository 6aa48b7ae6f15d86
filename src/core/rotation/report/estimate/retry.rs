//! Estimates which nodes a halted NodePool replaces. The queue gives them their order and their starts.

use std::collections::BTreeMap;

use super::{Fate, NodeEstimate, Obstacle};
use crate::{
    api::{karpenter::NodeClaim, time::Time},
    rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext, recovery::expiring_nodes},
};

/// Why a node is replaced although its NodePool is halted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DespiteHalt {
    /// It tests the AMI. What follows depends on that.
    Canary,
    /// Broken workloads fail on it.
    Failing,
    /// It would expire. It does so after all if another workload breaks in its last window.
    LastChance,
}

impl DespiteHalt {
    /// Returns why this node would be replaced, if only the halt keeps it.
    pub(super) fn of(context: &PoolContext<'_>, claim: &NodeClaim) -> Self {
        if context.stored.moved.canary.failing.contains_key(&claim.metadata.name) {
            Self::Failing
        } else if expiring_nodes::is_halt_lasting(context) {
            Self::LastChance
        } else {
            Self::Canary
        }
    }

    fn describe(self) -> &'static str {
        match self {
            Self::Canary => "the halted NodePool tries it as a canary",
            Self::Failing => "the halted NodePool retries it, because Pods fail on it",
            Self::LastChance => "the NodePool is halted, so it waits for its last window, and expires if a workload breaks there first",
        }
    }
}

/// Removes the starts of all canaries but the first. A requested node takes its place.
pub(super) fn keep_first_canary(nodes: &[NodeEstimate], starts: &mut BTreeMap<usize, Time>) {
    let may_be_canary = |(index, _): &(&usize, &Time)| match nodes[**index] {
        NodeEstimate { despite_halt: Some(why), .. } => why == DespiteHalt::Canary,
        NodeEstimate { ref obstacle, .. } => obstacle.is_none(),
    };
    let first = starts.iter().filter(may_be_canary).min_by_key(|(_, at)| **at).map(|(index, _)| *index);
    starts.retain(|index, _| nodes[*index].despite_halt != Some(DespiteHalt::Canary) || Some(*index) == first);
}

/// Says of each node that has got a start why it passes the halt, unless a hold says more.
pub(super) fn name_reasons(nodes: &mut [NodeEstimate]) {
    for node in nodes {
        node.despite_halt = node.despite_halt.filter(|_| node.fate.start().is_some());
        let (Some(why), Some(at), Some(Obstacle::Gate(_))) = (node.despite_halt, node.fate.start(), &node.obstacle) else { continue };
        node.obstacle = Some(Obstacle::Gate(Blocker::new(BlockerKind::NewNodesBad, why.describe())));
        if why != DespiteHalt::LastChance {
            node.fate = Fate::Replaced(at);
        }
    }
}
