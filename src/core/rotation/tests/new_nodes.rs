//! The proof of a pool's new nodes by their DaemonSets.

use super::{canary::stored, recovery::LAST_MOMENT, *};
use crate::stored::canary::Scope;

const DRAINS: &str = "delete claim a";

/// The DaemonSet is Ready on the old node. The attempt began that long ago, and its node came two minutes later.
fn failing(since: TimeDelta) -> Fleet {
    surged(since).change(Kind::NodeClaim, "b", |claim| claim.age(since - mins(2))).agent("node-a", "True").agent("node-b", "False")
}

fn agents_since(since: TimeDelta) -> Value {
    json!({"since": ago(since), "daemonSets": ["shop/agent"]})
}

/// The canary is gone, and had no workload.
fn running(fleet: Fleet) -> Fleet {
    fleet.canary(json!({"run": {"claim": "old", "scope": "daemonSets", "nodes": agents_since(mins(40))}}))
}

/// The DaemonSet is Ready on the node `a`, and has failed on a new one.
fn halted(fleet: Fleet, since: TimeDelta) -> Fleet {
    fleet
        .agent("node-a", "True")
        .canary(json!({"verdict": {"halted": {"at": ago(since), "why": "it fails", "cause": {"daemonSet": agents_since(since)}}}}))
}

/// Three slots, a due node, and a canary that has gone.
fn with_slots() -> Fleet {
    due().surge("maxSurge", json!(3)).with_passed_canary()
}

#[test]
fn the_drain_waits_for_the_daemon_sets_of_the_new_node_and_the_failure_stops_the_pool() {
    let drains = |(old, new)| check(&surged(mins(5)).agent("node-a", old).agent("node-b", new)).contains(DRAINS);
    assert_eq!([("True", "True"), ("False", "False"), ("True", "False")].map(drains), [true, true, false]);
    assert_step_contains(
        &failing(mins(16)),
        &["RotationFailed", "NewNodesBad", "DaemonSet shop/agent was Ready on the old node", keys::MOVED],
    );
    assert_eq!(starts(&halted(due(), mins(40))), "");
}

/// The manual's recipe for a container image whose pull takes 25 minutes.
#[test]
fn a_daemon_set_can_pre_pull_if_the_timeouts_cover_the_pull() {
    let raised = |fleet: Fleet| fleet.surge("readyTimeout", json!("40m")).surge("settleTimeout", json!("30m"));
    let pulling = check(&raised(failing(mins(27))));
    assert!(pulling.contains("web: await-surge") && !pulling.contains("NewNodesBad"), "{pulling}");
    assert_step_contains(&raised(surged(mins(28)).agent("node-a", "True").agent("node-b", "True")), &[DRAINS]);

    // A node that Karpenter has launched for other Pods pulls too.
    let beside_canary = running(due()).host("x", |claim| claim.age(mins(25))).agent("node-x", "False");
    let is_halted = |fleet: Fleet| stored(&fleet).verdict.halt().is_some();
    assert_eq!([beside_canary.clone(), raised(beside_canary)].map(is_halted), [true, false]);
}

#[test]
fn a_daemon_set_that_was_already_failing_on_an_existing_host_makes_the_placeholder_request_a_whole_node() {
    let with_host = |age| failing(mins(2)).change(Kind::NodeClaim, "b", |claim| claim.age(age));
    assert_step_contains(&with_host(days(1)), &["but not on Node node-b, so the placeholder is recreated with the size of a whole node"]);
    assert!(!check(&with_host(mins(3))).contains("recreated"), "its DaemonSet may still be starting");
    assert!(!check(&failing(mins(14))).contains("recreated"), "the next node would have the same AMI");
}

/// The placeholder for a whole node has landed on an old node where the DaemonSet fails.
fn rejected_twice(since: TimeDelta) -> Fleet {
    let old_host = failing(since).change(Kind::NodeClaim, "b", |claim| claim.age(days(1)));
    old_host.change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, "whole-node"))
}

#[test]
fn an_existing_host_that_takes_even_a_whole_node_is_cordoned_if_another_node_can_be_had() {
    let is_cordoned = |fleet: Fleet| check(&fleet).contains("cordon node-b");
    let in_shortage = rejected_twice(mins(2)).old_claim(|claim| claim.note(keys::SHORTAGE, "1"));
    let at_limits = rejected_twice(mins(2)).limits(json!({"nodes": "2"}), json!({"nodes": "2"}));
    assert_eq!([rejected_twice(mins(2)), in_shortage, at_limits].map(is_cordoned), [true, true, false]);
}

#[test]
fn an_attempt_that_gets_no_other_node_names_the_daemon_set_and_uncordons_its_host() {
    let cordoned = rejected_twice(mins(16)).change(Kind::Node, "node-b", |node| node.held("a"));
    let waiting = cordoned.placeholder("a", |pod| pod.note(keys::RESERVATION, "whole-node"));
    assert_step_contains(&waiting, &["no replacement node was usable", "shop/agent", "restore node-b"]);
}

#[test]
fn a_node_that_came_just_before_the_timeout_stops_nothing() {
    let outcome = |(since, age)| {
        let told = check(&failing(since).change(Kind::NodeClaim, "b", |claim| claim.age(age)));
        ["RotationFailed", "NewNodesBad"].map(|reason| told.contains(reason))
    };
    let attempts = [(mins(15), mins(5)), (mins(16), secs(299)), (mins(16), mins(5))];
    assert_eq!(attempts.map(outcome), [[false, false], [true, false], [true, true]]);
}

/// A tenant's Pod that names a DaemonSet as its owner looks the same.
#[test]
fn a_daemon_set_without_a_pod_on_the_new_node_holds_the_drain_only_while_its_controller_has_time() {
    let drains =
        |age| check(&surged(mins(5)).agent("node-a", "True").change(Kind::NodeClaim, "b", |claim| claim.age(age))).contains(DRAINS);
    assert_eq!([secs(59), secs(60)].map(drains), [false, true]);
}

#[test]
fn it_holds_the_next_start_no_longer() {
    let with_new_node = |age| starts(&running(with_slots()).host("new", |claim| claim.age(age)));
    assert_eq!([secs(59), secs(60)].map(with_new_node), ["", "placeholder a"]);
}

#[test]
fn imitations_in_one_namespace_do_not_crowd_a_daemon_set_out() {
    let imitation = |fleet: Fleet, index: usize| {
        let owner = json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "name": format!("d{index}"), "uid": "d"});
        let (name, patch) = (format!("d{index}"), json!({"metadata": {"namespace": "aaa", "ownerReferences": [owner]}}));
        fleet.pod(&name, "node-a", |pod| pod).patch(Kind::Pod, &name, patch)
    };
    assert!(!check(&(0..40).fold(failing(mins(5)), imitation)).contains(DRAINS));
}

#[test]
fn the_canary_tests_the_ami_although_it_is_out_of_time() {
    // Nine nodes have the rest of this window.
    let crowd = |fleet: Fleet| (0..8).fold(fleet, |fleet, index| fleet.claim(&format!("n{index}"), |claim| claim.age(days(13))));
    let pressed = |since| crowd(failing(since).old_claim(|claim| claim.age(days(13))));
    assert_eq!([mins(6), mins(14)].map(|since| check(&pressed(since)).contains(DRAINS)), [false, false]);
    assert_step_contains(&pressed(mins(6)).with_passed_canary(), &[DRAINS, "SafeguardYielded", "DaemonSet shop/agent"]);
    assert!(!check(&halted(pressed(mins(6)), mins(30))).contains(DRAINS));
}

#[test]
fn at_the_last_attempt_a_daemon_set_gets_all_time_that_is_left() {
    let last = |since| failing(since).old_claim(|claim| claim.age(LAST_MOMENT));
    assert!(!check(&last(mins(11))).contains(DRAINS));
    assert_step_contains(&last(mins(13)), &[DRAINS, "SafeguardYielded", "a retry would be too late"]);
}

#[test]
fn an_ami_that_turns_bad_after_the_canary_stops_the_starts() {
    let pass = json!({"at": ago(mins(30)), "scope": "workloads", "nodes": agents_since(mins(40))});
    let passed =
        with_slots().canary(json!({"verdict": {"passed": pass}})).host("good", |claim| claim.age(mins(30))).agent("node-good", "True");
    let with_bad_node = |age| passed.clone().host("bad", |claim| claim.age(age)).agent("node-bad", "False");
    assert_eq!([mins(9), mins(10)].map(|age| starts(&with_bad_node(age))), ["placeholder a", ""]);
}

#[test]
fn the_next_window_tries_one_node_and_so_does_a_corrected_ami() {
    let failed = |since| halted(with_slots(), since);
    assert_eq!([hours(1), hours(1) + secs(1), days(4)].map(|since| starts(&failed(since))), ["", "placeholder a", "placeholder a"]);
    let drifted = |since| starts(&failed(mins(30)).host("bad", |claim| claim.age(mins(30)).drifted_since(since)));
    assert_eq!([mins(30), mins(29)].map(drifted), ["", "placeholder a"]);
}

/// The attempt that halted the NodePool has been rolled back, and its new node is gone.
fn after_rollback(before: impl Fn(Fleet) -> Fleet) -> Fleet {
    let canary = json!(stored(&before(failing(mins(16)))));
    before(due().agent("node-a", "True")).canary(canary)
}

#[test]
fn a_halt_ends_when_no_due_node_runs_the_daemon_set() {
    let halted = after_rollback(|fleet| fleet);
    let deleted = halted.clone().without(Kind::Pod, "agent-node-a");
    let nothing_due = halted.clone().old_claim(|claim| claim.age(days(1)));
    assert_eq!([halted, deleted, nothing_due].map(|fleet| only_step(&fleet).assessment.are_nodes_bad), [true, false, false]);
}

#[test]
fn a_new_template_or_node_class_gets_a_retry_although_all_nodes_were_drifted_already() {
    let version = |hash: &str, generation: u32| json!({"metadata": {"annotations": {keys::HASH: hash}}, "status": {"nodeClassObservedGeneration": generation}});
    let halted = after_rollback(|fleet| fleet.patch(Kind::NodePool, "web", version("bad", 2)));
    let starts_with = |version| starts(&halted.clone().patch(Kind::NodePool, "web", version));
    assert_eq!([version("bad", 2), version("fixed", 2), version("bad", 3)].map(starts_with), ["", "placeholder a", "placeholder a"]);
}

#[test]
fn a_retry_that_brings_no_new_node_is_followed_by_another_unless_the_daemon_set_still_fails_on_a_node() {
    let halt = json!({"at": ago(days(4)), "why": "it fails", "cause": {"daemonSet": agents_since(days(4))}});
    let run = json!({"claim": "old", "scope": "daemonSets", "nodes": agents_since(mins(10))});
    let retried = with_slots().agent("node-a", "True").canary(json!({"verdict": {"retrying": halt}, "run": run}));
    let beside_bad_node = retried.clone().host("bad", |claim| claim.age(days(4))).agent("node-bad", "False");
    assert_eq!([retried, beside_bad_node].map(|fleet| starts(&fleet)), ["placeholder a", ""]);
}

#[test]
fn a_halt_ends_when_the_daemon_set_recovers() {
    let with_agent = |ready| halted(with_slots(), mins(30)).host("new", |claim| claim.age(mins(30))).agent("node-new", ready);
    assert_eq!(["False", "True"].map(|ready| starts(&with_agent(ready))), ["", "placeholder a"]);
}

#[test]
fn a_failure_that_an_earlier_version_stored_still_halts_the_pool() {
    let trial = json!({"since": ago(mins(40)), "daemonSets": ["shop/agent"], "hasWorkload": false, "failure": "it fails"});
    let fleet = due().agent("node-a", "True").moved("web", "trial", trial).note(keys::LAST_ROTATION_AT, ago(mins(30)));
    assert_step_contains(&fleet, &["no rotation can start (new-nodes-bad): it fails"]);

    // The first pass stores the time of the halt, so that a later rotation can't move it.
    assert_eq!(stored(&fleet).verdict.halt().map(|halt| halt.at), Some(now() - mins(30)));
}

#[test]
fn a_halt_from_beyond_the_next_pass_is_dated_now() {
    let dated = |ahead: TimeDelta| stored(&halted(due(), -ahead)).verdict.halt().unwrap().at - now();
    assert_eq!([mins(1), secs(61)].map(dated), [mins(1), secs(0)]);
}

#[test]
fn a_later_bad_node_only_halts_a_pool_that_has_several_slots_and_due_nodes() {
    let halts = |fleet: Fleet, slots: u32, change: fn(Object) -> Object| {
        let pass = json!({"at": ago(mins(30)), "scope": "workloads", "nodes": agents_since(mins(40))});
        let passed = fleet.surge("maxSurge", json!(slots)).canary(json!({"verdict": {"passed": pass}}));
        only_step(&passed.host("bad", |claim| change(claim.age(mins(10)))).agent("node-bad", "False")).assessment.are_nodes_bad
    };
    assert!(halts(due(), 2, |claim| claim));
    assert!(!halts(due(), 1, |claim| claim), "each rotation checks its own node");
    assert!(!halts(fleet(), 2, |claim| claim), "nothing is due");
    assert!(!halts(due(), 2, |claim| claim.deleting(mins(1))), "the node is leaving");
    assert!(!halts(due(), 2, Object::drifted), "the next node gets another AMI");
}

/// Clusters in which the DaemonSet isn't Ready on the new node `b`, which has had its time. Each is at another check: of
/// the canary, of a later node, and of an attempt that times out.
fn at_each_check() -> [Fleet; 3] {
    let with_node = |fleet: Fleet| fleet.host("b", |claim| claim.age(mins(30))).agent("node-b", "False");
    let pass = json!({"at": ago(mins(30)), "scope": "workloads", "nodes": agents_since(mins(40))});
    let passed = due().surge("maxSurge", json!(2)).canary(json!({"verdict": {"passed": pass}}));
    [with_node(running(due())), with_node(passed), failing(mins(16))]
}

fn halts(fleet: &Fleet) -> bool {
    stored(fleet).verdict.halt().is_some()
}

#[test]
fn a_daemon_set_that_is_being_updated_halts_nothing() {
    for fleet in at_each_check() {
        let with_pod = |change: fn(Object) -> Object| fleet.clone().change(Kind::Pod, "agent-node-b", change);
        assert!(halts(&with_pod(|pod| pod.age(mins(10)))));
        assert!(!halts(&with_pod(|pod| pod.age(mins(1)))), "its successor starts");
        assert!(!halts(&with_pod(|pod| pod.deleting(secs(5)))), "it terminates");
    }
}

#[test]
fn a_pod_that_is_recreated_again_and_again_halts_once_passes_have_seen_that_for_longer_than_an_update() {
    for (fleet, longest) in at_each_check().into_iter().zip([mins(12), mins(12), mins(7)]) {
        let young = fleet.change(Kind::Pod, "agent-node-b", |pod| pod.age(secs(20)));
        let canary = json!(stored(&young));
        assert_eq!(canary["lapse"], json!({"daemonSet": "shop/agent", "since": ago(mins(0))}));
        let seen_for = |span| young.clone().canary(merged(canary.clone(), &json!({"lapse": {"since": ago(span)}})));
        assert_eq!([longest - secs(1), longest].map(|span| halts(&seen_for(span))), [false, true]);
        assert_eq!(stored(&seen_for(longest).agent("node-b", "True")).lapse, None, "a Ready Pod ends the lapse");
    }
}

#[test]
fn a_canary_whose_workloads_moved_to_old_nodes_passes_for_daemon_sets_once_all_new_nodes_run_them() {
    let finished =
        fleet().canary(json!({"run": run("old", "workloads")})).host("new", |claim| claim.age(mins(5))).agent("node-new", "True");
    assert_eq!([Scope::DaemonSets, Scope::Workloads].map(|scope| stored(&finished).verdict.covers(scope)), [true, false]);
    let starting = finished.host("newer", |claim| claim.age(mins(2))).agent("node-newer", "False");
    assert!(stored(&starting).run.is_some());
}
