//! Nodes that are easily skipped or accepted for the wrong reason, on real Karpenter.

use control_plane::{DELAY_ANNOTATION, Workload};
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{is_deleting, name, pool},
};

pub async fn patch_status(passes: &Passes, node: &str, status: Value) {
    let patch = format!("--patch={}", json!({"status": status}));
    passes.plane.run_kubectl(&["patch", "node", node, "--subresource=status", &patch], "").await.unwrap();
}

/// Runs passes until the placeholder runs on a new node, and returns that Node. `on_arrival` sees it before any pass does.
async fn until_new_node(passes: &Passes, old: &str, on_arrival: impl AsyncFn(&str)) -> String {
    passes.until("the rotation starts", async || !passes.placeholders().await.is_empty()).await;
    passes
        .wait_for("a node comes", async || passes.newcomer("web", old).await.is_some_and(|new| new["status"]["nodeName"].is_string()))
        .await;
    let node = passes.node(&name(&passes.newcomer("web", old).await.unwrap())).await;
    passes.kubectl(&format!("wait --for=condition=Ready node/{node}")).await;
    on_arrival(&node).await;
    node
}

async fn assert_drain_waits(passes: &Passes, old: &str, words: &str) {
    passes.until(words, async || passes.says("status -o wide").await.contains(words)).await;
    passes.good_pass().await;
    assert!(!is_deleting(&passes.claim(old).await.unwrap()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_terminating_pod_holds_its_node_only_if_it_outlasts_the_drain() {
    let passes = Passes::quick().await;
    for (name, grace) in [("function", 540), ("worker", 3000)] {
        let workload = Workload::new(name, name).without_budget().pod_spec("terminationGracePeriodSeconds", json!(grace));
        passes.launch(&pool(name).termination_grace_period("1h"), &workload.pod_annotation(DELAY_ANNOTATION, "9m")).await;
        passes.kubectl(&format!("scale deployment {name} --replicas=0")).await;
        passes.restart(by_placeholder(name).with("surge.drainTimeout", "1h")).await;
    }
    let [function, worker] = [passes.only_claim("function").await, passes.only_claim("worker").await];
    passes.until("the drain begins", async || is_deleting(&passes.claim(&function).await.unwrap())).await;
    assert!(passes.told_once("AwaitingJobs", "terminating since").await.contains(&worker));
    assert_eq!(passes.anchor("worker").await, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_worker_that_is_scaled_down_while_the_replacement_boots_does_not_fail_the_attempt() {
    let passes = Passes::quick().await;
    let worker = Workload::new("worker", "web").without_budget().pod_spec("terminationGracePeriodSeconds", json!(1800));
    passes.launch(&pool("web").termination_grace_period("1h"), &worker.pod_annotation(DELAY_ANNOTATION, "9m")).await;
    passes.deploy(&Workload::new("web", "web")).await;
    let old = passes.only_claim("web").await;
    passes.restart(by_placeholder("web").with("surge.drainTimeout", "1h").with("surge.readyTimeout", "60s")).await;

    until_new_node(&passes, &old, async |_| drop(passes.kubectl("scale deployment worker --replicas=0").await)).await;
    passes.until("the attempt ends", async || passes.pending("web").await == 0).await;
    assert_eq!(passes.state(&old).await.unwrap(), "draining");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_with_an_unknown_device_is_replaced_at_once_although_its_nodepool_has_min_values() {
    let passes = Passes::quick().await;
    let families = json!({"key": "karpenter.kwok.sh/instance-family", "operator": "Exists", "minValues": 2});
    let on_demand = json!({"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": ["on-demand"]});
    passes.launch(&pool("web").node_spec("requirements", json!([families, on_demand])), &Workload::new("web", "web").cpu("5")).await;
    let device = json!({"example.com/fuse": "1"});
    let offer_devices = async || {
        for node in passes.items("/api/v1/nodes?labelSelector=karpenter.sh/initialized").await {
            let patch = format!("--patch={}", json!({"status": {"capacity": device, "allocatable": device}}));
            // The old Node may be gone by now.
            drop(passes.plane.run_kubectl(&["patch", "node", &name(&node), "--subresource=status", &patch], "").await);
        }
    };
    offer_devices().await;
    passes.deploy(&Workload::new("mounter", "web").without_budget().device("example.com/fuse", 1)).await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "60s")).await;

    let has_ended = async || {
        offer_devices().await;
        passes.outcomes("web").await != json!({})
    };
    passes.until("the attempt ends", has_ended).await;
    assert_eq!(passes.outcomes("web").await, json!({"success": 1}));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_with_resources_that_karpenter_does_not_know_is_replaced() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &Workload::new("web", "web")).await;
    let old = passes.only_claim("web").await;
    let offer =
        async |node: &str, resources: Value| patch_status(&passes, node, json!({"capacity": resources, "allocatable": resources})).await;
    let both = json!({"example.com/fuse": "1", "hugepages-2Mi": "64Mi"});
    offer(&passes.node(&old).await, both.clone()).await;
    let resources = json!({"requests": {"cpu": "1"}, "limits": both});
    passes.deploy(&Workload::new("mounter", "web").without_budget().container("resources", resources)).await;
    passes.restart(by_placeholder("web")).await;

    let new = until_new_node(&passes, &old, async |_| ()).await;
    assert_drain_waits(&passes, &old, "1 of example.com/fuse").await;
    offer(&new, json!({"example.com/fuse": "1"})).await;
    assert_drain_waits(&passes, &old, "64Mi of hugepages-2Mi").await;
    offer(&new, both).await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    passes.kubectl("rollout status deployment mounter").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_drain_begins_toward_a_node_that_eks_reports_as_broken() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &Workload::new("web", "web")).await;
    let old = passes.only_claim("web").await;
    let report = async |node: &str, status: &str| {
        patch_status(&passes, node, json!({"conditions": [{"type": "NetworkingReady", "status": status, "reason": "IPAMDNotReady"}]}))
            .await;
    };
    passes.restart(by_placeholder("web")).await;

    let new = until_new_node(&passes, &old, async |node| report(node, "False").await).await;
    assert_drain_waits(&passes, &old, "NetworkingReady=False").await;
    report(&new, "True").await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    assert_eq!(passes.count("NewNodesBad").await, 0);
}

fn tiny(name: &str) -> Workload {
    Workload::new(name, "web").without_budget().cpu("10m")
}

/// Launches a node whose Pod slots are all taken, in a NodePool that also allows a larger type. Returns its NodeClaim.
async fn launch_full_node(passes: &Passes) -> String {
    let requirements = json!([
        {"key": keys::INSTANCE_TYPE_LABEL, "operator": "In", "values": ["c-1x-amd64-linux", "c-4x-amd64-linux"]},
        {"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": ["on-demand"]},
    ]);
    // The smaller type has 16 Pod slots.
    passes.install(&pool("web").node_spec("requirements", requirements)).await;
    passes.deploy(&tiny("web").replicas(16)).await;
    passes.only_claim("web").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_full_node_with_a_pending_daemonset_pod_is_replaced() {
    let passes = Passes::quick().await;
    launch_full_node(&passes).await;
    let mut agent = tiny("agent").objects().remove(0);
    json_patch::merge(&mut agent, &json!({"kind": "DaemonSet", "spec": {"replicas": null}}));
    passes.apply(&[agent]).await;
    passes.restart(by_placeholder("web")).await;

    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    passes.kubectl("rollout status deployment web").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_that_visits_the_replacement_of_a_full_node_costs_another_node_and_no_failure() {
    let passes = Passes::quick().await;
    let old = launch_full_node(&passes).await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_placeholder("web")).await;

    until_new_node(&passes, &old, async |_| passes.deploy(&tiny("visitor").cpu("0")).await).await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    passes.kubectl("rollout status deployment web").await;
    let of_web = passes.plane.pods_by_node(&tiny("web")).await.unwrap();
    assert_eq!((of_web.len(), chronicle.history().await.claims("web").len()), (1, 3), "{of_web:?}");
}
