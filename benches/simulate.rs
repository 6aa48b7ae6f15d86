//! Measures the CPU time of `simulate` as a whole process, for one pool and 30 days. Seconds depend on the machine, so each
//! forecast is also given as a multiple of the example fleet's. Numbers on the command line are other sizes of the pool.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a benchmark ends where something unexpected happens")]

use std::process::Command;

#[allow(dead_code, reason = "the benchmark `cost` uses the rest")]
#[path = "cost/process.rs"]
mod process;

const SIZES: [usize; 2] = [50, 500];
const MANIFESTS: &str = "\
apiVersion: noderotation.io/v1alpha1
kind: RotationPolicy
metadata: {name: nights}
spec:
  nodePoolSelector: {}
  maintenanceWindows: [{timezone: Europe/Berlin, days: [Mon-Sun], start: '01:00', end: '05:00'}]
  replaceDrifted: true
  surge: {readyTimeout: 20m}
---
apiVersion: karpenter.sh/v1
kind: NodePool
metadata: {name: web}
spec:
  disruption: {budgets: [{nodes: '0', reasons: [Drifted]}]}
  template: {spec: {expireAfter: 336h, terminationGracePeriod: 1h}}
";
/// With JSON output, the example fleet has no simulation with rollouts, like the other forecasts.
const EXAMPLE: [&str; 2] = ["--output", "json"];
/// The example fleet takes a moment, so it runs this often before each forecast.
const EXAMPLE_RUNS: u8 = 5;

fn main() {
    let asked: Vec<usize> = std::env::args().filter_map(|argument| argument.parse().ok()).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, MANIFESTS).unwrap();
    for nodes in if asked.is_empty() { &SIZES[..] } else { &asked } {
        let example = (0..EXAMPLE_RUNS).map(|_| cpu_seconds(&EXAMPLE)).sum::<f64>() / f64::from(EXAMPLE_RUNS);
        let seconds = cpu_seconds(&["--filename", file.path().to_str().unwrap(), "--nodes", &nodes.to_string()]);
        println!("{nodes:5} nodes {seconds:7.2} s {:7.1} times the example fleet ({example:.2} s)", seconds / example);
    }
}

fn cpu_seconds(flags: &[&str]) -> f64 {
    let mut simulate = Command::new(env!("CARGO_BIN_EXE_noderotation"));
    simulate.args(["simulate", "--from", "2026-12-01"]).args(flags);
    let before = process::cpu_of_children();
    let output = simulate.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    (process::cpu_of_children() - before).as_secs_f64()
}
