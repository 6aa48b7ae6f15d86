//! A node that only primaries hold is cordoned once when it is due.

use super::{rollouts::assert_silent_about, *};
use crate::rotation::{blocker_table::BlockerKind, notice::CORDONED_FOR_PRIMARIES, testing::kinds_of_holds};

const WARNING: &str = "Warning";

fn with_primary(fleet: Fleet) -> Fleet {
    fleet.database("pg", &["node-a", "node-z"])
}

fn is_cordoned(fleet: &Fleet) -> bool {
    check(fleet).contains(CORDONED_FOR_PRIMARIES)
}

/// The node `a` was cordoned for its primaries that long ago.
fn cordoned(since: TimeDelta) -> Fleet {
    fleet().awaiting(since).old_claim(|claim| claim.note(keys::BACKED_OFF_AT, ago(since)))
}

#[test]
fn it_is_cordoned_without_a_launch_or_a_warning() {
    let never = |claim: Object| claim.spec("expireAfter", json!("Never")).spec("terminationGracePeriod", Value::Null);
    for fleet in [with_primary(due()), with_primary(due()).database("other", &["node-a", "node-y"]), with_primary(due()).old_claim(never)] {
        assert_step_contains(&fleet, &[CORDONED_FOR_PRIMARIES, "cordon node-a", keys::BACKED_OFF_AT]);
        assert_silent_about(&fleet, &["create the placeholder", WARNING]);
    }
    assert_silent_about(&with_primary(cordoned(mins(5))), &["create the placeholder", WARNING]);
}

#[test]
fn free_nodes_and_those_at_their_last_chance_go_first() {
    let beside = |change: fn(Object) -> Object| with_primary(fleet().claim("a", |claim| claim.age(days(7))).claim("b", change));
    assert_eq!(starts(&beside(|claim| claim)), "placeholder b");
    let only_cordoned = beside(|claim| claim.age(days(13)).spec("terminationGracePeriod", Value::Null));
    assert_eq!(starts(&only_cordoned.change(Kind::Pod, "app-b", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"))), "placeholder b");
}

#[test]
fn a_node_that_a_switchover_would_not_free_is_held() {
    let protected = |pod: Object| pod.note(keys::DO_NOT_DISRUPT, "true");
    let five = || due().database("pg", &["node-a", "node-x", "node-y", "node-z"]);
    for (case, fleet) in [
        ("a single instance", due().database("pg", &["node-a"])),
        ("a single instance beside it", with_primary(due()).database("single", &["node-a"])),
        ("a replica on the same node", due().database("pg", &["node-a", "node-a", "node-z"])),
        ("a protected Pod beside it", with_primary(due()).pod("other", "node-a", protected)),
        ("a replica that is down", five().running("pg", "node-w", |pod| pod.age(hours(1)).condition("Ready", "False"))),
    ] {
        assert!(starts(&fleet).is_empty() && check(&fleet).contains("Warning NodeHeld"), "{case}: {}", check(&fleet));
    }
}

#[test]
fn only_a_node_without_any_other_hold_is_cordoned() {
    for kind in kinds_of_holds() {
        let fleet = troubles::add(with_primary(due()), kind);
        assert!(!is_cordoned(&fleet), "{kind:?}");
        if kind.row().shown == crate::rotation::blocker_table::Shown::Quiet {
            assert_silent_about(&fleet, &["NodeHeld"]);
        }
    }
    assert!(!is_cordoned(&troubles::add(with_primary(due()), BlockerKind::NewNodesBad)));
}

#[test]
fn the_cordon_waits_without_a_warning_while_a_replica_moves_or_its_node_is_cordoned() {
    let five = |fleet: Fleet| {
        fleet.surge("maxSurge", json!(3)).with_passed_canary().database("pg", &["node-a", "node-b", "node-x", "node-y", "node-z"])
    };
    let young = due().claim("b", |claim| claim.age(days(1)));
    let rotating = due().claim("b", |claim| claim.state("pending").note(keys::STARTED_AT, ago(mins(1)))).anchored("b");
    assert!(is_cordoned(&five(young.clone())));
    for fleet in [five(young).running("pg", "node-w", |pod| pod.age(mins(1)).condition("Ready", "False")), five(rotating)] {
        assert_silent_about(&fleet, &[CORDONED_FOR_PRIMARIES, "NodeHeld"]);
    }
}

#[test]
fn a_stuck_primary_costs_one_cordon_and_a_request_tries_again() {
    assert_step_contains(&with_primary(cordoned(mins(16))), &["back off a", "WithoutOutcome"]);
    let tried = with_primary(due()).old_claim(|claim| claim.note(keys::BACKED_OFF_AT, ago(days(1))));
    let tried = tried.old_claim(|claim| claim.spec("expireAfter", json!("Never")).spec("terminationGracePeriod", Value::Null));
    assert_step_contains(&tried, &["web: idle", "Warning NodeHeld", "but `noderotation rotate node-a` tries again."]);
    assert_step_contains(&tried.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1)))), &["cordon node-a"]);
}

#[test]
fn the_launch_gets_its_whole_time_after_a_switchover_unless_the_window_has_closed() {
    let restart = format!("write {}", keys::STARTED_AT);
    assert_step_contains(&cordoned(mins(12)), &[&restart, "create the placeholder of a"]);
    let closed = json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "01:00", "end": "02:55"}]);
    for fleet in [cordoned(mins(12)).setting("maintenanceWindows", closed), fleet().awaiting(mins(12))] {
        assert_step_contains(&fleet, &["create the placeholder of a"]);
        assert_silent_about(&fleet, &[&restart]);
    }
}
