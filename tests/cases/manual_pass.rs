//! A pass from a laptop acts as the scheduled passes do.

use noderotation::clock::wall;
use serde_json::json;

use crate::{
    program::ended,
    reading::{POOLS, change},
    server::{LEASE, Reply, Server},
    unreplaceable::{with_due_node, with_labeled_namespace},
};

const TAKEN: &str = "using the flags that scheduled passes have recorded on the Lease: ";

/// Adds a due node in an open window, whose single replica moves by a rollout in scheduled passes.
fn with_rollout(server: Server) -> Server {
    let setup = json!({"cadenceSeconds": 600, "rollouts": true, "drains": true, "maxInFlight": 2});
    let last = json!({"endedAt": wall(), "exitCode": 0, "setup": setup}).to_string();
    let lease = json!({"metadata": {"annotations": {"noderotation.io/last-pass": last}}, "spec": {"renewTime": wall()}});
    let server = with_labeled_namespace(with_due_node(server));
    server.cluster.store(|store| store.put(LEASE, lease));
    let windows = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    change(&server, "/apis/noderotation.io/v1alpha1/rotationpolicies/nights", json!({"spec": {"maintenanceWindows": windows}}));
    server
}

/// The same with a PDB, so that the node only starts with rollouts.
fn with_pdb() -> Server {
    with_rollout(Server::healthy()).with([json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "api", "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": "api"}}},
        "status": {"currentHealthy": 1, "desiredHealthy": 1, "disruptionsAllowed": 0, "expectedPods": 1},
    })])
}

fn has_started(server: &Server) -> bool {
    server.cluster.get(&format!("{POOLS}/web")).unwrap()["metadata"]["annotations"]["noderotation.io/active-rotation"].is_string()
}

#[test]
fn it_takes_the_recorded_flags_but_not_the_cadence() {
    let server = with_pdb();
    server.run("run --dry-run").exits(0).prints("will be replaced starting now");
    let all = format!("{TAKEN}--rollouts --drains --max-in-flight=2");
    // A rotation's time limit includes four cadences.
    server.run("run --metrics-file -").exits(0).logs(&all).prints("noderotation_t_rot_bound_seconds{nodepool=\"web\"} 4740\n");
    assert!(has_started(&server));
}

#[test]
fn given_flags_win_and_a_scheduled_pass_takes_nothing() {
    let server = with_pdb();
    ended(server.command("run --max-in-flight 5").env("NODEROTATION_ROLLOUTS", "false")).exits(0).logs(&format!("{TAKEN}--drains\n"));
    server.run("run --scheduled").exits(0).never_says(TAKEN);
    assert!(!has_started(&server));
}

#[test]
fn without_the_permissions_for_rollouts_it_holds_the_node_and_succeeds() {
    for (request, verb) in
        [("GET /api/v1/namespaces?", "list"), ("GET /apis/apps/v1/namespaces/shop/deployments/", "get"), ("PATCH /apis/apps/v1", "patch")]
    {
        let status = json!({"kind": "Status", "code": 403, "message": format!("User \"me\" cannot {verb} resource")}).to_string();
        let server = with_rollout(Server::start(move |head, _| head.starts_with(request).then(|| Reply::Text("403", status.clone()))));
        server.run("run --dry-run").exits(0);
        server.run("run").exits(0).logs("WARN").logs("Scheduled passes use --rollouts, so run this pass with their permissions");
        assert!(!has_started(&server), "{request}");
    }
}
