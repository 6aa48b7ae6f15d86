//! Measures the CPU time and memory of `init` as a whole process, on realistic fleets of about 22 Pods per node.
//!
//! `fleet.py` writes the fleets. Each argument is another one, as its options: `nodes=1000,pools=1`. With `OTHER_PROGRAM` in the
//! environment, that build runs on each fleet, too, and the ratio of the CPU times is printed.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a benchmark ends where something unexpected happens")]

use std::{
    env,
    process::{Command, ExitCode},
};

#[allow(dead_code, reason = "the benchmark `cost` uses the rest")]
#[path = "cost/process.rs"]
mod process;

const FLEETS: [&str; 2] = ["nodes=100", "nodes=300"];
/// The time of the dumps of `fleet.py`.
const FROM: &str = "2026-12-01T12:00:00Z";

fn main() -> ExitCode {
    let arguments = Vec::from_iter(env::args().skip(1).filter(|argument| argument != "--bench"));
    match Vec::from_iter(arguments.iter().map(String::as_str)).as_slice() {
        ["measure", program, rest @ ..] => return process::measure(program, rest),
        [] => FLEETS.into_iter().for_each(bench),
        fleets => fleets.iter().copied().for_each(bench),
    }
    ExitCode::SUCCESS
}

fn bench(fleet: &str) {
    let dump = tempfile::NamedTempFile::with_suffix(".json").unwrap();
    let mut generator = Command::new("python3");
    generator.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/benches/fleet.py")).args(fleet.split(',')).stdout(dump.reopen().unwrap());
    assert!(generator.status().unwrap().success(), "fleet.py can't write {fleet}");

    let cpu_seconds = |program: &str| {
        let cost = process::cost(&[program, "init", "--from", FROM, "--window", "daily 01:00-05:00", "-f", dump.path().to_str().unwrap()]);
        println!("init {fleet:30} {:7.1} s {:5} MB  {program}", cost.cpu.as_secs_f64(), cost.memory / 1000);
        cost.cpu.as_secs_f64()
    };
    let ours = cpu_seconds(&process::program());
    if let Ok(other) = env::var("OTHER_PROGRAM") {
        println!("init {fleet:30} the other program takes {:.1} times as long", cpu_seconds(&other) / ours);
    }
}
