//! A capacity shortage in zone `a` of a NodePool with several slots.

use super::{launches::launched, *};

fn slots(fleet: Fleet) -> Fleet {
    fleet.surge("maxSurge", json!(3))
}

/// Adds the due node `same` in zone `a`, and the younger `other` in zone `b`.
fn in_both_zones(fleet: Fleet) -> Fleet {
    fleet.claim("same", |claim| claim.age(days(7))).claim("other", |claim| claim.label(keys::ZONE_LABEL, "b"))
}

/// The placeholder of `a` has found no capacity since then.
fn starving(since: TimeDelta) -> Fleet {
    let placeholder = |pod: Object| pod.spec("affinity", requiring(&[term(keys::ZONE_LABEL, "In", &["a"])]));
    fleet().awaiting(since).placeholder("a", placeholder).event("karpenter", "InsufficientCapacityError", "none")
}

#[test]
fn a_rotation_that_finds_no_capacity_leaves_the_turn_of_the_canary_to_another_zone() {
    let fleet = |since| in_both_zones(slots(starving(since)));
    assert_eq!([secs(29), secs(30)].map(|since| starts(&fleet(since))), ["", "placeholder other"]);
    assert_step_contains(&fleet(mins(1)), &["Warning CapacityShortage", "no node with topology.kubernetes.io/zone=a is being launched"]);
    let silent = |since| Fleet { said: Default::default(), ..fleet(since) };
    assert_eq!([secs(119), mins(2)].map(|since| starts(&silent(since))), ["", "placeholder other"]);
}

#[test]
fn its_failure_pauses_only_a_pool_with_one_slot() {
    assert_step_contains(&slots(starving(mins(16))), &["RotationFailed", keys::SHORTAGE_OF, "release web from a now: Shortage"]);
    assert_step_contains(&starving(mins(16)), &["release web from a now: Failed"]);
    let never_ready = launched(slots(starving(mins(16))), "new", |claim| claim.condition("Initialized", "False"));
    assert_step_contains(&never_ready, &["release web from a now: Failed"]);
}

#[test]
fn nodes_of_that_zone_are_tried_after_the_failure_pause_or_as_soon_as_such_a_node_is_launched() {
    let after = |since| in_both_zones(slots(due()).old_claim(|claim| starved(claim, since)));
    assert_eq!([mins(9), mins(11)].map(|since| starts(&after(since))), ["placeholder other", "placeholder same"]);
    assert_eq!(starts(&after(mins(9)).host("new", |claim| claim)), "placeholder same");
    assert_eq!(starts(&after(mins(9)).host("new", |claim| claim.label(keys::ZONE_LABEL, "b"))), "placeholder other");
}

/// The placeholder may have lacked an instance of its size, which no label shows.
#[test]
fn several_slots_start_the_next_node_as_early_as_one_slot() {
    for since in [mins(9), mins(11)] {
        let failed = due().old_claim(|claim| starved(claim, since)).claim("small", |claim| claim);
        assert_eq!(starts(&slots(failed.clone())), starts(&failed.note(keys::LAST_FAILURE_AT, ago(since))), "{since}");
    }
}

#[test]
fn only_one_of_them_retries_also_at_their_last_chance() {
    let retrying = slots(starving(secs(5))).with_passed_canary().old_claim(|claim| starved(claim, hours(1)).state("pending"));
    assert_eq!(starts(&retrying.claim("same", |claim| claim.age(days(13)))), "");
}

#[test]
fn a_failure_that_a_dead_pass_has_left_is_counted_once_and_without_a_pause() {
    let left = slots(due()).anchored("a").old_claim(|claim| starved(claim, mins(1)));
    assert_step_contains(&left, &["web: account:", "release web from a now: Shortage"]);
    assert_step_contains(&left.note(keys::LAST_SHORTAGE_AT, ago(mins(1))), &["release web from a now: NoRetry"]);
}
