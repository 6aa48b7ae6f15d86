//! One-off windows.

use crate::{
    reading::{POOLS, change, fleet, json_of},
    server::Server,
};
use chrono::{TimeDelta, Timelike};
use noderotation::clock::wall;
use serde_json::json;

/// The window opened some hours ago, and has closed.
fn by_day() -> Server {
    let [start, end] = [18, 20].map(|later| format!("{:02}:00", (wall().hour() + later) % 24));
    let windows = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}]);
    let spec = json!({"nodePoolSelector": {}, "maintenanceWindows": windows});
    fleet(Server::healthy(), wall())
        .with([json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "nights"}, "spec": spec})])
}

fn annotation(server: &Server, pool: &str, key: &str) -> Option<String> {
    let pool = server.cluster.get(&format!("{POOLS}/{pool}")).unwrap();
    pool["metadata"]["annotations"][format!("noderotation.io/{key}")].as_str().map(str::to_owned)
}

#[test]
fn a_due_node_is_replaced_now_and_the_screens_say_so() {
    let server = by_day();
    server.run("open web --for 25h --yes").exits(2).logs("24h at most");
    server.run("open web --for 3h").exits(2).logs("a one-off window will be open from now until").logs(". 1 node will be replaced in it.");
    server.run("open web --for 3h --yes").exits(0).prints("`noderotation close web` ends it early");
    server.run("plan").prints("OPEN: one-off window in web until").prints("1 node will be replaced starting now");
    server.run("status").prints("A one-off window is open");
    server.run("run").exits(0);
    assert_eq!(["web", "jobs"].map(|pool| annotation(&server, pool, "active-rotation")), [Some("web-1".into()), None]);
}

#[test]
fn a_freeze_and_a_hold_stay_although_no_later_window_is_in_time() {
    let server = by_day();
    server.run("freeze jobs --yes").exits(0);
    let created = wall() - TimeDelta::hours(716);
    change(&server, "/apis/karpenter.sh/v1/nodeclaims/db-1", json!({"metadata": {"creationTimestamp": created}}));
    server.run("open --all --for 3h --yes").exits(0).logs("NodePool jobs is blocked for now: the NodePool is paused (freeze)");
    server.run("run").exits(0);
    assert_eq!(["db", "jobs", "web"].map(|pool| annotation(&server, pool, "active-rotation").is_some()), [false, false, true]);
}

#[test]
fn a_window_in_which_no_node_would_be_replaced_says_so_and_why() {
    let server = by_day();
    server
        .run("open db --for 1h")
        .logs("No node will be replaced in it")
        .logs("In NodePool db, no node is due. To replace all nodes, run `noderotation rotate --pool db`");
    server.run("rotate --pool db --yes").exits(0);
    server
        .run("open db --for 1h")
        .logs("No node will be replaced in it")
        .logs("In NodePool db, 2 due nodes will not be replaced: held: Pod shop/db-");

    let failed = json!({"noderotation.io/last-failure-at": wall() - TimeDelta::minutes(1)});
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": failed}}));
    server.run("open web --for 5m").logs("No node will be replaced in it").logs("NodePool web is blocked for now: ");
    server.run("open web --for 1h").logs("1 node will be replaced in it").logs("NodePool web is blocked for now: ");
    server.run("rotate web-2").logs("one now, run `noderotation open web --for 2h`");
}

#[test]
fn it_ends_early_enters_the_history_and_leaves_nothing_behind() {
    let server = by_day();
    let later = |seconds| server.cluster.store(|store| store.now = store.now.map(|now| now + TimeDelta::seconds(seconds)));
    server.run("open db --for 3h --yes").exits(0);
    server.run("run").exits(0);
    later(60);
    server.run("close --all --yes").exits(0).prints("NodePool db: the one-off window is closed.");
    for _ in 0..2 {
        later(30);
        server.run("run").exits(0);
    }
    assert_eq!(annotation(&server, "db", "open"), None);
    assert_eq!(json_of(&server, "status db")["history"][0]["windows"][0]["once"], true);
    server.run("status db").prints("Last window (one-off)");
    server.run("close db --yes").exits(0).prints("nothing was changed");
}
