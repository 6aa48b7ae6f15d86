//! `pending`: every pass re-asserts, then looks at the placeholder.

use super::*;
use crate::rotation::step::WaitKind;

/// The action on a surge that came in this way.
fn drains(path: &str) -> String {
    format!("drain: Node node-b ({path}) is Ready after 5m: deleting and draining NodeClaim a")
}

#[test]
fn an_anchor_alone_begins_the_attempt() {
    assert_like(&due().anchored("a"), &fleet().awaiting(mins(5)), &[("03:10:01", "03:15:01")]);
}

#[test]
fn a_missing_placeholder_is_created_and_everything_re_asserted() {
    assert_snapshot!(check(&fleet().awaiting(mins(5))), @r"
    asks nodes of web
    asks pods on node-a, local volumes
    asks budgets in shop
    asks node-a
    web: await-surge: creating its placeholder
      [begin a]
      [cordon node-a] | instead: step aside
      create the placeholder of a (cpu 1) | refused: SurgeRefused | instead: clean up
      wakes 2026-12-02T03:10:01Z
    ");
}

#[test]
fn a_freeze_holds_what_escalates_and_nothing_else() {
    let until = "2026-12-02T04:00:00Z";
    assert_snapshot!(check(&fleet().awaiting(mins(5)).note(keys::FREEZE, until)), @"
    asks nodes of web
    web: await-surge: the drain of a is blocked (frozen): the NodePool is paused (freeze), until 2026-12-02T04:00:00Z; the attempt times out at 2026-12-02T03:10:00Z
      [begin a]
      [cordon node-a] | instead: step aside
      wakes 2026-12-02T03:10:01Z
    ");
    assert_snapshot!(action(&surged(mins(5)).note(keys::FREEZE, "some day")), @r#"await-surge: the drain of a is blocked (frozen): noderotation.io/freeze: "some day" is not an RFC 3339 timestamp, so rotations stay paused; the attempt times out at 2026-12-02T03:10:00Z"#);
    assert_eq!(action(&surged(mins(5)).note(keys::FREEZE, ago(secs(0)))), drains("provisioned"));
}

#[test]
fn a_suspended_policy_holds_a_drain_that_has_not_begun() {
    let suspended = surged(mins(5)).setting("suspend", json!(true));
    assert_snapshot!(action(&suspended), @"await-surge: the drain of a is blocked (suspended): suspended: spec.suspend of RotationPolicy weekly is true; the attempt times out at 2026-12-02T03:10:00Z");
}

#[test]
fn a_timeout_behind_a_gate_names_the_gate_unless_the_replacement_is_missing_too() {
    let frozen = |fleet: Fleet| fleet.note(keys::FREEZE, "2026-12-02T04:00:00Z");
    let held = "rolled back: its drain was still blocked (frozen) after readyTimeout 15m: the NodePool is paused (freeze)";
    assert_step_contains(&frozen(surged(mins(16))), &[held]);
    assert_step_contains(&frozen(fleet().awaiting(mins(16))), &[held]);
    assert_step_contains(
        &frozen(fleet().awaiting(mins(16)).placeholder("a", |pod| pod)),
        &["rolled back: no replacement node was Ready within readyTimeout"],
    );
}

#[test]
fn other_gates_hold_no_rotation_that_is_in_flight() {
    let fleet = surged(mins(5)).note(keys::LAST_FAILURE_AT, ago(mins(1))).note(keys::LAST_ROTATION_AT, ago(mins(1))).change(
        Kind::NodePool,
        "web",
        |pool| pool.spec("replicas", json!(3)).deleting(mins(1)),
    );
    assert_snapshot!(action(&fleet.when(at("2026-12-02T03:09:00Z"))), @"drain: Node node-b (provisioned) is Ready after 14m: deleting and draining NodeClaim a");
}

#[test]
fn an_ended_placeholder_is_replaced_in_the_same_attempt() {
    let fleet = placed(|mut pod| {
        pod.0["status"] = json!({"phase": "Failed", "reason": "Evicted", "message": "low on memory"});
        pod.on("node-b")
    });
    assert_snapshot!(check(&fleet), @"
    asks nodes of web
    asks node-a, pods on node-a
    web: await-surge: its placeholder terminated (Failed: Evicted: low on memory), so the placeholder is recreated
      [begin a]
      [cordon node-a] | instead: clean up
      [delete the placeholder]
      create the placeholder of a (cpu 1) | refused: SurgeRefused | instead: clean up
      wakes 2026-12-02T03:10:01Z
    ");
}

#[test]
fn a_terminating_placeholder_holds_the_name() {
    assert_snapshot!(check(&placed(|pod| pod.deleting(secs(5)))), @"
    asks nodes of web
    web: await-surge: the previous placeholder noderotation-surge-a is terminating
      [begin a]
      [cordon node-a] | instead: clean up
      wakes 2026-12-02T03:10:01Z
    ");
}

/// The step while the placeholder has no node, so old, and these Events about it: reporter, reason, message.
fn unbound(age: TimeDelta, said: &[(&str, &str, &str)]) -> String {
    let fleet = said.iter().fold(placed(|pod| pod.age(age)), |fleet, (reporter, reason, message)| fleet.event(reporter, reason, message));
    let text = check(&fleet);
    text.lines().filter(|line| line.starts_with("web") || line.contains(" ! ")).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_node_that_is_on_its_way_is_no_warning() {
    let scheduler = ("default-scheduler", "FailedScheduling", "0/4 nodes are available.");
    assert_snapshot!(unbound(secs(5), &[scheduler]), @"web: await-surge: the placeholder noderotation-surge-a is not scheduled yet");
    assert_snapshot!(unbound(mins(9), &[scheduler, ("karpenter", "Nominated", "Pod should schedule on: nodeclaim/web-x")]), @"web: await-surge: Karpenter is launching a node for the placeholder noderotation-surge-a: Pod should schedule on: nodeclaim/web-x");
    let assigned = ("default-scheduler", "Scheduled", "Successfully assigned rotation/noderotation-surge-a to node-b");
    assert_snapshot!(unbound(secs(5), &[assigned, ("karpenter", "FailedScheduling", "no instance type fits")]), @"web: await-surge: Successfully assigned rotation/noderotation-surge-a to node-b");
}

#[test]
fn a_placeholder_that_karpenter_cannot_or_will_not_place_is_reported() {
    let scheduler = ("default-scheduler", "FailedScheduling", "0/4 nodes are available.");
    assert_snapshot!(unbound(secs(5), &[scheduler, ("karpenter", "FailedScheduling", "no instance type fits")]), @"
    web: await-surge: The placeholder noderotation-surge-a is not scheduled yet. karpenter: no instance type fits; default-scheduler: 0/4 nodes are available.
      ! Warning SurgeUnschedulable on NodeClaim a: [the words of the action]
    ");
    assert_snapshot!(unbound(mins(2), &[scheduler]), @"
    web: await-surge: Karpenter has not reacted to the placeholder noderotation-surge-a for 2m. Check that Karpenter is running. Its log lists the Pods that it ignores, for example because an admission controller added a node selector. It also reports nothing if a capacity reservation is full. default-scheduler: 0/4 nodes are available.
      ! Warning SurgeIgnored on NodeClaim a: [the words of the action]
    ");
    // Another autoscaler's words are not Karpenter's.
    let other = unbound(mins(2), &[("cluster-autoscaler", "NotTriggerScaleUp", scheduler.2)]);
    assert_eq!(other, unbound(mins(2), &[scheduler]).replace(scheduler.0, "cluster-autoscaler"));
}

#[test]
fn a_placeholder_on_a_node_that_is_due_makes_way_for_one_as_large_as_a_node() {
    let due = surged(mins(5)).host("b", |claim| claim.age(days(7)));
    assert_snapshot!(check(&due), @"
    asks nodes of web
    asks node-a, pods on node-a
    asks pods without a node
    web: await-surge: the placeholder's node node-b is also due for replacement, so the placeholder is recreated with the size of a whole node
      aside: NodePool web: record whether Nodes are tainted, and the slow drains | says 
      [begin a]
      [cordon node-a] | instead: clean up
      note that b came for a
      [delete the placeholder]
      create the placeholder of a (cpu 3800m) | refused: SurgeRefused | instead: clean up
      wakes 2026-12-02T03:10:01Z
    ");
    let full = due.change(Kind::NodePool, "web", |pool| pool.spec("limits", json!({"nodes": 2})));
    assert_eq!(action(&full), drains("absorbed"));
}

#[test]
fn a_bound_placeholder_that_does_not_run_is_reported_with_the_reason_and_its_claim_noted() {
    let pulling = json!([{"name": "pause", "image": "pause", "state": {"waiting": {"reason": "ErrImagePull", "message": "no such host"}}}]);
    let fleet = placed(|pod| pod.on("node-b").status("containerStatuses", pulling));
    assert_snapshot!(check(&fleet.host("b", |claim| claim)), @"
    asks nodes of web
    asks pods on node-a
    web: await-surge: the placeholder is scheduled on Node node-b but is not Running: image pause: ErrImagePull: no such host
      [begin a]
      [cordon node-a] | instead: clean up
      note that b came for a
      wakes 2026-12-02T03:10:01Z
    ");
}

#[test]
fn a_running_placeholder_on_a_node_that_is_not_ready_waits() {
    let fleet = surged(mins(5)).change(Kind::Node, "node-b", |node| node.condition("Ready", "False"));
    assert_snapshot!(check(&fleet), @r"
    asks nodes of web
    asks pods on node-a
    asks node-b
    web: await-surge: the placeholder's node node-b is not Ready
      [begin a]
      [cordon node-a] | instead: clean up
      note that b came for a
      wakes 2026-12-02T03:10:01Z
    ");
    let gone = placed(|pod| pod.on("node-x").phase("Running"));
    assert_snapshot!(action(&gone), @r"await-surge: the placeholder's node node-x does not exist");
    let own = placed(|pod| pod.on("node-a").phase("Running"));
    assert_snapshot!(action(&own), @"await-surge: the placeholder is running on the old node node-a, so the placeholder is recreated");
}

#[test]
fn a_ready_surge_drains_the_old_node() {
    assert_snapshot!(check(&surged(mins(5))), @r"
    asks nodes of web
    asks pods on node-a
    asks node-b
    asks node-a, pods on node-b
    asks budgets in shop, local volumes
    web: drain: Node node-b (provisioned) is Ready after 5m: deleting and draining NodeClaim a
      NodePool web: write noderotation.io/moved-workloads
      [begin a]
      [cordon node-a] | instead: clean up
      note that b came for a
      protect node-b for a
      mirror draining of a on web now, surge provisioned 5m
      mark a draining from [Pending] | refused: SurgeRefused | instead: clean up | says log: the replacement for NodeClaim a, Node node-b, is Ready after 5m: draining
      [delete the placeholder]
      delete claim a (uid-a) | gone is fine | refused: DeleteRefused | instead: clean up
      wakes 2026-12-02T03:01:00Z
    ");
}

#[test]
fn a_node_that_was_there_before_may_take_the_placeholder_too() {
    let differences = [("provisioned", "absorbed"), ("asks node-b\nasks node-a, ", "asks node-a, node-b\nasks ")];
    assert_like(&surged(mins(5)).host("b", |claim| claim.age(days(2))), &surged(mins(5)), &differences);
}

#[test]
fn a_start_that_cannot_be_used_is_stamped_again() {
    for stamp in ["yesterday", "2026-12-02T03:00:01Z", ""] {
        let fleet = fleet().awaiting(mins(5)).old_claim(|claim| claim.note(keys::STARTED_AT, stamp));
        assert!(check(&fleet).contains("web: await-surge: creating its placeholder"), "{stamp:?}");
    }
}

#[test]
fn the_start_of_an_earlier_attempt_does_not_end_this_one() {
    let old = |state: &'static str| fleet().anchored("a").claim("a", move |claim| claim.state(state).note(keys::STARTED_AT, ago(days(2))));
    assert_snapshot!(action(&old("")), @"await-surge: creating its placeholder");
    assert_snapshot!(action(&old("unheard-of")), @"await-surge: creating its placeholder");
    assert_snapshot!(action(&old("pending")), @"rollback: no replacement node for NodeClaim a was Ready within readyTimeout 15m");
}

#[test]
fn a_node_that_is_gone_waits_for_the_timeout_and_is_reported() {
    let fleet = fleet().awaiting(mins(5)).without(Kind::Node, "node-a");
    assert_snapshot!(check(&fleet), @r"
    asks nodes of web
    asks pods on node-a, local volumes
    asks budgets in shop
    asks node-a
    web: await-surge: Node node-a of NodeClaim a no longer exists
      [begin a]
      [cordon node-a] | instead: step aside
      error: Node node-a of NodeClaim a no longer exists
      wakes 2026-12-02T03:10:01Z
    ");
}

#[test]
fn a_surge_whose_claim_does_not_name_its_node_yet_is_recognized_by_the_nodes_age() {
    let path = |age: TimeDelta| {
        let fleet =
            surged(mins(5)).host("b", |claim| claim.status("nodeName", Value::Null)).change(Kind::Node, "node-b", |node| node.age(age));
        action(&fleet)
    };
    assert_eq!(path(mins(4)), drains("provisioned"));
    assert_eq!(path(mins(6)), drains("absorbed"));
}

#[test]
fn a_step_knows_whether_an_event_reports_the_wait_of_its_rotation() {
    let is_reported_after = |wait| {
        let step = only_step(&placed(|pod| pod.age(wait)));
        step.assessment.in_flight[0].wait_kind == WaitKind::Reported
    };
    assert_eq!([secs(5), mins(5)].map(is_reported_after), [false, true]);
}
