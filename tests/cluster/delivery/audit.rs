//! Runs the guide's query for the highest age of a node with promtool.

use std::{fs, process::Command};

use serde_json::json;

use super::{blocks, root};

const HOUR: usize = 3600;
/// promtool loads at most 10,000 samples.
const HOURS: usize = 36;

/// What the Pushgateway serves for 18 hours.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Gap {
    None,
    LastValues,
    Nothing,
}

/// Returns a series with a sample every 5 minutes.
fn series(name: &str, gap: Gap, value: impl Fn(usize) -> usize) -> serde_json::Value {
    let down = 12 * HOUR..30 * HOUR;
    let sample = |time: usize| match gap {
        Gap::LastValues if down.contains(&time) => value(down.start - 300).to_string(),
        Gap::Nothing if down.contains(&time) => "_".into(),
        _ => value(time).to_string(),
    };
    json!({"series": name, "values": Vec::from_iter((0..=HOURS * HOUR).step_by(300).map(sample)).join(" ")})
}

/// The node of `web` is replaced every 6 hours.
#[test]
fn the_highest_age_keeps_counting_while_passes_are_down() {
    let query = blocks(&root().join("docs/guides/max-age.md"), "promql").remove(0);
    let folder = tempfile::tempdir().unwrap();
    for (gap, hours) in [(Gap::None, 6), (Gap::LastValues, 24), (Gap::Nothing, 24)] {
        let input = [
            series(r#"noderotation_pass_success_timestamp_seconds{job="noderotation"}"#, gap, |time| time),
            series(r#"noderotation_oldest_node_age_seconds{job="noderotation", nodepool="web"}"#, gap, |time| time % (6 * HOUR)),
            series(r#"noderotation_oldest_node_age_seconds{job="noderotation", nodepool="empty"}"#, gap, |_| 0),
        ];
        let check = json!({"expr": format!("round(24 * {query})"), "eval_time": format!("{HOURS}h"), "exp_samples": [{"labels": "{}", "value": hours}]});
        let tests = json!({"evaluation_interval": "1h", "tests": [{"interval": "5m", "input_series": input, "promql_expr_test": [check]}]});
        fs::write(folder.path().join("cases"), tests.to_string()).unwrap();
        let output = Command::new("promtool").args(["test", "rules", "cases"]).current_dir(&folder).output();
        let output = output.expect("promtool is missing: `make tools` installs it");
        assert!(output.status.success(), "{gap:?}: {}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    }
}
