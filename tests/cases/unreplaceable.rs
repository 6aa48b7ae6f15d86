//! A node that passes can't replace is never reported as fine.

use std::sync::{Arc, OnceLock};

use chrono::TimeDelta;
use control_plane::memory::ApiServer;
use noderotation::clock::wall;
use noderotation_core::api::time::to_annotation;
use serde_json::{Value, json};

use crate::{
    program::POLICY,
    reading::{POOLS, change, json_of, node, pool},
    server::{Reply, Server},
};

const CLAIM: &str = "/apis/karpenter.sh/v1/nodeclaims/web-1";
const WEBHOOK: &str = "/api/v1/namespaces/default/configmaps/webhook";
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/shop/deployments/api";

#[derive(Clone, Copy)]
enum Window {
    Open,
    Closed,
}

/// Moves the maintenance window, and runs a pass with the flags of a CronJob that has the component `rollouts`.
fn pass(server: &Server, window: Window) {
    let opens = match window {
        Window::Open => wall() - TimeDelta::hours(1),
        Window::Closed => wall() + TimeDelta::hours(8),
    };
    let [start, end] = [opens, opens + TimeDelta::hours(4)].map(|time| time.format("%R").to_string());
    let windows = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}]);
    change(server, "/apis/noderotation.io/v1alpha1/rotationpolicies/nights", json!({"spec": {"maintenanceWindows": windows}}));
    server.run("run --scheduled --rollouts").exits(0);
}

/// Sets one of our timestamps to so many minutes ago.
fn backdate(server: &Server, path: &str, key: &str, minutes: i64) {
    let annotations = json!({format!("noderotation.io/{key}"): to_annotation(wall() - TimeDelta::minutes(minutes))});
    change(server, path, json!({"metadata": {"annotations": annotations}}));
}

/// Adds one node that is due and has 20 days left. It runs the only Pod of the Deployment `shop/api`.
pub fn with_due_node(server: Server) -> Server {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "api-5d", "uid": "u", "controller": true});
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "api-5d-a", "namespace": "shop", "labels": {"app": "api", "pod-template-hash": "5d"}, "ownerReferences": [owner]},
        "spec": {"nodeName": "ip-web-1", "containers": [{"name": "c", "resources": {"requests": {"cpu": "2"}}}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    });
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "api", "namespace": "shop", "generation": 1},
        "spec": {"replicas": 1, "template": {}},
        "status": {"observedGeneration": 1, "replicas": 1, "updatedReplicas": 1, "availableReplicas": 1},
    });
    let policy: Value = serde_yaml_ng::from_str(&format!("{POLICY}  ageThreshold: 48h")).unwrap();
    server.with([pool("web"), policy, pod, deployment]).with(node("web-1", wall() - TimeDelta::days(10)))
}

pub fn with_labeled_namespace(server: Server) -> Server {
    let metadata = json!({"name": "shop", "labels": {"noderotation.io/move": "rollout"}});
    server.with([json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})])
}

/// Returns a cluster that rejects each request whose first line begins so, while the ConfigMap `default/webhook` exists.
fn rejecting(request: &'static str) -> Server {
    let cluster = Arc::new(OnceLock::<ApiServer>::new());
    let known = cluster.clone();
    let server = Server::start(move |head, _| {
        let status = json!({"kind": "Status", "code": 403, "message": "denied by the webhook"});
        let is_installed = known.get()?.get(WEBHOOK).is_some();
        (is_installed && head.starts_with(request)).then(|| Reply::Text("403 Forbidden", status.to_string()))
    });
    cluster.get_or_init(|| server.cluster.clone());
    with_due_node(server).with([json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "webhook", "namespace": "default"}})])
}

#[track_caller]
fn assert_needs_you(server: &Server, words: &[&str]) {
    let status = server.run("status --exit-code").exits(1);
    let needs = Vec::from_iter(status.stdout.lines().filter(|line| line.starts_with("Action needed: web: ")));
    assert!(matches!(needs[..], [line] if words.iter().all(|words| line.contains(words))), "{words:?}: {status}");
}

#[track_caller]
fn assert_nothing_is_promised(server: &Server) {
    server.run("plan").never_says("No node will expire").never_says("will be replaced").never_says("is being replaced");
    assert_eq!(json_of(server, "nodes")["nodes"][0]["fate"], "expires");
}

#[test]
fn a_rejected_dry_run_is_reported_until_a_pass_finds_it_repaired() {
    let server = rejecting("POST /api/v1/namespaces/node-rotation-system/pods");
    for window in [Window::Open, Window::Closed] {
        pass(&server, window);
        assert_needs_you(&server, &["ip-web-1", "denied by the webhook", "docs/runbook.md#refused-writes"]);
        assert_nothing_is_promised(&server);
    }
    server.cluster.store(|store| store.objects.remove(WEBHOOK));
    pass(&server, Window::Closed);
    server.run("status --exit-code").exits(0);
    server.run("plan").prints("No node will expire");
}

#[test]
fn a_rejected_rollout_that_holds_the_node_is_reported() {
    let annotated = rejecting("PATCH /apis/apps/v1");
    let annotations = json!({"metadata": {"annotations": {"noderotation.io/move": "rollout"}}});
    change(&annotated, DEPLOYMENT, json!({"spec": {"template": annotations}}));
    change(&annotated, "/api/v1/namespaces/shop/pods/api-5d-a", annotations);
    let pdb = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "api", "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": "api"}}},
        "status": {"currentHealthy": 1, "desiredHealthy": 1, "disruptionsAllowed": 0, "expectedPods": 1},
    });
    let labeled = with_labeled_namespace(rejecting("PATCH /apis/apps/v1")).with([pdb]);
    for (server, remedy) in [(annotated, "noderotation.io/move: evict"), (labeled, "Relax the PDB")] {
        for window in [Window::Open, Window::Closed] {
            pass(&server, window);
            assert_needs_you(&server, &["ip-web-1", "denied by the webhook", remedy]);
            assert_eq!(json_of(&server, "nodes")["nodes"][0]["fate"], "last-chance");
        }
    }
}

#[test]
fn a_node_whose_replacement_exceeds_the_limits_is_reported_outside_the_window_too() {
    let server = with_due_node(Server::healthy());
    change(&server, &format!("{POOLS}/web"), json!({"spec": {"limits": {"cpu": "5"}}, "status": {"resources": {"cpu": "4"}}}));
    for window in [Window::Open, Window::Closed] {
        pass(&server, window);
        assert_needs_you(&server, &["would exceed spec.limits"]);
        assert_nothing_is_promised(&server);
    }
}

#[test]
fn two_failed_attempts_in_a_row_are_reported_with_their_cause_and_a_remedy() {
    let server = with_due_node(Server::healthy());
    let time_out = || {
        backdate(&server, CLAIM, "started-at", 16);
        pass(&server, Window::Open);
    };
    let retry = || {
        backdate(&server, CLAIM, "failed-at", 200);
        backdate(&server, &format!("{POOLS}/web"), "last-failure-at", 200);
        pass(&server, Window::Open);
        assert_eq!(server.cluster.get(CLAIM).unwrap()["metadata"]["annotations"]["noderotation.io/state"], "pending");
    };
    let assert_is_reported = || {
        assert_needs_you(
            &server,
            &["ip-web-1", "2 attempts in a row have failed", "no replacement node was Ready", "Allow more or larger instance types"],
        );
        assert_nothing_is_promised(&server);
    };
    // No node ever comes for the placeholder.
    pass(&server, Window::Open);
    time_out();
    server.run("status --exit-code").exits(0).prints("1 failed attempt");
    server.run("plan").prints("No node will expire");

    retry();
    time_out();
    assert_is_reported();
    retry();
    assert_is_reported();
}

#[test]
fn a_failed_rollout_is_reported_during_the_backoff_and_until_its_owner_opts_out() {
    let server = with_labeled_namespace(with_due_node(Server::healthy()));
    let annotations = json!({
        "noderotation.io/state": "failed", "noderotation.io/failed-at": to_annotation(wall()),
        "noderotation.io/retry-count": "1", "noderotation.io/rollouts-failed": "shop/api",
    });
    change(&server, CLAIM, json!({"metadata": {"annotations": annotations}}));
    pass(&server, Window::Open);
    assert_needs_you(&server, &["produced no Ready Pod"]);
    server.run("status").never_says("kubectl label");
    server.run("status -o wide").prints("stays down").prints("move: evict").prints("Recreate").prints("kubectl label namespace shop");
    change(&server, DEPLOYMENT, json!({"spec": {"strategy": {"type": "Recreate"}}}));
    server.run("status --exit-code").exits(0);
}

#[test]
fn a_healthy_deploy_in_a_labeled_namespace_needs_nobody() {
    let server = with_labeled_namespace(with_due_node(Server::healthy()));
    change(&server, DEPLOYMENT, json!({"status": {"replicas": 2}}));
    pass(&server, Window::Open);
    server.run("status --exit-code").exits(0).prints("No rotation is in flight");
}
