//! Prints the results, and compares them with their limits.

use std::{process::ExitCode, time::Duration};

use control_plane::Request;

use crate::{
    fleet::{Mood, SLOTS},
    process::Cost,
    requests::{counted, kind, side_by_side},
    wire::Traffic,
};

/// The number of NodeClaims from which [`WALL`] applies. With fewer, the requests for the Lease weigh too much.
const LARGE: usize = 5000;
/// Limit for the time of an idle pass, as a multiple of the raw lists.
const WALL: f64 = 1.35;
/// Limit for the bytes of an idle pass, as a multiple of the raw lists.
const BYTES: f64 = 1.05;
/// Limit for the requests of an idle pass, without the pages of NodeClaims.
const REQUESTS: usize = 8;
/// Limit for the peak memory of an idle pass at the largest size, in kB.
const MEMORY: u64 = 40_000;
/// Limit for the peak memory with Pods, as a multiple of that without Pods.
const WITH_PODS: f64 = 1.05;
/// The number of NodeClaims up to which [`SMALL_CPU`] and [`SMALL_MEMORY`] apply.
const SMALL: usize = 100;
/// Limit for the CPU time of an idle pass.
const SMALL_CPU: Duration = Duration::from_millis(60);
/// Limit for the peak memory of an idle pass, in kB. Most of it is code. The benchmark's own build takes 3 MB more than the
/// image's static binary, 2 MB of them for the system's shared libraries.
const SMALL_MEMORY: u64 = 20_000;

/// The results of one case at one size.
#[derive(Debug)]
pub struct Seen {
    /// The case.
    pub mood: Mood,
    pub claims: usize,
    pub pods: usize,
    /// The cost of a pass.
    pub pass: Cost,
    /// The cost of the raw lists. They run in turns with the passes.
    pub raw: Cost,
    /// The requests of a pass.
    pub requests: Vec<Request>,
    /// The bytes of a pass.
    pub traffic: Traffic,
    /// The number of requests for the raw lists.
    pub raw_requests: usize,
    /// The bytes of the raw lists.
    pub raw_traffic: Traffic,
}

impl Seen {
    /// The number of requests that are pages of NodeClaims.
    pub fn pages(&self) -> usize {
        counted(&self.requests).get("list nodeclaims").copied().unwrap_or_default()
    }

    /// Bytes in both directions, as a multiple of the raw lists.
    fn bytes_ratio(&self) -> f64 {
        self.traffic.bytes as f64 / self.raw_traffic.bytes as f64
    }

    fn wall_ratio(&self) -> f64 {
        self.pass.wall.as_secs_f64() / self.raw.wall.as_secs_f64()
    }
}

/// Prints the results of one case.
pub fn print(seen: &Seen) {
    println!("\n{:?}: {} NodeClaims, {} Pods", seen.mood, seen.claims, seen.pods);
    println!("{:18} {:>10} {:>10} {:>10} {:>9} {:>12} {:>6}", "", "wall", "CPU", "peak RSS", "requests", "bytes", "conns");
    let row = |name: &str, cost: &Cost, requests: usize, traffic: &Traffic| {
        let milliseconds = |span: Duration| span.as_secs_f64() * 1000.0;
        println!(
            "{name:18} {:>7.1} ms {:>7.1} ms {:>7.1} MB {requests:>9} {:>12} {:>6}",
            milliseconds(cost.wall),
            milliseconds(cost.cpu),
            cost.memory as f64 / 1000.0,
            traffic.bytes,
            traffic.connections,
        );
    };
    row("noderotation run", &seen.pass, seen.requests.len(), &seen.traffic);
    row("the raw lists", &seen.raw, seen.raw_requests, &seen.raw_traffic);
    let cpu = seen.pass.cpu.as_secs_f64() / seen.raw.cpu.as_secs_f64();
    let memory = seen.pass.memory as f64 / seen.raw.memory as f64;
    println!("{:18} {:>10.2} {cpu:>10.2} {memory:>10.2} {:>9} {:>12.3}", "ratio", seen.wall_ratio(), "", seen.bytes_ratio());
    let counts: Vec<String> = counted(&seen.requests).iter().map(|(what, count)| format!("{what} {count}")).collect();
    println!("  {}", counts.join(", "));
    let refused: Vec<String> =
        seen.requests.iter().filter(|request| request.code >= 400).map(|request| format!("{} {}", kind(request), request.code)).collect();
    if !refused.is_empty() {
        println!("  refused: {}", refused.join(", "));
    }
}

struct Verdict(bool);

impl Verdict {
    fn check(&mut self, what: &str, is: String, at_most: String, holds: bool) {
        println!("{what:64} {is:>12} {at_most:>12}  {}", if holds { "ok" } else { "ABOVE" });
        self.0 &= holds;
    }

    fn number(&mut self, what: &str, is: f64, at_most: f64) {
        self.check(what, format!("{is:.3}"), format!("{at_most:.2}"), is <= at_most);
    }
}

/// Prints every value beside its limit. Fails if a limit is exceeded.
pub fn verdict(seen: &[Seen], without_pods: &Seen) -> ExitCode {
    let mut verdict = Verdict(true);
    let at = |mood: Mood, claims: usize| seen.iter().find(|seen| seen.mood == mood && seen.claims == claims).unwrap();
    let last = seen[seen.len() - 1].claims;
    println!("\n{:64} {:>12} {:>12}", "", "measured", "at most");
    let large = at(Mood::Outside, last);
    if last >= LARGE {
        verdict.number(&format!("idle at {last} claims: wall / raw lists"), large.wall_ratio(), WALL);
    }
    verdict.number(&format!("idle at {last} claims: bytes / raw lists"), large.bytes_ratio(), BYTES);
    let besides = large.requests.len() - large.pages();
    verdict.number("idle: requests besides the pages of NodeClaims", besides as f64, REQUESTS as f64);
    verdict.number(&format!("idle at {last} claims: peak RSS in MB"), large.pass.memory as f64 / 1000.0, MEMORY as f64 / 1000.0);
    let ratio = large.pass.memory as f64 / without_pods.pass.memory as f64;
    verdict.number(&format!("idle: peak RSS with {} Pods / without", large.pods), ratio, WITH_PODS);
    for surging in seen.iter().filter(|seen| seen.mood == Mood::Surging) {
        verdict.number(&format!("{SLOTS} in flight at {last} claims: wall / deadline"), surging.pass.wall.as_secs_f64() / 45.0, 0.5);
    }
    for Seen { claims, pass, .. } in seen.iter().filter(|seen| seen.mood == Mood::Outside && seen.claims <= SMALL) {
        verdict.number(&format!("idle at {claims} claims: CPU in ms"), pass.cpu.as_secs_f64() * 1e3, SMALL_CPU.as_secs_f64() * 1e3);
        verdict.number(&format!("idle at {claims} claims: peak RSS in MB"), pass.memory as f64 / 1000.0, SMALL_MEMORY as f64 / 1000.0);
    }
    for claims in seen.iter().filter(|seen| seen.mood == Mood::Rotating).map(|seen| seen.claims) {
        let rotating = at(Mood::Rotating, claims);
        println!("ten pools at {claims} claims: {} writes", writes(rotating));
        let (most, two_of_one) = side_by_side(&rotating.requests);
        verdict.check("  real writes of different pools under way at once, at most", most.to_string(), String::new(), most > 1);
        verdict.check("  two real writes of one pool at once", two_of_one.to_string(), String::new(), !two_of_one);
    }
    for pair in seen.iter().filter(|seen| seen.mood == Mood::Outside).collect::<Vec<_>>().windows(2) {
        let (more, cpu) = (pair[1].claims as f64 / pair[0].claims as f64, pair[1].pass.cpu.as_secs_f64() / pair[0].pass.cpu.as_secs_f64());
        let doubling = cpu.powf(1.0 / more.log2());
        verdict.number(&format!("CPU per doubling, {} to {} claims", pair[0].claims, pair[1].claims), doubling, 2.0);
    }
    println!("\nbench: {}", if verdict.0 { "within the aims" } else { "ABOVE AN AIM" });
    if verdict.0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn writes(seen: &Seen) -> usize {
    seen.requests.iter().filter(|request| request.is_write()).count()
}
