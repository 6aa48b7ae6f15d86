//! Causes each blocker, runs each command that lets rotations start or stops them, and compares its preview with the
//! passes of that window.

use std::fmt::Write;

use noderotation_core::{
    api::{
        keys,
        time::{Time, later},
    },
    effect::{Effect, Kind, PoolWrite},
    rotation::{
        blocker_table::{BlockerKind, Ends},
        context::Config,
        report::estimate::Fate,
        step::Step,
    },
    testing::fleet::{Fleet, ago, config, due, hours, losing, mins, now, secs, troubles},
};
use serde_json::json;

use super::{incident::one_member_down, look, look_closely, stages};
use crate::cli::{forecast::Estimates, open::outlook::Outlook, screen::Format, status};

/// The minutes of the window at which a pass runs. Its length is two hours.
const PASSES: [i64; 7] = [0, 1, 6, 12, 25, 65, 115];

type Command = fn(Fleet) -> Fleet;

/// The annotations that each command leaves, in a NodePool whose window is open from now on.
const COMMANDS: [(&str, Command); 3] = [
    ("open", open),
    ("rotate", |fleet| fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(secs(0))))),
    ("unfreeze", |fleet| fleet.change(Kind::NodePool, "web", |pool| pool.unnote(keys::FREEZE))),
];

fn open(fleet: Fleet) -> Fleet {
    let tonight = json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "20:00", "end": "24:00"}]);
    fleet.setting("maintenanceWindows", tonight).note(keys::OPEN, format!("{}/{}", ago(secs(0)), ago(-hours(2))))
}

fn end() -> Time {
    later(now(), hours(2))
}

/// Two workloads have halted the NodePool so many hours ago, under this template. The healthy `db` runs on `a`.
fn halted(hours_ago: i64, template: &str) -> Fleet {
    let halt = json!({"at": ago(hours(hours_ago)), "why": "they fail", "cause": "workloads", "template": template});
    let fleet = losing(due().serving("node-a").note(keys::HASH, "1"), &["one", "two"]);
    fleet.canary(json!({"verdict": {"halted": halt}}))
}

/// Returns each state, and whether it ends when a rotation in flight or a Pod makes progress.
fn states() -> Vec<(String, Fleet, bool)> {
    let [(_, due), ..] = stages();
    let blocked =
        BlockerKind::ALL.iter().map(|kind| (format!("{kind:?}"), troubles::add(due.clone(), *kind), kind.row().ends == Ends::Soon));
    let halts = [("halted", 0, "1/0"), ("halted, and pinned since", 0, "0/0"), ("halted last night", 20, "1/0")];
    let halts = halts.map(|(name, hours, template)| (name.into(), halted(hours, template), false));
    blocked.chain(halts).chain([("one member is down".into(), one_member_down(), false)]).collect()
}

/// Stores what a pass notes on the NodePool. Nothing else changes until a rotation starts.
fn after(step: &Step, mut fleet: Fleet) -> Fleet {
    for planned in &step.before {
        if let Effect::Pool(_, PoolWrite::Note { key, to, .. }) = &planned.effect {
            fleet = fleet.change(Kind::NodePool, "web", |pool| if let Some(to) = to { pool.note(key, to) } else { pool.unnote(key) });
        }
    }
    fleet
}

/// Plays the passes at these minutes, and returns the first NodeClaim that gets a replacement.
fn first_replaced(mut fleet: Fleet, config: &Config, minutes: &[i64]) -> Option<String> {
    for &minute in minutes {
        let step = look(&fleet.when(later(now(), mins(minute))), config).decision.steps.remove("web")?;
        if let Some(start) = step.start.as_ref().filter(|start| !start.command.detail.contains("only cordoned")) {
            return Some(start.candidate.claim.clone());
        }
        fleet = after(&step, fleet);
    }
    None
}

/// Returns the first NodeClaim that the previews give a start in the window.
fn first_named(estimates: &Estimates) -> Option<String> {
    let mut nodes = estimates.get("web")?.nodes.iter();
    nodes.find(|node| node.fate.start().is_some_and(|start| start < end())).map(|node| node.claim.clone())
}

#[test]
fn the_passes_of_a_window_start_the_node_that_a_command_has_named() {
    let mut wrong = String::new();
    for (state, fleet, ends_by_progress) in states() {
        for (command, run) in COMMANDS {
            let fleet = run(fleet.clone());
            let max_in_flight = (state == "MaxInFlight").then_some(1);
            let config = Config { max_in_flight, rollouts: fleet.rollouts, drains: fleet.drains, ..config() };
            let (look, estimates) = look_closely(&fleet, &config);
            if !look.view.facts.failed.is_empty() {
                continue;
            }
            let (named, replaced) = (first_named(&estimates), first_replaced(fleet, &config, &PASSES));
            let is_left_to_karpenter = estimates["web"].nodes.iter().any(|node| node.fate == Fate::Drifts);
            // No Pod or drain makes progress in these clusters.
            let only_waits = replaced.is_none() && ends_by_progress;
            if named != replaced && !only_waits && !is_left_to_karpenter {
                writeln!(wrong, "{state}, {command}: the preview names {named:?}, and the passes replace {replaced:?}").unwrap();
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

/// "Resume" promises a start for a node that waits now, and not for one that only becomes due.
#[test]
fn status_says_that_rotations_resume_only_if_a_due_node_starts() {
    for (state, fleet, _) in states() {
        let (look, estimates) = look_closely(&fleet, &Config { rollouts: fleet.rollouts, drains: fleet.drains, ..config() });
        let starts = estimates.values().flat_map(|all| &all.nodes).any(|node| node.is_due(now()) && node.fate.start().is_some());
        let status = status::tests::screen(&look, &config(), Format::Table);
        let has_time = ["at", "by", "around"].iter().any(|word| status.contains(&format!("Rotations resume {word} ")));
        assert!(starts || !has_time, "{state}: {status}");
    }
}

#[test]
fn after_an_abort_no_rotation_starts_during_the_failure_pause_even_on_an_earlier_request() {
    for (state, fleet, _) in states() {
        let aborted = fleet.old_claim(|claim| claim.failed(secs(0)).note(keys::ROTATE_REQUESTED, ago(mins(5))));
        assert_eq!(first_replaced(aborted.note(keys::LAST_FAILURE_AT, ago(secs(0))), &config(), &[0, 9]), None, "{state}");
    }
}

#[test]
fn opening_a_window_in_a_halted_nodepool_names_the_canary_and_what_runs_on_it() {
    let (look, estimates) = look_closely(&open(halted(20, "1/0")), &config());
    assert_eq!(Outlook::of(&look, &estimates, [("web", end())]).replaced, 0, "time alone risks no healthy node");
    let (look, estimates) = look_closely(&open(halted(20, "1/0").host("x", |claim| claim.drifted_since(mins(1)))), &config());
    let outlook = Outlook::of(&look, &estimates, [("web", end())]);
    assert_eq!(outlook.replaced, 1);
    insta::assert_snapshot!(outlook.obstacles.join("\n"), @"NodePool web is halted, and tries node-a as a canary. It runs StatefulSet shop/db: if the AMI is still bad, those Pods go down too. If the canary passes, the other due nodes follow.");
}
