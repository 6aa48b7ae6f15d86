//! What a pass can't read, as `status` shows it.

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    large::{NIGHTS, all_due},
    manual::annotate,
    reading::{POOLS, change, node},
    server::{Reply, Server},
};

/// A canary has passed, and `db` has just become Ready on the later node `web-new`. Requests with these words get this status.
fn after_a_drain(words: &'static str, status: &'static str) -> Server {
    let server = Server::start(move |head, _| (head.starts_with("GET") && head.contains(words)).then(|| Reply::Text(status, "{}".into())));
    let server = all_due(server, &["web"], 1);
    change(&server, NIGHTS, json!({"spec": {"surge": {"maxSurge": 2}}}));
    let ago = |minutes| wall() - TimeDelta::minutes(minutes);
    let passed = json!({"at": ago(30), "scope": "workloads", "nodes": {"since": ago(40), "daemonSets": ["shop/agent"]}});
    let workloads = json!([[["shop", "StatefulSet", "db", [1, ""]], 1]]);
    let watch = json!({"claim": "web-old", "since": ago(20), "workloads": workloads, "health": {"readyAt": ago(11)}});
    let moved = json!({"watches": [watch], "canary": {"verdict": {"passed": passed}}});
    annotate(&server, &format!("{POOLS}/web"), &[("moved-workloads", &moved.to_string())]);
    let pods = [pod("StatefulSet", "db", "ip-web-new"), pod("DaemonSet", "agent", "ip-web-new"), pod("StatefulSet", "cache", "ip-web-0")];
    server.with(node("web-new", ago(15))).with(pods)
}

pub fn pod(kind: &str, app: &str, node: &str) -> Value {
    let owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": app, "uid": app, "controller": true});
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": format!("{app}-0"), "namespace": "shop", "labels": {"app": app}, "ownerReferences": [owner]},
        "spec": {"nodeName": node, "containers": [], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": app}}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    })
}

pub fn has_started(server: &Server) -> bool {
    server.cluster.get(&format!("{POOLS}/web")).unwrap()["metadata"]["annotations"][keys::ACTIVE_ROTATION].is_string()
}

#[test]
fn status_names_the_read_that_stops_a_nodepool() {
    for (words, read) in [("labelSelector=app", "StatefulSet shop/db"), ("/poddisruptionbudgets", "PodDisruptionBudgets")] {
        let server = after_a_drain(words, "500");
        server.run("run").exits(1);
        assert!(!has_started(&server), "{words}");
        server.run("status --exit-code").exits(1).prints(read).prints("HTTP 500");
    }
}

#[test]
fn a_missing_optional_permission_stops_nothing() {
    for words in ["/statefulsets", "/persistentvolumeclaims"] {
        let server = after_a_drain(words, "403");
        server.run("run").exits(0);
        assert!(server.heard(words) > 0 && has_started(&server), "{words}");
    }
}
