//! Trouble around the program: its variables, the Lease, pipes and terminals.

use noderotation::clock::wall;
use noderotation_core::api::time::to_micro;
use serde_json::{Value, json};

use crate::{
    program::{ended, noderotation},
    server::{LEASE, Server},
};

#[test]
fn an_empty_variable_is_unset() {
    let empty = ["METRICS_FILE", "PUSHGATEWAY", "GROUPING", "MAX_IN_FLIGHT"].map(|name| (format!("NODEROTATION_{name}"), ""));
    ended(Server::healthy().command("run").envs(empty)).exits(0).never_says("metrics");
}

/// Somebody else's Lease has the name of ours. It is held for years, has no time, belongs to a coordinated
/// election, or has fields of the wrong type. A valid Lease is respected and reported. Nothing panics, and nothing else
/// is written.
#[test]
fn a_lease_of_another_program_is_respected_and_reported() {
    let now = to_micro(wall());
    let beside = |spec: Value| {
        let server = Server::healthy();
        server.cluster.store(|store| store.put(LEASE, json!({"metadata": {"creationTimestamp": now}, "spec": spec})));
        let ended = server.run(&format!("run --metrics-file - --pushgateway {}", server.url)).exits(0);
        (ended, server)
    };
    for mut spec in [
        json!({"leaseDurationSeconds": i32::MAX, "renewTime": now}),
        json!({"leaseDurationSeconds": 60, "renewTime": now, "strategy": "OldestEmulationVersion", "preferredHolder": "us"}),
        json!({"leaseDurationSeconds": "20", "renewTime": "soon"}),
        json!({"renewTime": now}),
        json!({}),
    ] {
        spec["holderIdentity"] = json!("other-tool");
        let (ended, server) = beside(spec);
        ended.logs("the Lease is held by other-tool").never_says("noderotation_");
        assert_eq!(server.cluster.log(), [format!("GET {LEASE}?")]);
    }
    for spec in [json!({"holderIdentity": 7}), json!("text")] {
        beside(spec).0.logs("the pass is done");
    }
}

/// `noderotation crd | head -1`, a full disk, and a terminal without a width. Only lost output is an error.
#[test]
fn a_closed_pipe_a_full_disk_and_a_terminal_without_width_cause_no_panic() {
    for line in ["crd", "completion bash", "check --help"] {
        let (_, closed) = std::io::pipe().unwrap();
        ended(noderotation(line).stdout(closed)).exits(0);
    }
    // Other systems have no such device.
    if cfg!(target_os = "linux") {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        ended(noderotation("crd").stdout(full)).exits(1).logs("No space left on device");
    }
    for columns in ["0", "1", "99999999999999999999", "wide"] {
        ended(noderotation("--help").env("COLUMNS", columns).env("TERM", "dumb")).exits(0).prints("Usage");
    }
}
