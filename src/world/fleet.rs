//! The beginning of a simulated cluster: NodePools with their nodes and workloads, and how long things take there.

use std::ops::{Range, RangeInclusive};

use chrono::TimeDelta;

use super::size::Size;
use crate::api::{karpenter::NodePool, meta::StringMap, shared::Shared, time::Time};

/// Kubernetes' default of `terminationGracePeriodSeconds`.
pub const GRACE_PERIOD: i64 = 30;

#[derive(Debug, Clone, Default)]
pub struct PoolSpec {
    pub pool: Shared<NodePool>,
    /// The instances that Karpenter may launch, smallest first.
    pub instances: Vec<Size>,
    /// Never empty.
    pub zones: Vec<String>,
    /// The requests of the DaemonSets' Pods on each node.
    pub daemons: Size,
    pub nodes: Vec<NodeSpec>,
    /// Workloads whose Pods run wherever there is room.
    pub workloads: Vec<WorkloadSpec>,
    /// Workloads whose Pods run on known Nodes.
    pub placed: Vec<Placed>,
    pub edits: Vec<Edits>,
    /// How long its nodes took to be Ready; `None` if nothing shows it.
    pub start: Option<TimeDelta>,
}

/// A node that is there at the beginning, Ready.
#[derive(Debug, Clone)]
pub struct NodeSpec {
    pub claim: String,
    pub node: String,
    pub created: Time,
    pub expire_after: Option<String>,
    pub grace: Option<String>,
    pub capacity: Size,
    /// Index of the pool's zone.
    pub zone: usize,
}

/// A Deployment, a StatefulSet or a series of Jobs, in the namespace `default`.
#[derive(Debug, Clone)]
pub struct WorkloadSpec {
    pub name: String,
    pub replicas: u32,
    pub request: Size,
    /// Seconds until a Pod is Ready.
    pub ready_after: RangeInclusive<i64>,
    /// Seconds until an evicted Pod has ended.
    pub grace: i64,
    /// `terminationGracePeriodSeconds`: the seconds that it may take to end.
    pub grace_period: i64,
    /// Seconds after which a Job's Pod has done its work, and the next one comes. `None` for Pods that stay.
    pub job: Option<i64>,
    /// `maxUnavailable` of the PodDisruptionBudget; `None` without a budget.
    pub max_unavailable: Option<u32>,
    /// `namespace/name` of that budget, if it was read from a cluster.
    pub budget: Option<String>,
    /// Whether it is a StatefulSet with zonal volumes: a Pod comes back under its name once the old one is gone, and
    /// only in the zone of its volume.
    pub sticky: bool,
    /// The port that each Pod takes on its Node.
    pub host_port: Option<i32>,
    /// Whether no two of its Pods may share a Node: required anti-affinity on the hostname.
    pub apart: bool,
    /// A label that its Pods select. Only the Nodes on which they begin have it, and Karpenter doesn't know it.
    pub node_label: Option<String>,
    /// Whether it is a Deployment that has opted in to move by a rollout.
    pub rolls_out: bool,
}

impl Default for WorkloadSpec {
    /// A Deployment of one Pod, without requests and without a budget.
    fn default() -> Self {
        Self {
            name: String::new(),
            replicas: 1,
            request: Size::default(),
            ready_after: 10..=40,
            grace: 10,
            grace_period: GRACE_PERIOD,
            job: None,
            max_unavailable: None,
            budget: None,
            sticky: false,
            host_port: None,
            apart: false,
            node_label: None,
            rolls_out: false,
        }
    }
}

impl WorkloadSpec {
    /// Whether its Pods can't share a Node with some others.
    pub(super) fn is_exclusive(&self) -> bool {
        self.host_port.is_some() || self.apart
    }
}

#[derive(Debug, Clone)]
pub struct Placed {
    pub workload: WorkloadSpec,
    pub pods: Vec<PlacedPod>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedPod {
    pub node: String,
    /// The value of `karpenter.sh/do-not-disrupt`. If all Pods of a workload have the same, their successors have it,
    /// too.
    pub do_not_disrupt: Option<String>,
    /// When its kubelet took it; `None` for the beginning.
    pub since: Option<Time>,
}

/// An operator's changes to a NodeClaim and its Node.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Edits {
    pub claim: String,
    /// Annotations of the NodeClaim.
    pub on_claim: StringMap,
    /// Annotations of the Node.
    pub on_node: StringMap,
    pub cordoned: bool,
    pub deleting: bool,
}

/// How long things take, in seconds, and how often they go wrong. The seed decides each time.
#[derive(Debug, Clone)]
pub struct Model {
    /// Karpenter gathers Pods for so long before it launches.
    pub batch: i64,
    /// From a NodeClaim to its instance.
    pub launch: RangeInclusive<i64>,
    /// From the instance to its Node.
    pub register: RangeInclusive<i64>,
    /// From the Node to a Ready one.
    pub initialize: RangeInclusive<i64>,
    /// Until a placeholder runs, once it has a Node.
    pub pause: RangeInclusive<i64>,
    /// From the end of the drain to the end of the instance.
    pub terminate: RangeInclusive<i64>,
    /// The least length of a drain: a what-if.
    pub drain: i64,
    /// Karpenter removes a node that is empty for so long; `None` for never.
    pub consolidate_after: Option<i64>,
    /// When no instance is to be had: `[from, to)`.
    pub no_capacity: Vec<(Time, Time)>,
    /// One in so many launches fails, and the next may work at once; 0 for none.
    pub one_in_launches_fail: u32,
    /// One in so many Nodes never becomes Ready; 0 for none.
    pub one_in_never_ready: u32,
    /// A kubelet refuses one in so many placeholders; 0 for none.
    pub one_in_refused: u32,
    /// From then on no Node and no kubelet fails; `None` for never.
    pub sound_from: Option<Time>,
    /// When the template of the pool changes.
    pub drift_at: Option<Time>,
    /// No Pod of a workload becomes Ready on a node that is launched then. The corrected image changes the template.
    pub bad_image: Option<Range<Time>>,
    /// Whether Karpenter compares hashes. A managed one may not.
    pub compares_hashes: bool,
}

impl Default for Model {
    /// An ordinary cloud on an ordinary day.
    fn default() -> Self {
        Self {
            batch: 2,
            launch: 2..=8,
            register: 20..=50,
            initialize: 5..=20,
            pause: 1..=4,
            terminate: 10..=40,
            drain: 0,
            consolidate_after: Some(60),
            no_capacity: Vec::new(),
            one_in_launches_fail: 0,
            one_in_never_ready: 0,
            one_in_refused: 0,
            sound_from: None,
            drift_at: None,
            bad_image: None,
            compares_hashes: true,
        }
    }
}

impl Model {
    /// The same model, with these times on average: from a placeholder to its Ready node, and of the shortest drain.
    pub fn expecting(&self, start: TimeDelta, drain: TimeDelta) -> Self {
        // The rest passes until the instance is launched, and until its kubelet is Ready.
        let register = (start.num_seconds() - 20).max(1);
        Self { register: register - register / 10..=register + register / 10, drain: self.drain.max(drain.num_seconds()), ..self.clone() }
    }
}

pub(super) fn seconds(count: i64) -> TimeDelta {
    TimeDelta::seconds(count)
}
