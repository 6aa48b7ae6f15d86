//! Pods that get their GPU by a ResourceClaim, on real Karpenter and a real scheduler. The test is the driver.

use control_plane::Workload;
use serde_json::json;

use crate::{
    jobs::PODS,
    passes::Passes,
    policy::by_placeholder,
    pools::{large, name, pool},
};

const VERSION: &str = "resource.k8s.io/v1";

/// Publishes one GPU for each Node.
async fn publish_gpus(passes: &Passes) {
    let slice = |node: String| {
        let pool = json!({"name": node, "generation": 1, "resourceSliceCount": 1});
        let spec = json!({"driver": "gpu.example.com", "nodeName": node, "pool": pool, "devices": [{"name": "gpu"}]});
        json!({"apiVersion": VERSION, "kind": "ResourceSlice", "metadata": {"name": node}, "spec": spec})
    };
    passes.apply(&Vec::from_iter(passes.items("/api/v1/nodes").await.iter().map(name).map(slice))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_with_a_resource_claim_gets_a_new_node_although_another_has_room() {
    let passes = Passes::quick().await;
    // Karpenter launches no node for a Pod with a ResourceClaim.
    passes.launch(&pool("gpu"), &large("gpu", 2).without_budget()).await;
    passes.kubectl("delete deployment gpu --cascade=foreground").await;
    publish_gpus(&passes).await;
    let requests = json!([{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]);
    let (metadata, spec) = (json!({"name": "gpu", "namespace": "default"}), json!({"spec": {"devices": {"requests": requests}}}));
    let class = json!({"apiVersion": VERSION, "kind": "DeviceClass", "metadata": {"name": "gpu"}, "spec": {}});
    passes.apply(&[class, json!({"apiVersion": VERSION, "kind": "ResourceClaimTemplate", "metadata": metadata, "spec": spec})]).await;
    let claims = json!([{"name": "gpu", "resourceClaimTemplateName": "gpu"}]);
    let models =
        ["model-a", "model-b"].map(|model| Workload::new(model, "gpu").without_budget().pod_spec("resourceClaims", claims.clone()));
    for model in &models {
        passes.deploy(model).await;
    }
    passes.apply(&[by_placeholder("gpu")]).await;
    let node = passes.items(&format!("{PODS}?labelSelector=app=model-a")).await[0]["spec"]["nodeName"].take();
    passes.operator(&format!("rotate --yes {}", node.as_str().unwrap())).await.succeeded();

    let is_replaced = async || {
        publish_gpus(&passes).await;
        passes.outcomes("gpu").await == json!({"success": 1})
    };
    passes.until("the node is replaced", is_replaced).await;
    assert_eq!(passes.claims("gpu").await.len(), 2, "no replacement was launched");
    passes.plane.wait_for_pods(&models[0]).await.unwrap();
}
