//! The way of an alert: passes push metrics, Prometheus scrapes them and evaluates the shipped rules, and Alertmanager
//! calls a webhook. All programs are real. Only the times in the rules are shorter.

use std::{process::Command, time::Duration};

use control_plane::{Alertmanager, Prometheus, Pushgateway};
use serde_json::{Value, json};

use super::{root, webhook::Webhook};
use crate::{
    passes::Passes,
    policy::{With, by_placeholder, policy},
    pools::pool,
};

const CONFLICT: &str = "NoderotationPolicyConflict";
pub const NO_SUCCESS: &str = "NoderotationNoSuccessfulPass";
const ABSENT: &str = "NoderotationPassAbsent";

fn shipped(file: &str) -> String {
    std::fs::read_to_string(root().join("kustomize/overlays/monitoring").join(file)).unwrap()
}

/// The shipped rules, with seconds instead of minutes. Passes may rest for `pause` seconds.
pub fn quick_rules(pause: u32) -> String {
    let mut rules = shipped("rules.yaml");
    let limit = format!("> {pause}");
    let seconds = [
        ("> 900", limit.as_str()),
        ("[1d:1m]", "[10m:1s]"),
        ("[5m:1m]", "[10s:1s]"),
        ("[5m]", "[10s]"),
        ("for: 2m", "for: 1s"),
        ("for: 10m", "for: 2s"),
        ("for: 15m", "for: 5s"),
    ];
    for (from, to) in seconds {
        assert!(rules.contains(from), "the rules have no {from} any more");
        rules = rules.replace(from, to);
    }
    rules
}

#[test]
fn each_alert_fires_when_it_should_and_only_then() {
    let rules: Value = serde_yaml_ng::from_str(&shipped("rules.yaml")).unwrap();
    let tests: Value =
        serde_yaml_ng::from_str(&std::fs::read_to_string(root().join("tests/cluster/delivery/alerts.yaml")).unwrap()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    // Each alert alone: promtool evaluates all rules in every case, and one of them looks back a whole day.
    let mut unchecked = tests["tests"].as_array().unwrap().clone();
    let mut rules = rules["groups"][0]["rules"].as_array().unwrap().clone();
    rules.sort_by_key(|rule| rule["alert"].to_string());
    for alike in rules.chunk_by(|one, other| one["alert"] == other["alert"]) {
        let rule = &alike[0];
        let (mut cases, mut silent) = (Vec::new(), Vec::new());
        for case in &mut unchecked {
            let checks = case["alert_rule_test"].as_array_mut().unwrap().extract_if(.., |check| check["alertname"] == rule["alert"]);
            let checks: Vec<Value> = checks.collect();
            silent.extend(checks.iter().map(|check| check["exp_alerts"] == json!([])));
            if !checks.is_empty() {
                let mut case = case.clone();
                case["alert_rule_test"] = checks.into();
                cases.push(case);
            }
        }
        assert!(silent.contains(&true) && silent.contains(&false), "{} needs both a case that fires and one that does not", rule["alert"]);
        let write = |name: &str, content: Value| std::fs::write(folder.path().join(name), content.to_string()).unwrap();
        write("rule", json!({"groups": [{"name": "one", "rules": alike}]}));
        write("cases", json!({"rule_files": ["rule"], "evaluation_interval": tests["evaluation_interval"], "tests": cases}));
        let output = Command::new("promtool").args(["test", "rules", "cases"]).current_dir(&folder).output();
        let output = output.expect("promtool is missing: `make tools` installs it");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    }
    unchecked.retain(|case| case["alert_rule_test"] != json!([]));
    assert!(unchecked.is_empty(), "no such alerts: {unchecked:#?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn alerts_reach_a_webhook_when_passes_fail_and_end_after_the_repair() {
    let (passes, gateway) = tokio::join!(Passes::quick(), Pushgateway::start());
    let mut gateway = gateway.unwrap();
    let passes = passes.with(&["--pushgateway", &gateway.url(), "--grouping", "cluster=blue"]);
    let webhook = Webhook::start().await;
    let alertmanager = Alertmanager::start(webhook.url()).await.unwrap();
    // Groups of released versions stand beside ours, as in a Pushgateway that several clusters share.
    for version in ["5f4a4c0", "98ee4ae"] {
        push(&gateway, version, "PUT", &std::fs::read_to_string(root().join(format!("tests/promises/stored/{version}.prom"))).unwrap());
        let log = passes.pass().await.log;
        assert!(!log.contains("not pushed"), "{log}");
        assert!(gateway.metrics().await.unwrap().contains("noderotation_build_info{cluster=\"blue\""));
        push(&gateway, version, "DELETE", "");
    }
    push(&gateway, "other", "PUT", "kube_node_info 1\n");
    let prometheus = Prometheus::start(&scrape(&gateway.url().replace("http://", "")), &quick_rules(25), &alertmanager).await.unwrap();

    rotate_one(&passes).await;
    dashboard(&passes, &prometheus).await;
    assert_eq!(prometheus.query("kube_node_info").await.unwrap().len(), 0, "a push can't forge metrics of the cluster");
    assert_eq!(webhook.told(CONFLICT).len() + webhook.told(NO_SUCCESS).len(), 0, "all is well");
    conflict(&passes, &webhook).await;
    no_success(&passes, &mut gateway, &webhook).await;
}

fn push(gateway: &Pushgateway, cluster: &str, method: &str, text: &str) {
    let group = format!("{}/metrics/job/noderotation/cluster/{cluster}", gateway.url());
    assert!(Command::new("curl").args(["-sSf", "--noproxy", "*", "-X", method, "--data-binary", text, &group]).status().unwrap().success());
}

/// Scrapes as the operator does for the shipped ServiceMonitor.
pub fn scrape(address: &str) -> Value {
    let text = shipped("servicemonitor.yaml");
    let monitor: Value = serde_yaml_ng::from_str(&text.replace("sourceLabels", "source_labels")).unwrap();
    let endpoint = &monitor["spec"]["endpoints"][0];
    json!({
        "job_name": "pushed", "honor_labels": endpoint["honorLabels"], "metric_relabel_configs": endpoint["metricRelabelings"],
        "static_configs": [{"targets": [address], "labels": {"pod": "pushgateway-1"}}],
    })
}

/// Makes one rotation, so that every series has a value. After that no node is due.
async fn rotate_one(passes: &Passes) {
    let pool = pool("web");
    passes.plane.part_filled_fleet(&pool, 1).await.unwrap();
    passes.apply(&[policy("web")]).await;
    let done = async || passes.totals("web").await["success"] == 1;
    passes.until("a rotation has succeeded", done).await;
    passes.apply(&[by_placeholder("web").with("maxAge", "21d")]).await;
}

/// Every query of the dashboard finds something in the pushed metrics.
async fn dashboard(passes: &Passes, prometheus: &Prometheus) {
    let text = shipped("dashboard.json");
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let mut queries: Vec<(&str, String)> = panels
        .iter()
        .flat_map(|panel| panel["panels"].as_array().into_iter().flatten().chain([panel]))
        .flat_map(|panel| panel["targets"].as_array().into_iter().flatten().map(move |target| (&panel["title"], &target["expr"])))
        .map(|(title, expression)| {
            (
                title.as_str().unwrap(),
                expression.as_str().unwrap().replace("$nodepool", ".*").replace("$cluster", ".*").replace("$__interval", "1m"),
            )
        })
        .collect();
    assert!(queries.len() > 25);
    let start = std::time::Instant::now();
    while !queries.is_empty() {
        assert!(start.elapsed() < Duration::from_secs(60), "these find nothing: {queries:#?}");
        assert_eq!(passes.pass().await.code, Some(0));
        let mut empty = Vec::new();
        for (title, expression) in queries {
            // A final filter hides the series of healthy NodePools.
            let found = prometheus.query(expression.trim_end_matches(" > 0")).await.unwrap();
            let labelled = found.iter().all(|series| series["metric"]["cluster"] == "blue");
            assert!(labelled, "{title}: {expression} loses the cluster's name: {found:?}");
            if found.is_empty() {
                empty.push((title, expression));
            }
        }
        queries = empty;
    }
}

async fn conflict(passes: &Passes, webhook: &Webhook) {
    let mut twin = by_placeholder("web");
    twin["metadata"]["name"] = "twin".into();
    let pass = async || assert_eq!(passes.pass().await.code, Some(0));
    passes.apply(&[twin]).await;
    webhook.until("the conflict is told", pass, |webhook| webhook.is(CONFLICT, "firing")).await;
    let told = webhook.last(CONFLICT).unwrap();
    let labels = json!({"alertname": CONFLICT, "cluster": "blue", "job": "noderotation", "nodepool": "web", "severity": "warning"});
    assert_eq!(told["labels"], labels);
    assert_eq!(told["annotations"]["summary"], "Several RotationPolicies match NodePool web with equal specificity");
    passes.kubectl("delete rotationpolicy twin").await;
    webhook.until("the conflict's end is told", pass, |webhook| webhook.is(CONFLICT, "resolved")).await;
}

/// The program loses its rights. The time of the last success stays, and the alert goes on even if the Pushgateway
/// loses its metrics.
async fn no_success(passes: &Passes, gateway: &mut Pushgateway, webhook: &Webhook) {
    let succeeded = success(gateway).await.unwrap();
    passes.kubectl("delete clusterrolebinding noderotation").await;
    let fails = async || assert_ne!(passes.pass().await.code, Some(0));
    // The API server needs a moment to apply the change.
    while passes.pass().await.code == Some(0) {}
    let last = success(gateway).await.unwrap();
    assert!(last >= succeeded);
    webhook.until("failing passes are told", fails, |webhook| webhook.is(NO_SUCCESS, "firing")).await;
    assert_eq!(success(gateway).await, Some(last), "failing passes keep the time of the last success");
    let metrics = gateway.metrics().await.unwrap();
    assert!(
        metrics.contains("noderotation_candidates{") && metrics.contains("nodepool=\"web\""),
        "failing passes keep the metrics of the pools"
    );
    assert!(!webhook.is(ABSENT, "firing"));

    gateway.restart().await.unwrap();
    webhook.until("an empty Pushgateway is told", fails, |webhook| webhook.is(ABSENT, "firing")).await;
    assert_eq!(success(gateway).await, None);
    fails().await;
    assert_eq!(webhook.told(NO_SUCCESS), ["firing"], "it goes on");

    passes.plane.apply_kustomization(&root().join("kustomize/without-cronjob")).await.unwrap();
    let pass = async || drop(passes.pass().await);
    webhook.until("the end of both is told", pass, |webhook| webhook.is(NO_SUCCESS, "resolved") && webhook.is(ABSENT, "resolved")).await;
}

/// The time of the last successful pass, from the Pushgateway.
async fn success(gateway: &Pushgateway) -> Option<String> {
    let metrics = gateway.metrics().await.unwrap();
    metrics.lines().find(|line| line.starts_with("noderotation_pass_success_timestamp_seconds{")).map(str::to_owned)
}
