//! The beginning of a simulated cluster: NodePools with their nodes and workloads, and how long things take there.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::{Range, RangeInclusive},
    sync::Arc,
};

use chrono::TimeDelta;
use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};
use serde::{Serialize, Serializer};

use super::size::Size;
use crate::{
    api::{
        deployment::Deployments,
        karpenter::{Node, NodeClaim, NodePool},
        pod::Pod,
        scale::{MinReady, Scales},
        shared::Shared,
        time::Time,
    },
    pods::eviction::has_failed_to_sync,
    view::Volume,
};

/// The namespace of workloads that are made up.
pub const NAMESPACE: &str = "default";
/// A Pod or a node that isn't Ready at this age is taken to stay so.
pub const STARTUP: TimeDelta = TimeDelta::minutes(15);
/// The seconds that a moved Pod is assumed to need until it is Ready.
pub const POD_START: RangeInclusive<i64> = 10..=40;
/// The same if its volume has to move, too.
pub const POD_START_WITH_VOLUME: RangeInclusive<i64> = 30..=90;
/// Kubernetes' default of `terminationGracePeriodSeconds`.
pub const GRACE_PERIOD: i64 = 30;

#[derive(Debug, Clone, Default)]
pub struct PoolSpec {
    pub pool: Shared<NodePool>,
    /// The NodePool before the changes that its policy needs. The side without noderotation has this one.
    pub unchanged: Option<Shared<NodePool>>,
    /// The instances that Karpenter may launch, smallest first.
    pub instances: Vec<Size>,
    /// The zones of made-up nodes. Karpenter takes any of them.
    pub zones: Vec<String>,
    /// The requests of DaemonSets on a node of which none is known.
    pub daemons: Size,
    pub given: Vec<GivenNode>,
    /// NodeClaims that expired long ago, and whose drain hangs, each with its creation. They are not played.
    pub hanging: Vec<(String, Time)>,
    pub nodes: Vec<NodeSpec>,
    /// Workloads whose Pods run wherever there is room.
    pub workloads: Vec<WorkloadSpec>,
    /// Workloads whose Pods run on known Nodes.
    pub placed: Vec<Placed>,
    /// How long its nodes took to be Ready; `None` if nothing shows it.
    pub start: Option<TimeDelta>,
}

impl PoolSpec {
    /// The names of its NodeClaims, each with the time of its creation.
    pub fn claims(&self) -> impl Iterator<Item = (&str, Time)> {
        let given = self.given.iter().map(|given| &given.claim.metadata);
        let given = given.map(|meta| (meta.name.as_str(), meta.creation_timestamp.unwrap_or_default()));
        given.chain(self.nodes.iter().map(|node| (node.claim.as_str(), node.created)))
    }

    pub fn size(&self) -> usize {
        self.given.len() + self.nodes.len()
    }
}

/// The objects of a cluster that belong to no pool. All runs of a forecast share them.
#[derive(Debug, Clone, Default)]
pub struct Given {
    pub pods: Arc<Vec<GivenPod>>,
    pub budgets: Vec<Shared<PodDisruptionBudget>>,
    /// By namespace and name of the claim.
    pub volumes: Arc<BTreeMap<(String, String), Volume>>,
    /// By namespace.
    pub scales: BTreeMap<String, Scales>,
    pub min_ready: MinReady,
    pub deployments: Arc<Deployments>,
    /// The namespaces whose label opts their Deployments in to rollouts.
    pub rollout_namespaces: BTreeSet<String>,
    pub left_out: Vec<LeftOut>,
}

/// Objects of the cluster that a forecast doesn't include.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeftOut {
    /// NodeClaims that have expired before the forecast begins, as in an old dump.
    Expired {
        claims: usize,
        /// The creation of the newest NodeClaim, which is the earliest time at which the dump can have been taken.
        newest: Time,
    },
    /// An object or a list that can't be read, with the reason.
    Unread(String),
}

impl fmt::Display for LeftOut {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expired { claims: 1, .. } => formatter.write_str("1 NodeClaim that expired before the forecast starts"),
            Self::Expired { claims, .. } => write!(formatter, "{claims} NodeClaims that expired before the forecast starts"),
            Self::Unread(words) => formatter.write_str(words),
        }
    }
}

impl Serialize for LeftOut {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[derive(Debug, Clone)]
pub struct GivenNode {
    pub claim: Shared<NodeClaim>,
    pub node: Shared<Node>,
    /// Its Pods that never move: those of DaemonSets, static ones, and those that are stuck in termination.
    pub residents: Vec<Shared<Pod>>,
    pub capacity: Size,
    pub usable: Size,
}

impl GivenNode {
    /// Whether it is not initialized, and young enough to become so.
    pub fn is_starting(&self, now: Time) -> bool {
        !self.claim.is("Initialized") && self.claim.metadata.creation_timestamp.is_some_and(|created| now - created < STARTUP)
    }
}

#[derive(Debug, Clone)]
pub struct GivenPod {
    pub object: Shared<Pod>,
    pub habits: Habits,
    /// Seconds until it has done its work, if it runs to completion.
    pub work_left: Option<i64>,
}

/// The behaviour of a Pod and of its successors, which no object tells. Times are seconds.
#[derive(Debug, Clone)]
pub struct Habits {
    pub ready_after: RangeInclusive<i64>,
    /// From its eviction to its end.
    pub stop: i64,
    /// After so long it has done its work, and the next one comes. `None` for a Pod that stays.
    pub job: Option<i64>,
    pub health: Health,
}

impl Default for Habits {
    fn default() -> Self {
        Self { ready_after: POD_START, stop: 10, job: None, health: Health::Sound }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    Sound,
    /// It never becomes Ready.
    Unready,
}

/// A made-up node that is there at the beginning, Ready.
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

/// A made-up Deployment, StatefulSet or series of Jobs. Those of one name in several pools are one workload.
#[derive(Debug, Clone)]
pub struct WorkloadSpec {
    pub name: String,
    pub replicas: u32,
    pub request: Size,
    /// Seconds until a Pod is Ready.
    pub ready_after: RangeInclusive<i64>,
    /// Its `minReadySeconds`.
    pub min_ready: u32,
    /// Seconds until an evicted Pod has ended.
    pub grace: i64,
    /// `terminationGracePeriodSeconds`: the seconds that it may take to end.
    pub grace_period: i64,
    /// Seconds after which a Job's Pod has done its work, and the next one comes. `None` for Pods that stay.
    pub job: Option<i64>,
    /// `maxUnavailable` of the PodDisruptionBudget; `None` without a budget.
    pub max_unavailable: Option<u32>,
    /// Whether its Pods run in their own pool only.
    pub selects_pool: bool,
    /// Whether it is a StatefulSet with zonal volumes: a Pod comes back under its name once the old one is gone, and
    /// only in the zone of its volume.
    pub sticky: bool,
    /// Whether its Pods tolerate every taint. No drain evicts them, and they end with their instance.
    pub tolerates_all: bool,
    /// The port that each Pod takes on its Node.
    pub host_port: Option<i32>,
    /// Whether no two of its Pods may share a Node: required anti-affinity on the hostname.
    pub apart: bool,
    /// A label that its Pods select. Only the Nodes on which they begin have it, and Karpenter doesn't know it.
    pub node_label: Option<String>,
    /// Whether its Pods name a Deployment above their ReplicaSet.
    pub is_deployment: bool,
    /// The value of `noderotation.io/move`. With `rollout` it is a Deployment, and with `drain` its Pods are protected.
    pub moves_by: Option<&'static str>,
}

impl Default for WorkloadSpec {
    /// A Deployment of one Pod, without requests and without a budget.
    fn default() -> Self {
        Self {
            name: String::new(),
            replicas: 1,
            request: Size::default(),
            ready_after: POD_START,
            min_ready: 0,
            grace: 10,
            grace_period: GRACE_PERIOD,
            job: None,
            max_unavailable: None,
            selects_pool: true,
            sticky: false,
            tolerates_all: false,
            host_port: None,
            apart: false,
            node_label: None,
            is_deployment: false,
            moves_by: None,
        }
    }
}

#[derive(Debug, Clone)]
pub struct Placed {
    pub workload: WorkloadSpec,
    /// The Node of each Pod.
    pub nodes: Vec<String>,
}

/// A PodDisruptionBudget over the Pods with one label, without a status.
pub(super) fn budget_of(namespace: &str, name: &str, (key, value): (&str, &str), max_unavailable: u32) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: ObjectMeta { name: Some(name.into()), namespace: Some(namespace.into()), ..ObjectMeta::default() },
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(i32::try_from(max_unavailable).unwrap_or(i32::MAX))),
            selector: Some(LabelSelector { match_labels: Some([(key.into(), value.into())].into()), match_expressions: None }),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}

/// Whether the status of a budget is the disruption controller's, and not the empty one of a manifest.
pub(super) fn is_judged(budget: &PodDisruptionBudget) -> bool {
    let is_stored = budget.metadata.generation.is_some() || has_failed_to_sync(budget).is_some();
    budget.status.as_ref().is_some_and(|status| is_stored || status.expected_pods > 0)
}

/// How many of so many Pods must be healthy. Shares are rounded up, as the disruption controller does.
pub(super) fn desired_healthy(budget: &PodDisruptionBudget, expected: i32) -> i32 {
    let pods = |value: &IntOrString| match value {
        IntOrString::Int(count) => *count,
        IntOrString::String(text) => (expected.saturating_mul(text.trim_end_matches('%').parse().unwrap_or(0)).saturating_add(99)) / 100,
    };
    match budget.spec.as_ref().map(|spec| (&spec.max_unavailable, &spec.min_available)) {
        Some((Some(most), _)) => expected.saturating_sub(pods(most)).max(0),
        Some((None, Some(least))) => pods(least),
        _ => 0,
    }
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
    /// A zone in which no instance is ever to be had.
    pub short_zone: Option<String>,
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
    /// The same for the Pods of DaemonSets. The template stays.
    pub bad_image_for_daemons: Option<Range<Time>>,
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
            short_zone: None,
            one_in_launches_fail: 0,
            one_in_never_ready: 0,
            one_in_refused: 0,
            sound_from: None,
            drift_at: None,
            bad_image: None,
            bad_image_for_daemons: None,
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
