//! Due nodes are tainted, so that a moved Pod doesn't land on the node that is drained next.

use super::{weights::sized, *};
use crate::effect::{ClaimWrite, Effect, Fresh, NodeWrite, PoolWrite, Verdict, apply};

/// Returns the changes of taints, such as `+node-a` or `-node-b`.
pub fn taints(fleet: &Fleet) -> String {
    let step = only_step(fleet);
    let changes = step.writes().filter_map(|planned| match &planned.effect {
        Effect::Node(node, NodeWrite::Taint { is_due }) => Some(format!("{}{node}", if *is_due { '+' } else { '-' })),
        _ => None,
    });
    Vec::from_iter(changes).join(" ")
}

/// Returns the changes of taints beside two free nodes.
fn taints_beside_free_nodes(fleet: &Fleet) -> String {
    taints(&fleet.clone().with_free_nodes())
}

#[test]
fn the_nodes_that_are_replaced_last_are_spared_until_two_are_free() {
    let four = ["a", "b", "c", "d"].into_iter().fold(fleet(), |fleet, name| fleet.claim(name, |claim| claim));
    assert_eq!(taints(&four), "+node-a +node-b");
    assert_eq!(taints(&four.clone().change(Kind::NodeClaim, "d", |claim| claim.age(days(7)))), "+node-d +node-a");
    assert_eq!(taints(&tainted(four.clone(), "node-d")), "+node-a +node-b -node-d");
    assert_eq!(taints(&four.clone().host("young", |claim| claim)), "+node-a +node-b +node-c");
    assert_eq!(taints(&four.host("young", |claim| claim.condition("Initialized", "False"))), "+node-a +node-b");
}

#[test]
fn a_node_with_all_other_replicas_of_a_moving_workload_is_not_spared() {
    let with_replicas_on = |nodes: &[&str]| {
        let replacing = surged(mins(5)).claim("c", |claim| claim).claim("d", |claim| claim);
        let add = |fleet: Fleet, node: &&str| fleet.running("db", node, |pod| pod.condition("Ready", "True"));
        taints(&nodes.iter().fold(replacing, add))
    };
    assert_eq!(with_replicas_on(&["node-a", "node-d"]), "+node-d");
    assert_eq!(with_replicas_on(&["node-a", "node-c", "node-d"]), "+node-c");
    assert_eq!(with_replicas_on(&["node-d"]), "+node-c", "it doesn't move");
}

#[test]
fn a_node_whose_ami_was_withdrawn_is_not_spared() {
    let after = |old: fn(Object) -> Object, age| {
        let three = ["a", "b", "c"].into_iter().fold(fleet().setting("replaceDrifted", json!(true)), |fleet, name| fleet.claim(name, old));
        taints(&three.claim("d", |claim| claim.age(age).drifted_since(mins(30))))
    };
    assert_eq!(after(|claim| claim, hours(1)), "+node-a +node-d", "the old AMI is pinned");
    assert_eq!(after(|claim| claim.drifted_since(hours(2)), hours(1)), "+node-a +node-d", "a third AMI has the fix");
    assert_eq!(after(|claim| claim.drifted_since(hours(2)), hours(3)), "+node-a +node-b", "all four have the same AMI");
}

#[test]
fn a_node_in_flight_is_not_free() {
    let replacing = surged(mins(5)).claim("c", |claim| claim).claim("d", |claim| claim);
    assert_eq!(taints(&replacing), "+node-c");
}

#[test]
fn with_one_slot_due_nodes_are_tainted_unless_only_one_is_due() {
    assert_eq!(taints_beside_free_nodes(&guards::two()), "+node-a +node-b");
    assert_eq!(taints_beside_free_nodes(&due()), "");
}

#[test]
fn no_node_is_tainted_outside_the_window_or_at_the_limits() {
    let full = due().old_claim(sized).claim("b", sized).limits(json!({"cpu": "8"}), json!({"cpu": "8"}));
    assert_eq!(taints_beside_free_nodes(&full), "");
    assert_eq!(taints_beside_free_nodes(&guards::two().when(at("2026-12-02T07:00:00Z"))), "");
}

#[test]
fn the_last_due_node_keeps_its_taint_while_the_other_drains() {
    let draining = guards::two().with_draining_anchor("a", mins(1)).old_claim(|claim| claim.state("draining").deleting(mins(1)));
    let draining = tainted(draining, "node-b");
    assert_eq!(taints_beside_free_nodes(&draining), "");
    assert_eq!(taints_beside_free_nodes(&draining.note(keys::FREEZE, ago(-hours(1)))), "-node-b");
}

#[test]
fn a_replacement_is_not_tainted_although_it_is_due() {
    let with_b = |age| {
        fleet()
            .awaiting(mins(5))
            .setting("ageThreshold", json!("1s"))
            .claim("b", |claim| claim.age(age))
            .host("c", |claim| claim)
            .host("d", |claim| claim)
    };
    assert_eq!(taints(&with_b(mins(6))), "+node-b");
    assert_eq!(taints(&with_b(mins(4))), "");
}

#[test]
fn a_due_node_loses_its_taint_while_it_is_the_replacement() {
    let due = surged(mins(5)).host("b", |claim| claim.age(days(7)).status("allocatable", json!({"cpu": "64"})));
    let whole = due.change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, "whole-node"));
    assert_eq!(taints_beside_free_nodes(&tainted(whole, "node-b")), "-node-b");

    let draining = guards::two().with_draining_anchor("a", mins(1)).old_claim(|claim| claim.state("draining").deleting(mins(1)));
    let draining = draining.claim("c", |claim| claim.age(days(7)));
    let reserved = draining.change(Kind::Node, "node-b", |node| node.note(keys::SURGE_FOR, "a").label(keys::MARKED, "true"));
    assert_eq!(taints_beside_free_nodes(&reserved), "+node-c");
}

fn tainted(fleet: Fleet, node: &str) -> Fleet {
    fleet.change(Kind::Node, node, |node| node.label(keys::DUE, "true").label(keys::MARKED, "due"))
}

#[test]
fn a_cooldown_a_hold_a_wait_for_jobs_and_a_stuck_drain_leave_no_taint() {
    let three = || guards::two().claim("c", |claim| claim);
    let with_jobs = |fleet: Fleet| ["a", "b", "c"].into_iter().fold(fleet, |fleet, claim| fleet.with_job(claim, mins(5)));
    let stuck = three().with_draining_anchor("a", mins(30)).old_claim(|claim| claim.state("draining").deleting(mins(30)));
    for (case, fleet) in [
        ("cooldown", three().note(keys::LAST_ROTATION_AT, ago(mins(1)))),
        ("held", with_jobs(three())),
        ("wait for Jobs", with_jobs(three()).cordoned(mins(5))),
        ("stuck", stuck),
    ] {
        assert_eq!(taints_beside_free_nodes(&tainted(fleet, "node-b")), "-node-b", "{case}");
    }
}

#[test]
fn the_taints_are_written_before_the_placeholder_and_a_deletion() {
    let is_taint_first = |fleet: &Fleet, is_move: fn(&Effect) -> bool| {
        let writes = Vec::from_iter(only_step(&fleet.clone().with_free_nodes()).writes().map(|planned| planned.effect.clone()));
        let last_taint = writes.iter().rposition(|effect| matches!(effect, Effect::Node(_, NodeWrite::Taint { is_due: true })));
        last_taint.unwrap() < writes.iter().position(is_move).unwrap()
    };
    assert!(is_taint_first(&guards::two(), |effect| matches!(effect, Effect::Placeholder(_))));
    let draining = surged(mins(5)).claim("c", |claim| claim);
    assert!(is_taint_first(&draining, |effect| matches!(effect, Effect::Claim(_, ClaimWrite::Delete { .. }))));
}

#[test]
fn drifted_nodes_are_tainted_only_while_they_are_replaced() {
    let drifted = ["x", "y"].into_iter().fold(fleet(), |fleet, name| fleet.claim(name, |claim| claim.age(days(1)).drifted()));
    assert_eq!(taints_beside_free_nodes(&drifted), "");
    let replacing = drifted.setting("replaceDrifted", json!(true));
    assert_eq!(taints_beside_free_nodes(&replacing), "+node-x +node-y");
    assert_eq!(taints_beside_free_nodes(&tainted(replacing, "node-x").note(keys::LAST_FAILURE_AT, ago(mins(1)))), "-node-x");
}

#[test]
fn a_node_that_has_lost_its_claim_loses_the_taint() {
    let without_claim = tainted(due().with_free_nodes(), "node-a").without(Kind::NodeClaim, "a");
    assert_eq!([&without_claim, &without_claim.clone().ungoverned()].map(taints), ["-node-a"; 2]);
    assert_eq!(taints(&without_claim.change(Kind::Node, "node-a", |node| node.deleting(mins(1)))), "");
}

#[test]
fn a_taint_is_removed_although_the_nodepool_has_lost_its_annotations_and_its_policy() {
    let ungoverned = tainted(due().ungoverned(), "node-a");
    assert_eq!(taints(&ungoverned), "-node-a");
    assert_eq!(decided(&ungoverned, &config()).sweep, []);
}

/// `a` drains, and `b` and `c` are due. Each has 4 cpu.
fn one_of_three_draining() -> Fleet {
    let three = ["a", "b", "c"].into_iter().fold(fleet(), |fleet, name| fleet.claim(name, sized));
    three.with_draining_anchor("a", mins(1)).old_claim(|claim| claim.state("draining").deleting(mins(1)))
}

#[test]
fn a_freeze_during_a_drain_prevents_new_taints() {
    assert_eq!(taints_beside_free_nodes(&one_of_three_draining()), "+node-b +node-c");
    assert_eq!(taints_beside_free_nodes(&one_of_three_draining().note(keys::FREEZE, ago(-hours(1)))), "");
}

#[test]
fn the_room_of_a_node_that_still_drains_brings_no_taint() {
    let limited = |cpu: &str| taints_beside_free_nodes(&one_of_three_draining().limits(json!({"cpu": cpu}), json!({"cpu": "8"})));
    assert_eq!(["12", "16"].map(limited), ["", "+node-b +node-c"]);
}

#[test]
fn the_taints_stay_while_a_rotation_fills_the_limits() {
    let full = one_of_three_draining().limits(json!({"cpu": "12"}), json!({"cpu": "12"}));
    assert_eq!(taints_beside_free_nodes(&tainted(tainted(full, "node-b"), "node-c")), "");
}

#[test]
fn the_nodepool_records_a_taint_that_is_being_removed_so_that_the_next_pass_checks_it() {
    let is_recorded =
        |fleet: Fleet| only_step(&fleet).writes().any(|planned| matches!(planned.effect, Effect::Pool(_, PoolWrite::SlowDrains { .. })));
    let young = || fleet().host("b", |claim| claim);
    assert_eq!([young(), tainted(young(), "node-b")].map(is_recorded), [false, true]);
}

#[test]
fn the_write_changes_only_our_taint_and_its_labels_and_repairs_half_of_them() {
    let patch = |labels: Value, taints: &[&str], is_due| {
        let taints = Vec::from_iter(taints.iter().map(|key| json!({"key": key, "effect": "PreferNoSchedule"})));
        let node = Fresh::Node(typed(&json!({"metadata": {"labels": labels}, "spec": {"taints": taints}})));
        match apply(&Effect::Node("n".into(), NodeWrite::Taint { is_due }), Some(&node), "pass") {
            Verdict::Patch(patch) => {
                json!([patch.to_value()["metadata"]["labels"], Vec::from_iter(patch.taints.iter().flatten().map(|taint| &taint.key))])
            }
            other => json!(format!("{other:?}")),
        }
    };
    let (ours, removed) = (json!({keys::DUE: "true", keys::MARKED: "due"}), json!({keys::DUE: null, keys::MARKED: null}));
    assert_eq!(patch(json!({}), &["theirs"], true), json!([ours, ["theirs", keys::DUE]]));
    assert_eq!(patch(ours.clone(), &["theirs", keys::DUE], false), json!([removed, ["theirs"]]));
    assert_eq!(patch(ours.clone(), &[keys::DUE], true), "Already");
    assert_eq!(patch(json!({}), &["theirs"], false), "Already");
    assert_eq!(patch(json!({}), &[keys::DUE], false), json!([removed, []]), "its labels were removed");
    assert_eq!(patch(json!({keys::MARKED: "true"}), &[], true), json!([{keys::DUE: "true"}, [keys::DUE]]), "it is cordoned");
}
