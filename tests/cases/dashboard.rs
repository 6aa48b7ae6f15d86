//! What someone sees who watches Prometheus instead of `status`.

mod panels;

use control_plane::Pushgateway;
use serde_json::{Value, json};

use self::panels::Monitoring;
use crate::{
    large::{NIGHTS, all_due, close_window},
    manual::{annotate, halted},
    reading::{POOLS, change},
    server::Server,
};

const PROBLEMS: &str = "Problems, by reason";
const PAUSED: &str = "Paused NodePools";
const LAST_PASS: &str = "Since the last successful pass";

/// A night under `replaceDrifted`, with the budget that it needs.
fn healthy() -> Server {
    let server = all_due(Server::healthy(), &["web"], 3);
    change(&server, NIGHTS, json!({"spec": {"replaceDrifted": true}}));
    set_budget(&server, json!({"nodes": "0", "reasons": ["Drifted"]}));
    server
}

fn without_budget() -> Server {
    let server = healthy();
    set_budget(&server, json!({"nodes": "10%"}));
    server
}

fn suspended() -> Server {
    let server = healthy();
    change(&server, NIGHTS, json!({"spec": {"suspend": true}}));
    server
}

/// A healthy day on which a user has run this command.
fn after_command(line: &str) -> Server {
    let server = healthy();
    close_window(&server);
    server.run("run").exits(0);
    server.run(line).exits(0);
    server
}

/// The only due node has a Pod that can't be evicted.
fn held() -> Server {
    all_due(Server::healthy(), &["web"], 1).with([json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "db", "namespace": "shop", "annotations": {"karpenter.sh/do-not-disrupt": "true"}},
        "spec": {"nodeName": "ip-web-0", "containers": [{"name": "main"}]},
        "status": {"phase": "Running"},
    })])
}

/// Each pass fails, because a NodePool can't be read.
fn failing() -> Server {
    healthy().with([json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "other"}, "spec": 1})])
}

fn set_budget(server: &Server, budget: Value) {
    change(server, &format!("{POOLS}/web"), json!({"spec": {"disruption": {"budgets": [budget]}}}));
}

fn metrics_of_pass(server: &Server) -> String {
    server.run("run --metrics-file -").exits(0).stdout
}

fn reasons(metrics: &str) -> Vec<&str> {
    let problems = metrics.lines().filter(|line| line.starts_with("noderotation_problem{") && line.ends_with(" 1"));
    problems.map(|line| line.split_once("reason=\"").unwrap().1.split('"').next().unwrap()).collect()
}

#[tokio::test]
#[ignore = "make verify"]
async fn the_first_screen_looks_healthy_only_in_a_healthy_night() {
    let monitoring = Monitoring::start().await;
    let by_day = healthy();
    close_window(&by_day);
    for (cluster, server, expected) in [
        ("night", healthy(), &[][..]),
        ("day", by_day, &[]),
        ("suspended", suspended(), &[PAUSED]),
        ("frozen", after_command("freeze web --for 1h --yes"), &[PAUSED]),
        ("all-frozen", after_command("freeze --all --for 1h --yes"), &[PAUSED]),
        ("halted", halted(healthy()), &[PROBLEMS, "Halted NodePools", "Broken workloads"]),
        ("held", held(), &[PROBLEMS]),
        ("without-budget", without_budget(), &[PROBLEMS]),
        ("failing", failing(), &[LAST_PASS]),
    ] {
        monitoring.run_pass(cluster, &server).await;
        assert_eq!(monitoring.alarming_tiles(cluster, 0).await, expected, "{cluster}");
    }
    assert_eq!(monitoring.alarming_tiles("night", 20).await, [LAST_PASS]);
    assert_eq!(monitoring.alarming_tiles("frozen", 90).await, [LAST_PASS], "the freeze has ended");
}

#[tokio::test]
#[ignore = "make verify"]
async fn panels_count_rotating_nodepools_and_held_due_nodes_and_list_only_blocked_nodepools() {
    let monitoring = Monitoring::start().await;
    let rotating = all_due(Server::healthy(), &["api", "web"], 3);
    rotating.run("run").exits(0);
    for (cluster, server) in [("rotating", rotating), ("held", held()), ("suspended", suspended())] {
        monitoring.run_pass(cluster, &server).await;
    }
    assert_eq!(monitoring.values("Due nodes", "held").await, [1.0]);
    assert_eq!(monitoring.values("Rotating NodePools", "rotating").await, [2.0]);
    assert_eq!(monitoring.values("Rotating NodePools", "held").await, [0.0]);
    assert_eq!(monitoring.values("Blocked NodePools", "rotating|held|suspended").await, [1.0]);
}

#[test]
fn one_missed_window_is_not_green() {
    let panel = panels::titled("Windows missed in the last 30 days");
    assert_eq!([0.0, 1.0].map(|missed| panels::color(panel, missed)), ["green", "orange"]);
}

#[test]
fn a_pass_exports_the_reasons_that_status_lists() {
    let frozen = healthy();
    annotate(&frozen, &format!("{POOLS}/web"), &[("freeze", "9999-12-31T23:59:59Z")]);
    for (server, expected) in [
        (healthy(), &[][..]),
        (without_budget(), &["DriftBudgetMissing"]),
        (frozen, &["Frozen"]),
        (halted(healthy()), &["NewNodesBad", "WorkloadNotBack"]),
    ] {
        let status: Value = server.run("status -o json").stdout.parse().unwrap();
        let mut listed = Vec::from_iter(status["needsYou"].as_array().unwrap().iter().map(|note| note["reason"].as_str().unwrap()));
        listed.dedup();
        assert_eq!(listed, expected);
        assert_eq!(reasons(&metrics_of_pass(&server)), expected);
    }
}

#[test]
fn a_nodepool_without_a_policy_is_a_problem_if_it_had_one_and_still_blocks_drift() {
    let (governed, never_governed) = (healthy(), healthy());
    governed.run("run").exits(0);
    for server in [&governed, &never_governed] {
        change(server, NIGHTS, json!({"spec": {"nodePoolSelector": {"matchLabels": {"team": "other"}}}}));
    }
    assert_eq!(reasons(&metrics_of_pass(&never_governed)), [""; 0]);
    assert_eq!(reasons(&metrics_of_pass(&governed)), ["Ungoverned"]);
    set_budget(&governed, json!({"nodes": "10%"}));
    assert_eq!(reasons(&metrics_of_pass(&governed)), [""; 0]);
}

/// A failed pass doesn't replace the whole group.
#[tokio::test]
#[ignore = "make verify"]
async fn a_solved_problem_leaves_a_real_pushgateway_even_if_the_pass_fails() {
    for flags in ["", "--grouping reason=mine"] {
        let gateway = Pushgateway::start().await.unwrap();
        let pass = format!("run --pushgateway {} {flags}", gateway.url());
        without_budget().run(&pass).exits(0);
        assert_eq!(reasons(&gateway.metrics().await.unwrap()), ["DriftBudgetMissing"]);
        failing().run(&pass).exits(1);
        assert_eq!(reasons(&gateway.metrics().await.unwrap()), [""; 0]);
    }
}
