//! Nodes that would expire pass a halt one at a time, and neither they nor failing nodes are canaries.

use super::{rollouts::assert_silent_about, *};
use crate::{
    effect::{Effect, PoolWrite},
    rotation::{blocker_table::BlockerKind, testing::kinds_of_holds},
};

const STARTS_A: &str = "placeholder a";
const DRAINS_A: &str = "delete claim a";

fn at_last_chance(fleet: Fleet) -> Fleet {
    fleet.old_claim(|claim| claim.age(days(13)))
}

fn passing(fleet: Fleet) -> Fleet {
    halted(at_last_chance(fleet), days(3))
}

/// Whether the pass drains `a`, and stores it as the canary.
fn is_canary(fleet: &Fleet) -> bool {
    assert_step_contains(fleet, &[DRAINS_A]);
    let stores_run = |effect: &Effect| matches!(effect, Effect::Pool(_, PoolWrite::Note { to: Some(to), .. }) if to.contains(r#""run":"#));
    only_step(fleet).writes().any(|planned| stores_run(&planned.effect))
}

#[test]
fn only_a_node_at_its_last_chance_passes_and_only_in_a_later_window() {
    assert_eq!(starts(&passing(due())), STARTS_A);
    assert_eq!(starts(&halted(due(), days(3))), "");
    assert_eq!(starts(&halted(at_last_chance(due()), mins(30))), "");
    assert_step_contains(&passing(surged(mins(5))), &[DRAINS_A, "SafeguardYielded", "because it would otherwise risk expiring"]);
}

#[test]
fn it_waits_for_the_outcome_of_the_last_node_however_many_slots_are_free() {
    let fleet = passing(due().surge("maxSurge", json!(3)));
    assert_eq!(starts(&fleet), STARTS_A);
    let starting = fleet.clone().running("moved", "node-x", |pod| pod.age(mins(1)).condition("Ready", "False"));
    let ready = json!([{"type": "Ready", "status": "True", "lastTransitionTime": ago(mins(2))}]);
    let unproven = fleet.clone().running("moved", "node-x", |pod| pod.age(mins(3)).status("conditions", ready));
    let drain = json!({"old": merged(drain_of("moved", mins(5)), &just_gone())});
    for (case, fleet) in [
        ("a launch", fleet.clone().claim("b", |claim| claim.state("pending").note(keys::STARTED_AT, ago(mins(1)))).anchored("b")),
        ("a stuck drain", fleet.with_slow_drain("b", mins(50))),
        ("a Pod that starts", starting.moved("web", "drains", drain.clone())),
        ("a Pod that has just become Ready", unproven.moved("web", "drains", drain)),
    ] {
        assert_eq!(starts(&fleet), "", "{case}");
    }
}

#[test]
fn a_workload_that_breaks_in_this_pass_stops_it() {
    let drain = json!({"old": merged(drain_of("third", mins(40)), &json!({"ended": ago(mins(30))}))});
    let third = passing(due()).running("third", "node-x", |pod| pod.age(mins(35)).condition("Ready", "False"));
    assert_eq!(starts(&third.moved("web", "drains", drain)), "");
}

#[test]
fn a_rotation_from_before_the_halt_does_not_drain_when_the_window_closes() {
    let closed = json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "01:00", "end": "02:59"}]);
    let in_flight = at_last_chance(surged(mins(5))).setting("maintenanceWindows", closed);
    assert_silent_about(&halted(in_flight.clone(), mins(3)), &[DRAINS_A]);
    assert_step_contains(&halted(in_flight, days(3)), &[DRAINS_A]);
}

#[test]
fn it_overrides_no_hold_that_its_last_chance_does_not() {
    // These need the record of moved workloads that the halt takes.
    let in_web = [BlockerKind::NotAvailable];
    for kind in kinds_of_holds().into_iter().filter(|kind| !in_web.contains(kind)) {
        let held = troubles::add(at_last_chance(due()), kind);
        let starts_a = |fleet: &Fleet| decided(fleet, &config()).steps["web"].start.is_some();
        assert_eq!(starts_a(&halted(held.clone(), days(3))), starts_a(&held), "{kind:?}");
    }
}

#[test]
fn only_a_requested_node_is_the_canary_of_a_halt() {
    let in_flight = passing(surged(mins(5)).serving("node-a"));
    assert!(!is_canary(&in_flight));
    assert!(is_canary(&in_flight.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))))));
}

#[test]
fn a_failing_node_is_no_canary_of_the_next_ami() {
    let halt = json!({"at": ago(days(3)), "why": "two workloads are broken", "cause": "workloads"});
    let retrying = |failing: Value| {
        let fleet = halted(surged(mins(5)).serving("node-a"), days(3)).canary(json!({"verdict": {"retrying": halt}, "failing": failing}));
        fleet.running("one", "node-a", |pod| pod.age(days(3)).condition("Ready", "False"))
    };
    assert_eq!([json!({"a": ago(days(3))}), json!({})].map(|failing| is_canary(&retrying(failing))), [false, true]);
}
