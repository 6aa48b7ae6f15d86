//! The answer for nodes that are left to expire, or are meant to stay.

use super::*;

fn pod(node: i32, patch: &Value) -> Value {
    let owner =
        json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": format!("db-{node}"), "uid": node.to_string(), "controller": true});
    let mut pod = json!({
        "apiVersion": "v1", "kind": "Pod", "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
        "metadata": {"name": format!("db-{node}-0"), "namespace": "shop", "ownerReferences": [owner]},
        "spec": {"nodeName": format!("data-{node}"), "containers": [{"name": "c"}]},
    });
    json_patch::merge(&mut pod, patch);
    pod
}

#[test]
fn a_node_with_a_local_volume_is_named_before_other_held_nodes() {
    let protected = (0..4).map(|node| pod(node, &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}})));
    let local = [
        pod(4, &json!({"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}})),
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"}, "spec": {"volumeName": "disk"}}),
        json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"}, "spec": {"hostPath": {"path": "/data"}}}),
    ];
    let answer = init(&Vec::from_iter(pool("data", 5, 9, &json!({})).into_iter().chain(protected).chain(local)), NIGHTS);
    let held = &answer.exceptions.iter().find(|exception| exception.kind == Kind::HeldNodes).unwrap().message;
    for words in ["forcibly drained: data-4, ", "PersistentVolume disk is local to the node", "this one is left to expire on 2026-12-06"] {
        assert!(held.contains(words), "{held}");
    }
    assert!(report(&answer).contains("data-4"), "{}", report(&answer));
}

#[test]
fn each_pod_that_a_drain_would_lose_is_named_even_if_its_node_expires_before_the_first_window() {
    let pinned = |node| pod(node, &json!({"spec": {"nodeSelector": {"kubernetes.io/hostname": format!("data-{node}")}}}));
    let mut helper = pinned(0);
    helper["metadata"]["annotations"] = json!({"noderotation.io/move": "evict"});
    let life = json!({"spec": {"template": {"spec": {"expireAfter": "336h10m"}}}});
    let pods = (2..8).map(pinned).chain([helper, pod(1, &json!({}))]);
    let answer = init(&Vec::from_iter(pool("data", 8, 14, &life).into_iter().chain(pods)), NIGHTS);
    let named = Vec::from_iter(answer.losses.iter().map(|loss| loss.split(" selects nodes by name").next().unwrap()));
    assert_eq!(named, Vec::from_iter((2..8).map(|node| format!("data-{node}: Pod shop/db-{node}-0"))));
    assert!(report(&answer).contains("data-7: Pod shop/db-7-0"), "{}", report(&answer));
}

#[test]
fn no_budget_is_loosened_for_nodes_that_are_meant_to_stay_and_the_drift_budget_is_optional() {
    let kept = |name, patch: Value| {
        let mut spec = json!({"spec": {"template": {"spec": {"expireAfter": "Never"}}, "disruption": {"budgets": [{"nodes": "0"}]}}});
        json_patch::merge(&mut spec["spec"], &patch);
        pool(name, 3, 9, &spec)
    };
    let fleet = [kept("plain", json!({})), kept("full", json!({"limits": {"nodes": 3}})), kept("static", json!({"replicas": 3}))];
    let answer = init(&fleet.concat(), NIGHTS);
    assert!(answer.is_safe && answer.changes.iter().all(|change| change.purpose == changes::Purpose::Labels), "{}", report(&answer));
    assert!(answer.forecast.new_ami_at.is_some() && answer.forecast.timeline.iter().all(|entry| entry.event != Event::Gone));
    let offered = answer.offers.iter().filter(|offer| offer.purpose == changes::Purpose::ReplaceKeptNodes);
    let offered = Vec::from_iter(offered.map(|offer| (offer.pool.as_str(), &offer.patch["spec"]["disruption"]["budgets"])));
    assert_eq!(offered, [("plain", &json!([{"nodes": "0", "reasons": ["Drifted"]}, {"nodes": "0"}]))]);
    insta::assert_snapshot!(report(&answer));
}
