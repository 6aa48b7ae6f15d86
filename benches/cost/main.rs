//! Measures passes on a real API server, as whole processes: time, CPU time, peak memory, requests and bytes. Each is
//! compared with a client that only fetches the same lists. `make bench-cluster` runs it at three sizes, `make bench`
//! at one. With the argument `large`, it measures larger clusters on a mock instead.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a benchmark ends where something unexpected happens")]

use std::{env, path::Path, process::ExitCode};

mod fleet;
mod large;
mod objects;
mod process;
mod raw;
mod report;
mod requests;
mod scenario;
mod wire;

/// The arguments after `--`.
#[derive(Debug, Clone)]
pub struct Flags {
    /// Numbers of NodeClaims, in ascending order. There are as many Nodes.
    sizes: Vec<usize>,
    /// Pods for each NodeClaim.
    pods: usize,
    /// The number of measured runs. One more run comes first, to fill caches.
    runs: usize,
}

impl Flags {
    fn read(arguments: &[&str]) -> Self {
        let mut flags = Self { sizes: vec![100, 1000, 5000], pods: 10, runs: 9 };
        let mut rest = arguments.iter().filter(|argument| **argument != "--bench");
        while let Some(flag) = rest.next() {
            let value = *rest.next().unwrap_or_else(|| panic!("{flag} needs a value"));
            match *flag {
                "--sizes" => flags.sizes = value.split(',').map(|size| size.parse().unwrap()).collect(),
                "--pods-per-claim" => flags.pods = value.parse().unwrap(),
                "--runs" => flags.runs = value.parse().unwrap(),
                other => panic!("{other}: there are --sizes N,N, --pods-per-claim N and --runs N"),
            }
        }
        assert!(flags.sizes.is_sorted(), "--sizes has to grow: one cluster is filled further and further");
        flags
    }
}

/// This program has three roles: the benchmark, the client that only lists, and a small process between the benchmark
/// and a measured process. The peak memory of a process includes that of its parent before `exec`, so the parent must
/// be small.
fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["list", kubeconfig] => raw::list(Path::new(kubeconfig)),
        ["measure", program, rest @ ..] => return process::measure(program, rest),
        ["large", cases @ ..] => large::bench(cases),
        typed => return scenario::bench(&Flags::read(typed)),
    }
    ExitCode::SUCCESS
}
