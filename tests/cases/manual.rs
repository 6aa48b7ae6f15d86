//! The screens in README and in the runbook are what the commands print.

use chrono::TimeDelta;
use noderotation_core::api::time::{parse_annotation, to_annotation};
use serde_json::{Value, json};

use crate::{
    generated::check_between,
    program::POLICY,
    reading::{POOLS, change, node, pool},
    server::Server,
};

const RUNBOOK: &str = "docs/runbook.md";
const CLAIM: &str = "/apis/karpenter.sh/v1/nodeclaims/web-1";

/// Returns a time in the night of the screens, which are taken at 01:30.
fn at(time: &str) -> String {
    format!("2026-12-25T{time}:00Z")
}

pub fn annotate(server: &Server, path: &str, annotations: &[(&str, &str)]) {
    let annotations = Value::from_iter(annotations.iter().map(|(key, value)| (format!("noderotation.io/{key}"), *value)));
    change(server, path, json!({"metadata": {"annotations": annotations}}));
}

fn pod(app: &str, node: &str, status: Value) -> Value {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{app}-5d"), "uid": app, "controller": true});
    let labels = json!({"app": app, "pod-template-hash": "5d"});
    let metadata = json!({"name": format!("{app}-5d-x"), "namespace": "shop", "labels": labels, "ownerReferences": [owner], "creationTimestamp": at("01:05")});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": node, "containers": []}, "status": status})
}

/// Two nodes in an open window. `web-1` is due, and runs the only Pod of `api`.
fn night() -> Server {
    let (server, now) = (Server::healthy(), parse_annotation(&at("01:30")).unwrap());
    server.cluster.store(|store| store.now = Some(now));
    let metadata = json!({"name": "noderotation", "namespace": "node-rotation-system"});
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": {"renewTime": now - TimeDelta::seconds(20)}});
    let api = pod("api", "ip-web-1", json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}));
    let nodes = [("web-1", 28), ("web-2", 1)].into_iter().flat_map(|(name, days)| node(name, now - TimeDelta::days(days)));
    server.with([pool("web"), serde_yaml_ng::from_str(POLICY).unwrap(), lease, api]).with(nodes)
}

fn with_history(server: Server) -> Server {
    let window = json!({"opensAt": "2026-12-24T01:00:00Z", "closesAt": "2026-12-24T05:00:00Z", "held": 0, "replaced": {"count": 1}});
    let gone = json!({"claim": "web-0", "node": "ip-web-0", "at": "2026-12-24T01:14:00Z", "drained": true, "reason": "age", "outcome": "replaced"});
    let history = json!({"policy": "/0", "since": "2026-12-24T05:00:00Z", "windows": [window], "nodesSince": "2026-12-18T01:00:00Z", "nodes": [gone]});
    annotate(&server, &format!("{POOLS}/web"), &[("history", &history.to_string())]);
    server
}

fn draining(server: Server, since: &str) -> Server {
    annotate(
        &server,
        &format!("{POOLS}/web"),
        &[("active-rotation", "web-1"), ("active-rotation-state", "draining"), ("draining-at", &at(since))],
    );
    annotate(&server, CLAIM, &[("state", "draining")]);
    change(&server, CLAIM, json!({"metadata": {"deletionTimestamp": at(since)}}));
    server
}

pub fn halted(server: Server) -> Server {
    with_broken(server, &["cart", "search"])
}

/// These workloads have been crashing on `web-2` since their move.
fn with_broken(server: Server, apps: &[&str]) -> Server {
    let crashing = json!({
        "phase": "Running", "conditions": [{"type": "Ready", "status": "False"}],
        "containerStatuses": [{"name": "app", "image": "", "imageID": "", "ready": false, "restartCount": 5, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}],
    });
    let now = server.cluster.store(|store| store.now).unwrap();
    let ago = |minutes| to_annotation(now - TimeDelta::minutes(minutes));
    let watch = |app| {
        let workloads = json!([[["shop", "Deployment", app, [1, ""]], 1]]);
        json!({"claim": "web-0", "since": ago(30), "workloads": workloads, "health": {"brokenAt": ago(15)}})
    };
    annotate(
        &server,
        &format!("{POOLS}/web"),
        &[("moved-workloads", &json!({"watches": Vec::from_iter(apps.iter().map(watch))}).to_string())],
    );
    server.with(apps.iter().map(|app| {
        let mut pod = pod(app, "ip-web-2", crashing.clone());
        pod["metadata"]["creationTimestamp"] = ago(25).into();
        pod
    }))
}

/// Compares the block after the comment `name` with the first `entries` of a command's screen. Indented lines continue one.
fn check(page: &str, name: &str, server: &Server, command: &str, entries: usize) {
    let screen = server.run_in_terminal(command).exits(0).stdout;
    let lines = Vec::from_iter(screen.lines().map(str::trim_end));
    let shown = Vec::from_iter(lines.chunk_by(|_, next| next.starts_with(' ')).take(entries).flatten().copied());
    let more = if lines.len() > shown.len() { "\n[...]" } else { "" };
    let block = format!("$ noderotation {command}\n{}{more}", shown.join("\n"));
    check_between(page, [&format!("<!-- screen: {name} -->\n```text\n"), "\n```"], &block);
}

#[test]
fn the_screen_in_the_readme_is_true() {
    check("README.md", "night", &draining(with_history(night()), "01:28"), "status", 50);
}

#[test]
fn the_screens_of_the_night_of_a_bad_ami_are_true() {
    let (server, pool) = (with_broken(night(), &["cart"]), format!("{POOLS}/web"));
    check(RUNBOOK, "first failure", &server, "status", 1);
    annotate(&server, &pool, &[("freeze", "9999-12-31T23:59:59Z")]);

    let (server, bad) = (halted(server), CLAIM.replace("web-1", "web-2"));
    let mut conditions = server.cluster.get(&bad).unwrap()["status"]["conditions"].take();
    conditions.as_array_mut().unwrap().push(json!({"type": "Drifted", "status": "True", "lastTransitionTime": at("01:28")}));
    change(&server, &bad, json!({"status": {"conditions": conditions}}));
    check(RUNBOOK, "pinned", &server, "status", 1);
}

/// The only Pod of `cart` has been starting for two minutes, since the last drain.
fn settling() -> Server {
    let server = night().with([pod("cart", "ip-web-2", json!({"phase": "Pending", "startTime": at("01:28")}))]);
    let drain = json!({"since": at("01:04"), "ended": at("01:28"), "workloads": [[["shop", "Deployment", "cart", [1, ""]], 1]]});
    annotate(&server, &format!("{POOLS}/web"), &[("moved-workloads", &json!({"drains": {"web-0": drain}}).to_string())]);
    server
}

#[test]
fn a_moved_workload_without_a_ready_pod_is_a_warning_before_it_is_broken() {
    let (server, warning) = (settling(), "Warning: web: moved Pods are not Ready yet on ip-web-2 (shop/cart 0/1)");
    server.run("status --exit-code").exits(0).prints(warning).prints("noderotation freeze").never_says("No action needed");
    annotate(&server, &format!("{POOLS}/web"), &[("freeze", &at("04:00"))]);
    server.run("status").prints(warning).never_says("noderotation freeze");
}

#[test]
fn the_starts_of_a_settling_nodepool_are_upper_bounds() {
    let server = settling();
    server.run("plan").prints("the first by 01:48");
    server.run("nodes ip-web-1").prints("by Fri 25 Dec").never_says("about 01:48");
    server.run("nodes -o json").never_says("\"gate\"");
    night().run("nodes").prints("about 01:30");
}

#[test]
fn the_morning_after_names_the_halt_and_the_broken_workloads() {
    let server = night();
    let broken = ["Deployment shop/cart", "Deployment shop/search"];
    let window = json!({"opensAt": at("00:00"), "closesAt": at("01:00"), "held": 0, "halted": true, "broken": broken});
    let history = json!({"policy": "/0", "since": at("01:00"), "windows": [window]});
    annotate(&server, &format!("{POOLS}/web"), &[("history", &history.to_string())]);
    server
        .run("status")
        .prints("1 NodePool halted (web), workloads were broken after their move (Deployment shop/cart, Deployment shop/search)");
}
