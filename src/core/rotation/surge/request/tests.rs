use serde_json::json;

use super::*;
use crate::{
    api::quantity::Quantity,
    testing::fleet::{resources, typed},
};

fn pods() -> Vec<Pod> {
    typed(&json!([
        {"metadata": {"name": "trainer", "namespace": "ml"}, "spec": {"containers": [{"name": "a", "resources": {
            "requests": {"cpu": "1500m", "memory": "2950Mi", "example.com/gpu": "2", "hugepages-2Mi": "64Mi"},
            "limits": {"example.com/gpu": "2", "hugepages-2Mi": "64Mi"}}}]}},
        {"metadata": {"name": "agent", "namespace": "ml", "ownerReferences": [{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "agent", "uid": "u"}]},
         "spec": {"containers": [{"name": "a", "resources": {"requests": {"cpu": "100m", "memory": "100Mi"}}}]}},
    ]))
}

fn node() -> Node {
    typed(&json!({"metadata": {"name": "n1"}, "status": {"allocatable": {"memory": "3060Mi"}}}))
}

fn claim(allocatable: serde_json::Value) -> NodeClaim {
    typed(&json!({"metadata": {"name": "gpu-1"}, "status": {"allocatable": allocatable}}))
}

/// End to end: the request is summed, clamped, and valid as a Pod.
#[test]
fn the_request_is_what_the_pods_need_within_what_karpenter_plans_with() {
    let claim = claim(json!({"cpu": "1930m", "memory": "3033Mi", "example.com/gpu": 2, "hugepages-2Mi": "64Mi"}));
    let clamp = request(Reservation::Pods, &claim, &node(), &pods(), &[]).unwrap();
    let quantity = |text| Quantity::parse(text).unwrap();
    let request = [("cpu", "1500m"), ("example.com/gpu", "2"), ("hugepages-2Mi", "64Mi"), ("memory", "2933Mi")];
    assert_eq!(clamp.request, resources(&request));
    let memory = Limited { resource: "memory".into(), wanted: quantity("2950Mi"), limit: quantity("2933Mi") };
    assert_eq!((clamp.clamped, clamp.refused), (vec![memory], vec![]));
}

#[test]
fn an_unreadable_quantity_names_pool_object_and_path() {
    let error_message = |claim: &NodeClaim, pods: &[Pod]| request(Reservation::Pods, claim, &node(), pods, &[]).unwrap_err().to_string();
    assert_eq!(
        error_message(&claim(json!({"memory": "3033 Mi"})), &pods()),
        r#"NodeClaim gpu-1: status.allocatable.memory: "3033 Mi" is not a valid quantity"#
    );
    let mut broken = pods();
    broken[1].spec = typed(&json!({"containers": [], "overhead": {"cpu": "?"}}));
    assert_eq!(error_message(&claim(json!({})), &broken), r#"Pod ml/agent: spec.overhead.cpu: "?" is not a valid quantity"#);
}

/// An m6g.large, of which the provider expects 7518Mi. The kubelet keeps 674Mi.
#[test]
fn a_whole_node_has_no_more_memory_than_the_provider_may_plan_with_or_the_machine_has() {
    let claim = |capacity: i64, created: &str, conditions: serde_json::Value| -> NodeClaim {
        let labels =
            json!({"karpenter.k8s.aws/instance-memory": "8192", "kubernetes.io/arch": "arm64", "node.kubernetes.io/instance-type": "m"});
        let memory = |mib: i64| json!({"memory": format!("{mib}Mi")});
        typed(&json!({
            "metadata": {"labels": labels, "creationTimestamp": created},
            "spec": {"nodeClassRef": {"group": "karpenter.k8s.aws"}},
            "status": {"capacity": memory(capacity), "allocatable": memory(capacity - 674), "conditions": conditions},
        }))
    };
    let old = |capacity| claim(capacity, "2026-01-01T00:00:00Z", json!([]));
    let whole = |claim: &NodeClaim, reported: &str, claims: &[&NodeClaim]| {
        let node = typed(&json!({"status": {"allocatable": {"memory": reported}}}));
        request(Reservation::WholeNode, claim, &node, &[], claims).unwrap().request.get("memory").canonical("memory")
    };
    assert_eq!(whole(&old(7518), "6500Mi", &[]), "6500Mi", "less than estimated");
    assert_eq!(whole(&old(7800), "7126Mi", &[]), "6844Mi", "more than estimated, and learnt");
    let newer = claim(7000, "2026-02-01T00:00:00Z", json!([]));
    assert_eq!(whole(&old(7800), "7126Mi", &[&newer, &old(6000)]), "6326Mi", "another estimate");
    let drifted = claim(7518, "2026-01-01T00:00:00Z", json!([{"type": "Drifted", "status": "True", "reason": "AMIDrift"}]));
    assert_eq!(whole(&drifted, "6500Mi", &[]), "6435Mi", "a new image");
}

#[test]
fn small_pods_may_be_too_many_for_the_cheapest_machine() {
    let is_crowded = |cpu, memory, pods| is_crowded(&resources(&[("cpu", cpu), ("memory", memory)]), pods);
    assert!(is_crowded("600m", "768Mi", 14) && is_crowded("1900m", "200Mi", 5));
    assert!(!is_crowded("10m", "10Mi", 4) && !is_crowded("3500m", "8Gi", 16));
}
