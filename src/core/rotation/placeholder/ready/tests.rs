use serde_json::{Value, json};

use super::*;
use crate::api::time::parse_annotation;

fn at(text: &str) -> Time {
    parse_annotation(text).unwrap()
}

fn placeholder(node: &str, phase: &str) -> Pod {
    serde_json::from_value(json!({
        "metadata": {
            "name": "noderotation-surge-old", "namespace": "rotation",
            "labels": {"noderotation.io/surge-for": "old"}, "annotations": {"noderotation.io/surge-for": "old"},
        },
        "spec": {"nodeName": node, "containers": []},
        "status": {"phase": phase},
    }))
    .unwrap()
}

fn host(pool: Option<&str>, ready: &str) -> Node {
    let labels = pool.map_or(json!({}), |pool| json!({"karpenter.sh/nodepool": pool}));
    serde_json::from_value(
        json!({"metadata": {"name": "n2", "labels": labels}, "status": {"conditions": [{"type": "Ready", "status": ready}]}}),
    )
    .unwrap()
}

fn claim(name: &str, created: &str, node: &str, conditions: Value) -> NodeClaim {
    serde_json::from_value(json!({
        "metadata": {"name": name, "creationTimestamp": created, "labels": {"karpenter.sh/nodepool": "web"}},
        "status": {"nodeName": node, "conditions": conditions},
    }))
    .unwrap()
}

fn pod(metadata: Value, phase: &str) -> Pod {
    serde_json::from_value(json!({"metadata": metadata, "spec": {"containers": []}, "status": {"phase": phase}})).unwrap()
}

fn owned(api_version: &str, kind: &str) -> Pod {
    pod(json!({"ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": "x", "uid": "u"}]}), "Running")
}

#[test]
fn a_placeholder_running_on_another_ready_node_of_the_pool_is_a_surge() {
    assert_eq!(ready(Some(&placeholder("n2", "Running")), Some(&host(Some("web"), "True")), "n1", "web"), Ok("n2".into()));
}

#[test]
fn each_missing_condition_holds_the_old_node() {
    let running = placeholder("n2", "Running");
    let mut deleting = host(Some("web"), "True");
    deleting.metadata.deletion_timestamp = Some(at("2026-12-05T02:00:00Z"));
    let mut tainted = host(Some("web"), "True");
    tainted.spec.taints = serde_json::from_value(json!([{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}])).unwrap();
    let mut terminating = running.clone();
    terminating.metadata.deletion_timestamp = serde_json::from_value(json!("2026-12-05T02:00:00Z")).unwrap();
    let good = host(Some("web"), "True");

    let why = |pod: Option<&Pod>, host: Option<&Node>, candidate: &str| ready(pod, host, candidate, "web").unwrap_err();
    assert_eq!(why(None, None, "n1"), "there is no placeholder");
    assert_eq!(why(Some(&placeholder("", "Pending")), None, "n1"), "the placeholder has no node yet");
    assert_eq!(why(Some(&placeholder("n2", "Pending")), Some(&good), "n1"), "the placeholder is bound to node n2 and doesn't run yet");
    assert_eq!(why(Some(&placeholder("n2", "Failed")), Some(&good), "n1"), "the placeholder has ended: Failed");
    assert_eq!(why(Some(&terminating), Some(&good), "n1"), "an earlier placeholder is still terminating");
    assert_eq!(why(Some(&running), Some(&good), "n2"), "the placeholder runs on the old node n2 itself");
    assert_eq!(why(Some(&running), None, "n1"), "the placeholder's node n2 does not exist");
    assert_eq!(why(Some(&running), Some(&host(Some("db"), "True")), "n1"), "the placeholder's node n2 belongs to pool db");
    assert_eq!(why(Some(&running), Some(&host(None, "True")), "n1"), "the placeholder's node n2 belongs to no pool");
    assert_eq!(why(Some(&running), Some(&host(Some("web"), "Unknown")), "n1"), "the placeholder's node n2 is not Ready");
    assert_eq!(why(Some(&running), Some(&deleting), "n1"), "the placeholder's node n2 is being removed itself");
    assert_eq!(why(Some(&running), Some(&tainted), "n1"), "the placeholder's node n2 is being removed itself");
}

#[test]
fn only_an_induced_claim_that_holds_nothing_is_reaped() {
    let started = at("2026-12-05T02:00:00Z");
    let new = claim("new", "2026-12-05T02:00:01Z", "n2", json!([]));
    let idle = [placeholder("n2", "Running"), owned("apps/v1", "DaemonSet"), owned("v1", "Node"), pod(json!({"name": "job"}), "Succeeded")];
    assert!(reapable(&new, started, "old", &idle, "rotation"));

    assert!(!reapable(&new, started, "old", &[owned("apps.kruise.io/v1alpha1", "DaemonSet")], "rotation"), "no DaemonSet for Karpenter");
    let mut busy = idle.to_vec();
    busy.push(owned("apps/v1", "ReplicaSet"));
    assert!(!reapable(&new, started, "old", &busy, "rotation"));
    assert!(!reapable(&new, started, "another", &idle, "rotation"), "the placeholder of another rotation is work");
    assert!(
        !reapable(&claim("new", "2026-12-05T02:00:00Z", "n2", json!([])), started, "old", &idle, "rotation"),
        "not created after the start"
    );
    assert!(!reapable(&claim("new", "2026-12-05T02:00:01Z", "", json!([])), started, "old", &[], "rotation"), "never registered");
    assert!(!reapable(&claim("old", "2026-12-05T02:00:01Z", "n2", json!([])), started, "old", &idle, "rotation"), "the old claim itself");
    let mut claimed = placeholder("n2", "Running");
    claimed.metadata.namespace = "shop".into();
    assert!(!reapable(&new, started, "old", &[claimed], "rotation"), "a tenant's Pod that calls itself a placeholder");
    let mut deleting = new;
    deleting.metadata.deletion_timestamp = Some(started);
    assert!(!reapable(&deleting, started, "old", &idle, "rotation"), "already going");
}
