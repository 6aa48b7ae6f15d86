//! Pools of 18 nodes in two zones. A node boots in 45 s, and a pass comes every 15 s.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use control_plane::{DELAY_ANNOTATION, Options, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::{keys::ZONE_LABEL, time::Time};
use serde_json::{Value, json};

use crate::{
    admission::{forbid_if, mutate, rule},
    chronicle::{Chronicle, History},
    passes::{LIMIT, Passes},
    placement::volume,
    policy::{With, by_placeholder, now},
    pools::pool,
};

pub const NODES: u32 = 18;
pub const ZONES: [&str; 2] = ["test-zone-a", "test-zone-b"];
const BOOT: i64 = 45;
const PAUSE: Duration = Duration::from_secs(15);

pub struct Benchmark {
    pub passes: Passes,
    chronicle: Chronicle,
    begun: Time,
}

/// The price of a replacement, from its beginning until now.
pub struct Figures {
    pub launches: usize,
    pub drains: usize,
    pub pods: usize,
    pub moves: usize,
    /// The seconds for which each moved Pod had no node.
    waits: Vec<i64>,
    pub seconds: i64,
}

impl Figures {
    pub fn waited_over_5_seconds(&self) -> usize {
        self.waits.iter().filter(|wait| **wait > 5).count()
    }

    pub fn waited_for_a_boot(&self) -> usize {
        self.waits.iter().filter(|wait| **wait > BOOT * 2 / 3).count()
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { launches, drains, pods, moves, seconds, .. } = self;
        let (late, boots) = (self.waited_over_5_seconds(), self.waited_for_a_boot());
        write!(
            formatter,
            "{drains} drains in {seconds} s, {launches} launches, {moves} moves of {pods} Pods, {late} waited over 5 s, {boots} for a boot"
        )
    }
}

pub async fn start() -> Passes {
    Passes::start(Options::default()).await
}

pub fn zoned(name: &str) -> Pool {
    pool(name).requirement(json!({"key": ZONE_LABEL, "operator": "In", "values": ZONES}))
}

pub fn slots(name: &str, max_surge: u32) -> Value {
    by_placeholder(name).with("surge.readyTimeout", "10m").with("surge.maxSurge", max_surge)
}

/// Five Pods fill each node to 85 %.
pub async fn fill_evenly(passes: &Passes, pool: &Pool, nodes: u32) {
    let workload = Workload::new(pool.name(), pool.name()).cpu("1350m").replicas(nodes * 5).max_unavailable(40);
    passes.apply(&workload.objects()).await;
    // Karpenter must see them all at once.
    let are_created = async || passes.plane.pods_of(&workload).await.unwrap().len() == workload.replica_count() as usize;
    passes.wait_for("the Pods are created", are_created).await;
    passes.install(pool).await;
    passes.plane.wait_for_pods(&workload).await.unwrap();
    assert_eq!(passes.claims(pool.name()).await.len(), nodes as usize);
}

/// A node has one large Pod with a zonal volume, which stops in 35 s, or eight small ones. All Pods fit all pools.
pub async fn fill_unevenly(passes: &Passes, pools: &[Pool]) {
    let nodes = Vec::from_iter(0..NODES as usize);
    for (pool, own) in pools.iter().zip(nodes.chunks(nodes.len() / pools.len())) {
        passes.install(pool).await;
        // The large ones come first, or the small ones would take their room.
        add(passes, own.iter().filter(|node| *node % 2 == 0).flat_map(|node| database(*node)).collect()).await;
        add(passes, own.iter().filter(|node| *node % 2 == 1).flat_map(|node| small_pods(*node)).collect()).await;
        passes.install(&pool.clone().limits(json!({"cpu": 0}))).await;
    }
    join_all(pools.iter().map(|pool| passes.install(pool))).await;
    assert_eq!(passes.items("/api/v1/nodes").await.len(), nodes.len());
}

async fn add(passes: &Passes, objects: Vec<Value>) {
    passes.apply(&objects).await;
    passes.kubectl("rollout status deployments,statefulsets").await;
}

fn anywhere(name: &str, cpu: &str) -> Workload {
    Workload::new(name, "").cpu(cpu).without_budget().pod_spec("nodeSelector", json!({}))
}

fn small_pods(node: usize) -> Vec<Value> {
    anywhere(&format!("small-{node}"), "950m").replicas(8).objects()
}

fn database(node: usize) -> Vec<Value> {
    let name = format!("db-{node}");
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
    let pod = anywhere(&name, "7").pod_annotation(DELAY_ANNOTATION, "35s").pod_spec("volumes", volumes);
    let mut set = pod.pod_spec("terminationGracePeriodSeconds", json!(60)).objects().remove(0);
    set["kind"] = json!("StatefulSet");
    let zone = json!({"matchExpressions": [{"key": ZONE_LABEL, "operator": "In", "values": [ZONES[node / 2 % 2]]}]});
    volume(&name, &zone).into_iter().chain([set]).collect()
}

/// Karpenter gets no node in this zone.
pub fn shortage(pool: &str, zone: &str) -> [Value; 2] {
    let condition = format!("object.metadata.labels['karpenter.sh/nodepool'] == '{pool}'");
    let allowed = format!("!object.spec.requirements.exists(one, one.key == '{ZONE_LABEL}' && one.?values.orValue([]) == ['{zone}'])");
    forbid_if(&condition, "shortage", rule("CREATE", "karpenter.sh", "nodeclaims"), &allowed)
}

/// Keeps the taint `not-ready` on a new Node until it is Ready. A KWOK Node has no conditions before that, so the
/// controller manager would remove the taint, and Pods would start at once.
fn no_pods_before_ready() -> [Value; 2] {
    let is_booting = "!has(object.status.conditions)";
    let is_tainted = "object.spec.?taints.orValue([]).exists(taint, taint.key == 'node.kubernetes.io/not-ready')";
    forbid_if(is_booting, "booting", rule("UPDATE", "", "nodes"), is_tainted)
}

/// New nodes take so many seconds from now on. The oldest KWOK provider has no setting for that.
pub async fn slow_nodes(passes: &Passes, seconds: i64) {
    passes.apply(&no_pods_before_ready()).await;
    let path = format!("/metadata/annotations/{}", DELAY_ANNOTATION.replace('/', "~1"));
    passes.apply(&mutate("boot", "nodes", "true", &format!("[JSONPatch{{op: 'add', path: '{path}', value: '{seconds}s'}}]"))).await;
    let probe = json!({"metadata": {"name": "probe", "annotations": {"some": "value"}}});
    let is_slow =
        async || passes.plane.admits("/api/v1/nodes", &probe).await.unwrap()["metadata"]["annotations"][DELAY_ANNOTATION].is_string();
    passes.wait_for("new nodes are slow", is_slow).await;
}

impl Benchmark {
    pub async fn begin(passes: Passes) -> Self {
        slow_nodes(&passes, BOOT).await;
        Self::watch(passes).await
    }

    pub async fn watch(passes: Passes) -> Self {
        let chronicle = Chronicle::begin(&passes.plane);
        // Times have whole seconds, and all that exists must be older.
        tokio::time::sleep(Duration::from_secs(2)).await;
        Self { passes, chronicle, begun: now() }
    }

    pub async fn until(&self, what: &str, mut done: impl AsyncFnMut() -> bool) {
        let begun = Instant::now();
        while !done().await {
            let (pass, ()) = tokio::join!(self.passes.good_pass(), tokio::time::sleep(PAUSE));
            assert!(begun.elapsed() < LIMIT * 3, "not in time: {what}\n{}\n{}", pass.log, self.passes.plane.describe_state().await);
        }
    }

    pub async fn until_restarted(&self, pools: &[&str]) {
        let is_done = async |pool: &&str| self.passes.is_restarted(pool).await && self.passes.anchor(pool).await.is_none();
        self.until("all nodes are replaced", async || join_all(pools.iter().map(is_done)).await.into_iter().all(|done| done)).await;
    }

    pub async fn history(&self) -> History {
        self.chronicle.history().await
    }

    /// Of the pools whose names begin so, and of the Pods that may run there.
    pub async fn figures(&self, pools: &str) -> Figures {
        let history = self.history().await;
        let last =
            |kind| BTreeMap::from_iter(history.of(kind).map(|version| (version.object["metadata"]["uid"].as_str(), &version.object)));
        let is_meant = |pool: &Value| pool.as_str().is_none_or(|pool| pool.starts_with(pools));
        let claims =
            Vec::from_iter(last("NodeClaim").into_values().filter(|claim| is_meant(&claim["metadata"]["labels"]["karpenter.sh/nodepool"])));
        let pods = last("Pod")
            .into_values()
            .filter(|pod| ["ReplicaSet", "StatefulSet"].iter().any(|kind| pod["metadata"]["ownerReferences"][0]["kind"] == *kind));
        let pods = pods.filter(|pod| is_meant(&pod["spec"]["nodeSelector"]["karpenter.sh/nodepool"]));
        let is_new = |object: &&Value| created(object).timestamp() >= self.begun.timestamp();
        let (new_pods, old_pods): (Vec<&Value>, Vec<&Value>) = pods.partition(is_new);
        let drains =
            Vec::from_iter(claims.iter().filter(|claim| !is_new(claim)).filter_map(|claim| time(&claim["metadata"]["deletionTimestamp"])));
        Figures {
            launches: claims.iter().copied().filter(is_new).count(),
            drains: drains.len(),
            pods: old_pods.len(),
            moves: new_pods.len(),
            waits: new_pods.iter().map(|pod| (bound(pod).unwrap_or(now()) - created(pod)).num_seconds()).collect(),
            seconds: drains.iter().max().map_or(0, |last| (*last - self.begun).num_seconds()),
        }
    }
}

fn time(value: &Value) -> Option<Time> {
    value.as_str()?.parse().ok()
}

fn created(object: &Value) -> Time {
    time(&object["metadata"]["creationTimestamp"]).unwrap()
}

fn bound(pod: &Value) -> Option<Time> {
    let mut conditions = pod["status"]["conditions"].as_array()?.iter();
    time(&conditions.find(|condition| condition["type"] == "PodScheduled" && condition["status"] == "True")?["lastTransitionTime"])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_without_room_is_counted_as_waiting_for_a_boot() {
    let benchmark = Benchmark::begin(start().await).await;
    benchmark.passes.launch(&pool("web"), &Workload::new("web", "web")).await;

    let figures = benchmark.figures("web").await;
    assert_eq!((figures.launches, figures.waited_for_a_boot()), (1, figures.moves), "{figures}");
    assert_ne!(figures.moves, 0);
}
