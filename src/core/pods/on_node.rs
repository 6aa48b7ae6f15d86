//! The Pods of one node. Several rules look at them, in each round of a pass, so what they all need is derived once.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
    sync::OnceLock,
};

use super::{
    blockers::may_hold_by_itself,
    budgets::{Budgets, label_hashes},
    limits,
    workload::{Workload, is_serving},
};
use crate::api::pod::Pod;

#[derive(Debug, Clone, Default)]
pub struct OnNode {
    pods: Vec<Pod>,
    ready: OnceLock<BTreeSet<Workload>>,
    excess: OnceLock<Option<String>>,
    summary: OnceLock<Summary>,
}

#[derive(Debug, Clone)]
struct Summary {
    may_hold_by_themselves: bool,
    /// The [`label_hashes`] of all Pods, by namespace.
    labels: BTreeMap<String, Vec<u64>>,
}

impl OnNode {
    /// The workloads with a Ready Pod among them.
    pub fn ready_workloads(&self) -> &BTreeSet<Workload> {
        self.ready.get_or_init(|| self.pods.iter().filter(|pod| is_serving(pod)).filter_map(Workload::of).collect())
    }

    /// The limit that they exceed.
    pub fn excess(&self) -> Option<&str> {
        self.excess.get_or_init(|| limits::of_pods(&self.pods)).as_deref()
    }

    /// False if it is certain that none of them has a budget, and that the limit on comparisons is kept.
    pub fn may_have_budgets(&self, by_namespace: &BTreeMap<String, Budgets>) -> bool {
        self.summary().labels.iter().any(|(namespace, labels)| {
            let Some(budgets) = by_namespace.get(namespace) else { return true };
            budgets.entries() * self.pods.len() > limits::COMPARISONS || budgets.may_select(labels)
        })
    }

    /// False if it is certain that only a budget could hold their drain.
    pub fn may_hold_by_themselves(&self) -> bool {
        self.summary().may_hold_by_themselves
    }

    fn summary(&self) -> &Summary {
        self.summary.get_or_init(|| {
            let mut labels: BTreeMap<String, Vec<u64>> = BTreeMap::new();
            for alike in self.pods.chunk_by(|one, other| one.metadata.namespace == other.metadata.namespace) {
                labels.entry(alike[0].metadata.namespace.clone()).or_default().extend(alike.iter().flat_map(label_hashes));
            }
            Summary { may_hold_by_themselves: self.pods.iter().any(may_hold_by_itself), labels }
        })
    }
}

impl FromIterator<Pod> for OnNode {
    fn from_iter<I: IntoIterator<Item = Pod>>(pods: I) -> Self {
        Self { pods: Vec::from_iter(pods), ..Self::default() }
    }
}

impl Default for &OnNode {
    fn default() -> Self {
        static NONE: OnNode = OnNode { pods: Vec::new(), ready: OnceLock::new(), excess: OnceLock::new(), summary: OnceLock::new() };
        &NONE
    }
}

impl<'a> IntoIterator for &'a OnNode {
    type Item = &'a Pod;
    type IntoIter = std::slice::Iter<'a, Pod>;

    fn into_iter(self) -> Self::IntoIter {
        self.pods.iter()
    }
}

impl Deref for OnNode {
    type Target = [Pod];

    fn deref(&self) -> &[Pod] {
        &self.pods
    }
}
