//! What makes a large cluster slow or stops it: the number of requests, and the limits of a pass.

use chrono::TimeDelta;
use noderotation::{api::keys, clock::wall};
use serde_json::{Value, json};

use crate::{
    program::POLICY,
    reading::{POOLS, node, pool},
    server::{Reply, Server},
};

/// Adds NodePools with so many due nodes each, in a window that is always open. Later nodes are younger.
fn all_due(server: Server, pools: &[&str], nodes: i64) -> Server {
    let mut policy: Value = serde_yaml_ng::from_str(POLICY).unwrap();
    let always = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    json_patch::merge(&mut policy["spec"], &json!({"maintenanceWindows": always, "ageThreshold": "1h"}));
    let of_pool = |pool| (0..nodes).flat_map(move |index| node(&format!("{pool}-{index}"), wall() - TimeDelta::hours(300 - index)));
    server.with([policy]).with(pools.iter().copied().map(pool)).with(pools.iter().flat_map(of_pool))
}

fn annotation(server: &Server, pool: &str, key: &str) -> Value {
    server.cluster.get(&format!("{POOLS}/{pool}")).unwrap()["metadata"]["annotations"][key].take()
}

#[test]
fn a_due_node_that_cannot_be_tainted_stops_no_start() {
    for status in ["500", "429"] {
        let server = Server::start(move |head, _| head.contains("/nodes/ip-web-1").then(|| Reply::Text(status, "{}".into())));
        let server = all_due(server, &["web"], 3);
        server.run("run").exits(1).logs("ip-web-1");
        assert_eq!(annotation(&server, "web", keys::ACTIVE_ROTATION), "web-0");
    }
}
