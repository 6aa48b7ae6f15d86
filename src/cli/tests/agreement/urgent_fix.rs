//! What the commands say while a new AMI is applied in a hurry.

use noderotation_core::{
    api::time::later,
    schedule::{one_off_window, window::Occurrence},
    testing::fleet::{days, fleet, hours},
};

use super::*;
use crate::cli::open::outlook::Outlook;

/// These nodes have drifted, and none is due by its age.
fn drifted(names: &[&str]) -> Fleet {
    let fleet = fleet().setting("replaceDrifted", json!(true)).budget("0");
    names.iter().fold(fleet, |fleet, name| fleet.claim(name, |claim| claim.age(days(1)).drifted_since(mins(30))))
}

/// Records the drift, with so many nodes that have joined it.
fn recorded(fleet: Fleet, nodes: u32) -> Fleet {
    let drift = json!({"kind": "drift", "since": ago(days(2)), "joinedAt": ago(mins(30)), "nodes": nodes, "left": 0});
    fleet.note(keys::HISTORY, json!({"policy": "uid-weekly/1", "since": ago(hours(1)), "rollouts": [drift]}).to_string())
}

fn protected_and_requested(fleet: Fleet, name: &str) -> Fleet {
    let protected = fleet.change(Kind::Pod, &format!("app-{name}"), |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    protected.change(Kind::NodeClaim, name, |claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))))
}

/// The replacement of `a` is Ready.
fn in_flight(fleet: Fleet) -> Fleet {
    let surged = fleet.awaiting(mins(5)).placeholder("a", |pod| pod.on("node-b").phase("Running")).host("b", |claim| claim);
    surged.old_claim(|claim| claim.drifted_since(mins(30)))
}

#[track_caller]
fn assert_status_says(fleet: &Fleet, all: &[&str]) {
    // With a request or a drift, `status` checks the first nodes as `nodes` does.
    let config = Config { look_ahead: LookAhead::Everywhere, ..config() };
    let text = status::tests::screen(&look_closely(fleet, &config).0, &config, Format::Table);
    assert!(all.iter().all(|words| text.contains(words)), "{all:?}\n{text}");
}

#[test]
fn progress_counts_the_nodes_that_are_up_to_date_and_not_the_replacements() {
    let second_ami = recorded(drifted(&["a", "c", "d", "e"]), 7);
    assert_status_says(&second_ami, &["Drift: 0 of 4 nodes are up to date"]);
    assert_status_says(&in_flight(second_ami.clone()), &["0 of 4 nodes are up to date"]);
    assert_status_says(&in_flight(second_ami).without(Kind::NodeClaim, "a"), &["1 of 4 nodes are up to date"]);
    let unaffected = recorded(drifted(&["c"]), 1).with_draining_anchor("a", mins(2)).host("b", |claim| claim);
    let draining = unaffected.claim("a", |claim| claim.state("draining").note(keys::STARTED_AT, ago(mins(9))).deleting(mins(2)));
    assert_status_says(&draining, &["1 of 2 nodes are up to date"]);
}

#[test]
fn whatever_keeps_a_due_node_waiting_in_an_open_window_is_on_the_screen() {
    let calm = status_in(Format::Table, &fleet());
    let mut table = String::new();
    for kind in BlockerKind::ALL.iter().filter(|kind| **kind != BlockerKind::WindowClosed) {
        let status = status_in(Format::Table, &troubles::add(due(), *kind));
        assert!(status != calm, "{kind:?}");
        let mut rows = status.lines().filter(|line| line.starts_with("web ") && !line.contains("in the next pass"));
        if let Some(row) = rows.find(|row| row.contains("Next node") || row.contains("due node")) {
            writeln!(table, "{kind:?}: {}", row["web".len()..].trim()).unwrap();
        }
    }
    insta::assert_snapshot!(table);
    assert_eq!(screen(&troubles::add(due(), BlockerKind::WindowClosed), "status"), calm);
}

#[test]
fn each_time_of_a_held_node_includes_its_grace_period() {
    let held = protected_and_requested(recorded(drifted(&["a"]), 1), "a");
    let forced = "by force on Wed 2 Dec 04:00, after its drain has waited 1 hour";
    for words in ["by force on Wed 2 Dec 04:00 UTC, after", "Pod shop/app-a", "Remove karpenter.sh/do-not-disrupt from the Pod"] {
        assert!(screen(&held, "rotate").contains(words), "{words}");
    }
    assert_status_says(&held, &[forced, "expected to finish around 04:1"]);

    let started = protected_and_requested(in_flight(recorded(drifted(&[]), 1)), "a");
    assert_status_says(&started, &["Karpenter forces it around Wed 2 Dec 04:00", "expected to finish around 04:1"]);
    for first in [held, started] {
        let second = protected_and_requested(first.claim("c", |claim| claim.age(hours(1)).drifted_since(mins(30))), "c");
        assert_status_says(&second, &["by force on Wed 2 Dec 05:", "expected to finish around 05:"]);
    }
    let free = in_flight(recorded(drifted(&[]), 1)).old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))));
    assert_status_says(&free, &["No action needed", "expected to finish around 03:1"]);
}

#[test]
fn open_promises_a_held_node_only_if_it_is_requested() {
    let noon = later(now(), hours(9));
    let once = one_off_window::annotation(Occurrence { start: noon, end: later(noon, hours(2)) });
    let expiring = fleet().claim("a", |claim| claim.age(days(14) - hours(12))).note(keys::OPEN, once).when(noon);
    let held = troubles::add(expiring, BlockerKind::Protection);
    for (fleet, replaced) in [(protected_and_requested(held.clone(), "a"), 1), (held, 0)] {
        let (look, estimates) = look_closely(&fleet, &config());
        assert_eq!(usize::from(look.decision.steps["web"].start.is_some()), replaced);
        assert_eq!(Outlook::of(&look, &estimates, [("web", later(noon, hours(2)))]).replaced, replaced);
    }
}

#[test]
fn a_node_that_is_only_held_at_night_is_named_as_the_cause_and_has_no_finish_time() {
    let drift = json!({"kind": "drift", "since": ago(days(5)), "joinedAt": ago(days(5)), "nodes": 1, "left": 1});
    let history = json!({"policy": "uid-weekly/1", "since": ago(-hours(8)), "rollouts": [drift], "held": ["a"]});
    let stalled = drifted(&[]).claim("a", |claim| claim.age(days(5)).drifted_since(days(5))).note(keys::HISTORY, history.to_string());
    let by_day =
        stalled.note(keys::DRIFT_PROGRESS, json!({"drifted": 1, "movedAt": ago(days(5))}).to_string()).when(later(now(), hours(9)));
    let config = Config { look_ahead: LookAhead::Everywhere, ..config() };
    let text = status::tests::screen(&look_closely(&by_day, &config).0, &config, Format::Table);
    assert!(text.contains("Node node-a has been drifted") && text.contains("it was held in the last window"), "{text}");
    assert!(!text.contains("on Node node-a") && !text.contains("expected to finish"), "{text}");
}

#[test]
fn open_says_when_it_finishes_and_only_names_settings_that_are_faster() {
    let outlook = |fleet: &Fleet| {
        let (look, estimates) = look_closely(fleet, &config());
        Outlook::of(&look, &estimates, [("web", later(now(), hours(3)))])
    };
    let four = drifted(&["a", "c", "d", "e"]);
    let advice = "To finish sooner, raise surge.maxSurge (now 1) or lower surge.cooldownAfter (now 10m) in RotationPolicy weekly.";
    assert_eq!(outlook(&four).describe_faster_settings(), [advice]);
    for (setting, value) in [("maxSurge", json!(3)), ("cooldownAfter", json!("1m"))] {
        let faster = outlook(&four.clone().surge(setting, value));
        assert!(faster.end.unwrap() < outlook(&four).end.unwrap());
        assert!(!faster.describe_faster_settings()[0].contains(setting), "{setting}");
    }
    assert!(outlook(&drifted(&["a"])).describe_faster_settings().is_empty());
}
