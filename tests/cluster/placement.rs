//! Situations in which a replacement needs more than cpu and memory. In each, one Node is replaced by real Karpenter.
//! No moved Pod may wait for a node that doesn't exist yet, and no node too many may come. A second pool without the
//! special ingredient shows that it matters.

use std::{collections::BTreeSet, path::Path, time::Duration};

use chrono::TimeDelta;
use control_plane::{ControlPlane, INSTANCE_TYPE, Options, Pool, Workload, one_in};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    admission::mutate,
    chronicle::{Chronicle, History, Version},
    passes::{LIMIT, Passes},
    policy::{With, once},
    pools::pool,
};

pub const GPU: &str = "example.com/gpu";
const HOSTNAME: &str = "kubernetes.io/hostname";
const TYPE: &str = "node.kubernetes.io/instance-type";
const ZONE: &str = "topology.kubernetes.io/zone";
const TEAM: &str = "team.example.com/name";
const MODEL: &str = "feature.node.kubernetes.io/cpu-model.family";
const FAMILY: &str = "karpenter.kwok.sh/instance-family";
/// The network agent's taint.
const STARTING: &str = "agent.example.com/starting";

/// Instance types: name, cpus, Pod slots and price.
const TYPES: [(&str, u32, u32, f64); 4] =
    [("few-slots", 4, 8, 1.0), ("slots", 8, 29, 2.0), (INSTANCE_TYPE, 8, 110, 3.0), ("large", 8, 110, 4.0)];

/// Four instance types in three zones. Each Node has two GPUs.
pub fn options(folder: &Path) -> Options {
    let file = folder.join("instance-types.json");
    let offering = |zone: &str, price: f64| {
        let requirement = |key: &str, value: &str| json!({"key": key, "operator": "In", "values": [value]});
        json!({"Price": price, "Available": true, "Requirements": [requirement("karpenter.sh/capacity-type", "on-demand"), requirement(ZONE, zone)]})
    };
    let types = TYPES.map(|(name, cpus, slots, price)| {
        json!({
            "name": name, "architecture": "amd64", "operatingSystems": ["linux"],
            "resources": {"cpu": cpus.to_string(), "memory": "16Gi", "ephemeral-storage": "20Gi", "pods": slots.to_string(), GPU: "2"},
            "offerings": [offering("test-zone-a", price), offering("test-zone-b", price + 0.1), offering("test-zone-c", price + 0.2)],
        })
    });
    std::fs::write(&file, json!(types).to_string()).unwrap();
    Options { instance_types: Some(file), ..Options::default() }
}

/// A pool whose first Node is replaced.
struct Place {
    pool: Pool,
    /// The instance types that the pool allows, the cheapest first. The first Node has the last one of them.
    types: &'static [&'static str],
    requirements: Vec<Value>,
    /// The Pods on the first Node.
    moving: Vec<Workload>,
    /// The Pods on a second Node. It has room for the requests of the others.
    beside: Option<Workload>,
    is_second_due: bool,
}

struct Row {
    name: &'static str,
    situation: &'static str,
    /// The number of new Nodes, with the special ingredient and without it. 0 if the second Node takes the Pods.
    new: [usize; 2],
    /// Changes a pool with one Node and one Pod of 2 cpus. The second argument is true for the special ingredient.
    place: fn(Place, bool) -> Place,
}

#[rustfmt::skip]
const ROWS: [Row; 17] = [
    Row { name: "slots", situation: "20 Pods. The cheapest node for their requests has too few Pod slots", new: [1, 1],
        place: |place, special| place.types(&["few-slots", "slots"]).pods(if special { 20 } else { 5 }, "100m") },
    Row { name: "slot", situation: "The other node has room, but only one free Pod slot", new: [1, 0],
        place: |place, special| place.types(&["slots"]).pods(2, "1").beside(|other| other.replicas(if special { 28 } else { 20 }).cpu("50m")) },
    Row { name: "port", situation: "A Pod on the other node uses the same host port", new: [1, 0],
        place: |place, special| place.moving(|pod| pod.container("ports", port(80)))
            .beside(|pod| pod.container("ports", port(if special { 80 } else { 81 }))) },
    Row { name: "apart", situation: "Two replicas with anti-affinity on the hostname", new: [1, 0],
        place: |place, special| place.moving(|pod| if special { pod.pod_spec("affinity", apart()) } else { pod }).two_replicas() },
    Row { name: "spread", situation: "Two replicas with topology spread on the hostname", new: [1, 0],
        place: |place, special| place.moving(|pod| if special { pod.pod_spec("topologySpreadConstraints", spread()) } else { pod }).two_replicas() },
    Row { name: "label", situation: "The pool leaves a label open, and the Pod selects a value", new: [1, 1],
        place: |place, special| if special { place.requires(json!({"key": TEAM, "operator": "Exists"})).selects(TEAM, "billing") } else { place } },
    Row { name: "type", situation: "The Pod selects the dearer of two instance types", new: [1, 1],
        place: |place, special| { let place = place.types(&[INSTANCE_TYPE, "large"]); if special { place.selects(TYPE, "large") } else { place } } },
    Row { name: "choice", situation: "The pool insists on a choice of two zones (minValues)", new: [1, 1],
        place: |place, special| place.requires(json!({"key": ZONE, "operator": "Exists", "minValues": if special { 2 } else { 1 }})) },
    Row { name: "model", situation: "The policy asks for a label that Karpenter doesn't know", new: [1, 1], place: |place, _| place },
    Row { name: "volume", situation: "The Pod has a PersistentVolume in the dearest zone", new: [1, 1],
        place: |place, special| if special { place.moving(|pod| pod.pod_spec("volumes", volumes())) } else { place } },
    Row { name: "many", situation: "12 small Pods. The other node has room, but only 9 free Pod slots", new: [1, 0],
        place: |place, special| place.types(&["slots"]).pods(if special { 12 } else { 2 }, "20m").beside(|other| other.replicas(20).cpu("20m")) },
    Row { name: "gpu", situation: "The other node has room, but its GPUs are in use", new: [1, 0],
        place: |place, special| place.moving(|pod| pod.device(GPU, 1)).beside(|pod| if special { pod.device(GPU, 2) } else { pod }) },
    Row { name: "due", situation: "The other node has room, but is due itself", new: [1, 0],
        place: |place, special| Place { is_second_due: special, ..place.beside(|pod| pod) } },
    Row { name: "mixed", situation: "A large Pod and small ones. The other node has room for the small ones", new: [1, 0],
        place: |mut place, special| {
            let small = Workload::new(&format!("{}-small", place.pool.name()), place.pool.name()).without_budget().replicas(10).cpu("100m");
            place.moving = if special { vec![place.moving.remove(0).cpu("6"), small] } else { vec![small] };
            place.beside(|pod| pod)
        } },
    Row { name: "listed", situation: "New nodes have a startup taint, which the NodePool lists", new: [1, 1],
        place: |place, special| if special { place.startup_taint() } else { place } },
    Row { name: "limited", situation: "The same, not listed. spec.limits has room for one more node", new: [1, 1],
        place: |place, _| place.limits(2) },
    // Karpenter launches nodes up to the limit, as it does for any other Pod.
    Row { name: "unlisted", situation: "The same, not listed. spec.limits has room for two more nodes", new: [2, 1],
        place: |place, _| place.limits(3) },
];

fn port(host_port: u32) -> Value {
    json!([{"containerPort": 80, "hostPort": host_port}])
}

/// Every Pod of a workload. Other pools have other Nodes.
fn every_pod() -> Value {
    json!({"matchExpressions": [{"key": "app", "operator": "Exists"}]})
}

fn apart() -> Value {
    let term = json!({"topologyKey": HOSTNAME, "labelSelector": every_pod()});
    json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}})
}

fn spread() -> Value {
    json!([{"maxSkew": 1, "topologyKey": HOSTNAME, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": every_pod()}])
}

fn volumes() -> Value {
    json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
}

/// A volume with this term of a node affinity, and its claim. With `ReadWriteMany`, only that term can make it local.
pub fn volume(name: &str, term: &Value) -> [Value; 2] {
    let common = json!({"accessModes": ["ReadWriteMany"], "storageClassName": ""});
    let mut volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": common});
    volume["spec"]["capacity"] = json!({"storage": "1Gi"});
    volume["spec"]["hostPath"] = json!({"path": "/data"});
    volume["spec"]["nodeAffinity"] = json!({"required": {"nodeSelectorTerms": [term]}});
    let mut claim =
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "default"}, "spec": common});
    claim["spec"]["volumeName"] = json!(name);
    claim["spec"]["resources"] = json!({"requests": {"storage": "1Gi"}});
    [volume, claim]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_moved_pod_waits_for_a_node_and_no_node_too_many_comes() {
    let folder = tempfile::tempdir().unwrap();
    let passes = Passes::start(Options { pod_ready_delay: Duration::ZERO, ..options(folder.path()) }).await;
    let plane = &passes.plane;
    let place = |row: &'static Row, without: usize| {
        let policy = match row.name {
            "volume" | "model" => row.name,
            "apart" | "spread" => "replicas",
            _ => "places",
        };
        (row, without, (row.place)(Place::new(&format!("{}{}", row.name, ["", "-plain"][without]), policy), without == 0))
    };
    let plain = ROWS.iter().skip(1).step_by(one_in(6)).map(|row| place(row, 1));
    let places: Vec<(&Row, usize, Place)> = ROWS.iter().map(|row| place(row, 0)).chain(plain).collect();
    let unready = Place::new("unready", "unready");
    let zone = json!({"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["test-zone-c"]}]});
    passes.apply(&volume("data", &zone)).await;
    let filling = join_all(places.iter().map(|(.., place)| place.fill(plane)));
    let due: Vec<String> = tokio::select! {
        (due, _) = async { tokio::join!(filling, unready.fill(plane)) } => due.concat(),
        () = run_agent(&passes, false) => unreachable!(),
    };
    let node = passes.claims("model").await[0]["status"]["nodeName"].as_str().unwrap().to_owned();
    plane.run_kubectl(&["label", "node", &node, &format!("{MODEL}=6")], "").await.unwrap();
    lose_the_node_class(&passes).await;
    taint_new_nodes(plane, &["limited", "unlisted"]).await;

    let chronicle = Chronicle::begin(plane);
    let asked = |policy: &str| once(policy).with("ageThreshold", "100h");
    let requiring = |policy: &str, keys: &[&str]| asked(policy).with("surge.matchNodeRequirements", json!({"required": keys}));
    // By default all replicas stay apart, also those that don't ask for it.
    let gathering = asked("replicas").with("surge.settleTimeout", "0s");
    let policies = [asked("places"), gathering, requiring("volume", &[]), requiring("model", &[MODEL, FAMILY]), once("unready")];
    passes.apply(&policies).await;
    passes.request(&due.join(" ")).await;
    let expected: Vec<_> = places.iter().map(|(.., place)| (place.pool.name(), json!({"success": 1}))).collect();
    tokio::select! {
        _ = passes.until_totals(&expected) => {}
        () = run_agent(&passes, true) => unreachable!(),
    }
    passes.wait_for("every Pod has a Node", async || passes.items("/api/v1/namespaces/default/pods").await.iter().all(is_bound)).await;
    compare(&chronicle.history().await, &places);
    tells(&passes).await;
    passes.assert_rights_sufficed();
}

/// Prints the table, and compares it with the expected numbers.
fn compare(history: &History, places: &[(&Row, usize, Place)]) {
    println!("| Situation | Longest wait | New nodes |\n|---|---|---|");
    let mut wrong = Vec::new();
    for (row, without, place) in places {
        let Measured { wait, new, early } = Measured::of(history, place);
        println!("| {}{} | {:.1} s | {new} |", row.situation, ["", " (without it)"][*without], wait.as_seconds_f64());
        if new != row.new[*without] || !early.is_empty() {
            wrong.push(format!("{}: {new} new nodes instead of {}; {early:?} waited for a node", place.pool.name(), row.new[*without]));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Checks the Events about startup taints and dropped requirements, and that a NodePool that is not Ready is left alone.
async fn tells(passes: &Passes) {
    let told = passes.told("StartupTaintUnlisted", STARTING).await;
    assert_eq!(told.len(), 2, "for each pool that doesn't list it: {told:?}");
    let mut unschedulable = passes.told("SurgeUnschedulable", "").await;
    // Here Karpenter reports that the next node would exceed the limits. A pass may read that right after the taint is
    // gone.
    unschedulable.retain(|told| !["surge-limited-", "surge-unlisted-"].iter().any(|placeholder| told.contains(placeholder)));
    assert_eq!(unschedulable, [""; 0], "nothing is wrong while a node is on its way");
    let dropped = passes.told("RequirementDropped", MODEL).await;
    assert!(dropped.iter().any(|told| told.contains("Karpenter doesn't know this label")), "{dropped:?}");
    assert_eq!(passes.told("RequirementDropped", FAMILY).await, [""; 0]);
    let told = passes.told("RequirementDropped", "minValues").await;
    assert!(told.iter().any(|told| told.contains(ZONE)), "{told:?}");
    let unready = passes.claims("unready").await;
    assert!(unready.iter().all(|claim| !claim["metadata"]["annotations"].to_string().contains("noderotation.io")), "{unready:#?}");
}

/// The NodePool is not Ready, as if its NodeClass had lost its subnets.
async fn lose_the_node_class(passes: &Passes) {
    let patch = json!({"spec": {"template": {"spec": {"nodeClassRef": {"name": "nowhere"}}}}}).to_string();
    passes.kubectl(&format!("patch nodepool unready --type=merge -p {patch}")).await;
    let unready = async || {
        let pool = passes.pool("unready").await;
        let conditions = pool["status"]["conditions"].as_array().unwrap();
        Ok(conditions.iter().any(|condition| condition["type"] == "Ready" && condition["status"] == "False"))
    };
    passes.plane.wait_for("the pool is not Ready", LIMIT, unready).await.unwrap();
}

impl Place {
    /// One Node with one Pod of 2 cpus.
    fn new(name: &str, policy: &str) -> Self {
        let moving = vec![Workload::new(name, name).cpu("2").without_budget()];
        let pool = pool(name).label("rotate", policy);
        Self { pool, types: &[INSTANCE_TYPE], requirements: Vec::new(), moving, beside: None, is_second_due: false }
    }

    fn types(self, types: &'static [&'static str]) -> Self {
        Self { types, ..self }
    }

    fn requires(mut self, requirement: Value) -> Self {
        self.requirements.push(requirement);
        self
    }

    fn limits(self, nodes: u32) -> Self {
        Self { pool: self.pool.limits(json!({"nodes": nodes})), ..self }
    }

    fn startup_taint(self) -> Self {
        Self { pool: self.pool.node_spec("startupTaints", json!([{"key": STARTING, "effect": "NoSchedule"}])), ..self }
    }

    /// Changes the Pods on the first Node.
    fn moving(mut self, change: impl Fn(Workload) -> Workload) -> Self {
        self.moving = self.moving.into_iter().map(change).collect();
        self
    }

    fn pods(self, replicas: u32, cpu: &str) -> Self {
        self.moving(|pods| pods.replicas(replicas).cpu(cpu))
    }

    fn selects(self, key: &str, value: &str) -> Self {
        let selector = json!({"karpenter.sh/nodepool": self.pool.name(), key: value});
        self.moving(|pods| pods.pod_spec("nodeSelector", selector.clone()))
    }

    /// Adds a second Node with one Pod of 2 cpus.
    fn beside(mut self, change: impl Fn(Workload) -> Workload) -> Self {
        let pool = self.pool.name();
        self.beside = Some(change(Workload::new(&format!("{pool}-beside"), pool).cpu("2").without_budget()));
        self
    }

    /// Adds a second Node with a second Pod of the same workload.
    fn two_replicas(mut self) -> Self {
        self.beside = Some(self.moving[0].clone().replicas(2));
        self
    }

    fn pool_of(&self, types: &[&str]) -> Pool {
        let types = json!({"key": TYPE, "operator": "In", "values": types});
        self.pool.clone().node_spec("requirements", [&[types][..], &self.requirements].concat().into())
    }

    /// Creates the Nodes and their Pods. Returns the NodeClaims that must be replaced.
    async fn fill(&self, plane: &ControlPlane) -> Vec<String> {
        let pool = self.pool.name();
        // With a stale cache, Karpenter registers a Node twice. That brings its startup taint back, so it would launch another.
        let limits = json!({"nodes": if self.beside.is_some() { 2 } else { 1 }});
        plane.install(&self.pool_of(&self.types[self.types.len() - 1..]).limits(limits)).await.unwrap();
        for workload in &self.moving {
            plane.deploy(workload).await.unwrap();
        }
        plane.wait_for_claims(pool, 1, "Initialized").await.unwrap();
        let old = plane.node_claims_of(pool).await.unwrap().remove(0);
        if let Some(beside) = &self.beside {
            let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": old.data["status"]["nodeName"]}});
            let mut full = node.clone();
            full["spec"]["taints"] = json!([{"key": "test/full", "effect": "NoSchedule"}]);
            plane.apply_objects(&[full]).await.unwrap();
            plane.deploy(beside).await.unwrap();
            plane.wait_for_claims(pool, 2, "Initialized").await.unwrap();
            plane.apply_objects(&[node]).await.unwrap();
        }
        plane.install(&self.pool_of(self.types)).await.unwrap();
        let claims = plane.node_claims_of(pool).await.unwrap();
        let is_due = |claim: &String| self.is_second_due || Some(claim) == old.metadata.name.as_ref();
        claims.into_iter().filter_map(|claim| claim.metadata.name).filter(is_due).collect()
    }
}

/// The network agent: it removes its taint from Nodes. If `is_late`, it first waits until Karpenter has launched the
/// second new node of the pool `unlisted`, and both pools that don't list the taint are told.
async fn run_agent(passes: &Passes, is_late: bool) {
    let mut runs = !is_late;
    loop {
        runs = runs || (passes.claims("unlisted").await.len() == 3 && passes.count("StartupTaintUnlisted").await == 2);
        if runs {
            passes.untaint(STARTING).await;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// From now on, new Nodes of these pools have the agent's taint.
async fn taint_new_nodes(plane: &ControlPlane, pools: &[&str]) {
    let taint =
        format!("[JSONPatch{{op: 'add', path: '/spec/taints/-', value: Object.spec.taints{{key: '{STARTING}', effect: 'NoSchedule'}}}}]");
    let of_pools = format!("object.metadata.?labels[?'karpenter.sh/nodepool'].orValue('') in {pools:?}");
    plane.apply_objects(&mutate("agent", "nodes", &of_pools, &taint)).await.unwrap();
    let other = json!([{"key": "test/other", "effect": "NoSchedule"}]);
    let node = json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": "probe", "labels": {"karpenter.sh/nodepool": pools[0]}}, "spec": {"taints": other},
    });
    let works = async || Ok(plane.admits("/api/v1/nodes", &node).await?.to_string().contains(STARTING));
    plane.wait_for("new Nodes have the taint", LIMIT, works).await.unwrap();
}

/// The result of one rotation.
struct Measured {
    /// The longest time from the creation of a moved Pod until it had a Node, as our watches saw it.
    wait: TimeDelta,
    /// The number of new NodeClaims, without those of [`launched_for_evicted_pod`].
    new: usize,
    /// Moved Pods that were created before their Node.
    early: Vec<String>,
}

impl Measured {
    fn of(history: &History, place: &Place) -> Self {
        let pool = place.pool.name();
        // A node that came in vain goes, too.
        let is_deleted = |claim: &&str| history.named("NodeClaim", claim).any(|version| version.gone && !is_for_placeholder(version));
        let old: Vec<_> = history.claims(pool).into_iter().filter(is_deleted).collect();
        let [old] = &old[..] else { panic!("{pool}: {old:?}") };
        let deleted = history.deleted_at(old);
        let is_of_pool = |pod: &Value| pod["spec"]["nodeSelector"]["karpenter.sh/nodepool"] == pool;
        let pods: BTreeSet<&str> = history.of("Pod").filter(|pod| is_of_pool(&pod.object)).map(|pod| pod.name()).collect();
        let created = |pod| history.named("Pod", pod).next().filter(|created| created.revision > deleted);
        let moved: Vec<_> = pods.into_iter().filter_map(created).collect();
        assert_eq!(
            moved.len(),
            place.moving.iter().map(|pods| pods.replica_count() as usize).sum::<usize>(),
            "{pool}: every Pod moves once"
        );
        let bound = Vec::from_iter(moved.iter().map(|pod| history.named("Pod", pod.name()).find(|pod| is_bound(&pod.object)).unwrap()));
        let last = bound.iter().max_by_key(|pod| pod.revision).unwrap();
        let claims = history.claims(pool).len() - launched_for_evicted_pod(history, pool, last);
        let new = claims - 1 - usize::from(place.beside.is_some());
        let mut measured = Self { wait: TimeDelta::zero(), new, early: Vec::new() };
        for (created, bound) in moved.iter().zip(&bound) {
            let node = bound.object["spec"]["nodeName"].as_str().unwrap();
            measured.wait = measured.wait.max(bound.at - created.at);
            if history.before("Node", node, created.revision).is_none() {
                measured.early.push(created.name().to_owned());
            }
        }
        measured
    }
}

fn is_bound(pod: &Value) -> bool {
    pod["spec"]["nodeName"].is_string()
}

fn is_for_placeholder(claim: &Version) -> bool {
    claim.object["spec"]["requirements"].to_string().contains("noderotation.io/surge-for")
}

/// The number of NodeClaims that Karpenter launched by a race of its own, after the last moved Pod had its Node.
///
/// `Provisioner.Schedule` lists the Pods of a draining Node, and later the Pods that they must avoid. If a Pod moves in
/// between, it has to avoid its own successor, and gets another node. That excuses one launch.
fn launched_for_evicted_pod(history: &History, pool: &str, successor: &Version) -> usize {
    let spec = &successor.object["spec"];
    if spec["affinity"]["podAntiAffinity"].is_null() && spec["topologySpreadConstraints"].is_null() {
        return 0;
    }
    let created = history.claims(pool).into_iter().filter_map(|claim| history.named("NodeClaim", claim).next());
    let late = created.filter(|claim| claim.revision > successor.revision);
    late.filter(|claim| !is_for_placeholder(claim)).count().min(1)
}
