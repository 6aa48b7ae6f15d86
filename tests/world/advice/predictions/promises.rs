//! Reads what the screens of one look say about the NodePool `web`.

use chrono::{Datelike, NaiveDateTime, NaiveTime};
use noderotation_core::api::time::Time;

/// A start that a screen announces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promise {
    /// The node, unless this is about whichever starts next.
    pub node: Option<String>,
    pub at: Time,
}

/// The words of `status` that announce the next start, for now or for the time that follows.
const NEXT_NOW: [&str; 3] = ["Rotations continue.", "Rotations continue with", "Next node in the next pass"];
const NEXT_AT: [&str; 5] =
    ["Rotations resume at ", "Rotations resume around ", "Rotations resume by ", "Next node at ", "Next node around "];

/// Parses the time at which a text begins, such as `02:10` or `Sat 5 Dec 02:10`. An earlier time means now.
fn parse_time(text: &str, now: Time) -> Time {
    let in_year = |year: i32| NaiveDateTime::parse_and_remainder(&format!("{year} {text}"), "%Y %a %d %b %R").ok().map(|(time, _)| time);
    let today = || NaiveTime::parse_and_remainder(text, "%R").ok().map(|(time, _)| now.date_naive().and_time(time));
    let time = in_year(now.year()).or_else(|| in_year(now.year() + 1)).or_else(today);
    time.unwrap_or_else(|| panic!("no time in {text:?}")).and_utc().max(now)
}

fn after<'a>(text: &'a str, words: &str) -> Option<&'a str> {
    text.split_once(words).map(|(_, rest)| rest)
}

fn first_node(line: &str) -> Option<String> {
    line.split(' ').find(|word| word.starts_with("node-")).map(str::to_owned)
}

pub fn of_status(screen: &str, now: Time) -> Vec<Promise> {
    let mut promises = Vec::new();
    for line in screen.lines() {
        if NEXT_NOW.iter().any(|words| line.contains(words)) {
            promises.push(Promise { node: None, at: now });
        }
        let times = NEXT_AT.iter().filter_map(|words| after(line, words));
        promises.extend(times.map(|time| Promise { node: None, at: parse_time(time, now) }));
        let Some(node) = first_node(line) else { continue };
        if line.contains("will be replaced now") {
            promises.push(Promise { node: Some(node), at: now });
        } else if let Some(time) = after(line, "will be replaced on ") {
            promises.push(Promise { node: Some(node), at: parse_time(time, now) });
        }
    }
    promises
}

/// Returns the next start that `plan` announces.
pub fn of_plan(screen: &str, now: Time) -> Option<Time> {
    let row = screen.lines().find(|line| line.starts_with("web "))?.replace(", the first by ", " from ");
    if row.contains("will be replaced starting now") || row.contains("today, the first now") {
        return Some(now);
    }
    let of_halt = after(&row, "the halted NodePool ").and_then(|retry| after(retry, " on "));
    let time = after(&row, "will be replaced on ").or(of_halt)?;
    Some(parse_time(&time.replacen(" from ", " ", 1), now))
}

fn rows(nodes: &str) -> impl Iterator<Item = Vec<&str>> {
    let cells = nodes.lines().map(|line| Vec::from_iter(line.split("  ").map(str::trim).filter(|cell| !cell.is_empty())));
    cells.filter(|cells| cells.get(1) == Some(&"web"))
}

/// Returns the next start in the table of `nodes`.
pub fn of_nodes(screen: &str, now: Time) -> Option<Time> {
    let start = |cells: Vec<&str>| match cells[4].strip_prefix("by ") {
        Some(time) => Some(parse_time(time, now)),
        None => cells[4].contains(", about ").then(|| parse_time(&cells[4].replace(", about", ""), now)),
    };
    rows(screen).filter_map(start).min()
}

/// Returns the nodes with a failed rollout, each with the time before which `nodes` says that it isn't retried.
pub fn retries(screen: &str, now: Time) -> Vec<(String, Time)> {
    let retry = |cells: Vec<&str>| Some((cells[0].into(), parse_time(after(cells[5], "is not retried before ")?, now)));
    rows(screen).filter_map(retry).collect()
}

/// Returns the nodes for which `nodes` gives only the latest time, or says that it knows none. They may start earlier.
pub fn open_ended(screen: &str) -> Vec<String> {
    let is_open =
        |when: &str| when.starts_with("by ") || when.ends_with("at the latest") || when.ends_with("by force") || when == "unknown";
    rows(screen).filter(|cells| is_open(cells[4])).map(|cells| cells[0].into()).collect()
}

/// Returns each workload that lacks Pods, with the nodes on which `status` puts it: `on A, B (shop/cart 0/1)`.
pub fn places(screen: &str) -> Vec<(&str, Vec<&str>)> {
    let mut places = Vec::new();
    for rest in screen.split(" on ").filter(|rest| rest.starts_with("node-")) {
        let Some((nodes, rest)) = rest.split_once(" (") else { continue };
        let nodes = Vec::from_iter(nodes.split(", "));
        if nodes.iter().any(|node| node.contains(' ')) {
            continue;
        }
        for entry in rest.split(')').next().unwrap().split(", ") {
            if let [_, workload, ready, enough] = Vec::from_iter(entry.split(['/', ' ']))[..]
                && ready != enough
            {
                places.push((workload, nodes.clone()));
            }
        }
    }
    places
}
