//! The gate `pauseWhile`.

use super::{draining::interrupted, *};
use crate::api::query::QueryResult;

fn seeing(fleet: Fleet, result: QueryResult) -> Fleet {
    let mut fleet = fleet.setting("pauseWhile", json!("ALERTS"));
    fleet.query = Some(result);
    fleet
}

fn firing(fleet: Fleet) -> Fleet {
    seeing(fleet, QueryResult::Found { series: 2, names: "Outage".into() })
}

fn failing(fleet: Fleet) -> Fleet {
    seeing(fleet, QueryResult::Failed { why: "no answer".into() })
}

#[test]
fn a_result_or_a_failure_stops_a_start_and_is_reported() {
    assert_eq!(action(&seeing(due(), QueryResult::Empty)), STARTS);
    assert_step_contains(&firing(due()), &["no rotation can start (paused): pauseWhile finds 2 series (Outage)", "Normal PausedByQuery"]);
    assert_step_contains(
        &failing(due()),
        &["no rotation can start (query-failed): pauseWhile can't be evaluated: no answer", "Warning QueryFailed"],
    );
}

#[test]
fn drifted_nodes_wait_too() {
    let fleet = fleet().setting("replaceDrifted", json!(true)).host("x", Object::drifted);
    assert_step_contains(&firing(fleet), &["no rotation can start (paused)"]);
}

#[test]
fn prometheus_is_asked_only_if_something_could_start() {
    let is_asked = |fleet: Fleet| check(&firing(fleet)).contains("the result of pauseWhile");
    let drifting = || fleet().setting("replaceDrifted", json!(true)).host("x", Object::drifted);
    assert!(is_asked(due()));
    assert!(is_asked(drifting()));
    assert!(is_asked(due().anchored("a")));
    assert!(!is_asked(fleet()));
    assert!(!is_asked(fleet().setting("replaceDrifted", json!(true))));
    assert!(!is_asked(due().when(now() + hours(4))));
    assert!(!is_asked(drifting().when(now() + hours(4))));
    assert!(!is_asked(due().note(keys::LAST_ROTATION_AT, ago(mins(1)))));
    assert!(is_asked(placed(|pod| pod)));
}

#[test]
fn the_gate_is_overridden_only_when_the_time_that_is_left_is_just_enough() {
    // It expires on Friday, and the next window is on Saturday.
    let one_chance = || fleet().claim("a", |claim| claim.age(days(12)));
    let always = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    let never_closing =
        |age| fleet().claim("a", |claim| claim.age(age)).setting("maintenanceWindows", always.clone()).setting("ageThreshold", json!("1h"));
    for closed in [firing, failing] {
        assert_step_contains(&closed(one_chance()), &["no rotation can start ("]);
        assert_step_contains(&closed(one_chance()).when(now() + mins(160)), &["web: start:"]);
        assert_step_contains(&closed(never_closing(days(14) - mins(70))), &["no rotation can start ("]);
        assert_step_contains(&closed(never_closing(days(14) - mins(30))), &["web: start:"]);
    }
}

#[test]
fn the_gate_holds_a_drain_whose_replacement_is_ready() {
    assert_step_contains(&firing(surged(mins(5))), &["is blocked (paused): pauseWhile finds 2 series"]);
}

#[test]
fn the_gate_holds_a_deletion_that_was_interrupted() {
    assert_step_contains(&firing(interrupted(mins(1))), &["not deleting NodeClaim a yet: pauseWhile finds 2 series"]);
}
