//! Measures the CPU time of `simulate` as a whole process. Seconds depend on the machine, so only the ratios of
//! forecasts that run in turns are judged.

#![allow(clippy::unwrap_used, reason = "a benchmark ends where something unexpected happens")]

use std::process::{Command, ExitCode};

use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeValLike,
};

/// Two forecasts by their flags, and the limit for the ratio of their times.
struct Growth {
    small: &'static str,
    large: &'static str,
    limit: f64,
}

const GROWTHS: [Growth; 3] = [
    Growth { small: "--pools 1 --nodes 500", large: "--pools 1 --nodes 5000", limit: 15.0 },
    Growth { small: "--pools 1 --nodes 500 --at-once 21", large: "--pools 1 --nodes 5000 --at-once 209", limit: 15.0 },
    Growth { small: "--pools 10 --nodes 1000 --days 36", large: "--pools 10 --nodes 1000 --days 360", limit: 15.0 },
];
const TURNS: u8 = 5;
/// In each turn. The speed of a shared machine varies within seconds, so both forecasts get about the same time.
const SMALL_RUNS: u8 = 10;

fn main() -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    for Growth { small, large, limit } in GROWTHS {
        let (mut of_small, mut of_large) = (0.0, 0.0);
        for _ in 0..TURNS {
            of_small += (0..SMALL_RUNS).map(|_| cpu_seconds(small)).sum::<f64>() / f64::from(TURNS * SMALL_RUNS);
            of_large += cpu_seconds(large) / f64::from(TURNS);
        }
        let ratio = of_large / of_small;
        let is_within = ratio <= limit;
        println!("{small:40} {of_small:6.2} s");
        println!("{large:40} {of_large:6.2} s");
        println!("{:40} {ratio:6.1}, at most {limit}: {}\n", "ratio", if is_within { "ok" } else { "ABOVE" });
        if !is_within {
            code = ExitCode::FAILURE;
        }
    }
    code
}

fn cpu_seconds(flags: &str) -> f64 {
    let mut simulate = Command::new(env!("CARGO_BIN_EXE_noderotation"));
    simulate.args(["simulate", "--from", "2026-12-01"]).args(flags.split(' '));
    let before = cpu_seconds_of_children();
    let output = simulate.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    cpu_seconds_of_children() - before
}

fn cpu_seconds_of_children() -> f64 {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).unwrap();
    (usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6
}
