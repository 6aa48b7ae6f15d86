//! Measures passes and commands on clusters that are too large for a real API server on one machine. Arguments select cases
//! by name. With `OTHER_PROGRAM` in the environment, that build runs on each cluster, too.

use std::{env, process::Command, time::Instant};

use crate::process::{cpu_of_children, program};

mod mock;
mod tenants;

use mock::{Mock, Shape};

/// The lines of the output that are counted.
const COUNTED: [&str; 6] = ["postponed", "NodeUnjudged", "exceeded quota", "Action needed", "Not checked", "can't check"];

pub fn bench(arguments: &[&str]) {
    let all_due = |pools, nodes| Shape { pools, nodes, due: nodes, ..Shape::default() };
    let laptop = Shape { is_from_laptop: true, ..all_due(10, 100) };
    let idle = |pools, nodes| Shape { due: 0, ..all_due(pools, nodes) };
    let each_command = &["status", "plan", "nodes", "run"];
    let cases: [(&str, Shape, &[&str]); 19] = [
        // These show how the CPU time grows with ten times the nodes or NodePools.
        ("3x33", all_due(3, 33), each_command),
        ("3x333", all_due(3, 333), each_command),
        ("10x100", all_due(10, 100), each_command),
        ("100x10", all_due(100, 10), each_command),
        ("3x33-idle", idle(3, 33), &["run"; 3]),
        ("3x333-idle", idle(3, 333), &["run"; 3]),
        ("10x100-idle", idle(10, 100), &["run"; 3]),
        ("100x10-idle", idle(100, 10), &["run"; 3]),
        ("30x50", all_due(30, 50), &["run"; 6]),
        ("100x20", all_due(100, 20), &["run"; 6]),
        ("100x50-held", Shape { held: 1, ..all_due(100, 50) }, &["run"; 6]),
        ("1x1000", all_due(1, 1000), &["run"]),
        ("1x1000-held", Shape { held: 1, ..all_due(1, 1000) }, &["run"]),
        ("1x1000-volumes", Shape { volumes: 10_000, ..all_due(1, 1000) }, &["run"]),
        ("1x1000-too-many-volumes", Shape { volumes: 50_000, ..all_due(1, 1000) }, &["run"]),
        ("2x80-shared", Shape { is_shared: true, ..all_due(2, 80) }, &["run"; 2]),
        ("1x100-quota", Shape { has_quota: true, ..all_due(1, 100) }, &["run"; 2]),
        ("10x100-laptop", Shape { due: 7, ..laptop }, &["status", "status pool-0", "plan", "nodes"]),
        ("10x100-laptop-all-due", laptop, &["status"]),
    ];
    let wanted = Vec::from_iter(arguments.iter().copied().filter(|argument| *argument != "--bench"));
    let names = cases.map(|(name, ..)| name);
    assert!(wanted.iter().all(|name| names.contains(name)), "the cases are {names:?}");
    for (name, shape, commands) in cases.into_iter().filter(|(name, ..)| wanted.is_empty() || wanted.contains(name)) {
        for program in env::var("OTHER_PROGRAM").into_iter().chain([program()]) {
            println!("\n{name}: {program}");
            let mock = Mock::start(shape);
            commands.iter().for_each(|command| measure(&mock, &program, command));
        }
    }
}

/// Runs one command, lets Karpenter react, and prints a line about both.
fn measure(mock: &Mock, program: &str, command: &str) {
    let (begun, cpu_before) = (Instant::now(), cpu_of_children());
    let output = Command::new(program).args(command.split(' ')).arg("--kubeconfig").arg(mock.kubeconfig.path()).output().unwrap();
    let (seconds, cpu) = (begun.elapsed().as_secs_f64(), (cpu_of_children() - cpu_before).as_secs_f64());
    let (requests, bytes) = std::mem::take(&mut *mock.traffic.lock().unwrap());
    print!(
        "  {command:14} {} {seconds:5.1} s {cpu:6.3} s of CPU {requests:6} requests {:6.1} MiB",
        output.status,
        bytes as f64 / f64::from(1 << 20)
    );
    print!(" {:3} started {:3} drained", mock.launch(), mock.drain());
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    for words in COUNTED.into_iter().filter(|words| text.contains(words)) {
        print!(", {} {words:?}", text.lines().filter(|line| line.contains(words)).count());
    }
    println!();
}
