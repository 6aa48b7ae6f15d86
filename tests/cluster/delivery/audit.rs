//! Runs the guide's query for the highest age of a node with promtool.

use std::{fs, process::Command};

use serde_json::json;

use super::{blocks, root};

const HOUR: usize = 3600;
const HOURS: usize = 6 * 24;

/// What the Pushgateway serves from the third to the fifth day.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Gap {
    None,
    LastValues,
    Nothing,
}

/// Returns a series with a sample every 5 minutes.
fn series(name: &str, gap: Gap, value: impl Fn(usize) -> usize) -> serde_json::Value {
    let down = 2 * 24 * HOUR..5 * 24 * HOUR;
    let sample = |time: usize| match gap {
        Gap::LastValues if down.contains(&time) => value(down.start - 300).to_string(),
        Gap::Nothing if down.contains(&time) => "_".into(),
        _ => value(time).to_string(),
    };
    json!({"series": name, "values": Vec::from_iter((0..=HOURS * HOUR).step_by(300).map(sample)).join(" ")})
}

/// The node of `web` is replaced every day.
#[test]
fn the_highest_age_keeps_counting_while_passes_are_down() {
    let query = blocks(&root().join("docs/guides/max-age.md"), "promql").remove(0);
    let folder = tempfile::tempdir().unwrap();
    for (gap, days) in [(Gap::None, 1), (Gap::LastValues, 4), (Gap::Nothing, 4)] {
        let input = [
            series(r#"noderotation_pass_success_timestamp_seconds{job="noderotation"}"#, gap, |time| time),
            series(r#"noderotation_oldest_node_age_seconds{job="noderotation", nodepool="web"}"#, gap, |time| time % (24 * HOUR)),
            series(r#"noderotation_oldest_node_age_seconds{job="noderotation", nodepool="empty"}"#, gap, |_| 0),
        ];
        let check = json!({"expr": format!("round({query}, 0.1)"), "eval_time": format!("{HOURS}h"), "exp_samples": [{"labels": "{}", "value": days}]});
        let tests = json!({"evaluation_interval": "1h", "tests": [{"interval": "5m", "input_series": input, "promql_expr_test": [check]}]});
        fs::write(folder.path().join("cases"), tests.to_string()).unwrap();
        let output = Command::new("promtool").args(["test", "rules", "cases"]).current_dir(&folder).output();
        let output = output.expect("promtool is missing: `make tools` installs it");
        assert!(output.status.success(), "{gap:?}: {}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    }
}
