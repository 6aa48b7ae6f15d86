//! Which node is accepted as the replacement, and when, on real Karpenter.

use std::time::Duration;

use control_plane::{Options, SLOW_START_ANNOTATION, Workload};
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{large, pool},
    rollouts,
    workloads::agent,
};

fn impatient() -> Value {
    by_placeholder("web").with("surge.readyTimeout", "100s")
}

/// Runs passes until so many rotations have succeeded, and asserts that none has failed before.
async fn assert_succeeds(passes: &Passes, nodes: u64) {
    let has_ended = async || {
        let outcomes = passes.outcomes("web").await;
        outcomes["success"] == nodes || !outcomes["failure"].is_null()
    };
    passes.until("the rotations have ended", has_ended).await;
    assert_eq!(passes.outcomes("web").await, json!({"success": nodes}));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_replica_that_takes_the_host_port_of_the_new_node_costs_another_node_and_no_failure() {
    let passes = Passes::quick().await;
    let workload = Workload::new("web", "web").cpu("100m").without_budget();
    passes.launch(&pool("web"), &workload.container("ports", json!([{"containerPort": 80, "hostPort": 80}]))).await;
    // A whole-node placeholder leaves at most half of what the Pods request.
    passes.deploy(&Workload::new("large", "web").cpu("2").without_budget()).await;
    passes.restart(impatient()).await;
    passes.until("the attempt begins", async || !passes.placeholders().await.is_empty()).await;
    passes.plane.wait_for_claims("web", 2, "Initialized").await.unwrap();
    passes.kubectl("scale deployment web --replicas=2").await;
    passes.kubectl("rollout status deployment web").await;
    assert_succeeds(&passes, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_that_has_lost_all_its_pods_needs_no_new_node() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &Workload::new("evicted", "web").cpu("5").without_budget()).await;
    let empty = passes.node(&passes.only_claim("web").await).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    passes.deploy(&large("web", 1).without_budget()).await;
    passes.kubectl(&format!("taint node {empty} example.com/pressure:NoSchedule")).await;
    passes.kubectl("delete deployment evicted --cascade=foreground").await;
    let mut daemon_set = agent("web");
    daemon_set["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "1"}});
    passes.apply(&[daemon_set]).await;
    passes.restart(impatient()).await;
    assert_succeeds(&passes, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_hard_spread_with_an_empty_selector_refuses_no_node() {
    let passes = Passes::quick().await;
    let spread = json!([{"maxSkew": 1, "topologyKey": keys::HOSTNAME_LABEL, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}]);
    passes.apply(&[agent("web")]).await;
    passes.launch(&pool("web"), &large("web", 1).without_budget().pod_spec("topologySpreadConstraints", spread)).await;
    passes.restart(impatient()).await;
    assert_succeeds(&passes, 1).await;
    passes.kubectl("rollout status deployment web --timeout=1m").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_deployment_of_a_gateway_moves_by_a_rollout_with_the_namespace_label() {
    let passes = rollouts::start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await;
    passes.launch(&pool("web"), &large("web", 1).without_budget()).await;
    let gateway = json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "name": "web", "uid": "web"});
    passes.kubectl(&format!("patch deployment web --patch={}", json!({"metadata": {"ownerReferences": [gateway]}}))).await;
    passes.kubectl(&format!("label namespace default {}={}", keys::MOVE, keys::BY_ROLLOUT)).await;
    passes.restart(impatient()).await;
    assert_succeeds(&passes, 1).await;
    assert!(rollouts::moved_at(&passes, "web").await.is_some(), "its Pod was evicted");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_request_waits_for_a_daemon_set_that_starts_in_the_usual_time() {
    let passes = Passes::start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await;
    let mut daemon_set = agent("web");
    daemon_set["spec"]["template"]["metadata"]["annotations"] = json!({SLOW_START_ANNOTATION: "20"});
    passes.apply(&[daemon_set]).await;
    passes.launch(&pool("web"), &large("web", 1).without_budget()).await;
    passes.kubectl("wait --for=jsonpath={.status.numberReady}=1 daemonset/web --timeout=5m").await;
    passes.apply(&[by_placeholder("web").with("surge.settleTimeout", "10m")]).await;
    passes.request(&passes.only_claim("web").await).await;
    assert_succeeds(&passes, 1).await;
    assert_eq!(passes.told("SafeguardYielded", "").await, [""; 0]);
}
