//! The shipped alerting rules, evaluated by `promtool` on the metrics of a simulated month.

use std::{collections::BTreeMap, fs, process::Command};

use chrono::TimeDelta;
use noderotation::{
    pass::PoolOutcome,
    report::metrics::{Extent, PassFacts, text},
    world::models::pod_fault::{FaultyNodes, PodFault, Symptom},
};
use noderotation_core::api::time::{Time, later};
use serde_json::{Value, json};

use crate::{
    noise::Noise,
    quiet::noisy,
    scenario::{Scenario, begin},
    soak::play,
};

const MONTH: TimeDelta = TimeDelta::days(30);

/// Each workload has another kind of noise, and each node is replaced every week.
fn noisy_month() -> Scenario {
    let mut scenario = Scenario { length: MONTH + TimeDelta::days(1), ..noisy(Noise::Restarts(70)) };
    scenario.policy["ageThreshold"] = json!("144h");
    let kinds = [Noise::EarlyCrashes(2), Noise::Dependency(300), Noise::Lapses { every: 660, down: 100 }, Noise::Restarts(70)];
    scenario.noise.iter_mut().zip(kinds).for_each(|((_, noise), kind)| *noise = kind);
    scenario
}

/// Returns the value of each series in each minute. The simulation skips passes that would push the same again.
fn series(pushed: &[(Time, Vec<PoolOutcome>)]) -> Vec<Value> {
    let mut series: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for minute in 0..=MONTH.num_minutes() {
        let now = later(begin(), TimeDelta::minutes(minute));
        let (_, pools) = &pushed[pushed.partition_point(|(at, _)| *at <= now) - 1];
        let facts =
            PassFacts { finished: now, duration: TimeDelta::zero(), errors: [].into(), extent: Extent::Complete, version: "", commit: "" };
        for line in text(&facts, &Vec::from_iter(pools)).lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            let mut value: f64 = value.parse().unwrap();
            // The clock of `promtool` begins at 0.
            if name.contains("_timestamp") && value > 0.0 {
                value -= begin().timestamp() as f64;
            }
            let values = series.entry(name.into()).or_default();
            values.resize(minute as usize, "_".into());
            values.push(value.to_string());
        }
    }
    series.into_iter().map(|(series, values)| json!({"series": series, "values": values.join(" ")})).collect()
}

/// Checks which of the critical alerts fire, and whether `NoderotationActionNeeded` does.
#[track_caller]
fn assert_alerts(scenario: &Scenario, expected: &[&str]) {
    let mut rules: Value = serde_yaml_ng::from_str(include_str!("../../kustomize/overlays/monitoring/rules.yaml")).unwrap();
    let shipped = rules["groups"][0]["rules"].as_array_mut().unwrap();
    shipped.retain(|rule| rule["labels"]["severity"] == "critical" || rule["alert"] == "NoderotationActionNeeded");
    // `series` itself adds a successful pass for each minute, and this rule would read a day of them 43,200 times.
    shipped.retain(|rule| rule["alert"] != "NoderotationNoSuccessfulPass");
    let told = play(scenario, None, None);
    assert!(told.rotations >= 2);
    let mut input = series(&told.pushed);
    input.retain(|series| rules.to_string().contains(series["series"].as_str().unwrap().split('{').next().unwrap()));
    let fired = Vec::from_iter(expected.iter().map(|name| json!({"labels": format!("{{alertname=\"{name}\"}}"), "value": 1})));
    let query = r#"group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[30d]))"#;
    let check = json!({"expr": query, "eval_time": "30d", "exp_samples": fired});
    let test = json!({"interval": "1m", "input_series": input, "promql_expr_test": [check]});
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("rules"), rules.to_string()).unwrap();
    fs::write(folder.path().join("month"), json!({"rule_files": ["rules"], "tests": [test]}).to_string()).unwrap();
    let output = Command::new("promtool").args(["test", "rules", "month"]).current_dir(&folder).output();
    let output = output.expect("promtool is missing: `make tools` installs it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
#[ignore = "make verify"]
fn a_noisy_healthy_month_wakes_nobody() {
    assert_alerts(&noisy_month(), &[]);
}

#[test]
#[ignore = "make verify"]
fn an_ami_on_which_the_kubelet_evicts_pods_wakes_someone() {
    let period = later(begin(), TimeDelta::days(10))..later(begin(), TimeDelta::days(15));
    let pod_fault = Some(PodFault { period, symptom: Symptom::Evicted { up: 180 }, nodes: FaultyNodes::New, workloads: "" });
    assert_alerts(&Scenario { pod_fault, ..noisy_month() }, &["NoderotationWorkloadNotBack"]);
}
