//! A failure says what was observed, and advice appears only while it applies.

use super::{
    canary::{halted, running_again},
    *,
};
use crate::{
    effect::{Effect, PoolWrite},
    rotation::{blocker_table::BlockerKind::*, step::WaitKind, without_advice},
    stored::last_failure::LastFailure,
};

#[track_caller]
fn assert_says(fleet: &Fleet, said: &[&str], not_said: &[&str]) {
    assert_step_contains(fleet, said);
    let told = check(fleet);
    assert!(!not_said.iter().any(|words| told.contains(words)), "{not_said:?}\n{told}");
}

#[test]
fn workloads_that_are_ready_again_are_recovering_and_get_no_advice() {
    assert_says(
        &running_again("node-new", mins(11)).when(now() - mins(9)),
        &["shop/one is recovering until 2026-12-02T03:01:00Z: 1 of 1 Pods are Ready.", "its workloads are recovering until"],
        &["has not recovered", "pin a good one", "Check the AMI", "freeze"],
    );
}

#[test]
fn a_request_is_not_advised_again() {
    let requested = halted(due()).host("bad", |claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    assert_says(&requested, &["The replacement of Node node-bad has been requested."], &["pin a good one"]);
}

fn unscheduled(since: TimeDelta) -> Fleet {
    fleet().awaiting(since).placeholder("a", |pod| pod.age(since))
}

#[test]
fn a_replacement_that_is_never_initialized_is_described_by_its_condition() {
    let conditions = json!([
        {"type": "Ready", "status": "Unknown", "reason": "ReconcilingDependents"},
        {"type": "Initialized", "status": "Unknown", "reason": "StartupTaintsExist", "message": "StartupTaint cni still exists"},
        {"type": "Launched", "status": "True"},
        {"type": "Registered", "status": "True"},
    ]);
    let tainted = |since| {
        let fleet = launches::launched(unscheduled(since), "new", |claim| claim.status("conditions", conditions.clone()));
        fleet.change(Kind::NodeClaim, "new", |claim| claim.age(since - secs(10)))
    };
    let cause = "NodeClaim new: Initialized is Unknown: StartupTaintsExist: StartupTaint cni still exists";
    assert_says(&tainted(mins(3)), &["Karpenter is launching"], &[cause]);
    assert_says(&tainted(mins(9)), &["SurgeUnschedulable", cause], &[]);
    assert!(stored_failure(&tainted(mins(16))).ends_with(cause));
}

#[test]
fn a_failure_repeats_what_the_wait_had_found() {
    let refused = unscheduled(mins(16)).event("karpenter", "FailedScheduling", "no instance type has enough resources");
    assert!(stored_failure(&refused).ends_with("karpenter: no instance type has enough resources"));
    assert!(stored_failure(&unscheduled(mins(16))).contains("Check that Karpenter is running"));
}

fn stored_failure(fleet: &Fleet) -> String {
    let record = only_step(fleet).writes().find_map(|planned| match &planned.effect {
        Effect::Pool(_, PoolWrite::NoteFailure { record, .. }) => serde_json::from_str::<LastFailure>(record).ok(),
        _ => None,
    });
    record.unwrap().why
}

#[test]
fn a_drain_that_nothing_holds_points_to_karpenter() {
    let deleted = fleet().with_draining_anchor("a", mins(12)).claim("a", |claim| claim.state("draining").deleting(mins(12)));
    assert_says(&deleted, &["DrainBlocked", "check that Karpenter is running", "`kubectl drain node-a ", "before that time"], &[]);
    for held in [deleted.clone().budgeted(), deleted.change(Kind::Pod, "app-a", |pod| pod.deleting(-hours(1)))] {
        assert_says(&held, &["DrainBlocked"], &["kubectl drain"]);
    }
}

#[test]
fn a_ready_pod_on_a_node_whose_drain_hangs_needs_no_fix() {
    let beside = due().serving("node-a").host("b", |claim| claim.deleting(hours(1))).serving("node-b");
    assert_says(&beside, &["NodeHeld", "The drain of Node node-b must finish first."], &["Fix the unavailable Pod"]);
}

#[test]
fn a_used_up_pdb_is_reported_with_the_failing_pod() {
    let mut failing = due().serving("node-a").mostly_elsewhere().unready("node-bad", mins(7)).allowing(0);
    failing.budgets[0]["status"]["expectedPods"] = json!(10);
    assert_step_contains(&failing, &["allows no disruption", "is on Node node-bad"]);
}

#[test]
fn status_can_tell_the_advice_of_a_failure_from_its_cause() {
    let on_reserved = requiring(&[term(keys::CAPACITY_TYPE_LABEL, "In", &["reserved"])]);
    let reserved = fleet().awaiting(mins(16)).placeholder("a", |pod| pod.spec("affinity", on_reserved));
    let failure = stored_failure(&reserved);
    assert!(failure.ends_with("allow on-demand in the NodePool too"), "{failure}");
    assert!(without_advice(&failure).ends_with("is not scheduled yet"), "{failure}");
}

#[test]
fn status_can_tell_a_stopped_drain_from_other_waits() {
    let is_stopped = |kind| {
        let step = decided(&troubles::add(surged(mins(5)), kind), &config()).steps.remove("web").unwrap();
        step.assessment.in_flight[0].wait_kind == WaitKind::Stopped
    };
    assert_eq!([Paused, TwoFailedRollouts, TwoOutages, NewNodesUnchecked].map(is_stopped), [true; 4]);
    assert_eq!([DaemonSetNotReady, WorkloadStarting, Protection].map(is_stopped), [false; 3]);
}
