//! The wait for moved Pods, the protection of workloads that aren't back, and budgets that nodes in flight share.

use super::{counts::counted, *};
use crate::view::Need;

/// The age at which the time that is left is just enough for one node.
pub const LAST_MOMENT: TimeDelta = TimeDelta::minutes(14 * 24 * 60 - 30);

#[test]
fn the_workloads_of_a_node_are_counted_before_its_deletion() {
    assert_in_order(&surged(mins(5)).serving("node-a").serving("node-x"), keys::MOVED, "delete claim a");
}

/// The replacement of `a` is Ready. When its rotation began, `db` had so many Ready Pods.
fn counted_at(pods: usize) -> Fleet {
    surged(mins(5)).moved(
        "web",
        "drains",
        json!({"a": {"since": ago(mins(5)), "workloads": [[["shop", "StatefulSet", "db", [1, ""]], pods]]}}),
    )
}

#[test]
fn they_are_counted_again_before_the_drain() {
    let one = counted_at(1).serving("node-a");
    assert_eq!([one.clone(), one.serving("node-a")].map(|fleet| counted(&fleet, "a")), ["db 1", "db 2"]);
}

/// Anyone can evict a Pod between the list of the node's Pods and the list of the workload's Pods.
#[test]
fn a_pod_that_is_evicted_between_two_lists_is_counted_as_ready_before_the_drain() {
    let elsewhere = surged(mins(5)).mostly_elsewhere();
    let pod = format!("db-{}", elsewhere.objects.len());
    let before = elsewhere.serving("node-a");
    let after = before.clone().change(Kind::Pod, &pod, |pod| pod.deleting(secs(0)));
    let (mut view, _) = read(&before, &config());
    let undisturbed = decide(&before, &view, &config()).steps["web"].running.clone();
    assert!(format!("{undisturbed:?}").contains(keys::MOVED));

    let workloads = std::mem::take(&mut view.facts.pods_of).into_keys().map(Need::PodsOf).collect();
    after.answer(&mut view, &workloads);
    assert_eq!(decide(&before, &view, &config()).steps["web"].running, undisturbed);
}

#[test]
fn a_recount_after_an_eviction_keeps_the_higher_count() {
    let evicted = counted_at(5).serving("node-a").mostly_elsewhere();
    assert_step_contains(&evicted, &["delete claim a"]);
    assert_eq!(counted(&evicted, "a"), "db 5");
}

#[test]
fn the_next_node_waits_until_the_pods_have_recovered_or_their_time_is_over() {
    let after = |entry| due().unready("node-x", mins(3)).drained("web", 1, entry);
    let is_over = due().unready("node-x", mins(10)).drained("web", 1, json!({"ended": ago(mins(10))}));
    assert_step_contains(
        &after(just_gone()),
        &["no rotation can start (settling): StatefulSet shop/db has not recovered", "0 of 1 Pods are Ready", "on Node node-x"],
    );
    assert_step_contains(&after(json!({"ended": ago(mins(10))})), &["no rotation can start (settling)"]);
    assert_step_contains(&is_over.alerted_earlier(), &["web: start:", "Warning WorkloadNotBack"]);
    assert_eq!(action(&after(just_gone()).surge("settleTimeout", json!("0s"))), STARTS);
}

#[test]
fn a_scale_down_and_a_pod_that_was_unready_before_are_not_waited_for() {
    assert_eq!(action(&due().serving("node-x").drained("web", 2, just_gone())), STARTS);
    assert_eq!(action(&due().unready("node-x", hours(1)).drained("web", 1, just_gone())), STARTS);
}

/// The Pods of the workload that this drain has moved can't be listed.
fn unreadable_after(drain: Value) -> Fleet {
    let mut fleet = due().drained("web", 1, drain);
    fleet.failing.insert(Need::PodsOf(typed(&json!(["shop", "StatefulSet", "db", [1, ""]]))), "HTTP 500".into());
    fleet
}

#[test]
fn a_workload_whose_pods_cannot_be_read_is_not_reported_as_recovered() {
    assert_step_contains(&unreadable_after(just_gone()), &["no rotation can start (settling)", "HTTP 500"]);
}

#[test]
fn a_ready_pod_holds_its_node_in_every_pool_until_the_last_moment() {
    assert_step_contains(&due().half_down(), &["web: idle:", "NodeHeld", "StatefulSet shop/db has not recovered"]);
    for grace in [json!("1h"), Value::Null] {
        let aged = |fleet: Fleet, age| fleet.old_claim(|claim| claim.age(age).spec("terminationGracePeriod", grace.clone()));
        let one_of_five_down = |fleet: Fleet| fleet.half_down().mostly_elsewhere().drained("other", 5, overdue());
        assert_step_contains(&one_of_five_down(aged(due(), days(13))), &["web: idle:"]);
        assert_step_contains(&one_of_five_down(aged(due(), LAST_MOMENT)), &["web: start:"]);
        assert_step_contains(&one_of_five_down(aged(surged(mins(5)), LAST_MOMENT)), &["delete claim a"]);
    }
    assert!(!check(&surged(mins(5)).half_down()).contains("delete claim a"));
}

#[test]
fn each_of_many_workloads_of_a_drain_holds_its_nodes() {
    for others in 0..8 {
        let names = (0..others).map(|other| format!("other-{other}")).chain(["db".into()]);
        let workloads = Vec::from_iter(names.map(|name| json!([["shop", "StatefulSet", name, [1, ""]], 2])));
        let fleet = due().half_down().drained("other", 2, merged(overdue(), &json!({"workloads": workloads})));
        assert_step_contains(&fleet, &["web: idle:", "StatefulSet shop/db has not recovered"]);
    }
}

#[test]
fn a_due_node_with_only_unready_pods_goes_first() {
    let fleet = due().claim("b", |claim| claim.age(days(7))).unready("node-a", mins(20));
    assert_eq!(starts(&fleet), "placeholder b");
    assert_eq!(starts(&fleet.drained("web", 1, overdue()).alerted_earlier()), "placeholder a");
}

#[test]
fn nodes_are_replaced_together_only_if_their_budget_allows_all_their_pods() {
    let sharing = due().claim("c", |claim| claim).beside_drain("b").serving("node-a").serving("node-b").mostly_elsewhere();
    assert_eq!([1, 2].map(|allowed| starts(&sharing.clone().allowing(allowed))), ["placeholder c", "placeholder a"]);
}

#[test]
fn a_pass_looks_past_many_nodes_of_one_age_that_share_a_budget() {
    let node = |fleet: Fleet, place: usize| {
        let name = format!("n{place:03}");
        let fleet = fleet.claim(&name, |claim| claim.spec("expireAfter", json!("Never")));
        if place < 120 { fleet.serving(&format!("node-{name}")) } else { fleet }
    };
    let fleet = (0..140).fold(fleet().beside_drain("x").serving("node-x"), node).allowing(1);
    for minute in 0..3 {
        let started = starts(&fleet.when(now() + mins(minute)));
        assert!(started.as_str() >= "placeholder n120", "minute {minute}: {started}");
    }
}

#[test]
fn of_two_pools_under_one_tight_budget_the_more_urgent_starts() {
    let fleet = due().other_pool("other", days(7)).serving("node-a").serving("node-other").mostly_elsewhere();
    assert_step_contains(&fleet.clone().allowing(1), &["other: start:", "no rotation can start (shared-budget)"]);
    assert_step_contains(&fleet.allowing(2), &["other: start:", "web: start:"]);
}

#[test]
fn a_record_that_cannot_be_read_is_reported_and_stops_nothing() {
    assert_step_contains(&due().note(keys::MOVED, "{"), &["StateUnreadable", "web: start:"]);
}

#[test]
fn one_starting_pod_of_many_keeps_the_slot_of_its_drain() {
    assert_eq!(starts(&due().mostly_elsewhere().unready("node-x", secs(30)).drained("web", 4, just_gone())), "");
}

#[test]
fn a_terminating_pod_is_only_waited_for_if_it_may_be_the_moved_one() {
    let terminating = due().running("db", "node-y", |pod| pod.deleting(-secs(10))).drained("web", 2, just_gone()).wanting(2);
    let moved_is_ready = terminating.clone().running("db", "node-x", |pod| pod.age(mins(2)).ready_for(mins(1)));
    let has_successor = terminating.clone().serving("node-x").unready("node-x", hours(1));
    let fleets = [terminating.serving("node-x"), moved_is_ready, has_successor];
    assert_eq!(fleets.map(|fleet| starts(&fleet)), ["", "placeholder a", "placeholder a"]);
}

#[test]
fn a_workload_whose_pods_cannot_be_read_is_only_down_once_it_is_broken() {
    let down = |ended| {
        let assessment = only_step(&unreadable_after(json!({"ended": ago(ended)}))).assessment;
        (assessment.down, assessment.down_for_now.len())
    };
    assert_eq!([mins(19), mins(20)].map(down), [(0, 0), (1, 0)]);
}

#[test]
fn a_finished_drain_frees_its_slot_while_another_drain_moves_the_same_workload() {
    let entry = |since| json!({"since": ago(since), "workloads": [[["shop", "StatefulSet", "db", [1, ""]], 2]]});
    let draining = due()
        .surge("maxSurge", json!(2))
        .with_passed_canary()
        .with_draining_anchor("y", mins(4))
        .host("y", |claim| claim.state("draining").deleting(mins(4)));
    let both =
        draining.serving("node-z").unready("node-x", mins(3)).moved("web", "drains", json!({"y": entry(mins(5)), "x": entry(mins(4))}));
    assert_eq!(starts(&both), "placeholder a");
}

#[test]
fn a_pass_is_due_each_minute_while_pods_are_awaited_and_else_when_a_watch_can_end() {
    let settling = fleet().unready("node-x", mins(3)).drained("web", 1, just_gone());
    let canary = fleet().canary(json!({"run": run("old", "daemonSets")})).host("new", |claim| claim.age(secs(30)));
    let watching = fleet().watching("web", "db", 1, mins(5)).running("db", "node-x", |pod| pod.age(mins(6)).ready_for(mins(5)));
    let wakes = [settling, canary, losing(fleet(), &["one"]), watching].map(|fleet| only_step(&fleet).wait.wake_at().unwrap() - now());
    assert_eq!(wakes, [mins(1), mins(1), mins(1), mins(5)]);
}
