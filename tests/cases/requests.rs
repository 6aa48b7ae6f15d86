//! C09: requests of the placeholder for GPUs and hugepages, room for DaemonSets, and the upper limit of a request.

use noderotation::api::pod::Pod;
use noderotation::{
    api::karpenter::{Node, NodeClaim, NodePool},
    rotation::placeholder::request::{self, Reservation},
    surge,
};
use serde_json::{Value, json};

use crate::fleet::placeholder_settings;

fn request(reservation: Reservation, node_memory: &str) -> request::SurgeRequest {
    let pods: Vec<Pod> = serde_json::from_value(json!([
        {"metadata": {"name": "trainer", "namespace": "ml"}, "spec": {"containers": [{"name": "a", "resources": {
            "requests": {"cpu": "1500m", "memory": "2950Mi", "example.com/gpu": 2, "hugepages-2Mi": "64Mi"},
            "limits": {"example.com/gpu": 2, "hugepages-2Mi": "64Mi"}}}]}},
        {"metadata": {"name": "agent", "namespace": "ml", "ownerReferences": [{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "agent", "uid": "u", "controller": true}]},
         "spec": {"containers": [{"name": "a", "resources": {"requests": {"cpu": "100m", "memory": "100Mi"}}}]}},
    ]).as_array().unwrap().iter().map(as_texts).collect::<Value>())
    .unwrap();
    let allocatable = json!({"cpu": "1930m", "memory": "3033Mi", "example.com/gpu": 2, "hugepages-2Mi": "64Mi"});
    let claim: NodeClaim = serde_json::from_value(json!({"metadata": {"name": "gpu-1"}, "status": {"allocatable": allocatable}})).unwrap();
    let node: Node =
        serde_json::from_value(json!({"metadata": {"name": "n1"}, "status": {"allocatable": {"memory": node_memory}}})).unwrap();
    request::request(reservation, &claim, &node, &pods).unwrap()
}

/// Writes the numbers of a Pod's quantities as strings, as the API server does.
fn as_texts(value: &Value) -> Value {
    match value {
        Value::Number(number) => Value::String(number.to_string()),
        Value::Array(items) => items.iter().map(as_texts).collect(),
        Value::Object(fields) => Value::Object(fields.iter().map(|(name, value)| (name.clone(), as_texts(value))).collect()),
        other => other.clone(),
    }
}

fn pool() -> NodePool {
    serde_json::from_value(json!({"metadata": {"name": "gpu"}})).unwrap()
}

#[test]
fn the_placeholder_has_the_limits_that_the_api_server_requires_and_never_asks_for_too_much() {
    let request = request(Reservation::Pods, "3060Mi");
    let missing: Vec<String> = request.clamped.iter().map(|limited| limited.shortfall().canonical(&limited.resource)).collect();
    assert_eq!(missing, ["17Mi"]);
    assert_eq!((request.refused, request.beyond_band), (vec![], vec![]));
    let pod = surge::placeholder(&placeholder_settings(), &pool(), "gpu-1", &request.request, Default::default());
    let resources = serde_json::to_value(pod.spec.unwrap().containers[0].resources.clone()).unwrap();
    let expected = json!({
        "requests": {"cpu": "1500m", "memory": "2933Mi", "example.com/gpu": "2", "hugepages-2Mi": "64Mi"},
        "limits": {"example.com/gpu": "2", "hugepages-2Mi": "64Mi"},
    });
    assert_eq!(resources, expected);
}

#[test]
fn a_request_that_is_cut_too_much_is_reported() {
    // The kubelet reports 16Mi more than Karpenter plans with, but 17Mi are missing.
    let beyond = request(Reservation::Pods, "3049Mi").beyond_band;
    assert_eq!(beyond.iter().map(|beyond| beyond.band.canonical("memory")).collect::<Vec<_>>(), ["16Mi"]);
    assert_eq!(request(Reservation::Pods, "3050Mi").beyond_band, []);
}

#[test]
fn a_whole_node_takes_all_cpu_and_memory_beside_the_daemonsets() {
    let whole = request(Reservation::WholeNode, "3060Mi").request;
    let expected = json!({"cpu": "1830m", "example.com/gpu": "2", "hugepages-2Mi": "64Mi", "memory": "2933Mi"});
    assert_eq!(json!(whole.to_api()), expected);
}
