//! Pods don't move to a replacement whose AMI may have been withdrawn.

use super::{rollouts::rolling, *};
use crate::{
    effect::{Effect, PlaceholderWrite},
    rotation::surge::pod::placeholder_name,
};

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
        assert_step_contains(&fleet, &["web: release", CANCELED, "write noderotation.io/drifted-replacement", "reap claim b"]);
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
        let last_attempt = fleet.old_claim(|claim| claim.age(days(13))).surge("failurePause", json!("5h"));
        assert_eq!(only_step(&last_attempt).action, Action::Drain);
    }
}

fn whole(fleet: Fleet) -> Fleet {
    fleet.change(Kind::Pod, &placeholder_name("a"), |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE))
}

/// The placeholder is on an older node that drifted 12 minutes ago, and runs a healthy Pod.
fn on_host_in_use() -> Fleet {
    let host = |claim: Object| claim.age(hours(1)).drifted_since(mins(12));
    surged(mins(5)).change(Kind::NodeClaim, "b", host).pod("healthy", "node-b", |pod| pod)
}

/// Adds the unready Pod that a rotation in another NodePool has moved there so long ago.
fn with_moved_pod(fleet: Fleet, since: TimeDelta, age: TimeDelta) -> Fleet {
    fleet.other_pool("other", mins(20)).unready("node-b", age).drained("other", 1, json!({"since": ago(since), "ended": ago(age)}))
}

#[test]
fn an_older_host_that_has_drifted_counts_as_also_due() {
    for fleet in [on_host_in_use(), on_host_in_use().setting("replaceDrifted", json!(true))] {
        assert_step_contains(&fleet, &["so the placeholder is recreated with the size of a whole node"]);
    }
}

#[test]
fn the_next_placeholder_avoids_the_tainted_nodes_unless_no_node_can_be_launched() {
    let avoids_them = |fleet: &Fleet| {
        let step = only_step(fleet);
        let create = step.effects().find(|planned| matches!(planned.effect, Effect::Placeholder(PlaceholderWrite::Create { .. })));
        format!("{:?}", create.unwrap().effect).contains(keys::MARKED)
    };
    assert!(avoids_them(&on_host_in_use()));
    assert!(!avoids_them(&on_host_in_use().old_claim(|claim| claim.note(keys::SHORTAGE, "true"))));
}

#[test]
fn a_larger_host_with_healthy_workloads_is_not_cordoned_for_its_drift() {
    let unwatched = on_host_in_use().unready("node-b", hours(1));
    let slow = with_moved_pod(on_host_in_use(), mins(8), mins(5));
    for fleet in [on_host_in_use(), on_host_in_use().setting("replaceDrifted", json!(true)), unwatched, slow].map(whole) {
        let told = check(&fleet.patch(Kind::NodeClaim, "b", json!({"status": {"allocatable": {"cpu": "64"}}})));
        assert!(told.contains("web: drain:") && !told.contains("cordon node-b"), "{told}");
    }
}

#[test]
fn a_larger_host_whose_ami_may_be_withdrawn_is_cordoned() {
    let for_placeholder = json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}]);
    let of_earlier_attempt = |claim: Object| claim.age(mins(14)).spec("requirements", for_placeholder);
    for (fleet, why) in [
        (on_older_host(surged(mins(5))).agent("node-b", "True"), "runs no Ready Pod"),
        (on_host_in_use().change(Kind::Pod, "healthy", |pod| pod.deleting(secs(-20))), "runs no Ready Pod"),
        (on_host_in_use().change(Kind::Pod, "healthy", |pod| pod.condition("Ready", "False")), "runs no Ready Pod"),
        (with_moved_pod(on_host_in_use(), mins(14), mins(5)), "runs a failing Pod of StatefulSet shop/db"),
        (with_moved_pod(on_host_in_use(), mins(11), mins(11)), "runs a failing Pod of StatefulSet shop/db"),
        (on_host_in_use().surge("maxSurge", json!(2)).change(Kind::NodeClaim, "b", of_earlier_attempt), "was launched for this attempt"),
    ] {
        let fleet = whole(fleet);
        assert_step_contains(&fleet, &[&format!("has drifted, and {why}"), "cordon node-b"]);
        assert_step_contains(&fleet.old_claim(|claim| claim.note(keys::SHORTAGE, "true")), &["web: drain:"]);
    }
}
