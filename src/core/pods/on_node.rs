//! Holds the Pods of one node, and caches what several rules derive from them in each round of a pass.

use std::{collections::BTreeSet, ops::Deref, sync::OnceLock};

use super::{
    limits,
    workload::{Workload, is_serving},
};
use crate::api::pod::Pod;

#[derive(Debug, Clone, Default)]
pub struct OnNode {
    pods: Vec<Pod>,
    ready: OnceLock<BTreeSet<Workload>>,
    excess: OnceLock<Option<String>>,
}

impl OnNode {
    /// Returns the workloads that have a Ready Pod on this node.
    pub fn ready_workloads(&self) -> &BTreeSet<Workload> {
        self.ready.get_or_init(|| self.pods.iter().filter(|pod| is_serving(pod)).filter_map(Workload::of).collect())
    }

    /// Returns a message if the node's Pods exceed noderotation's size limits.
    pub fn excess(&self) -> Option<&str> {
        self.excess.get_or_init(|| limits::exceeded_by_pods(&self.pods)).as_deref()
    }
}

impl FromIterator<Pod> for OnNode {
    fn from_iter<I: IntoIterator<Item = Pod>>(pods: I) -> Self {
        Self { pods: Vec::from_iter(pods), ..Self::default() }
    }
}

impl Default for &OnNode {
    fn default() -> Self {
        static NONE: OnNode = OnNode { pods: Vec::new(), ready: OnceLock::new(), excess: OnceLock::new() };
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
