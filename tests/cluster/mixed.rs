//! Safeguards beside nodes of other sizes, and beside healthy workloads, on real Karpenter.

use std::{collections::BTreeSet, time::Duration};

use control_plane::{Options, Pool, SLOW_START_ANNOTATION, Workload, has_condition};
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    chronicle::{Chronicle, History},
    incident::{follow_runbook, pin_good_ami, pods_that_are_ready, request_bad_nodes_and_resume},
    installed::deploy_stateful,
    passes::Passes,
    policy::{With, by_placeholder, ending, minute_after},
    pools::{name, of_types, pool},
    recovery::spoil_new_pods_if,
    unusual_nodes::patch_status,
};

/// Returns a NodePool of nodes with 4 or 16 CPUs, in which Karpenter replaces no drifted node.
pub fn of_two_sizes() -> Pool {
    of_types(pool("web"), &["c-4x-amd64-linux", "c-16x-amd64-linux"]).budget("0")
}

fn single(name: &str, cpu: &str) -> Workload {
    Workload::new(name, "web").cpu(cpu).without_budget()
}

pub async fn publish_new_ami(passes: &Passes) {
    passes.kubectl(r#"patch nodepool web --type=merge --patch={"spec":{"template":{"metadata":{"labels":{"ami":"new"}}}}}"#).await;
    passes.wait_for("all have drifted", async || passes.claims("web").await.iter().all(|claim| has_condition(claim, "Drifted"))).await;
}

fn cordoned_nodes(history: &History) -> BTreeSet<&str> {
    history.of("Node").filter(|node| node.object["spec"]["unschedulable"] == true).map(|node| node.name()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_healthy_new_ami_cordons_only_the_node_that_is_replaced() {
    let passes = Passes::quick().await;
    passes.launch(&of_two_sizes(), &single("small", "3")).await;
    let oldest = passes.node(&passes.only_claim("web").await).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    passes.deploy(&single("large", "9").replicas(4)).await;
    let chronicle = Chronicle::begin(&passes.plane);
    publish_new_ami(&passes).await;
    passes.apply(&[by_placeholder("web").with("replaceDrifted", true).with("surge.cooldownAfter", "1h")]).await;

    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    assert_eq!(cordoned_nodes(&chronicle.history().await), [oldest.as_str()].into());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_repair_does_not_move_to_a_larger_node_with_the_withdrawn_ami() {
    let passes = Passes::quick().await;
    passes.launch(&of_two_sizes(), &single("small", "3")).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    passes.deploy(&single("large", "9")).await;
    // Otherwise the small Pod would move to the large node.
    let node_of = async |app: &str| passes.plane.pods_of(&single(app, "1")).await.unwrap().remove(0).spec.unwrap().node_name.unwrap();
    passes.kubectl(&format!("cordon {}", node_of("large").await)).await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    passes.restart(by_placeholder("web").with("surge.settleTimeout", "10s")).await;
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    let (bad_small, bad_large) = (node_of("small").await, node_of("large").await);

    follow_runbook(&passes, "freeze", "");
    pin_good_ami(&passes).await;
    let chronicle = Chronicle::begin(&passes.plane);
    follow_runbook(&passes, "rotate", &bad_small);
    follow_runbook(&passes, "unfreeze", "");
    passes.until("the small workload is back", async || !pods_that_are_ready(&passes, true).await.is_empty()).await;
    assert_ne!(node_of("small").await, bad_large);
    assert!(cordoned_nodes(&chronicle.history().await).contains(bad_large.as_str()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_repair_of_two_nodes_keeps_a_replica_of_a_slow_workload_that_runs_on_both() {
    let passes = Passes::start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await;
    passes.install(&pool("web").budget("0")).await;
    passes.launch_singles("web", 2).await;
    let shop = single("shop", "2").replicas(2).pod_annotation(SLOW_START_ANNOTATION, "25");
    passes.deploy(&shop).await;
    spoil_new_pods_if(&passes, "object.metadata.?labels.?app.orValue('') in ['probe', 'web-0', 'web-1']").await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_placeholder("web").with("surge.settleTimeout", "45s")).await;
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    let nodes = |pods: Vec<Value>| BTreeSet::from_iter(pods.iter().map(|pod| pod["spec"]["nodeName"].to_string()));
    assert_eq!(nodes(pods_that_are_ready(&passes, true).await), nodes(pods_that_are_ready(&passes, false).await));
    let bad = BTreeSet::from_iter(passes.claims("web").await.iter().map(name));

    follow_runbook(&passes, "freeze", "");
    pin_good_ami(&passes).await;
    request_bad_nodes_and_resume(&passes).await;
    passes.until("both bad nodes are gone", async || passes.claims("web").await.iter().all(|claim| !bad.contains(&name(claim)))).await;
    assert_eq!(chronicle.history().await.ready_min("shop"), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn larger_nodes_whose_devices_are_in_use_are_not_cordoned() {
    let passes = Passes::quick().await;
    passes.launch(&of_two_sizes(), &single("small", "3")).await;
    let small = passes.only_claim("web").await;
    let small_node = passes.node(&small).await;
    passes.deploy(&single("large", "9").replicas(5)).await;
    let offer_devices = async || {
        let device = json!({"example.com/fuse": "1"});
        for node in passes.items("/api/v1/nodes?labelSelector=karpenter.sh/initialized").await {
            if node["status"]["allocatable"]["example.com/fuse"].is_null() {
                patch_status(&passes, &name(&node), json!({"capacity": device, "allocatable": device})).await;
            }
        }
    };
    passes.plane.wait_for_claims("web", 6, "Initialized").await.unwrap();
    offer_devices().await;
    passes.deploy(&single("mounter", "100m").device("example.com/fuse", 1).replicas(6)).await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.apply(&[by_placeholder("web")]).await;
    passes.request(&small).await;

    let is_replaced = async || {
        offer_devices().await;
        passes.claim(&small).await.is_none()
    };
    passes.until("the small node is replaced", is_replaced).await;
    assert_eq!(cordoned_nodes(&chronicle.history().await), [small_node.as_str()].into());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_pod_moves_to_a_drifted_node_whose_only_pod_has_failed_since_a_scale_up() {
    let passes = Passes::quick().await;
    passes.install(&of_two_sizes()).await;
    deploy_stateful(&passes, &single("db", "3")).await;
    let small = passes.only_claim("web").await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    passes.apply(&single("large", "9").objects()).await;
    passes.plane.wait_for_claims("web", 2, "Initialized").await.unwrap();
    let bad = passes.node(&name(&passes.newcomer("web", &small).await.unwrap())).await;
    pin_good_ami(&passes).await;
    passes.apply(&[by_placeholder("web")]).await;
    passes.request(&small).await;

    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    passes.kubectl("rollout status statefulset db").await;
    assert_ne!(passes.read("/api/v1/namespaces/default/pods/db-0").await["spec"]["nodeName"], bad);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn after_a_new_ami_a_held_node_in_its_last_window_goes_before_the_young_ones() {
    let passes = Passes::quick().await;
    let web = pool("web").budget("0").termination_grace_period("45s");
    passes.launch(&web.clone().expire_after("12h"), &single("held", "5").pod_annotation(keys::DO_NOT_DISRUPT, "true")).await;
    let held = passes.only_claim("web").await;
    passes.install(&web).await;
    passes.launch_singles("web", 3).await;
    publish_new_ami(&passes).await;
    passes.apply(&[ending(by_placeholder("web").with("replaceDrifted", true), minute_after(1800))]).await;

    assert_eq!(passes.told_as_json("nodes").await["nodes"][0]["claim"], held);
    let draining = async || passes.claims("web").await.into_iter().find(|claim| claim["metadata"]["deletionTimestamp"].is_string());
    passes.until("a drain begins", async || draining().await.is_some()).await;
    assert_eq!(draining().await.unwrap()["metadata"]["name"], held);
    passes.until("the held node is gone", async || passes.claim(&held).await.is_none()).await;
}
