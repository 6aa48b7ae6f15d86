//! `simulate --from-cluster` beside `nodes`, on odd Pods.

use std::collections::BTreeSet;

use control_plane::{NEVER_READY_LABEL, Workload};
use serde_json::{Value, json};

use crate::{
    passes::Passes,
    policy::{With, policy},
    pools::{large, name, pool},
};

/// Each pool has one node.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nodes_and_the_forecast_name_the_same_held_nodes() {
    let passes = Passes::quick().await;
    let protected = |workload: Workload| workload.without_budget().pod_annotation("karpenter.sh/do-not-disrupt", "true");
    let workloads = [
        large("free", 1),
        large("tight", 1).max_unavailable(0),
        protected(large("protected", 1)),
        protected(large("tolerant", 1)).pod_spec("tolerations", json!([{"operator": "Exists"}])),
        large("starting", 1),
        large("primary", 1).without_budget(),
        large("runner", 1).without_budget(),
    ];
    let names = workloads.each_ref().map(|workload| workload.name().to_owned());
    futures::future::join_all(workloads.iter().map(async |workload| passes.launch(&pool(workload.name()), workload).await)).await;
    let pod = |pool: &str, labels: Value, annotations: Value| {
        json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": pool, "namespace": "default", "labels": labels, "annotations": annotations},
            "spec": {"restartPolicy": "Never", "nodeSelector": {"karpenter.sh/nodepool": pool}, "containers": [{"name": "c", "image": "none"}]},
        })
    };
    let by_role = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "by-role", "namespace": "default"},
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"role": "primary"}}},
    });
    let others = [
        pod("starting", json!({"app": "starting", NEVER_READY_LABEL: "true"}), json!({})),
        pod("primary", json!({"role": "primary"}), json!({})),
        pod("runner", json!({}), json!({"karpenter.sh/do-not-disrupt": "true"})),
        by_role,
    ];
    passes.apply(&others).await;
    passes.kubectl(r#"patch pdb starting --type=merge --patch={"spec":{"maxUnavailable":null,"minAvailable":1}}"#).await;
    passes.kubectl("wait --for=condition=Ready pod/primary pod/runner").await;
    passes.kubectl("wait --for=jsonpath={.status.currentHealthy}=1 pdb/by-role").await;
    passes.kubectl("wait --for=jsonpath={.status.observedGeneration}=2 pdb/starting").await;
    passes.apply(&names.each_ref().map(|name| policy(name).with("surge.cooldownAfter", "100h"))).await;

    let nodes = passes.told_as_json("nodes").await;
    let held = nodes["nodes"].as_array().unwrap().iter().filter(|node| node["obstacle"] == "held");
    let held: BTreeSet<&str> = held.map(|node| node["claim"].as_str().unwrap()).collect();
    let forecast = passes.told_as_json("simulate --from-cluster --days 1").await;
    let conditions = Vec::from_iter(forecast["pools"].as_array().unwrap().iter().flat_map(|pool| pool["conditions"].as_array().unwrap()));
    // The Pods `primary` and `runner` are created on due nodes and finish by themselves, as a stream of Jobs does.
    let reason_in = |pool: &str| if ["primary", "runner"].contains(&pool) { "AwaitingJobs" } else { "NodeHeld" };
    let mut foretold = BTreeSet::new();
    for pool in &names {
        let claim = name(&passes.claims(pool).await[0]);
        let mut holds = conditions.iter().filter(|met| met["reason"] == reason_in(pool));
        if holds.any(|met| met["message"].as_str().unwrap().contains(&claim)) {
            foretold.insert(claim);
        }
    }
    let pools = Vec::from_iter(held.iter().map(|claim| claim.rsplit_once('-').unwrap().0));
    assert_eq!(pools, ["primary", "protected", "runner", "tight"], "{nodes:#}");
    assert_eq!(BTreeSet::from_iter(foretold.iter().map(String::as_str)), held, "{conditions:#?}");
}
