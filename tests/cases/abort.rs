//! An abort beside a pass, and the rollback of several rotations at once.

use std::{
    process::Command,
    sync::{Arc, Mutex},
};

use chrono::TimeDelta;
use noderotation::clock::wall;
use noderotation_core::api::time::{Time, to_annotation};
use serde_json::json;

use crate::{
    program::{POLICY, ended},
    reading::{POOLS, change, node, pool},
    server::Server,
};

const CLAIM: &str = "/apis/karpenter.sh/v1/nodeclaims/web-1";

#[test]
fn it_succeeds_if_a_pass_obeys_its_request_first() {
    let pass: Arc<Mutex<Option<Command>>> = Arc::default();
    let waiting = Arc::clone(&pass);
    let server = Server::start(move |head, _| {
        let pass = waiting.lock().unwrap().take_if(|_| head.starts_with("PATCH"));
        ended(&mut pass?).exits(0).logs("aborted by a user");
        None
    });
    let server = server.with([pool("web"), serde_yaml_ng::from_str(POLICY).unwrap()]).with(node("web-1", wall() - TimeDelta::days(29)));
    let anchor = json!({"noderotation.io/active-rotation": "web-1"});
    let attempt = json!({"noderotation.io/state": "pending", "noderotation.io/started-at": to_annotation(wall())});
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": anchor}}));
    change(&server, CLAIM, json!({"metadata": {"annotations": attempt}}));
    *pass.lock().unwrap() = Some(server.command("run"));

    server.run("abort web --yes").exits(0).prints("Rolled back the rotation in NodePool web.");
    assert!(pass.lock().unwrap().is_none());
    server.run("abort web --yes").exits(1).logs("no rotation is in flight");
}

/// A NodePool with four rotations that have been waiting for their replacements since then.
fn four_in_flight(since: Time) -> Server {
    let names = ["web-1", "web-2", "web-3", "web-4"];
    let nodes = names.into_iter().flat_map(|name| node(name, wall() - TimeDelta::days(29)));
    let server = Server::healthy().with([pool("web"), serde_yaml_ng::from_str(POLICY).unwrap()]).with(nodes);
    let further = json!(Vec::from_iter(names[1..].iter().map(|name| json!({"claim": name}))));
    let anchors = json!({"noderotation.io/active-rotation": names[0], "noderotation.io/further-rotations": further.to_string()});
    change(&server, &format!("{POOLS}/web"), json!({"metadata": {"annotations": anchors}}));
    let attempt = json!({"noderotation.io/state": "pending", "noderotation.io/started-at": to_annotation(since)});
    for name in names {
        change(&server, &CLAIM.replace("web-1", name), json!({"metadata": {"annotations": attempt}}));
    }
    server
}

#[track_caller]
fn assert_four_failures_and_no_anchor(server: &Server) {
    let annotations = &server.cluster.get(&format!("{POOLS}/web")).unwrap()["metadata"]["annotations"];
    assert!(annotations["noderotation.io/active-rotation"].is_null(), "{annotations:#}");
    assert!(annotations["noderotation.io/totals"].as_str().unwrap().contains(r#""failure":4"#), "{annotations:#}");
}

#[test]
fn one_call_undoes_all_rotations_while_no_passes_run() {
    let server = four_in_flight(wall());
    server.run("abort web --yes").exits(0).prints("Rolled back 4 rotations in NodePool web.");
    assert_four_failures_and_no_anchor(&server);
}

#[test]
fn one_pass_rolls_back_all_rotations_that_have_timed_out() {
    let server = four_in_flight(wall() - TimeDelta::hours(1));
    server.run("run").exits(0);
    assert_four_failures_and_no_anchor(&server);
}

#[test]
fn status_plan_and_nodes_miss_passes_three_cadences_after_the_last_although_abort_renews_the_lease() {
    for (minutes, is_overdue) in [(1, false), (4, true)] {
        let server = after_last_pass(four_in_flight(wall()), minutes);
        server.run("abort web --yes").exits(0);
        let warnings = [("status", "check the CronJob"), ("plan", "No pass has run"), ("nodes", "No pass has run")];
        assert_eq!(warnings.map(|(command, warning)| server.run(command).stdout.contains(warning)), [is_overdue; 3]);
    }
}

/// Adds the Lease of a pass that ended so many minutes ago.
pub fn after_last_pass(server: Server, minutes: i64) -> Server {
    let last = json!({"endedAt": to_annotation(wall() - TimeDelta::minutes(minutes)), "exitCode": 0});
    let annotations = json!({"noderotation.io/last-pass": last.to_string()});
    let metadata = json!({"name": "noderotation", "namespace": "node-rotation-system", "annotations": annotations});
    server.with([json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": {}})])
}

#[test]
fn freeze_abort_and_close_say_so_if_the_next_pass_is_overdue() {
    let advice = "To run a pass now: noderotation run --wait-for-lease 60s";
    for minutes in [1, 40] {
        let server = four_in_flight(wall());
        server.run("open web --for 3h --yes").exits(0);
        let server = after_last_pass(server, minutes);
        for (command, consequence) in [
            ("abort web", "This command rolls back without one"),
            ("close web", "This takes effect with the next pass"),
            ("freeze web", "The freeze takes effect with the next pass"),
            ("freeze --all", "The freeze takes effect with the next pass"),
        ] {
            let ended = server.run(&format!("{command} --yes"));
            if minutes == 1 {
                ended.exits(0).never_says("No pass has finished");
            } else {
                ended.exits(0).prints("No pass has finished since ").prints(consequence).prints(advice);
            }
        }
        server.run("run --wait-for-lease 60s").exits(0);
        server.run("freeze web --yes").exits(0).never_says("No pass has finished");
    }
}
