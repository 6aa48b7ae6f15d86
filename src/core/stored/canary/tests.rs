//! Tests every event in every state of the canary.

use chrono::TimeDelta;

use super::*;

fn minute(minute: i64) -> Time {
    Time::UNIX_EPOCH + TimeDelta::minutes(minute)
}

fn nodes(since: i64) -> NewNodes {
    NewNodes { since: minute(since), daemon_sets: BTreeSet::new() }
}

fn run(scope: Scope, since: i64) -> Run {
    Run { claim: "a".into(), scope, nodes: nodes(since) }
}

fn halt(cause: Cause) -> Halt {
    Halt { at: minute(10), why: String::new(), cause, template: None, is_moved_back: false, is_unwatched: false }
}

fn describe(canary: &Canary) -> String {
    let describe_halt =
        |halt: &Halt| format!("{}, {}", if halt.cause == Cause::Workloads { "Workloads" } else { "DaemonSet" }, halt.at.format("%M"));
    let verdict = match &canary.verdict {
        Verdict::Untested => "Untested".into(),
        Verdict::Passed(pass) => format!("Passed({:?})", pass.scope),
        Verdict::Halted(halt) => format!("Halted({})", describe_halt(halt)),
        Verdict::Retrying(halt) => format!("Retrying({})", describe_halt(halt)),
    };
    canary.run.iter().fold(verdict, |verdict, run| format!("{verdict} + run({:?})", run.scope))
}

#[test]
fn these_are_all_transitions() {
    let passed = |scope| Verdict::Passed(Pass { at: minute(5), scope, nodes: nodes(0) });
    let halts = [Cause::Workloads, Cause::DaemonSet(nodes(0))].map(halt);
    let verdicts = [Verdict::Untested, passed(Scope::DaemonSets), passed(Scope::Workloads)];
    let verdicts = verdicts.into_iter().chain(halts.clone().map(Verdict::Halted)).chain(halts.map(Verdict::Retrying));
    let events = [
        ("an older node starts", Event::Started(run(Scope::Workloads, 9))),
        ("a node with a workload starts", Event::Started(run(Scope::Workloads, 10))),
        ("a node without one starts", Event::Started(run(Scope::DaemonSets, 10))),
        ("a workload is healthy", Event::Passed { at: minute(20), scope: Scope::Workloads }),
        ("DaemonSets are healthy", Event::Passed { at: minute(20), scope: Scope::DaemonSets }),
        ("inconclusive", Event::Inconclusive { at: minute(20) }),
        ("abandoned", Event::Abandoned),
        ("failed", Event::Failed(Halt { at: minute(20), ..halt(Cause::Workloads) })),
        ("recovered", Event::Recovered),
        ("doubted", Event::Doubted),
        ("retry due", Event::RetryDue),
    ];
    let mut lines = Vec::new();
    for verdict in verdicts {
        for run in [None, Some(run(Scope::Workloads, 10))] {
            let before = Canary { verdict: verdict.clone(), run, ..Canary::default() };
            lines.push(describe(&before));
            let changes = events.iter().map(|(name, event)| (name, before.clone().after(event.clone())));
            lines.extend(changes.filter(|(_, after)| *after != before).map(|(name, after)| format!("  {name}: {}", describe(&after))));
        }
    }
    insta::assert_snapshot!(lines.join("\n"));
}
