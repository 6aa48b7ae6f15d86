//! Commands decide as the scheduled passes do.

use crate::{
    reading::{change, governed, json_of},
    server::{LEASE, Server},
};
use chrono::TimeDelta;
use noderotation::clock::wall;
use serde_json::{Value, json};

fn noted(server: &Server) -> Value {
    json_of(server, "status")["passes"]["last"]["setup"].clone()
}

#[test]
fn scheduled_passes_note_their_flags_and_a_pass_by_hand_leaves_them() {
    let server = governed(wall());
    server.run("run --drains").exits(0);
    assert_eq!(noted(&server), Value::Null);
    server.run("run --scheduled --cadence 5m --drains --max-in-flight 3 --prometheus http://127.0.0.1:1").exits(0);
    let setup = json!({"cadenceSeconds": 300, "rollouts": false, "drains": true, "maxInFlight": 3});
    assert_eq!(noted(&server), setup);
    assert!(!server.cluster.get(LEASE).unwrap().to_string().contains("127.0.0.1"));
    server.run("run").exits(0);
    assert_eq!(noted(&server), setup);
    server.run("run --scheduled").exits(0);
    assert_eq!(noted(&server), json!({"cadenceSeconds": 60, "rollouts": false, "drains": false, "maxInFlight": null}));
}

fn with_setup(setup: &Value) -> Server {
    let server = governed(wall());
    let last = json!({"endedAt": wall(), "exitCode": 0, "setup": setup}).to_string();
    change(&server, LEASE, json!({"metadata": {"annotations": {"noderotation.io/last-pass": last}}}));
    server
}

#[test]
fn a_pod_that_has_opted_in_holds_no_node_if_passes_have_the_component() {
    for (drains, fate) in [(false, "last-chance"), (true, "replaced")] {
        let server = with_setup(&json!({"cadenceSeconds": 60, "rollouts": false, "drains": drains}));
        let annotations = json!({"karpenter.sh/do-not-disrupt": "true", "noderotation.io/move": "drain"});
        change(&server, "/api/v1/namespaces/shop/pods/db-1", json!({"metadata": {"annotations": annotations, "labels": null}}));
        server.run("rotate --pool db --yes").exits(0);
        server.run("open db --for 1h --yes").exits(0);
        assert_eq!(json_of(&server, "nodes db-1")["nodes"][0]["fate"], fate);
        assert_eq!(server.run("status db").stdout.contains("add the `drains` component"), !drains);
    }
}

#[test]
fn passes_are_overdue_by_their_own_cadence_unless_a_flag_says_otherwise() {
    let server = with_setup(&json!({"cadenceSeconds": 600, "rollouts": false, "drains": false}));
    server.cluster.store(|store| store.now = store.now.map(|now| now + TimeDelta::minutes(9)));
    server.run("status").never_says("A pass should start");
    server.run("plan").never_says("No pass has run");
    server.run("status --cadence 1m").prints("A pass should start every 1m");
}

#[test]
fn a_forecast_of_the_cluster_plays_the_setup_of_its_passes() {
    let server = with_setup(&json!({"cadenceSeconds": 60, "rollouts": false, "drains": false, "maxInFlight": 2}));
    server.run("simulate --from-cluster --days 1").prints("no more than 2 rotations are in progress");
    server.run("simulate --from-cluster --days 1 --max-in-flight 3").never_says("rotations are in progress");
}
