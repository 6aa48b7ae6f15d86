//! Measures the time and memory of a process.

use std::{
    process::{Command, ExitCode, Stdio},
    time::{Duration, Instant},
};

use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeValLike,
};

/// The cost of a process.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    /// Time from the start to the end.
    pub wall: Duration,
    /// CPU time in user and system mode.
    pub cpu: Duration,
    /// Peak memory (resident set) in kB.
    pub memory: u64,
}

impl Cost {
    /// The median of each value.
    pub fn median(costs: &[Self]) -> Self {
        Self {
            wall: middle(costs.iter().map(|cost| cost.wall)),
            cpu: middle(costs.iter().map(|cost| cost.cpu)),
            memory: middle(costs.iter().map(|cost| cost.memory)),
        }
    }
}

pub fn middle<T: Ord + Copy>(values: impl Iterator<Item = T>) -> T {
    let mut values: Vec<T> = values.collect();
    values.sort();
    values[values.len() / 2]
}

/// Returns the path of the program to measure: this build, unless `PROGRAM_UNDER_TEST` names another.
pub fn program() -> String {
    std::env::var("PROGRAM_UNDER_TEST").unwrap_or_else(|_| env!("CARGO_BIN_EXE_noderotation").into())
}

/// Runs a command from a small process, which returns the cost.
pub fn cost(command: &[&str]) -> Cost {
    let this = std::env::current_exe().unwrap();
    let output = Command::new(this).arg("measure").args(command).stderr(Stdio::inherit()).output().unwrap();
    assert!(output.status.success(), "{command:?} failed");
    let text = String::from_utf8(output.stdout).unwrap();
    let numbers: Vec<u64> = text.split_whitespace().map(|number| number.parse().unwrap()).collect();
    let [wall, cpu, memory] = numbers[..] else { panic!("{text}") };
    Cost { wall: Duration::from_micros(wall), cpu: Duration::from_micros(cpu), memory }
}

/// Returns the CPU time of all child processes that have ended.
pub fn cpu_of_children() -> Duration {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).unwrap();
    Duration::from_micros((usage.user_time() + usage.system_time()).num_microseconds().unsigned_abs())
}

/// Runs in the small process.
pub fn measure(program: &str, arguments: &[&str]) -> ExitCode {
    let start = Instant::now();
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output().unwrap();
    let wall = start.elapsed().as_micros();
    println!("{wall} {} {}", cpu_of_children().as_micros(), getrusage(UsageWho::RUSAGE_CHILDREN).unwrap().max_rss());
    if output.status.success() {
        return ExitCode::SUCCESS;
    }
    eprintln!("{}", String::from_utf8_lossy(&output.stderr));
    ExitCode::FAILURE
}
