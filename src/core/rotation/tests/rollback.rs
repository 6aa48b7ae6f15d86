//! The rollback at readyTimeout: what is reaped, and what never is.

use super::*;

fn timed_out() -> Fleet {
    fleet().awaiting(mins(15) + secs(1))
}

#[test]
fn ready_timeout_is_inclusive() {
    assert_snapshot!(action(&fleet().awaiting(mins(15))), @"await-surge: creating its placeholder");
}

#[test]
fn without_any_surge_the_node_is_restored_and_the_attempt_failed() {
    assert_snapshot!(check(&timed_out().placeholder("a", |pod| pod)), @"
    asks nodes of web
    asks events about noderotation-surge-a
    web: rollback: no replacement node for NodeClaim a was Ready within readyTimeout 15m
      begin a from [Pending] now | refused: SurgeRefused | instead: give up
      NodePool web: write noderotation.io/last-failure
      note on web that no node came
      [delete the placeholder]
      restore node-a from a | gone is fine
      mark a failed now | refused: SurgeRefused | instead: give up | says RotationFailed: Attempt 1 to replace NodeClaim a failed and was rolled back: no replacement node was Ready within readyTimeout 15m: the placeholder is not scheduled yet
      release web from a now: Failed now | says log: removed the rotation of NodeClaim a from the NodePool's annotations
      unsign web | gone is fine
    ");
}

#[test]
fn the_induced_claim_is_reaped_where_its_node_is_empty() {
    let reap = "reap claim b (uid-b) | gone is fine | says log: deleted the unused NodeClaim b, which was launched for the rotation of a";
    assert_like(
        &timed_out().placeholder("a", |pod| pod.on("node-b")).host("b", |claim| claim),
        &timed_out().placeholder("a", |pod| pod),
        &[
            ("events about noderotation-surge-a", "pods on node-b"),
            ("note on web that no node came", reap),
            ("is not scheduled yet", "is scheduled on node node-b but is not Running yet"),
        ],
    );
}

#[test]
fn only_a_new_and_empty_node_of_the_placeholder_is_reaped() {
    let reaps = |fleet: Fleet| check(&fleet).contains("reap claim b");
    let on = |node| timed_out().placeholder("a", |pod| pod.on(node)).host("b", |claim| claim);
    assert!(!reaps(on("node-b").pod("shop", "node-b", |pod| pod)));
    assert!(!reaps(on("node-b").host("b", |claim| claim.age(mins(16)))));
    assert!(!reaps(on("node-c").host("c", |claim| claim)), "Karpenter launched two for one Pod");
    assert!(reaps(timed_out().old_claim(|claim| claim.note(keys::SURGE_CLAIM, "b")).host("b", |claim| claim)));
}

#[test]
fn a_pass_keeps_no_new_node_whether_it_runs_there_or_waits_for_it() {
    let for_placeholder = |claim: Object| claim.spec("requirements", json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}]));
    let ready = timed_out().placeholder("a", |pod| pod.on("node-b")).host("b", for_placeholder);
    let booting = timed_out().placeholder("a", |pod| pod).host("b", |claim| for_placeholder(claim).condition("Initialized", "False"));
    for (fleet, node) in [(ready, "node-b"), (booting, "")] {
        let labeled = fleet.pod("pass", node, |pod| pod.label("app.kubernetes.io/name", keys::PROGRAM));
        let of_tenant = labeled.patch(Kind::Pod, "pass", owned("batch/v1", "Job"));
        assert!(!check(&of_tenant).contains("reap claim b"), "{node}");
        assert_step_contains(&of_tenant.patch(Kind::Pod, "pass", json!({"metadata": {"namespace": "rotation"}})), &["reap claim b"]);
    }
}

#[test]
fn a_job_that_outlasts_the_attempt_cancels_it_and_the_new_node_stays() {
    let protected = surged(mins(16)).change(Kind::Pod, "app-a", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    let job = protected.clone().change(Kind::Pod, "app-a", |pod| pod.spec("restartPolicy", json!("Never")));
    assert_step_contains(&job, &["web: release", "its replacement node is Ready, but Pod shop/app-a"]);
    assert!(!check(&job).contains("reap claim"));
    let without_node = job.change(Kind::Node, "node-b", |node| node.condition("Ready", "False"));
    assert_step_contains(&without_node, &["RotationFailed", "no replacement node was Ready"]);
    assert_step_contains(&protected, &["RotationFailed", "its drain was still blocked after readyTimeout 15m: the old node is held"]);
}

#[test]
fn a_full_reservation_is_reported() {
    let reserved = requiring(&[term(keys::CAPACITY_TYPE_LABEL, "In", &["reserved"])]);
    let fleet = timed_out().placeholder("a", |pod| pod.spec("affinity", reserved));
    assert_step_contains(&fleet, &["the placeholder is not scheduled yet. A full capacity reservation has no room for a replacement"]);
}
