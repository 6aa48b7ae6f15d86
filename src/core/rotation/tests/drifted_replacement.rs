//! Pods don't move to a replacement that has drifted.

use super::{rollouts::rolling, *};
use crate::rotation::surge::pod::placeholder_name;

const CANCELED: &str = "its replacement, NodeClaim b, has drifted";

fn drifted(fleet: Fleet) -> Fleet {
    fleet.change(Kind::NodeClaim, "b", |claim| claim.drifted_since(secs(10)))
}

fn on_older_host(fleet: Fleet) -> Fleet {
    drifted(fleet).change(Kind::NodeClaim, "b", |claim| claim.age(mins(10)))
}

#[test]
fn the_attempt_is_canceled_without_a_failure_and_its_empty_node_is_deleted() {
    let ready = || drifted(surged(mins(5)));
    for fleet in
        [ready(), ready().setting("replaceDrifted", json!(true)), ready().note(keys::FREEZE, ago(-hours(1))), drifted(surged(mins(16)))]
    {
        assert_tells(&fleet, &["web: release", CANCELED, "write noderotation.io/drifted-replacement", "reap claim b"]);
        assert!(!check(&fleet).contains("RotationFailed"));
    }
}

#[test]
fn a_node_that_runs_a_workload_is_kept_and_rollouts_are_reverted() {
    for fleet in [drifted(rolling(mins(1))), on_older_host(rolling(mins(1)))] {
        let told = check(&fleet);
        assert!(told.contains(CANCELED) && told.contains("Deployment shop/a: ") && !told.contains("reap"), "{told}");
    }
}

#[test]
fn it_is_canceled_only_once_even_if_that_pass_dies() {
    let after = |earlier| only_step(&drifted(surged(mins(5))).old_claim(|claim| claim.note(keys::DRIFTED_REPLACEMENT, earlier))).action;
    assert_eq!(["b", "earlier"].map(after), [Action::Release, Action::Drain]);
}

#[test]
fn it_drains_if_a_retry_would_be_too_late() {
    for fleet in [drifted(surged(mins(5))), on_older_host(surged(mins(5)))] {
        let last_attempt = fleet.old_claim(|claim| claim.age(days(13))).surge("retryBackoff", json!("5h"));
        assert_eq!(only_step(&last_attempt).action, Action::Drain);
    }
}

#[test]
fn an_older_host_that_has_drifted_is_rejected() {
    let fleet = on_older_host(surged(mins(5)));
    assert_tells(&fleet, &["has drifted, so the placeholder is recreated with the size of a whole node"]);
    let whole = fleet.change(Kind::Pod, &placeholder_name("a"), |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE));
    assert_tells(&whole, &["has drifted", "cordon node-b"]);
}
