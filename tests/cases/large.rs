//! What makes a large cluster slow or stops it: the number of requests, and the limits of a pass.

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    program::POLICY,
    reading::{POOLS, change, node, pool},
    server::{Reply, Server},
};

pub const NIGHTS: &str = "/apis/noderotation.io/v1alpha1/rotationpolicies/nights";

/// Adds NodePools with so many due nodes each, in a window that is always open. Later nodes are younger.
pub fn all_due(server: Server, pools: &[&str], nodes: i64) -> Server {
    let mut policy: Value = serde_yaml_ng::from_str(POLICY).unwrap();
    let always = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    json_patch::merge(&mut policy["spec"], &json!({"maintenanceWindows": always, "ageThreshold": "1h"}));
    let of_pool = |pool| (0..nodes).flat_map(move |index| node(&format!("{pool}-{index}"), wall() - TimeDelta::hours(300 - index)));
    server.with([policy]).with(pools.iter().copied().map(pool)).with(pools.iter().flat_map(of_pool))
}

/// Moves the window to the day after tomorrow.
pub fn close_window(server: &Server) {
    let day = (wall() + TimeDelta::days(2)).format("%a").to_string();
    change(server, NIGHTS, json!({"spec": {"maintenanceWindows": [{"timezone": "UTC", "days": [day], "start": "01:00", "end": "05:00"}]}}));
}

fn annotation(server: &Server, pool: &str, key: &str) -> Value {
    server.cluster.get(&format!("{POOLS}/{pool}")).unwrap()["metadata"]["annotations"][key].take()
}

#[test]
fn a_due_node_that_cannot_be_tainted_stops_no_start() {
    for status in ["500", "429"] {
        let server = Server::start(move |head, _| head.contains("/nodes/ip-web-1").then(|| Reply::Text(status, "{}".into())));
        let server = all_due(server, &["web"], 5);
        server.run("run").exits(1).logs("ip-web-1");
        assert_eq!(annotation(&server, "web", keys::ACTIVE_ROTATION), "web-0");
    }
}

#[test]
fn commands_preview_only_the_selected_nodepool() {
    let server = all_due(Server::healthy(), &["batch", "web"], 2);
    close_window(&server);
    for command in ["status web", "plan web", "nodes web"] {
        server.run(command).exits(0);
    }
    assert!(server.heard("ip-web-0") > 0);
    assert_eq!(server.heard("ip-batch-"), 0);
}
