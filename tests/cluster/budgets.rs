//! Karpenter's own library judges how we read budgets.

use std::{
    io::{Seek, Write},
    process::Command,
};

use chrono::TimeDelta;
use noderotation_core::api::{budget, time::Time};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use crate::{delivery::root, shell::Pass};

const SCHEDULES: usize = 800;
/// Karpenter's number if no budget holds.
const UNLIMITED: usize = i32::MAX as usize;
const MONTHS: &[&str] = &["jan", "FEB", "Mar", "jun", "nov", "dec"];
const WEEKDAYS: &[&str] = &["sun", "MON", "Wed", "fri", "sat"];
const ODD_FIELDS: &[&str] = &["", ",", "*-3", "?/1", "+2", "02", "1-2-3", "1/2/3", "-1", "1-", "*/0", "*/+2", "*/99", "L", "1#2", "1,,2"];
const ODD_SCHEDULES: &[&str] = &[
    "@hourly",
    "@daily",
    "@midnight",
    "@weekly",
    "@monthly",
    "@yearly",
    "@annually",
    "@daily x",
    "0 0 30 2 *",
    "0 0 29 2 *",
    " 0\t9 * * * ",
    "0 3 * * sat-sun",
    "0 22-4 * * *",
    "0 0 9 * * *",
    "CRON_TZ=UTC 0 9 * * *",
];

#[derive(serde::Serialize, Debug)]
struct Case {
    budgets: Vec<Value>,
    nodes: usize,
    at: Time,
}

fn field(random: &mut StdRng, least: u32, most: u32, names: &[&str]) -> String {
    let value = |random: &mut StdRng| match names.choose(random) {
        Some(name) if random.random_bool(0.3) => (*name).to_owned(),
        _ if random.random_bool(0.02) => (most + 1).to_string(),
        _ => random.random_range(least..=most).to_string(),
    };
    let step = random.random_range(1..8);
    match random.random_range(0..40) {
        0..14 => "*".into(),
        14 => "?".into(),
        15..19 => format!("*/{step}"),
        19..27 => value(random),
        27..30 => format!("{}/{step}", value(random)),
        30..33 => format!("{}-{}", value(random), value(random)),
        33..35 => format!("{least}-{}/{step}", value(random)),
        35..39 => format!("{},{}", value(random), field(random, least, most, names)),
        _ => (*ODD_FIELDS.choose(random).unwrap()).into(),
    }
}

fn entry(random: &mut StdRng, number: usize) -> Value {
    let bounds = [(0, 59, &[][..]), (0, 23, &[]), (1, 31, &[]), (1, 12, MONTHS), (0, 6, WEEKDAYS)];
    let drawn = bounds.map(|(least, most, names)| field(random, least, most, names)).join(" ");
    json!({
        "nodes": (["0", "3", "10%", "55%"].choose(random)),
        "reasons": ([json!(null), json!(["Drifted"]), json!(["Empty", "Drifted"]), json!(["Empty"])].choose(random)),
        "schedule": ODD_SCHEDULES.get(number).copied().unwrap_or(&drawn),
        "duration": (["0m", "1m", "20m", "8h", "23h40m0s", "160h", "1000h"].choose(random)),
    })
}

/// Each entry at some times, and just before and at its next changes.
fn cases() -> Vec<Case> {
    let mut random = StdRng::seed_from_u64(52);
    let begin: Time = "2026-12-01T00:00:00Z".parse().unwrap();
    let entries: Vec<Value> = (0..SCHEDULES).map(|number| entry(&mut random, number)).collect();
    let mut cases = Vec::new();
    for entry in entries {
        let budgets = vec![entry];
        let mut times: Vec<Time> = (0..10).map(|_| begin + TimeDelta::seconds(random.random_range(0..800 * 86_400))).collect();
        for stretch in budget::stretches(&budgets, times[0]..times[0] + TimeDelta::days(2)).iter().take(3) {
            let last = stretch.end - TimeDelta::milliseconds(1);
            assert_eq!(budget::allowed(&budgets, 9, stretch.start), budget::allowed(&budgets, 9, last), "{budgets:?} {stretch:?}");
            times.extend([last, stretch.end]);
        }
        cases.extend(times.into_iter().map(|at| Case { budgets: budgets.clone(), nodes: random.random_range(1..40), at }));
    }
    cases
}

#[test]
#[ignore = "make verify"]
fn budgets_allow_as_many_nodes_as_in_karpenter() {
    let cases = cases();
    let mut input = tempfile::tempfile().unwrap();
    input.write_all(&serde_json::to_vec(&cases).unwrap()).and_then(|()| input.rewind()).unwrap();
    let tools = root().join("tests/tools");
    let mut go = Command::new(tools.join("go"));
    go.current_dir(tools).args(["run", "../cluster/budgets.go"]).stdin(input);
    let answers = Pass::of(go.output().unwrap()).succeeded().stdout;
    let answers: Vec<usize> = answers.lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(answers.len(), cases.len());

    let differs = |(case, answer): &(&Case, &usize)| budget::allowed(&case.budgets, case.nodes, case.at).min(UNLIMITED) != **answer;
    let wrong: Vec<_> = cases.iter().zip(&answers).filter(differs).collect();
    assert!(wrong.is_empty(), "{} of {} differ, such as {:#?}", wrong.len(), cases.len(), &wrong[..wrong.len().min(5)]);

    let unreadable = cases.iter().filter(|case| budget::unreadable(&case.budgets).is_some()).count();
    let unlimited = answers.iter().filter(|answer| **answer == UNLIMITED).count();
    let limited = cases.len() - unreadable - unlimited;
    println!("{SCHEDULES} schedules, {} answers: {unreadable} unreadable, {unlimited} unlimited, {limited} limited", cases.len());
    assert!([unreadable, unlimited, limited].iter().all(|count| *count > cases.len() / 20), "the cases prove little");
}
