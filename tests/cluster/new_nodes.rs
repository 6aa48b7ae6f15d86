//! No pass deletes a new node that is needed, on real Karpenter. `make verify` runs it on the oldest version, too.

use control_plane::{Workload, has_condition};
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    faulty_proxy::FaultyProxy,
    passes::{OUR_PODS, Passes},
    policy::{With, by_placeholder},
    pools::{is_deleting, large, name, pool},
    surge::benchmark::slow_nodes,
};

/// How long a new Node is NotReady, in seconds.
const BOOT: i64 = 25;

/// A cluster whose passes can be given an earlier list of NodeClaims, as if their other requests were answered later.
struct Cluster {
    passes: Passes,
    proxy: FaultyProxy,
    chronicle: Chronicle,
    /// The NodeClaims at the beginning.
    old: Vec<String>,
}

/// Returns a workload of which no two Pods fit on one node, whatever they request.
fn with_host_port(name: &str) -> Workload {
    Workload::new(name, "web").cpu("100m").without_budget().container("ports", json!([{"containerPort": 80, "hostPort": 80}]))
}

impl Cluster {
    /// Starts two nodes that have no room for each other's Pods. The second has none for a tenant's Pod with a host port.
    async fn start() -> Self {
        let passes = Passes::quick().await;
        let zone = json!({"key": keys::ZONE_LABEL, "operator": "In", "values": ["test-zone-a"]});
        passes.launch(&pool("web").requirement(zone), &large("web", 1).without_budget()).await;
        let mut old = vec![passes.only_claim("web").await];
        passes.deploy(&Workload::new("neighbor", "web").cpu("5").without_budget()).await;
        let beside = json!([{"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": "neighbor"}}}]);
        let affinity = json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": beside}});
        passes.deploy(&with_host_port("port").pod_spec("affinity", affinity)).await;
        old.push(name(&passes.newcomer("web", &old[0]).await.unwrap()));
        slow_nodes(&passes, BOOT).await;
        let (proxy, chronicle) = (FaultyProxy::start_calm(&passes.plane).await, Chronicle::begin(&passes.plane));
        Self { passes: passes.by(|own| proxy.kubeconfig(own)), proxy, chronicle, old }
    }

    /// Starts the rotations of so many nodes. Karpenter plans their placeholders together with these objects' Pods.
    /// Returns the NodeClaims that it launches, once their Nodes have registered.
    async fn launch_for(&self, rotations: usize, objects: &[Value]) -> Vec<String> {
        let passes = &self.passes;
        passes.plane.stop_karpenter();
        passes.apply(&[by_placeholder("web").with("surge.maxSurge", rotations).with("surge.failurePause", "1h")]).await;
        passes.skip_the_first_node("web").await;
        passes.request(&self.old[..rotations].join(" ")).await;
        passes.until("the rotations start", async || passes.placeholders().await.len() == rotations).await;
        if !objects.is_empty() {
            passes.apply(objects).await;
        }
        passes.plane.start_karpenter().unwrap();
        passes.plane.wait_for_claims("web", self.old.len() + rotations, "Registered").await.unwrap();
        passes.claims("web").await.iter().map(name).filter(|claim| !self.old.contains(claim)).collect()
    }

    /// Gives the placeholder room on the other old node.
    async fn make_room(&self) {
        self.passes.kubectl("scale deployment neighbor --replicas=0").await;
        let node = self.passes.node(&self.old[1]).await;
        self.passes.wait_for("the placeholder runs there", async || self.placeholders_run_on().await == [node.clone()]).await;
    }

    async fn placeholders_run_on(&self) -> Vec<String> {
        let running = self.passes.items(OUR_PODS).await.into_iter().filter(|pod| has_condition(pod, "Ready"));
        running.map(|pod| pod["spec"]["nodeName"].as_str().unwrap().to_owned()).collect()
    }

    async fn abort(&self, claim: &str) {
        self.passes.kubectl(&format!("annotate nodepool web {}={claim}", keys::ABORT)).await;
    }

    /// Runs a pass that lists the NodeClaims just before this one names its Node, and all other objects now.
    async fn pass_around_the_joining_of(&self, claim: &str) {
        let history = self.chronicle.history().await;
        let named = history.named("NodeClaim", claim).find(|version| version.object["status"]["nodeName"].is_string()).unwrap();
        self.proxy.list_claims_at(Some(named.revision - 1));
        self.passes.good_pass().await;
        self.proxy.list_claims_at(None);
    }

    async fn assert_stays(&self, claim: &str) {
        assert!(self.passes.claim(claim).await.is_some_and(|claim| !is_deleting(&claim)), "NodeClaim {claim} was deleted");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_keeps_a_surplus_node_that_has_joined_and_taken_a_pod_between_two_lists() {
    let cluster = Cluster::start().await;
    let new = cluster.launch_for(1, &with_host_port("tenant").objects()).await.remove(0);
    cluster.make_room().await;
    cluster.passes.kubectl("rollout status deployment tenant").await;

    cluster.pass_around_the_joining_of(&new).await;
    assert!(cluster.passes.pool_annotation("web", "draining-at").await.is_some(), "no drain has begun");
    cluster.assert_stays(&new).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_rollback_keeps_a_node_that_has_joined_and_taken_a_pod_between_two_lists() {
    let cluster = Cluster::start().await;
    let new = cluster.launch_for(1, &with_host_port("tenant").objects()).await.remove(0);
    cluster.passes.kubectl("rollout status deployment tenant").await;
    cluster.abort(&cluster.old[0]).await;

    cluster.pass_around_the_joining_of(&new).await;
    assert_eq!(cluster.passes.outcomes("web").await, json!({"failure": 1}));
    cluster.assert_stays(&new).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_drain_keeps_a_surplus_node_whose_pod_waits_for_its_new_volume() {
    let cluster = Cluster::start().await;
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "slow"},
        "provisioner": "slow.example.com", "volumeBindingMode": "WaitForFirstConsumer",
    });
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "default"},
        "spec": {"storageClassName": "slow", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    cluster.passes.apply(&[class, volume]).await;
    let tenant = with_host_port("tenant").pod_spec("volumes", json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]));
    let new = cluster.launch_for(1, &tenant.objects()).await.remove(0);
    cluster.make_room().await;
    cluster.passes.plane.wait_for_claims("web", 3, "Initialized").await.unwrap();

    cluster.passes.until("the drain begins", async || cluster.passes.pool_annotation("web", "draining-at").await.is_some()).await;
    cluster.assert_stays(&new).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn an_abort_keeps_a_starting_node_only_if_a_pod_waits_for_it() {
    let is_deleted = async |objects: Vec<Value>| {
        let cluster = Cluster::start().await;
        let new = cluster.launch_for(1, &objects).await.remove(0);
        cluster.abort(&cluster.old[0]).await;
        cluster.passes.until_totals(&[("web", json!({"failure": 1}))]).await;
        cluster.passes.claim(&new).await.is_none_or(|claim| is_deleting(&claim))
    };
    assert_eq!(futures::join!(is_deleted(with_host_port("tenant").objects()), is_deleted(Vec::new())), (false, true));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_rollback_keeps_the_node_of_another_rotation_that_has_joined_between_two_lists() {
    let cluster = Cluster::start().await;
    let passes = &cluster.passes;
    cluster.launch_for(2, &[]).await;
    passes.wait_for("both placeholders run", async || cluster.placeholders_run_on().await.len() == 2).await;
    let aborted = passes.anchor("web").await.unwrap();
    let other = cluster.old.iter().find(|claim| **claim != aborted).unwrap();
    let host = passes.read(&format!("{OUR_PODS}/noderotation-surge-{other}")).await["spec"]["nodeName"].take();
    let new = name(passes.claims("web").await.iter().find(|claim| claim["status"]["nodeName"] == host).unwrap());
    cluster.abort(&aborted).await;

    cluster.pass_around_the_joining_of(&new).await;
    assert_eq!(passes.outcomes("web").await["failure"], 1);
    cluster.assert_stays(&new).await;
}
