//! A failure says what was observed, and advice appears only while it applies.

use super::{
    canary::{halted, running_again},
    *,
};

#[track_caller]
fn assert_says(fleet: &Fleet, said: &[&str], not_said: &[&str]) {
    assert_tells(fleet, said);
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
