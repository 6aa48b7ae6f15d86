//! Sentences that only appear where they are true.

use noderotation_core::{
    rotation::blocker_table::BlockerKind,
    testing::fleet::{days, hours},
};

use super::*;
use crate::cli::open::outlook::Outlook;

#[test]
fn a_nodepool_that_has_just_begun_to_reconcile_keeps_its_gate_but_needs_no_action() {
    for (reason, seconds, needs_action) in
        [("ReconcilingDependents", 119, false), ("ReconcilingDependents", 120, true), ("UnhealthyDependents", 5, true)]
    {
        let ready = json!({"type": "Ready", "status": "Unknown", "reason": reason, "lastTransitionTime": ago(secs(seconds))});
        let fleet = due().change(Kind::NodePool, "web", |pool| pool.status("conditions", json!([ready])));
        assert_eq!(look(&fleet, &config()).decision.steps["web"].action, Action::Gated);
        assert_eq!(screen(&fleet, "status").starts_with("Action needed"), needs_action, "{reason}, {seconds}");
    }
}

#[test]
fn slots_are_only_called_full_if_they_are() {
    let says_so =
        |slots: u32| screen(&surged(mins(2)).claim("c", |claim| claim).surge("maxSurge", json!(slots)), "status").contains("no free slot");
    assert_eq!([1, 3].map(says_so), [true, false]);
}

fn with_history(fleet: Fleet, pool: &str, windows: Value, current: Value) -> Fleet {
    let history = json!({"policy": "uid-weekly/1", "since": ago(mins(5)), "windows": windows, "current": current});
    fleet.change(Kind::NodePool, pool, |pool| pool.note(keys::HISTORY, history.to_string()))
}

#[test]
fn a_window_that_only_an_idle_nodepool_has_recorded_is_not_that_of_the_others() {
    let window = json!({"opensAt": ago(hours(1)), "closesAt": ago(mins(5)), "held": 0});
    let fleet = with_history(due().other_pool("idle", mins(20)), "idle", json!([window]), json!({}));
    let status = screen(&with_history(fleet, "web", json!([]), json!({"replaced": {"count": 2}})), "status");
    assert!(status.contains("Last window of idle,") && status.contains("So far: 2 nodes replaced (web)"), "{status}");
}

#[test]
fn a_stored_name_that_several_safeguards_have_shared_names_none_of_them() {
    let yielded = [BlockerKind::CanaryPending, BlockerKind::DaemonSetNotReady].map(|code| json!({"claim": "old", "safeguard": code}));
    let status = screen(&with_history(due(), "web", json!([]), json!({"yielded": yielded})), "status");
    assert!(status.contains("a safeguard was overridden") && !status.contains("canary") && !status.contains("DaemonSet"), "{status}");
}

#[test]
fn open_has_one_line_about_the_speed_of_a_policy_with_several_nodepools() {
    let fleet = due().claim("c", |claim| claim).claim("d", |claim| claim).other_pool("data", days(6));
    let look = look(&fleet.change(Kind::NodePool, "data", |pool| pool.note(keys::LAST_ROTATION_AT, ago(mins(1)))), &config());
    let outlook = Outlook::of(&look, &forecast::from_complete_view(&look, &config()), ["web", "data"].map(|pool| (pool, now() + hours(3))));
    assert_eq!(outlook.describe_faster_settings().len(), 1);
}

#[test]
fn a_terminating_pod_is_not_called_a_job() {
    let stopping = json!({"creationTimestamp": ago(hours(1)), "deletionTimestamp": ago(mins(-50)), "deletionGracePeriodSeconds": 3600});
    let nodes = screen(&due().patch(Kind::Pod, "app-a", json!({"metadata": stopping})), "nodes");
    assert!(nodes.contains("when its terminating Pods are gone") && !nodes.contains("Jobs"), "{nodes}");
}

#[test]
fn the_history_names_the_safeguard_that_was_overridden() {
    let yielded = json!([{"claim": "old", "safeguard": BlockerKind::TwoFailedRollouts.to_string()}]);
    let status = screen(&with_history(due(), "web", json!([]), json!({"yielded": yielded})), "status");
    assert!(status.contains("old (Two rollouts in a row have failed)"), "{status}");
}

#[test]
fn a_node_that_waits_for_its_last_moment_is_not_said_to_be_replaced_now() {
    let expiring = due().old_claim(|claim| claim.spec("expireAfter", json!("720h")).age(hours(700)));
    let fleet = troubles::add(expiring, BlockerKind::WorkloadDown);
    assert!(look(&fleet, &config()).decision.steps["web"].start.is_none());
    let status = screen(&fleet, "status");
    assert!(status.contains("it will be replaced before it expires"), "{status}");
}

#[test]
fn nothing_is_said_to_start_now_beside_a_canary_or_a_slow_rotation() {
    let starts_now = |fleet: Fleet| {
        let (look, _) = look_closely(&fleet.claim("c", |claim| claim), &config());
        plan::default_plan_screen(&look, &config()).contains("starting now")
    };
    let parallel = surged(mins(2)).surge("maxSurge", json!(3));
    let slow = surged(mins(50)).surge("readyTimeout", json!("1h"));
    assert_eq!([parallel.clone(), slow, parallel.with_passed_canary()].map(starts_now), [false, false, true]);
}

#[test]
fn the_failed_attempts_of_several_nodes_are_called_a_sum() {
    let status = screen(&due().old_claim(|claim| claim.failed(mins(1))).claim("c", |claim| claim.failed(mins(1))), "status");
    assert!(status.contains("node-a, node-c have 2 failed attempts in all"), "{status}");
}

#[test]
fn a_rotation_that_has_timed_out_is_said_to_be_rolled_back() {
    let status = screen(&due().awaiting(mins(16)).placeholder("a", |pod| pod), "status");
    assert!(status.contains("node-a is rolled back in the next pass: ") && !status.contains(": the next pass"), "{status}");
}
