//! A forecast includes the whole cluster, live or from a dump, and its verdict says when it doesn't.

use chrono::TimeDelta;
use noderotation_core::api::time::{Time, parse_annotation};
use serde_json::{Value, json};

use crate::{
    program::fed,
    reading::{node, pool},
    server::{Reply, Server},
};

const SIMULATE: &str = "simulate --from 2026-12-01 --days 1";

fn begin() -> Time {
    parse_annotation("2026-12-01T00:00:00Z").unwrap()
}

/// The NodePool `web`. Its oldest node expires in 10 hours, and the others follow every 3 hours.
fn fleet(nodes: i64) -> Vec<Value> {
    let claim_and_node = |index: i64| {
        let [claim, mut node] = node(&format!("web-{index}"), begin() - TimeDelta::hours(710 - 3 * index));
        node["metadata"]["creationTimestamp"] = claim["metadata"]["creationTimestamp"].clone();
        [claim, node]
    };
    (0..nodes).flat_map(claim_and_node).chain([pool("web")]).collect()
}

fn pod(deployment: &str, node: i64) -> Value {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{deployment}-5d"), "uid": "1", "controller": true});
    let metadata = json!({
        "name": format!("{deployment}-{node}"), "namespace": "shop", "creationTimestamp": "2026-11-30T00:00:00Z",
        "labels": {"app": deployment, "pod-template-hash": "5d"}, "ownerReferences": [owner],
    });
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": format!("ip-web-{node}"), "containers": []},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    })
}

/// A Pod whose used fields take about this many MiB.
fn heavy_pod(node: i64, mib: usize) -> Value {
    let mut pod = pod("heavy", node);
    pod["spec"]["tolerations"] = json!([{"key": "x".repeat(mib << 20)}]);
    pod
}

#[test]
fn a_cluster_of_more_than_200_nodes_and_its_dump_have_the_same_forecast() {
    const NODES: i64 = 210;
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "api", "namespace": "shop"},
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "api"}}},
    });
    let mut completed = pod("agent", 0);
    completed["status"] = json!({"phase": "Failed"});
    let pods = (0..NODES).flat_map(|node| [pod("api", node), pod(&format!("single-{node}"), node)]);
    let mut objects = Vec::from_iter(fleet(NODES).into_iter().chain(pods).chain([budget, completed]));

    let live = Server::healthy().with(objects.clone()).run(&format!("{SIMULATE} -o json --from-cluster")).exits(0).stdout;
    objects.reverse();
    let dump = fed(&format!("{SIMULATE} -o json -f -"), json!(objects).to_string()).exits(0).stdout;
    assert_eq!(live, dump);
    let forecast: Value = live.parse().unwrap();
    let with = &forecast["pools"][0]["with"];
    assert!(with["gapsInside"].as_u64() > Some(5) && forecast["leftOut"] == json!([]), "{with}");
}

#[test]
fn the_size_limit_applies_to_the_pods_of_each_node_and_the_verdict_mentions_a_node_above_it() {
    let forecast = |pods: Vec<Value>| {
        Server::healthy().with_large_lists().with(fleet(13)).with(pods).run(&format!("{SIMULATE} --from-cluster")).exits(0)
    };
    // Together, these are more than one namespace gets in a pass.
    forecast((0..13).map(|node| heavy_pod(node, 3)).collect()).never_says("left out");
    forecast(vec![heavy_pod(5, 5), pod("api", 0)])
        .prints("Yes, except for objects that were left out")
        .prints("Left out: the Pods on Node ip-web-5: ")
        .prints("simulated as empty (ip-web-5)");
}

#[test]
fn pods_that_cannot_be_listed_give_the_exit_code_for_an_unreadable_cluster() {
    let forbidden = |head: &str, _: &str| head.contains("/pods").then(|| Reply::Text("403", "{}".into()));
    let server = Server::start(forbidden).with(fleet(2));
    server.run(&format!("{SIMULATE} --from-cluster")).exits(3).logs("403");
    server.run("init --window 'daily 01:00-05:00'").exits(3).logs("403");
}

#[test]
fn a_wrong_local_clock_is_reported_once() {
    let server = Server::healthy().with(fleet(40));
    server.cluster.store(|store| store.now = Some(begin()));
    let ended = server.run(&format!("{SIMULATE} --from-cluster")).exits(0);
    assert_eq!(ended.log.matches("the local clock is").count(), 1, "{ended}");
}

#[test]
fn a_dump_whose_nodes_have_all_expired_is_not_called_safe() {
    let stale = |command: &str| fed(&format!("{command} --from 2027-03-01 --window 'daily 01:00-05:00' -f -"), json!(fleet(2)).to_string());
    stale("simulate").exits(0).prints("Unknown: all nodes were left out").prints("2 NodeClaims that expired before").never_says("Yes");
    stale("init -o json").exits(1).prints(r#""safe": false"#).prints(r#""betterWindows": null"#);

    let told = stale("simulate").stdout;
    let advised = told.lines().find_map(|line| line.trim().strip_prefix("noderotation ")).unwrap();
    fed(advised, json!(fleet(2)).to_string()).exits(0).prints("expire? Yes. ").prints("2 nodes in 1 NodePool");
}
