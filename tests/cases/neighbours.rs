//! A namespace whose lists are over a limit. The only Ready Pod of `cart` is on the node that is due.

use std::sync::atomic::{AtomicUsize, Ordering};

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::time::parse_annotation;
use serde_json::{Value, json};

use crate::{
    program::POLICY,
    reading::{change, node, pool},
    server::{Reply, Server},
};

const IN_A_WINDOW: &str = "2026-12-26T02:00:00Z";
const STARTS: &str = "1 node will be replaced starting now";
/// So many objects with a ballast are more than a list may have.
const TOO_MANY: usize = 350;

fn ballast() -> Value {
    json!({"ballast": "x".repeat(50_000)})
}

fn pod(deployment: &str, number: usize, node: &str, ready: &str) -> Value {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{deployment}-5d"), "uid": "1", "controller": true});
    let metadata = json!({
        "name": format!("{deployment}-{number:03}"), "namespace": "shop", "creationTimestamp": "2026-12-01T00:00:00Z",
        "labels": {"service": deployment, "pod-template-hash": "5d"}, "ownerReferences": [owner],
    });
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": node, "containers": []},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]},
    })
}

fn large_pods(deployment: &str, ready: &str) -> Vec<Value> {
    let mut pods = Vec::from_iter((2..2 + TOO_MANY).map(|number| pod(deployment, number, "elsewhere", ready)));
    pods.iter_mut().for_each(|pod| pod["metadata"]["annotations"] = ballast());
    pods
}

fn replica_set() -> Value {
    let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "cart", "uid": "1", "controller": true});
    let metadata = json!({"name": "cart-5d", "namespace": "shop", "labels": {"pod-template-hash": "5d"}, "ownerReferences": [owner]});
    json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": {"replicas": 2}})
}

fn old_replica_sets() -> impl Iterator<Item = Value> {
    (0..TOO_MANY).map(|number| {
        let metadata = json!({"name": format!("old-{number}"), "namespace": "shop", "annotations": ballast()});
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": {"replicas": 0}})
    })
}

fn shop(server: Server, replicas: usize) -> Server {
    let server = server.with_large_lists();
    let now = parse_annotation(IN_A_WINDOW).unwrap();
    server.cluster.store(|store| store.now = Some(now));
    let cart = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "cart", "namespace": "shop"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"service": "cart"}}},
    });
    let elsewhere = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "elsewhere"}});
    let server = server.with([pool("web"), serde_yaml_ng::from_str(POLICY).unwrap(), cart, elsewhere]);
    server.with(node("web-1", now - TimeDelta::hours(680))).with([pod("cart", 0, "ip-web-1", "True")])
}

#[test]
fn a_large_neighbour_neither_frees_nor_holds_a_node() {
    let beside = |ready| shop(Server::healthy(), 2).with(large_pods("batch", "True")).with([pod("cart", 1, "elsewhere", ready)]);
    beside("False").run("run --dry-run").exits(0).never_says(STARTS).prints("Deployment shop/cart would be left with 0 of 2 Pods Ready");
    beside("True").run("run --dry-run").exits(0).prints(STARTS);
}

#[test]
fn status_names_the_node_and_the_safeguard_that_was_overridden_for_it() {
    let mut policy: Value = serde_yaml_ng::from_str(POLICY).unwrap();
    let always = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    json_patch::merge(&mut policy["spec"], &json!({"maintenanceWindows": always, "ageThreshold": "1h"}));
    let [claim, _] = node("web-1", wall() - TimeDelta::hours(2));
    let server = shop(Server::healthy(), 2).with([policy, claim, pod("cart", 1, "elsewhere", "False")]);
    server.cluster.store(|store| store.now = Some(wall()));
    server.run("run").exits(0);
    server.run("status").never_says("overridden");
    server.run("rotate web-1 --yes").exits(0);
    server.run("run").exits(0);
    let server = server.with(node("web-2", wall()));
    let running = json!({"spec": {"nodeName": "ip-web-2"}, "status": {"phase": "Running"}});
    change(&server, "/api/v1/namespaces/node-rotation-system/pods/noderotation-surge-web-1", running);
    server.run("run").exits(0);
    server.run("status").prints("a safeguard was overridden for web-1 (");
}

#[test]
fn a_pod_that_was_not_created_is_missed_among_too_many_replica_sets() {
    shop(Server::healthy(), 2).with(old_replica_sets()).run("run --dry-run").exits(0).never_says(STARTS).prints("has not been created");
}

#[test]
fn the_moment_between_a_pod_and_its_successor_needs_nobody() {
    let status = |lists_without_it: usize| {
        let lists = AtomicUsize::new(0);
        let server = Server::start(move |head, body| {
            let is_without = head.contains("/namespaces/shop/pods?") && lists.fetch_add(1, Ordering::Relaxed) < lists_without_it;
            let mut list: Value = serde_json::from_str(body).ok().filter(|_| is_without)?;
            list["items"].as_array_mut()?.pop();
            Some(Reply::Text("200 OK", list.to_string()))
        });
        shop(server, 2).with([replica_set(), pod("cart", 1, "elsewhere", "True")]).run("status --exit-code")
    };
    status(1).never_says("has not been created");
    status(2).exits(1).prints("has not been created");
}

#[test]
fn without_the_permission_to_list_deployments_the_pods_stand_in() {
    let old_rights = Server::start(|head, _| head.contains("/deployments").then(|| Reply::Text("403", "{}".into())));
    shop(old_rights, 2).with(old_replica_sets()).run("run --dry-run").exits(0).prints(STARTS);
}

#[test]
fn a_workload_that_is_itself_too_large_is_judged_by_the_part_that_was_read() {
    let with = |ready| shop(Server::healthy(), TOO_MANY + 1).with(large_pods("cart", ready));
    with("True").run("run --dry-run").exits(0).prints(STARTS);
    with("False").run("run --dry-run").exits(0).never_says(STARTS).prints("only 0 Pods of Deployment shop/cart");
}

#[test]
fn a_forecast_goes_on_and_names_what_it_left_out() {
    let server = shop(Server::healthy(), 2).with(old_replica_sets());
    server.run("simulate --from-cluster --days 3").prints("Left out: the ReplicaSets in namespace shop").prints("Yes, except for");
    server.run("init --window 'daily 01:00-05:00'").logs("Left out: the ReplicaSets in namespace shop").prints("kind: RotationPolicy");
}

#[test]
fn a_forecast_advises_no_rollout_for_a_recreated_deployment_unless_its_neighbours_hide_it() {
    let deployment = |name: &str, annotations: Value| {
        let metadata = json!({"name": name, "namespace": "shop", "annotations": annotations});
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"strategy": {"type": "Recreate"}}})
    };
    let forecast = |neighbours: usize| {
        let neighbours = (0..neighbours).map(|number| deployment(&format!("other-{number}"), ballast()));
        let server = shop(Server::healthy(), 1).with([deployment("cart", json!({}))]).with(neighbours);
        server.run("simulate --from-cluster --days 3 -o json").exits(0)
    };
    forecast(0).prints(r#""remedy": "replica""#);
    forecast(TOO_MANY).prints(r#""remedy": "rollout""#).prints("the Deployments in namespace shop: ");
}

#[test]
fn a_deploy_that_hangs_holds_no_node_in_a_pass_or_in_a_forecast() {
    let pods = [pod("cart", 1, "elsewhere", "True"), pod("cart", 2, "elsewhere", "False")];
    let server = shop(Server::healthy(), 2).with([replica_set()]).with(pods);
    server.run("run --dry-run").exits(0).prints(STARTS);
    server.run("simulate --from-cluster --days 3").never_says("would be left with 1 of 3 Pods Ready");
}

#[test]
fn limits_count_decompressed_bytes() {
    let compressing = || Server::start(|head, _| head.contains("/pods?").then_some(Reply::Gzip));
    let small = shop(compressing(), 1);
    small.run("plan").prints(STARTS);
    assert!(small.heard("accept-encoding: gzip") > 0);
    shop(compressing(), TOO_MANY).with(large_pods("cart", "False")).run("plan").prints("more than 16 MiB of API responses");
}

/// `nodes` counts the Pods that it has read on many nodes, instead of listing each workload's again.
#[test]
fn among_many_nodes_only_incomplete_workloads_are_listed() {
    let created = parse_annotation(IN_A_WINDOW).unwrap() - TimeDelta::days(1);
    for (on, ready, is_held) in [("ip-web-2", "True", false), ("elsewhere", "False", true)] {
        let server = shop(Server::healthy(), 2).with((1..40).flat_map(|number| node(&format!("web-{number}"), created)));
        let server = server.with([pod("cart", 1, on, ready)]);
        assert_eq!(server.run("nodes").exits(0).stdout.contains("Pod cart-001 is on Node"), is_held);
        assert_eq!(server.heard("/namespaces/shop/pods") > 0, is_held);
    }
}
