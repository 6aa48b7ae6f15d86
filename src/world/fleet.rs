//! The initial state of a simulated cluster: NodePools with their nodes and workloads, and how long things take there.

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
use noderotation_core::{
    api::{
        deployment::Deployments,
        karpenter::{Node, NodeClaim, NodePool},
        pod::Pod,
        scale::{MinReady, Scales},
        shared::Shared,
        time::Time,
    },
    headroom,
    pods::eviction::has_failed_to_sync,
    view::Volume,
};
use serde::{Serialize, Serializer};

use super::size::Size;

/// The namespace of synthetic workloads.
pub const NAMESPACE: &str = "default";
/// A Pod or node that isn't Ready at this age is assumed never to become Ready.
pub const STARTUP: TimeDelta = TimeDelta::minutes(15);
/// The seconds that a moved Pod is assumed to need until it is Ready.
pub const POD_START: RangeInclusive<i64> = 10..=40;
/// The seconds that a moved Pod with a volume is assumed to need until it is Ready.
pub const POD_START_WITH_VOLUME: RangeInclusive<i64> = 30..=90;
/// Kubernetes' default of `terminationGracePeriodSeconds`.
pub const GRACE_PERIOD: i64 = 30;

/// The initial state of one simulated NodePool.
#[derive(Debug, Clone, Default)]
pub struct PoolSpec {
    pub pool: Shared<NodePool>,
    /// The NodePool before the changes that its policy needs. The run without noderotation uses this one.
    pub unchanged: Option<Shared<NodePool>>,
    /// The instances that Karpenter may launch, smallest first.
    pub instances: Vec<Size>,
    /// The zones of synthetic nodes. Karpenter picks any of them.
    pub zones: Vec<String>,
    /// The requests of the DaemonSets on a node for which the input has no DaemonSet Pods.
    pub daemons: Size,
    /// The nodes that come from a real cluster or a dump.
    pub given: Vec<GivenNode>,
    /// NodeClaims that expired long ago and whose drain is stuck, each with its creation time. They are not simulated.
    pub hanging: Vec<(String, Time)>,
    /// The synthetic nodes.
    pub nodes: Vec<NodeSpec>,
    /// Workloads whose Pods run wherever there is room.
    pub workloads: Vec<WorkloadSpec>,
    /// Workloads whose Pods run on known Nodes.
    pub placed: Vec<Placed>,
    /// How long its nodes took to become Ready; `None` if the input doesn't show it.
    pub start: Option<TimeDelta>,
    /// Whether the input has an empty node that a canceled attempt has left behind.
    pub has_spare_node: bool,
}

impl PoolSpec {
    /// Returns the name and creation time of each initial NodeClaim.
    pub fn claims(&self) -> impl Iterator<Item = (&str, Time)> {
        let given = self.given.iter().map(|given| &given.claim.metadata);
        let given = given.map(|meta| (meta.name.as_str(), meta.creation_timestamp.unwrap_or_default()));
        given.chain(self.nodes.iter().map(|node| (node.claim.as_str(), node.created)))
    }

    /// Returns the initial number of nodes.
    pub fn size(&self) -> usize {
        self.given.len() + self.nodes.len()
    }

    /// Whether a placeholder finds neither headroom in `spec.limits` nor a spare node.
    pub fn is_full(&self) -> bool {
        self.pool.successor().is_none() && headroom::full(&self.pool, self.size()).is_some() && !self.has_spare_node
    }
}

/// The input objects that belong to no NodePool. All runs of a forecast share them.
#[derive(Debug, Clone, Default)]
pub struct Given {
    pub pods: Arc<Vec<GivenPod>>,
    pub budgets: Vec<Shared<PodDisruptionBudget>>,
    /// The volumes, by namespace and name of the PersistentVolumeClaim.
    pub volumes: Arc<BTreeMap<(String, String), Volume>>,
    /// The desired replicas of workloads, by namespace.
    pub scales: BTreeMap<String, Scales>,
    pub min_ready: MinReady,
    pub deployments: Arc<Deployments>,
    /// The namespaces whose label opts their Deployments in to rollouts.
    pub rollout_namespaces: BTreeSet<String>,
    pub left_out: Vec<LeftOut>,
    /// Why the result may not hold for what is deployed: a kustomization was not built.
    pub not_built: Option<String>,
    /// Whether the input has no Pods, so that all are generated.
    pub lacks_pods: bool,
}

/// Objects of the cluster that a forecast doesn't include.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeftOut {
    /// NodeClaims that expired before the forecast starts, as in an old dump.
    Expired {
        claims: usize,
        /// The creation time of the newest NodeClaim, which is the earliest time at which the dump can have been taken.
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
            Self::Unread(message) => formatter.write_str(message),
        }
    }
}

impl Serialize for LeftOut {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A node that comes from a real cluster or a dump.
#[derive(Debug, Clone)]
pub struct GivenNode {
    pub claim: Shared<NodeClaim>,
    pub node: Shared<Node>,
    /// Its Pods that never move: DaemonSet Pods, static Pods, and Pods that are stuck terminating.
    pub residents: Vec<Shared<Pod>>,
    pub capacity: Size,
    /// The allocatable resources.
    pub usable: Size,
}

impl GivenNode {
    /// Whether the node is still starting: it is not initialized, and younger than [`STARTUP`].
    pub fn is_starting(&self, now: Time) -> bool {
        !self.claim.is("Initialized") && self.claim.metadata.creation_timestamp.is_some_and(|created| now - created < STARTUP)
    }
}

/// A Pod from the input, with its assumed behavior.
#[derive(Debug, Clone)]
pub struct GivenPod {
    pub object: Shared<Pod>,
    pub behavior: PodBehavior,
    /// The seconds until it finishes, if it runs to completion.
    pub work_left: Option<i64>,
}

/// The simulated behavior of a Pod and of its replacements, which no object records. Times are in seconds.
#[derive(Debug, Clone)]
pub struct PodBehavior {
    pub ready_after: RangeInclusive<i64>,
    /// The time from the Pod's eviction until it has terminated.
    pub stop: i64,
    /// The run time of a Pod that runs to completion and is then followed by another. `None` for a long-running Pod.
    pub job: Option<i64>,
    pub health: Health,
}

impl Default for PodBehavior {
    fn default() -> Self {
        Self { ready_after: POD_START, stop: 10, job: None, health: Health::Sound }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// It becomes Ready after its startup time.
    Sound,
    /// It never becomes Ready.
    Unready,
}

/// A synthetic node that is Ready when the simulation starts.
#[derive(Debug, Clone)]
pub struct NodeSpec {
    pub claim: String,
    pub node: String,
    pub created: Time,
    pub expire_after: Option<String>,
    pub grace: Option<String>,
    pub capacity: Size,
    /// The index into the NodePool's zones.
    pub zone: usize,
}

/// A synthetic Deployment, StatefulSet or series of Jobs. Specs with the same name in several NodePools are one
/// workload.
#[derive(Debug, Clone)]
pub struct WorkloadSpec {
    pub name: String,
    pub replicas: u32,
    pub request: Size,
    /// Seconds until a Pod is Ready.
    pub ready_after: RangeInclusive<i64>,
    /// Its `minReadySeconds`.
    pub min_ready: u32,
    /// Seconds until an evicted Pod is gone.
    pub grace: i64,
    /// Its `terminationGracePeriodSeconds`.
    pub grace_period: i64,
    /// Seconds after which a Job's Pod completes and the next one is created; `None` for long-running Pods.
    pub job: Option<i64>,
    /// `maxUnavailable` of its PodDisruptionBudget; `None` if it has none.
    pub max_unavailable: Option<u32>,
    /// Whether its Pods select their own NodePool.
    pub selects_pool: bool,
    /// Whether it is a StatefulSet with zonal volumes: a Pod is recreated under the same name once the old one is gone,
    /// and only in the zone of its volume.
    pub sticky: bool,
    /// Whether its Pods tolerate every taint. No drain evicts them, and they terminate with their instance.
    pub tolerates_all: bool,
    /// The `hostPort` of each Pod.
    pub host_port: Option<i32>,
    /// Whether no two of its Pods may share a Node: required anti-affinity on the hostname.
    pub apart: bool,
    /// A label that its Pods select. Only their initial Nodes have it, and Karpenter doesn't know it.
    pub node_label: Option<String>,
    /// Whether the ReplicaSet of its Pods belongs to a Deployment.
    pub is_deployment: bool,
    /// The value of `noderotation.io/move`. With `rollout` it is a Deployment, and with `drain` its Pods are protected.
    pub moves_by: Option<&'static str>,
    /// Whether its Pods have `do-not-disrupt`.
    pub is_protected: bool,
    /// Whether its Pods prefer different Nodes: a spread constraint by hostname with `ScheduleAnyway`.
    pub spreads: bool,
}

impl Default for WorkloadSpec {
    /// Returns a workload of one Pod, without requests and without a PDB.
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
            is_protected: false,
            spreads: false,
        }
    }
}

/// A synthetic workload whose Pods start on specific Nodes.
#[derive(Debug, Clone)]
pub struct Placed {
    pub workload: WorkloadSpec,
    /// The Node of each Pod.
    pub nodes: Vec<String>,
}

/// Builds a PodDisruptionBudget, without a status, that selects Pods by one label.
pub(super) fn build_pdb(namespace: &str, name: &str, (key, value): (&str, &str), max_unavailable: u32) -> PodDisruptionBudget {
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

/// Whether a PDB's status was computed by the disruption controller, rather than being the empty one of a manifest.
pub(super) fn has_computed_status(budget: &PodDisruptionBudget) -> bool {
    let is_stored = budget.metadata.generation.is_some() || has_failed_to_sync(budget).is_some();
    budget.status.as_ref().is_some_and(|status| is_stored || status.expected_pods > 0)
}

/// Returns how many of `expected` Pods a PDB requires to be healthy. Percentages are rounded up, as in Kubernetes'
/// `pkg/controller/disruption/disruption.go`.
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

/// The timings, in seconds, and the failure rates of a simulated cluster. Each value is drawn using the seed.
#[derive(Debug, Clone)]
pub struct Model {
    /// How long Karpenter batches Pods before it launches nodes.
    pub batch: i64,
    /// The time from creating a NodeClaim to launching its instance.
    pub launch: RangeInclusive<i64>,
    /// The time from launching an instance to registering its Node.
    pub register: RangeInclusive<i64>,
    /// The time from registering a Node until it is Ready.
    pub initialize: RangeInclusive<i64>,
    /// If set, a Node is Ready as soon as it joins, and its NodeClaim only names it after this time.
    pub naming: Option<RangeInclusive<i64>>,
    /// The time from scheduling a placeholder until it runs.
    pub pause: RangeInclusive<i64>,
    /// The time from the end of a drain until the instance is terminated.
    pub terminate: RangeInclusive<i64>,
    /// The minimum duration of a drain, for what-if forecasts.
    pub drain: i64,
    /// How long a node must be empty before Karpenter removes it, unless its NodePool says longer; `None` for never.
    pub consolidate_after: Option<i64>,
    /// The periods in which no capacity is available: `[from, to)`.
    pub no_capacity: Vec<(Time, Time)>,
    /// A zone that never has capacity.
    pub short_zone: Option<String>,
    /// One in this many launches fails, and an immediate retry may succeed; 0 for none.
    pub one_in_launches_fail: u32,
    /// One in this many Nodes never becomes Ready; 0 for none.
    pub one_in_never_ready: u32,
    /// A kubelet rejects one in this many placeholders; 0 for none.
    pub one_in_refused: u32,
    /// The time from which these random failures stop; `None` for never.
    pub sound_from: Option<Time>,
    /// When the NodePool's template changes.
    pub drift_at: Option<Time>,
    /// Workload Pods never become Ready on nodes launched in this period. At its end, the fixed AMI changes the
    /// template.
    pub bad_image: Option<Range<Time>>,
    /// No Pod of a DaemonSet becomes Ready on a node that is launched in this period. The template does not change.
    pub bad_image_for_daemons: Option<Range<Time>>,
    /// Whether Karpenter detects drift by comparing template hashes. Tests that set the condition themselves turn it off.
    pub compares_hashes: bool,
}

impl Default for Model {
    /// Returns typical timings, without any failures.
    fn default() -> Self {
        Self {
            batch: 2,
            launch: 2..=8,
            register: 20..=50,
            initialize: 5..=20,
            naming: None,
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
    /// Returns a copy of the model in which a new node is Ready after about `start`, and a drain takes at least
    /// `drain`.
    pub fn expecting(&self, start: TimeDelta, drain: TimeDelta) -> Self {
        // Launching the instance and initializing the Node take the other 20 seconds.
        let register = (start.num_seconds() - 20).max(1);
        Self { register: register - register / 10..=register + register / 10, drain: self.drain.max(drain.num_seconds()), ..self.clone() }
    }
}

pub(super) fn seconds(count: i64) -> TimeDelta {
    TimeDelta::seconds(count)
}
