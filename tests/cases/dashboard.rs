//! What someone sees who watches Prometheus instead of `status`.

use std::{fs, process::Command};

use control_plane::Pushgateway;
use serde_json::{Value, json};

use crate::{
    large::{NIGHTS, all_due, close_window},
    manual::{annotate, halted},
    reading::{POOLS, change},
    server::Server,
};

const PROBLEMS: &str = "Problems, by reason";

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

/// Checks that each panel of the first screen has data so many minutes after a pass, and that only these aren't green.
fn assert_alarming(server: &Server, minutes: u32, expected: &[&str]) {
    let metrics = metrics_of_pass(server);
    let series = metrics.lines().filter(|line| line.starts_with("noderotation_")).map(|line| line.rsplit_once(' ').unwrap());
    let series = Vec::from_iter(series.map(|(name, value)| (name, value.parse::<f64>().unwrap())));
    let (_, pushed_at) = series.iter().find(|(name, _)| name.starts_with("noderotation_pass_success_timestamp")).unwrap();
    // promtool's clock starts at 0.
    let shifted = |name: &str, value: f64| if name.contains("_timestamp") && value > 0.0 { value - pushed_at } else { value };
    let input = series.iter().map(|(name, value)| json!({"series": name, "values": format!("{}x60", shifted(name, *value))}));
    let has_series = |query: &str, has_any: bool| {
        let samples = Vec::from_iter(has_any.then(|| json!({"labels": "{}", "value": 1})));
        json!({"expr": format!("group({query})"), "eval_time": format!("{minutes}m"), "exp_samples": samples})
    };
    let dashboard: Value = include_str!("../../kustomize/overlays/monitoring/dashboard.json").parse().unwrap();
    let (mut checks, mut titles) = (Vec::new(), Vec::new());
    for panel in dashboard["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] != "row") {
        let query =
            panel["targets"][0]["expr"].as_str().unwrap().replace("$cluster", ".*").replace("$nodepool", ".*").replace("$__interval", "1m");
        checks.push(has_series(&query, true));
        let steps = panel["fieldConfig"]["defaults"]["thresholds"]["steps"].as_array().unwrap();
        assert_ne!(steps[0]["color"], "green", "Grafana gives this color to a panel without data");
        if let Some([green, next]) = steps.windows(2).find(|steps| steps[0]["color"] == "green") {
            let title = panel["title"].as_str().unwrap();
            let not_green = format!("({query}) < {} or ({query}) >= {}", green["value"], next["value"]);
            checks.push(has_series(&not_green, expected.contains(&title)));
            titles.push(title);
        }
    }
    assert!(expected.iter().all(|title| titles.contains(title)), "{titles:?}");
    let file = tempfile::NamedTempFile::new().unwrap();
    let test = json!({"interval": "1m", "input_series": Vec::from_iter(input), "promql_expr_test": checks});
    fs::write(&file, json!({"tests": [test]}).to_string()).unwrap();
    let output = Command::new("promtool").args(["test", "rules"]).arg(file.path()).output();
    let output = output.expect("promtool is missing: `make tools` installs it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
#[ignore = "make verify"]
fn the_first_screen_looks_healthy_only_in_a_healthy_night() {
    let by_day = healthy();
    close_window(&by_day);
    assert_alarming(&by_day, 1, &[]);
    assert_alarming(&healthy(), 1, &[]);
    assert_alarming(&halted(healthy()), 1, &[PROBLEMS, "Halted NodePools", "Broken workloads"]);
    assert_alarming(&without_budget(), 1, &[PROBLEMS]);
    assert_alarming(&healthy(), 20, &["Since the last successful pass"]);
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
        let unreadable = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "other"}, "spec": 1});
        healthy().with([unreadable]).run(&pass).exits(1);
        assert_eq!(reasons(&gateway.metrics().await.unwrap()), [""; 0]);
    }
}
