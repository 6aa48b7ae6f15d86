//! Holds the Pods of one node, and caches what several rules derive from them in each round of a pass.

use std::{collections::BTreeSet, ops::Deref, sync::OnceLock};

use super::{
    limits,
    workload::{Workload, is_serving},
};
use crate::api::{pod::Pod, shared::Shared};

#[derive(Debug, Clone, Default)]
pub struct OnNode {
    /// The Pods, or copies of `shared` once a rule has asked for them.
    pods: OnceLock<Vec<Pod>>,
    /// The Pods of a simulated cluster. They change on many more nodes than rules look at.
    shared: Vec<Shared<Pod>>,
    /// The index and the workload of each Ready Pod that has one.
    replicas: OnceLock<Vec<(usize, Workload)>>,
    ready: OnceLock<BTreeSet<Workload>>,
    excess: OnceLock<Option<String>>,
}

impl OnNode {
    /// Returns the workloads that have a Ready Pod on this node.
    pub fn ready_workloads(&self) -> &BTreeSet<Workload> {
        self.ready.get_or_init(|| self.ready_replicas().map(|(_, workload)| workload.clone()).collect())
    }

    /// Returns each Ready Pod that has a workload, with that workload.
    pub(crate) fn ready_replicas(&self) -> impl Iterator<Item = (&Pod, &Workload)> {
        let serving = || self.iter().enumerate().filter(|(_, pod)| is_serving(pod));
        let replicas = self.replicas.get_or_init(|| serving().filter_map(|(index, pod)| Some((index, Workload::of(pod)?))).collect());
        replicas.iter().map(|(index, workload)| (&self[*index], workload))
    }

    /// Returns a message if the node's Pods exceed noderotation's size limits.
    pub fn excess(&self) -> Option<&str> {
        self.excess.get_or_init(|| limits::exceeded_by_pods(self)).as_deref()
    }
}

impl FromIterator<Pod> for OnNode {
    fn from_iter<I: IntoIterator<Item = Pod>>(pods: I) -> Self {
        Self { pods: Vec::from_iter(pods).into(), ..Self::default() }
    }
}

impl FromIterator<Shared<Pod>> for OnNode {
    fn from_iter<I: IntoIterator<Item = Shared<Pod>>>(pods: I) -> Self {
        Self { shared: Vec::from_iter(pods), ..Self::default() }
    }
}

impl Default for &OnNode {
    fn default() -> Self {
        static NONE: OnNode = OnNode {
            pods: OnceLock::new(),
            shared: Vec::new(),
            replicas: OnceLock::new(),
            ready: OnceLock::new(),
            excess: OnceLock::new(),
        };
        &NONE
    }
}

impl<'a> IntoIterator for &'a OnNode {
    type Item = &'a Pod;
    type IntoIter = std::slice::Iter<'a, Pod>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Deref for OnNode {
    type Target = [Pod];

    fn deref(&self) -> &[Pod] {
        self.pods.get_or_init(|| self.shared.iter().map(|pod| Pod::clone(pod)).collect())
    }
}
