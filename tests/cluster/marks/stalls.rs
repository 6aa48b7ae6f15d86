//! One bad node must not stop a pool, and a lost record must leave nothing behind.

use control_plane::{NEVER_READY_LABEL, Workload};
use serde_json::json;

use crate::{
    chronicle::Chronicle,
    passes::{Passes, annotation},
    policy::{With, by_karpenter},
    pools::{is_deleting, large, name, pool},
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nodes_that_karpenter_cannot_replace_back_off_and_the_others_are_replaced() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 3)).await;
    let oldest: Vec<String> = passes.claims("web").await.iter().map(name).collect();
    passes.kubectl("label nodes --all example.com/agent=ready").await;
    // One fits beside each large Pod, so none can move to another old node.
    let picky = Workload::new("picky", "web").cpu("2").replicas(3);
    passes.deploy(&picky.pod_spec("nodeSelector", json!({"example.com/agent": "ready"}))).await;
    passes.launch(&pool("web"), &large("web", 5)).await;

    // With so short a backoff, only their place in the queue keeps the three from a second turn.
    let policy = by_karpenter("web", 1).with("surge.readyTimeout", "40s").with("surge.retryBackoff", "1s");
    passes.restart(policy).await;
    passes.until_totals(&[("web", json!({"success": 2}))]).await;
    for name in &oldest {
        let claim = passes.claim(name).await.unwrap();
        assert!(!is_deleting(&claim), "{claim}");
        assert_eq!(annotation(&claim, "retry-count").as_deref(), Some("1"), "{name}");
        assert!(!passes.told("DisruptionBlocked", name).await.is_empty(), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pool_whose_budget_an_unready_node_uses_up_uses_placeholders() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 3).without_budget()).await;
    let lost = passes.node(&name(&passes.claims("web").await[0])).await;
    // Otherwise the restart might replace this node first.
    passes.kubectl(&format!("annotate node {lost} karpenter.sh/do-not-disrupt=true")).await;
    passes.kubectl(&format!("label node {lost} {NEVER_READY_LABEL}=true")).await;
    let unready = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    passes.kubectl(&format!("patch node {lost} --subresource=status --patch={unready}")).await;

    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_karpenter("web", 1)).await;
    passes.until_totals(&[("web", json!({"success": 2}))]).await;
    let history = chronicle.history().await;
    assert_eq!((history.rotations("web").len(), history.most_marks("web")), (2, 0));
    passes.told_once("DisruptionBlocked", &format!("Node {lost} is not Ready")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nothing_is_left_after_the_nodepool_was_replaced_during_a_restart() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 4)).await;
    let taints = async || passes.kubectl("get nodes -o jsonpath={..taints}").await.matches("noderotation.io").count();
    passes.plane.stop_karpenter();
    passes.restart(by_karpenter("web", 1)).await;
    passes.until("the other nodes are tainted", async || taints().await >= 3).await;

    let manifest = pool("web").objects().remove(1).to_string();
    passes.plane.run_kubectl(&["replace", "--validate=false", "-f", "-"], &manifest).await.unwrap();
    passes.kubectl("delete rotationpolicy web").await;
    passes.idle(3).await;
    assert_eq!(taints().await, 0);
    passes.assert_settled(&[("web", json!({}))]).await;
}
