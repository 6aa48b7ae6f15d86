//! What starts while a moved workload is failing.

use super::*;
use crate::rotation::blocker_table::BlockerKind;

fn requested(claim: Object) -> Object {
    claim.note(keys::ROTATE_REQUESTED, ago(mins(2)))
}

/// The NodeClaim that starts, if any.
fn started(fleet: &Fleet) -> String {
    only_step(fleet).start.map(|start| start.candidate.claim).unwrap_or_default()
}

#[test]
fn only_a_request_for_the_node_of_a_late_workload_skips_settling_and_the_pauses() {
    for slots in [1, 3] {
        let late = due().host("bad", |claim| claim.age(mins(5))).unready("node-bad", mins(3)).drained("web", 1, just_gone());
        let late = late.surge("maxSurge", json!(slots));
        let resting = late.clone().note(keys::LAST_ROTATION_AT, ago(mins(1))).note(keys::LAST_FAILURE_AT, ago(mins(1)));
        for fleet in [late, resting] {
            assert_eq!(started(&fleet.clone().old_claim(requested)), "");
            assert_eq!(started(&fleet.clone().note(keys::RESTART_REQUESTED, ago(mins(2)))), "");
            assert_eq!(started(&fleet.old_claim(requested).change(Kind::NodeClaim, "bad", requested)), "bad", "{slots} slots");
        }
    }
}

/// A workload broke a quarter of an hour ago, and is down on the node of `bad`. No pass has stored the alert.
fn down() -> Fleet {
    troubles::add(due().host("bad", |claim| claim.age(mins(29))), BlockerKind::TimeToAct)
}

#[test]
fn nothing_starts_for_twice_the_settle_timeout_after_the_alert() {
    assert_step_contains(&down(), &["(time-to-act)", "write noderotation.io/alerted-at", "Rotations resume at 2026-12-02T03:20:00Z"]);
    assert_eq!(started(&down().surge("maxSurge", json!(3)).with_passed_canary()), "");
    assert_eq!([mins(20) - secs(1), mins(20)].map(|since| started(&down().note(keys::ALERTED_AT, ago(since)))), ["", "a"]);
}

#[test]
fn it_waits_once_in_a_window_and_not_for_a_workload_of_an_earlier_one() {
    assert_eq!([mins(50), days(4)].map(|since| started(&down().note(keys::ALERTED_AT, ago(since)))), ["a", ""]);
    assert_eq!(started(&down().note(keys::ALERTED_AT, ago(mins(15))).when(now() + days(3))), "a");
}

#[test]
fn ready_pods_a_pinned_ami_and_a_settle_timeout_of_zero_end_the_wait() {
    let waiting = || down().note(keys::ALERTED_AT, ago(mins(1)));
    let (_, pod) = waiting().objects.into_keys().find(|(_, name)| name.starts_with("crashing")).unwrap();
    for fleet in [
        waiting().change(Kind::Pod, &pod, |pod| pod.condition("Ready", "True")),
        waiting().change(Kind::NodeClaim, "bad", |claim| claim.drifted_since(secs(10))),
        waiting().surge("settleTimeout", json!("0s")),
    ] {
        assert_ne!(started(&fleet), "", "{}", check(&fleet));
    }
}

#[test]
fn a_workload_that_was_unhealthy_before_or_only_raises_a_warning_causes_no_wait() {
    let watch = merged(drain_of("crashing", mins(30)), &json!({"claim": "old", "health": {"brokenAt": ago(mins(15))}}));
    let with = |patch: Value| down().moved("web", "watches", json!([merged(watch.clone(), &patch)]));
    let workload = &watch["workloads"][0][0];
    let two_of_three = ["node-x", "node-y"]
        .into_iter()
        .fold(with(json!({"workloads": [[workload, 3]]})), |fleet, node| fleet.running("crashing", node, |pod| pod));
    for fleet in [with(json!({"ill": [workload]})), two_of_three] {
        assert_step_contains(&fleet, &["web: start", "WorkloadNotBack"]);
    }
}
