//! Namespaces that have opted in to rollouts, in forecasts and in `status`.

use noderotation::clock::wall;
use serde_json::{Value, json};

use crate::{
    program::{POLICY, fed},
    reading::governed,
    server::LEASE,
};

/// The most Pods that are down at once when the only node goes. It has both Pods of a Deployment.
fn pods_down(labels: Value, pod_spec: Value, flags: &str) -> Value {
    let life = json!({"expireAfter": "336h", "terminationGracePeriod": "1h"});
    let pool =
        json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "web"}, "spec": {"template": {"spec": life}}});
    let node = json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": "old", "creationTimestamp": "2026-11-18T12:00:00Z", "labels": {"karpenter.sh/nodepool": "web"}},
    });
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "api-5d", "uid": "u", "controller": true});
    let pod = |name: &str| {
        let metadata = json!({"name": name, "namespace": "shop", "labels": {"pod-template-hash": "5d"}, "ownerReferences": [owner]});
        let mut spec = json!({"nodeName": "old", "containers": [{"name": "c", "resources": {"requests": {"cpu": "100m"}}}]});
        json_patch::merge(&mut spec, &pod_spec);
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    };
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}});
    let no_budgets = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudgetList"});
    let objects = [pool, node, pod("api-5d-a"), pod("api-5d-b"), namespace, no_budgets].map(|object| format!("---\n{object}\n"));
    let told = fed(&format!("simulate --from 2026-12-01 --days 3 -o json -f - {flags}"), format!("{POLICY}{}", objects.concat())).exits(0);
    serde_json::from_str::<Value>(&told.stdout).unwrap()["pools"][0]["with"]["podsDownInside"].clone()
}

#[test]
fn the_label_of_a_namespace_in_a_file_keeps_the_pods_of_its_deployments_up() {
    let label = || json!({"noderotation.io/move": "rollout"});
    let shareable = json!({"volumes": [{"name": "settings", "configMap": {"name": "settings"}}]});
    assert_eq!(pods_down(label(), shareable, "--rollouts"), 0);
    assert_eq!(pods_down(label(), json!({}), ""), 2);
    assert_eq!(pods_down(json!({"noderotation.io/move": "evict"}), json!({}), "--rollouts"), 2);
    let disk = json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]});
    assert_eq!(pods_down(label(), disk, "--rollouts"), 2);
}

#[test]
fn status_reports_a_label_that_has_no_effect_because_passes_lack_the_component() {
    let metadata = json!({"name": "shop", "labels": {"noderotation.io/move": "rollout"}});
    let server = governed(wall());
    server.run("run --scheduled").exits(0);
    server.run("status").never_says("has no effect");

    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
    let fresh = governed(wall()).with([namespace.clone()]);
    fresh.cluster.store(|store| store.objects.remove(LEASE));
    fresh.run("status").prints("no pass has run yet").never_says("has no effect");
    let server = server.with([namespace]);
    server.run("status").prints("noderotation.io/move=rollout has no effect in shop").prints("component `rollouts`");
    server.run("run --scheduled --rollouts").exits(0);
    server.run("status").never_says("has no effect");
}
