//! What the commands say about a NodePool's successor, and about one that is retired without any.

use serde_json::{Value, json};

use crate::{
    large::all_due,
    manual::annotate,
    program::{POLICY, fed},
    reading::{POOLS, pool},
    server::Server,
};

fn naming(successor: &str) -> Value {
    let mut old = pool("old");
    json_patch::merge(
        &mut old,
        &json!({"metadata": {"annotations": {"noderotation.io/successor": successor}}, "spec": {"limits": {"cpu": 0}}}),
    );
    old
}

#[test]
fn check_reports_a_successor_that_can_take_no_pods() {
    let check = |old: Value, new: Value| fed("check --at 2026-12-01 -", format!("{POLICY}---\n{old}\n---\n{new}"));
    let mut fixed = pool("new");
    fixed["spec"]["replicas"] = json!(2);
    check(naming("new"), pool("new")).exits(0).never_says("SuccessorUnusable").never_says("InsufficientHeadroom");
    check(naming("new"), fixed).exits(1).prints("SuccessorUnusable").prints("is static");
    check(naming("old"), pool("new")).exits(1).prints("is the NodePool itself");
    check(naming("nwe"), pool("new")).exits(0).prints("SuccessorUnusable").prints("judging by these files");
}

#[test]
fn each_screen_has_the_progress_and_only_an_empty_nodepool_can_be_deleted() {
    for (nodes, words) in [(2, "NodePool old is moving to new. Nodes left: 2."), (0, "NodePool old has moved to new, and can be deleted.")]
    {
        let server = all_due(Server::healthy(), &["old"], nodes).with([pool("new")]);
        annotate(&server, &format!("{POOLS}/old"), &[("successor", "new")]);
        for command in ["status", "plan", "nodes"] {
            server.run(command).prints(words);
            server.run(&format!("{command} -o json")).prints(words);
        }
        server.run("nodes new").never_says("NodePool old");
    }
}

#[test]
fn the_forecast_of_a_restart_knows_the_successor() {
    let server = all_due(Server::healthy(), &["old"], 2).with([pool("new")]);
    annotate(&server, &format!("{POOLS}/old"), &[("successor", "new")]);
    server.run("rotate --pool old --yes").exits(0).never_says("doesn't exist");
}

#[test]
fn a_misspelled_successor_needs_action() {
    let server = all_due(Server::healthy(), &["old"], 1);
    annotate(&server, &format!("{POOLS}/old"), &[("successor", "nwe")]);
    server.run("run").exits(0);
    server.run("status --exit-code").exits(1).prints(r#"its successor "nwe" doesn't exist"#);
}
