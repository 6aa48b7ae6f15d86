use serde_json::{Value, json};

use super::*;
use crate::{
    effect::Kind,
    testing::fleet::{ago, mins, now, owned, secs, surged, typed},
};

const PLACEHOLDER: &str = "noderotation-surge-a";

/// An object of a rotation whose placeholder runs on `node-b`, with this patch.
fn patched<T: serde::de::DeserializeOwned>(kind: Kind, name: &str, patch: Value) -> T {
    typed(&surged(mins(5)).patch(kind, name, patch).get(kind, name))
}

fn deleting() -> Value {
    json!({"metadata": {"deletionTimestamp": ago(secs(0))}})
}

#[test]
fn each_missing_condition_holds_the_old_node() {
    let surge = |pod, host, old| {
        let (pod, host) = (patched(Kind::Pod, PLACEHOLDER, pod), patched(Kind::Node, "node-b", host));
        ready(Some(&pod), Some(&host), old, &["web"]).map(|host| host.metadata.name.clone())
    };
    assert_eq!(surge(json!({}), json!({}), "node-a").unwrap(), "node-b");
    assert_eq!(surge(json!({}), json!({}), "node-b").unwrap_err(), "the placeholder is running on the old node node-b");
    assert_eq!(ready(None, None, "node-a", &["web"]).unwrap_err(), "there is no placeholder");
    for pod in
        [json!({"spec": {"nodeName": ""}}), json!({"status": {"phase": "Pending"}}), json!({"status": {"phase": "Failed"}}), deleting()]
    {
        let state = PlaceholderState::of(Some(&patched(Kind::Pod, PLACEHOLDER, pod.clone())));
        assert_eq!(surge(pod, json!({}), "node-a"), Err(state.to_string()));
    }
    for (host, why) in [
        (json!({"metadata": {"name": "other"}}), "does not exist"),
        (json!({"metadata": {"labels": {keys::NODEPOOL_LABEL: "db"}}}), "belongs to NodePool db"),
        (json!({"metadata": {"labels": null}}), "belongs to no NodePool"),
        (json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}), "is not Ready"),
        (deleting(), "is being deleted"),
        (json!({"spec": {"taints": [{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]}}), "is being deleted"),
    ] {
        assert_eq!(surge(json!({}), host, "node-a"), Err(format!("the placeholder's node node-b {why}")));
    }
}

#[test]
fn only_an_induced_claim_that_holds_nothing_is_reaped() {
    let reaps = |claim, pods: &[Pod]| reapable(&patched(Kind::NodeClaim, "b", claim), now() - secs(61), "a", pods, "rotation");
    let (app, placeholder) =
        (|patch| patched(Kind::Pod, "app-a", patch), |metadata| patched(Kind::Pod, PLACEHOLDER, json!({"metadata": metadata})));
    let idle = [
        placeholder(json!({})),
        app(owned("apps/v1", "DaemonSet")),
        app(owned("v1", "Node")),
        app(json!({"status": {"phase": "Succeeded"}})),
    ];
    assert!(reaps(json!({}), &idle));
    for (pod, why) in [
        (app(json!({})), "work"),
        (app(owned("apps.kruise.io/v1alpha1", "DaemonSet")), "no DaemonSet for Karpenter"),
        (placeholder(json!({"annotations": {keys::SURGE_FOR: "c"}})), "the placeholder of another rotation is work"),
        (placeholder(json!({"namespace": "shop"})), "a tenant's Pod that calls itself a placeholder"),
    ] {
        assert!(!reaps(json!({}), &[idle[0].clone(), pod]), "{why}");
    }
    for (claim, why) in [
        (json!({"metadata": {"creationTimestamp": ago(secs(61))}}), "not created after the start"),
        (json!({"status": {"nodeName": ""}}), "never registered"),
        (json!({"metadata": {"name": "a"}}), "the old claim itself"),
        (deleting(), "already going"),
    ] {
        assert!(!reaps(claim, &idle), "{why}");
    }
}
