//! What a pass can't read is never good news.

use super::{
    canary::{after_pass, record, stored},
    recovery::LAST_MOMENT,
    *,
};
use crate::{stored::canary::Scope, view::Need};

impl Fleet {
    fn unable_to_read(mut self, need: Need) -> Self {
        self.failing.insert(need, "HTTP 500".into());
        self
    }
}

fn pods_on(node: &str) -> Need {
    Need::PodsOn(node.into())
}

#[test]
fn broken_workloads_that_become_too_large_leave_the_watch_and_only_a_retry_ends_their_halt() {
    let too_large = Fleet { is_over_limit: true, ..after_pass(losing(due(), &["cart", "db"]), mins(1)) };
    assert_step_contains(&too_large, &["WorkloadUnwatched", "shop/cart", "no rotation can start (new-nodes-bad)"]);
    assert_eq!(record(&too_large).watches, []);
    assert_step_contains(&after_pass(too_large.clone(), mins(30)), &["no rotation can start (new-nodes-bad)"]);
    let next_window = after_pass(too_large, days(3));
    assert_eq!(starts(&next_window), "placeholder a");
    assert!(stored(&next_window).verdict.halt().is_some());
}

#[test]
fn a_canary_does_not_pass_with_a_workload_that_has_become_too_large() {
    let gone = due().canary(json!({"run": run("old", "workloads")})).moved("web", "drains", json!({"old": drain_of("db", mins(5))}));
    let moved = gone.host("new", |claim| claim.age(mins(7))).running("db", "node-new", |pod| pod.age(mins(4)));
    let passes = |is_over_limit| stored(&Fleet { is_over_limit, ..moved.clone() }).verdict.covers(Scope::Workloads);
    assert_eq!([false, true].map(passes), [true, false]);
}

#[test]
fn a_new_node_whose_pods_cannot_be_read_ends_no_halt() {
    let nodes = json!({"since": ago(mins(30)), "daemonSets": ["shop/agent"]});
    let halted = due().canary(json!({"verdict": {"halted": {"at": ago(mins(10)), "why": "it fails", "cause": {"daemonSet": nodes}}}}));
    let healthy = halted.agent("node-a", "True").host("new", |claim| claim.age(mins(20))).agent("node-new", "True");
    assert_eq!(starts(&healthy), "placeholder a");
    assert_eq!(starts(&healthy.unable_to_read(pods_on("node-new"))), "");
}

#[test]
fn no_drifted_node_starts_while_a_broken_workload_cannot_be_read() {
    let drifted = fleet().setting("replaceDrifted", json!(true)).host("a", Object::drifted);
    let unread = drifted.clone().half_down().unable_to_read(Need::PodsOf(typed(&json!(["shop", "StatefulSet", "db", [1, ""]]))));
    assert_eq!([drifted, unread].map(|fleet| decided(&fleet, &config()).steps["web"].start.is_some()), [true, false]);
}

#[test]
fn a_node_in_flight_whose_pods_are_unknown_may_need_all_of_a_pdb() {
    let beside = due().beside_drain("x").serving("node-a").mostly_elsewhere().allowing(1);
    assert_eq!([beside.clone(), beside.unable_to_read(pods_on("node-x"))].map(|fleet| starts(&fleet)), ["placeholder a", ""]);
}

#[test]
fn a_canceled_rotation_whose_node_cannot_be_read_hands_its_workloads_to_the_watch() {
    let canceled = fleet().host("old", |claim| claim.age(days(1))).moved("web", "drains", json!({"old": drain_of("db", mins(5))}));
    assert_eq!(record(&canceled.unready("node-x", mins(3)).unable_to_read(pods_on("node-old"))).watches.len(), 1);
}

/// The canary has passed, and a later node with a healthy DaemonSet can't be read.
fn with_unread_later_node(fleet: Fleet) -> Fleet {
    let pass = json!({"at": ago(mins(30)), "scope": "workloads", "nodes": {"since": ago(mins(40)), "daemonSets": ["shop/agent"]}});
    let passed = fleet.surge("maxSurge", json!(2)).canary(json!({"verdict": {"passed": pass}}));
    passed.host("later", |claim| claim.age(mins(10))).agent("node-later", "True").unable_to_read(pods_on("node-later"))
}

#[test]
fn nothing_starts_or_drains_while_a_later_node_cannot_be_checked_and_the_pass_names_the_read() {
    for fleet in [due(), surged(mins(5)).claim("c", |claim| claim)].map(with_unread_later_node) {
        let step = only_step(&fleet);
        assert!(step.start.is_none() && step.action != Action::Drain && !step.assessment.are_nodes_bad, "{}", step.detail);
        assert_eq!(step.error.unwrap(), "the Pods on Node node-later: HTTP 500");
        let readable = only_step(&Fleet { failing: Default::default(), ..fleet });
        assert!(readable.start.is_some() || readable.action == Action::Drain, "{}", readable.detail);
    }
}

#[test]
fn a_request_and_the_last_moment_override_that_and_an_attempt_still_ends() {
    let requested = due().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    for fleet in [requested, due().old_claim(|claim| claim.age(LAST_MOMENT))] {
        assert_eq!(starts(&with_unread_later_node(fleet)), "placeholder a");
    }
    assert_step_contains(&with_unread_later_node(surged(mins(16)).claim("c", |claim| claim)), &["web: release"]);
}

#[test]
fn nothing_starts_while_a_moved_workload_that_may_have_crashed_since_cannot_be_read() {
    let moved = due().moved("web", "drains", json!({"old": drain_of("db", mins(5))}));
    let moved = moved.host("new", |claim| claim.age(mins(5))).running("db", "node-new", |pod| pod.age(mins(1)).ready_for(secs(5)));
    let unread = |fleet: Fleet| fleet.unable_to_read(Need::PodsOf(typed(&json!(["shop", "StatefulSet", "db", [1, ""]]))));
    let seen_ready = |span| after_pass(moved.clone(), span);
    assert_eq!([starts(&seen_ready(mins(1))), starts(&unread(seen_ready(mins(1))))], ["placeholder a", ""]);
    assert_eq!(starts(&unread(seen_ready(mins(30)))), "placeholder a");
}
