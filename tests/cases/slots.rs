//! What commands promise while something other than the windows sets the pace.

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::time::{Time, parse_annotation, to_annotation};
use serde_json::{Value, json};

use crate::{
    program::POLICY,
    reading::{POOLS, change, json_of, node, pool},
    server::Server,
};

/// An hour into the window.
fn night() -> Time {
    parse_annotation("2026-12-26T02:00:00Z").unwrap()
}

/// The NodePool `web`, with nodes that have 20 days left, under a policy with these further lines.
fn cluster(nodes: usize, policy: &str) -> Server {
    cluster_at(night(), nodes, policy)
}

fn cluster_at(now: Time, nodes: usize, policy: &str) -> Server {
    let server = Server::healthy();
    server.cluster.store(|store| store.now = Some(now));
    let nodes = (1..=nodes).flat_map(|number| node(&format!("web-{number}"), now - TimeDelta::days(10)));
    server.with([pool("web"), serde_yaml_ng::from_str(&format!("{POLICY}  ageThreshold: 9d\n{policy}")).unwrap()]).with(nodes)
}

/// All that a command prints, without its line breaks.
fn words(server: &Server, command: &str) -> String {
    let ended = server.run(command);
    Vec::from_iter(ended.stdout.split_whitespace().chain(ended.log.split_whitespace())).join(" ")
}

/// The first of two nodes has been draining for three hours.
fn with_stuck_drain(now: Time) -> Server {
    let server = cluster_at(now, 2, "");
    let anchor = json!({"noderotation.io/active-rotation": "web-1", "noderotation.io/active-rotation-state": "draining"});
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": anchor}}));
    let deleted = to_annotation(now - TimeDelta::hours(3));
    let draining = json!({"metadata": {"annotations": {"noderotation.io/state": "draining"}, "deletionTimestamp": deleted}});
    change(&server, "/apis/karpenter.sh/v1/nodeclaims/web-1", draining);
    server
}

#[test]
fn a_stuck_drain_has_its_metric() {
    with_stuck_drain(wall()).run("run --metrics-file -").exits(0).prints("noderotation_drain_stuck{nodepool=\"web\"} 1\n");
}

#[test]
fn stuck_drains_are_listed_and_no_start_is_promised_before_their_release() {
    let server = with_stuck_drain(night());
    for command in ["plan", "plan web", "nodes web-2", "rotate web-2 --yes"] {
        let words = words(&server, command);
        assert!(words.contains("every slot has a stuck drain (web-1)") && words.contains("14 Jan"), "{command}: {words}");
    }
}

/// A Pod on each node, and their PodDisruptionBudget.
fn shared_workload(nodes: usize, max_unavailable: usize) -> impl Iterator<Item = Value> {
    let pod = |number| {
        json!({
            "apiVersion": "v1", "kind": "Pod", "spec": {"nodeName": format!("ip-web-{number}"), "containers": []},
            "metadata": {"name": format!("cart-{number}"), "namespace": "shop", "labels": {"app": "cart"}},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
        })
    };
    let status = json!({"currentHealthy": nodes, "desiredHealthy": nodes - max_unavailable, "disruptionsAllowed": max_unavailable, "expectedPods": nodes});
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "cart", "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": "cart"}}}, "status": status,
    });
    (1..=nodes).map(pod).chain([budget])
}

#[test]
fn a_shared_pdb_is_reported_as_the_limit_and_more_slots_are_not_advised() {
    let with_budget = |allowed| cluster(60, "  replaceDrifted: true\n  surge: {maxSurge: 6}\n").with(shared_workload(60, allowed));
    let tight = with_budget(1);
    for command in ["plan", "plan web", "status -o wide"] {
        let words = words(&tight, command);
        assert!(words.contains("the limit is PodDisruptionBudget shop/cart") && !words.contains("surge.maxSurge"), "{command}: {words}");
    }
    let forecast = words(&tight, "simulate --from-cluster --days 1 -o wide");
    assert!(forecast.contains("the limit is PodDisruptionBudget shop/cart") && !forecast.contains("raise surge.maxSurge"), "{forecast}");
    let at_once = |server: &Server| json_of(server, "plan")["pools"][0]["derivation"]["atOnce"].clone();
    assert_eq!([tight, with_budget(3), with_budget(30)].map(|server| at_once(&server)), [1, 3, 6]);
}

#[test]
fn so_is_the_room_in_the_limits_of_the_nodepool() {
    let server = cluster(12, "  surge: {maxSurge: 6}\n");
    change(&server, &format!("{POOLS}/web"), json!({"spec": {"limits": {"nodes": 14}}}));
    let findings = json_of(&server, "plan")["pools"][0]["findings"].to_string();
    assert!(findings.contains("about 2 nodes are replaced at a time") && findings.contains("spec.limits"), "{findings}");
}

#[test]
fn status_begins_with_the_halt_and_not_with_its_symptoms() {
    let crashing = |name: &str| {
        let owner = json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name, "uid": name, "controller": true}]);
        json!({
            "apiVersion": "v1", "kind": "Pod", "spec": {"nodeName": "ip-web-1", "containers": []},
            "metadata": {"name": name, "namespace": "shop", "ownerReferences": owner, "creationTimestamp": night() - TimeDelta::minutes(20)},
        })
    };
    let server = cluster(2, "").with(["cart", "db"].map(crashing));
    let since = night() - TimeDelta::minutes(30);
    let workloads = ["cart", "db"].map(|name| json!([["shop", "StatefulSet", name, null], 1]));
    let record = json!({"drains": {"one": {"since": since, "workloads": workloads, "ended": since}}}).to_string();
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": {"noderotation.io/moved-workloads": record}}}));
    assert!(server.run("status").stdout.starts_with("Action needed: web is halted: Pods fail on ip-web-1 (shop/cart 0/1, shop/db 0/1)"));
    let status = server.run("status -o wide").stdout;
    assert!(status.find("New nodes appear to be unhealthy").unwrap() < status.find("has not recovered from").unwrap(), "{status}");
}
