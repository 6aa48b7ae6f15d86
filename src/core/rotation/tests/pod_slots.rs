//! A new node of the old size that has too few Pod slots.

use super::{
    unknown_resources::{on_whole_node, requested},
    *,
};

/// A DaemonSet has one of the two slots of the new node, and two Pods must move.
fn full(since: TimeDelta) -> Fleet {
    let fleet = on_whole_node(since).pod("second", "node-a", |pod| pod).agent("node-b", "True");
    with_slots(fleet, "2")
        .change(Kind::NodeClaim, "b", |claim| claim.spec("requirements", json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}])))
}

fn with_slots(fleet: Fleet, slots: &str) -> Fleet {
    fleet.patch(Kind::Node, "node-b", json!({"status": {"allocatable": {"pods": slots}}}))
}

fn asking_for_larger(fleet: Fleet) -> Fleet {
    fleet.change(Kind::Pod, "noderotation-surge-a", |pod| pod.requesting(json!({"cpu": "5"})))
}

#[test]
fn the_attempt_asks_for_a_larger_node_and_deletes_the_small_one() {
    assert_eq!(requested(&full(mins(5))), resources(&[("cpu", "5")]));
    assert_tells(&full(mins(5)), &["only 1 of its 2 Pod slots are free, so the placeholder is recreated for a larger node", "reap"]);
}

#[test]
fn a_node_with_one_cpu_asks_for_no_more_than_one_with_two_has() {
    let small = full(mins(5)).patch(Kind::Node, "node-a", json!({"status": {"allocatable": {"cpu": "940m"}}}));
    assert_eq!(requested(&small), resources(&[("cpu", "1100m")]));
}

#[test]
fn a_node_with_enough_slots_gets_the_drain() {
    for fleet in [full(mins(5)), asking_for_larger(full(mins(5)))] {
        assert_eq!(only_step(&with_slots(fleet, "3")).action, Action::Drain);
    }
}

#[test]
fn if_the_larger_node_lacks_slots_too_the_attempt_fails_at_once() {
    assert_tells(
        &asking_for_larger(full(mins(5))),
        &["web: rollback", "RotationFailed", "even the larger node node-b has too few Pod slots"],
    );
}

#[test]
fn if_no_larger_node_comes_the_failure_names_the_slots() {
    let waiting = fleet().awaiting(mins(16)).placeholder("a", |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE));
    assert_tells(&asking_for_larger(waiting.clone()), &["RotationFailed", "too few Pod slots: allow a larger instance type"]);
    assert!(!check(&waiting).contains("Pod slots"));
}

#[test]
fn an_older_node_that_lacks_slots_is_left_for_one_of_the_old_size() {
    assert_eq!(requested(&full(mins(5)).change(Kind::NodeClaim, "b", |claim| claim.age(days(1)))), resources(&[("cpu", "4")]));
}
