//! Drains wait while two others have each left a workload without a Ready Pod.

use super::{
    rollouts::{rolled_out_within, rolling},
    *,
};

const WAITS: &str = "2 drains have left StatefulSet shop/one, StatefulSet shop/two without a Ready Pod";

/// The NodePool has free slots, and the NodeClaims `one` and `two` have each lost the only Pod of a workload of their name.
fn after_two_drains(fleet: Fleet) -> Fleet {
    let drains = json!({"one": drain_of("one", mins(4)), "two": drain_of("two", mins(3))});
    fleet.surge("maxSurge", json!(6)).with_passed_canary().moved("web", "drains", drains).other_pool("other", mins(20))
}

fn with_new_pod(fleet: Fleet, workload: &str, ready: &str) -> Fleet {
    fleet.running(workload, "node-other", |pod| pod.age(mins(1)).condition("Ready", ready))
}

fn one_down(fleet: Fleet) -> Fleet {
    with_new_pod(with_new_pod(after_two_drains(fleet), "one", "False"), "two", "True")
}

fn two_down(fleet: Fleet) -> Fleet {
    with_new_pod(with_new_pod(after_two_drains(fleet), "one", "False"), "two", "False")
}

fn action_of(fleet: &Fleet) -> Action {
    decided(fleet, &config()).steps["web"].action
}

#[test]
fn no_rotation_starts_and_no_drain_begins_until_one_of_the_workloads_is_ready() {
    for (fleet, actions) in [
        (due(), [Action::Idle, Action::Start]),
        (surged(mins(5)), [Action::AwaitSurge, Action::Drain]),
        (rolled_out_within(mins(1)), [Action::AwaitSurge, Action::Drain]),
    ] {
        assert_eq!([two_down, one_down].map(|down| action_of(&down(fleet.clone()))), actions);
        assert_step_contains(&two_down(fleet), &[WAITS]);
    }
}

#[test]
fn a_statefulset_whose_old_pod_terminates_counts_until_its_drain_is_overlong() {
    let terminating = |since| {
        let fleet = with_new_pod(after_two_drains(surged(mins(5))), "one", "False").claim("two", |claim| claim.deleting(since));
        action_of(&fleet.running("two", "node-two", |pod| pod.deleting(secs(-20))))
    };
    assert_eq!([mins(1), mins(40)].map(terminating), [Action::AwaitSurge, Action::Drain]);
}

#[test]
fn a_request_and_the_last_moment_override_it_and_the_event_names_the_workloads() {
    let requested = surged(mins(5)).old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))));
    let expiring = surged(mins(5)).old_claim(|claim| claim.age(days(14) - mins(20)));
    for fleet in [requested, expiring] {
        assert_step_contains(&two_down(fleet), &["web: drain", "a safeguard (Two drains have left workloads without a Ready Pod)", WAITS]);
    }
}

/// The drain of `a` waits for two outages, beside so many other nodes of this age. `maxAge` is 10 days.
fn beside(fleet: Fleet, name: &str, count: usize, age: TimeDelta) -> Fleet {
    (0..count).fold(fleet, |fleet, index| fleet.claim(&format!("{name}-{index}"), |claim| claim.age(age))).setting("maxAge", json!("10d"))
}

fn near_max_age(count: usize) -> Fleet {
    beside(two_down(surged(mins(5))), "near", count, days(10) - mins(20))
}

fn protecting(fleet: Fleet, name: &str, count: usize) -> Fleet {
    let protect = |pod: Object| pod.note(keys::DO_NOT_DISRUPT, "true");
    (0..count).fold(fleet, |fleet, index| fleet.change(Kind::Pod, &format!("app-{name}-{index}"), protect))
}

#[test]
fn it_is_overridden_if_more_than_two_nodes_would_exceed_max_age_and_an_event_reports_that() {
    assert_eq!([1, 2, 3].map(|count| action_of(&near_max_age(count))), [Action::AwaitSurge, Action::AwaitSurge, Action::Drain]);
    assert_step_contains(&near_max_age(3), &["SafeguardYielded", "because nodes would otherwise exceed maxAge", WAITS]);
    assert_eq!(action_of(&beside(two_down(surged(mins(5))), "early", 3, days(6))), Action::AwaitSurge);
}

#[test]
fn it_is_not_overridden_if_as_many_nodes_are_too_old_already() {
    let overdue = |count| action_of(&beside(near_max_age(3), "overdue", count, days(11)));
    assert_eq!([2, 3].map(overdue), [Action::Drain, Action::AwaitSurge]);
}

#[test]
fn held_nodes_neither_override_it_nor_prevent_that() {
    assert_eq!(action_of(&protecting(near_max_age(3), "near", 1)), Action::AwaitSurge);
    assert_eq!(action_of(&protecting(beside(near_max_age(3), "overdue", 40, days(11)), "overdue", 40)), Action::Drain);
}

#[test]
fn a_settle_timeout_of_zero_turns_it_off() {
    assert_eq!(action_of(&two_down(surged(mins(5))).surge("settleTimeout", json!("0s"))), Action::Drain);
}

#[test]
fn a_broken_workload_does_not_count_even_if_two_drains_have_moved_it() {
    let drains = json!({"first": drain_of("one", mins(4)), "second": drain_of("one", mins(3))});
    let late = with_new_pod(after_two_drains(surged(mins(5))).moved("web", "drains", drains), "one", "False");
    let broken = losing(late.clone(), &["one"]);
    assert_eq!([late, broken].map(|fleet| check(&fleet).contains("2 drains have left")), [true, false]);
}

#[test]
fn an_attempt_that_only_waited_is_canceled_even_if_the_wait_ends_at_its_timeout() {
    for fleet in [surged(mins(16)), rolled_out_within(mins(16))] {
        assert_eq!([two_down, one_down].map(|down| action_of(&down(fleet.clone()))), [Action::Release; 2]);
    }
}

#[test]
fn it_is_rolled_back_with_an_unfinished_rollout_without_a_ready_replacement_or_after_a_halt() {
    assert_step_contains(&two_down(rolling(mins(16))), &["web: rollback", "Deployment shop/a: ", WAITS]);
    for fleet in [surged(mins(16)), rolled_out_within(mins(16))].map(two_down) {
        let not_ready = fleet.clone().change(Kind::Node, "node-b", |node| node.condition("Ready", "False"));
        assert_eq!([not_ready, losing(fleet, &["three", "four"])].map(|fleet| action_of(&fleet)), [Action::Rollback; 2]);
    }
}
