//! Replacements that are Ready, and that EKS reports as broken.

use super::{canary::stored, recovery::LAST_MOMENT, rollouts::rolling, *};

const DRAINS: &str = "delete claim a";

fn reporting(fleet: Fleet, node: &str, kind: &str, status: &str) -> Fleet {
    let conditions = json!([{"type": "Ready", "status": "True"}, {"type": kind, "status": status, "reason": "IPAMDNotReady"}]);
    fleet.change(Kind::Node, node, |node| node.status("conditions", conditions))
}

fn broken(fleet: Fleet) -> Fleet {
    reporting(fleet, "node-b", "NetworkingReady", "False")
}

/// The old node is requested, and the new one has had its first minutes.
fn requested(fleet: Fleet) -> Fleet {
    fleet.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(9)))).change(Kind::NodeClaim, "b", |claim| claim.age(mins(3)))
}

#[test]
fn only_false_in_one_of_the_five_conditions_holds_the_drain() {
    let drains = |kind, status| check(&reporting(surged(mins(5)), "node-b", kind, status)).contains(DRAINS);
    for kind in ["NetworkingReady", "KernelReady", "ContainerRuntimeReady", "StorageReady", "AcceleratedHardwareReady"] {
        assert_eq!(["False", "True", "Unknown"].map(|status| drains(kind, status)), [false, true, true], "{kind}");
    }
    assert!(drains("MemoryPressure", "False") && drains("OtherReady", "False"));
}

#[test]
fn a_condition_that_fails_on_the_old_node_too_holds_nothing() {
    let drains = |kind| check(&reporting(broken(surged(mins(5))), "node-a", kind, "False")).contains(DRAINS);
    assert_eq!(["NetworkingReady", "StorageReady"].map(drains), [true, false]);
}

#[test]
fn the_attempt_fails_with_the_condition_and_halts_nothing() {
    let timed_out = broken(surged(mins(16))).change(Kind::NodeClaim, "b", |claim| claim.age(mins(14)));
    assert_step_contains(&timed_out, &["RotationFailed", "Node node-b reports NetworkingReady=False: IPAMDNotReady"]);
    assert!(stored(&timed_out).verdict.halt().is_none());
}

#[test]
fn a_node_that_breaks_during_the_rollouts_holds_the_drain_too() {
    let rolled_out = rolling(mins(1)).change(Kind::Pod, "app-a", |pod| pod.deleting(secs(-20)));
    let requested = requested(broken(rolled_out.clone()));
    assert_eq!([rolled_out.clone(), broken(rolled_out), requested].map(|fleet| check(&fleet).contains(DRAINS)), [true, false, true]);
}

#[test]
fn it_has_the_overrides_of_an_unready_daemon_set() {
    for fleet in [requested(surged(mins(5))), surged(mins(14)).old_claim(|claim| claim.age(LAST_MOMENT))] {
        assert_step_contains(&fleet.clone().agent("node-a", "True").agent("node-b", "False"), &[DRAINS]);
        assert_step_contains(&broken(fleet), &[DRAINS, "SafeguardYielded", "NetworkingReady=False"]);
    }
}
