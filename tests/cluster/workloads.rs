//! Small services without a PodDisruptionBudget, on real Karpenter. `make verify` runs it on the oldest version, too.

use std::time::Duration;

use control_plane::{Options, Workload};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    halts::set_ready,
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{large, pool},
    recovery::spoil_new_pods_if,
};

/// Pods start more slowly than nodes.
async fn start() -> Passes {
    Passes::start(Options { pod_ready_delay: Duration::from_secs(12), ..Options::default() }).await
}

async fn launch(passes: &Passes, name: &str, replicas: u32) -> Workload {
    let workload = large(name, replicas).without_budget();
    passes.launch(&pool(name).budget("100%"), &workload).await;
    passes.plane.wait_for_pods(&workload).await.unwrap();
    workload
}

/// The workload `pair`, with one Pod in the pool `east` and one in `west`.
async fn launch_pair(passes: &Passes) {
    let terms = json!([{"matchExpressions": [{"key": "karpenter.sh/nodepool", "operator": "In", "values": ["east", "west"]}]}]);
    let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}});
    let pair = large("pair", 1).without_budget().pod_spec("nodeSelector", json!({})).pod_spec("affinity", affinity);
    passes.launch(&pool("east"), &pair).await;
    passes.install(&pool("west").spec("weight", json!(10))).await;
    let pair = pair.replicas(2);
    passes.deploy(&pair).await;
    passes.plane.wait_for_pods(&pair).await.unwrap();
    assert_eq!(passes.claims("west").await.len(), 1);
}

pub fn agent(pool: &str) -> Value {
    let labels = json!({"app": "agent", "pool": pool});
    let pod = json!({"nodeSelector": {"karpenter.sh/nodepool": pool}, "containers": [{"name": "main", "image": "none"}]});
    json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": pool, "namespace": "default"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn two_healthy_replicas_are_never_drained_together() {
    let passes = start().await;
    futures::join!(launch_pair(&passes), launch(&passes, "parallel", 2));
    passes.skip_the_first_node("parallel").await;
    let chronicle = Chronicle::begin(&passes.plane);
    join_all(
        [by_placeholder("east"), by_placeholder("west"), by_placeholder("parallel").with("surge.maxSurge", 2)]
            .map(|policy| passes.restart(policy)),
    )
    .await;
    let are_restarted = async || join_all(["east", "west", "parallel"].map(|pool| passes.is_restarted(pool))).await == [true; 3];
    passes.until("all nodes are replaced", are_restarted).await;
    let history = chronicle.history().await;
    assert_eq!(["pair", "parallel"].map(|workload| history.ready_min(workload)), [1, 1]);
    assert_eq!((passes.count("NodeHeld").await, passes.count("RotationFailed").await), (0, 0));
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn two_healthy_replicas_are_never_drained_together_with_a_pass_a_minute_that_may_not_read_replica_sets() {
    let passes = start().await;
    passes.edit_cluster_role(|rules| rules.retain(|rule| rule["apiGroups"] != json!(["apps"]))).await;
    launch_pair(&passes).await;
    let chronicle = Chronicle::begin(&passes.plane);
    join_all(["east", "west"].map(|pool| passes.restart(by_placeholder(pool)))).await;
    for minute in 0.. {
        passes.good_pass().await;
        if passes.count("RotationCompleted").await == 2 {
            break;
        }
        assert!(minute < 10, "{}", passes.plane.describe_state().await);
        tokio::time::sleep(Duration::from_secs(60)).await;
    }
    assert_eq!(chronicle.history().await.ready_min("pair"), 1);
    assert!(passes.requests().iter().any(|request| request.resource == "replicasets" && request.code == 403));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_replicas_that_were_spread_keep_a_ready_pod_through_two_rounds() {
    let passes = Passes::start(Options { pod_ready_delay: Duration::from_secs(2), ..Options::default() }).await;
    // A replacement keeps its zone, so only in one zone could they meet.
    let zone = json!({"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["test-zone-a"]});
    passes.launch(&pool("web").requirement(zone), &large("web", 2).without_budget()).await;
    let term = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "pair"}}});
    let apart = json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]}});
    let pair = Workload::new("pair", "web").cpu("100m").replicas(2).without_budget().pod_spec("affinity", apart);
    passes.deploy(&pair).await;
    passes.plane.wait_for_pods(&pair).await.unwrap();
    passes.kubectl("delete deployment web --cascade=foreground").await;
    let chronicle = Chronicle::begin(&passes.plane);
    for _ in 0..2 {
        passes.restart(by_placeholder("web")).await;
        passes.until_restarted("web").await;
    }
    passes.plane.wait_for_pods(&pair).await.unwrap();
    let nodes = passes.plane.pods_by_node(&pair).await.unwrap().len();
    assert_eq!((chronicle.history().await.ready_min("pair"), nodes), (1, 2));
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_is_launched_if_the_daemon_set_fails_on_the_empty_node_that_has_room() {
    let passes = Passes::quick().await;
    passes.apply(&[agent("web")]).await;
    let zone = json!({"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["test-zone-a"]});
    passes.launch(&pool("web").requirement(zone), &large("web", 1).without_budget()).await;
    let old = passes.node(&passes.only_claim("web").await).await;
    passes.deploy(&Workload::new("filler", "web").cpu("5").without_budget()).await;
    passes.kubectl("delete deployment filler --cascade=foreground").await;
    passes.kubectl("wait --for=jsonpath={.status.numberReady}=2 daemonset/web").await;
    let on_empty_node = format!("/api/v1/pods?labelSelector=app=agent&fieldSelector=spec.nodeName!={old}");
    set_ready(&passes, &passes.items(&on_empty_node).await[0], "False").await;

    passes.restart(by_placeholder("web").with("surge.settleTimeout", "5s").with("surge.readyTimeout", "90s")).await;
    passes.until("both nodes are replaced", async || passes.is_restarted("web").await || passes.count("RotationFailed").await > 0).await;
    assert_eq!(passes.told("RotationFailed", "").await, [""; 0]);
    passes.assert_settled(&[("web", json!({"success": 2}))]).await;
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_daemon_set_that_fails_on_the_new_ami_is_noticed_at_the_first_node() {
    let passes = Passes::quick().await;
    passes.apply(&[agent("web")]).await;
    launch(&passes, "web", 3).await;
    passes.kubectl("wait --for=jsonpath={.status.numberReady}=3 daemonset/web").await;
    spoil_new_pods_if(&passes, "object.metadata.?labels.?app.orValue('') in ['agent', 'probe']").await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "40s").with("surge.failurePause", "1h")).await;

    passes.until("it is told", async || !passes.told("RotationFailed", "DaemonSet default/web").await.is_empty()).await;
    passes.wait_for_karpenter().await;
    assert_eq!(passes.read("/apis/apps/v1/namespaces/default/daemonsets/web").await["status"]["numberReady"], 3);
}
