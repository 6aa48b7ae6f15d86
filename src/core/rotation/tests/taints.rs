//! Due nodes are tainted, so that a moved Pod doesn't land on the node that is drained next.

use super::*;
use crate::effect::{Effect, NodeWrite};

/// Returns the changes of taints, such as `+node-a` or `-node-b`.
fn taints(fleet: &Fleet) -> String {
    let step = only_step(fleet);
    let changes = step.writes().filter_map(|planned| match &planned.effect {
        Effect::Node(node, NodeWrite::Taint { is_due }) => Some(format!("{}{node}", if *is_due { '+' } else { '-' })),
        _ => None,
    });
    Vec::from_iter(changes).join(" ")
}

#[test]
fn with_one_slot_due_nodes_are_tainted_unless_only_one_is_due() {
    assert_eq!(taints(&guards::two().host("young", |claim| claim)), "+node-a +node-b");
    assert_eq!(taints(&due()), "");
}

#[test]
fn no_node_is_tainted_outside_the_window_or_at_the_limits() {
    let sized = |claim: Object| claim.status("capacity", json!({"cpu": "4"}));
    let full = due().old_claim(sized).claim("b", sized).limits(json!({"cpu": "8"}), json!({"cpu": "8"}));
    assert_eq!(taints(&full), "");
    assert_eq!(taints(&guards::two().when(at("2026-12-02T07:00:00Z"))), "");
}

#[test]
fn the_last_due_node_keeps_its_taint_while_the_other_drains() {
    let tainted = |node: Object| node.label(keys::DUE, "true").label(keys::MARKED, "due");
    let draining = guards::two().mirrored("a", mins(1)).old_claim(|claim| claim.state("draining").deleting(mins(1)));
    let draining = draining.change(Kind::Node, "node-b", tainted);
    assert_eq!(taints(&draining), "");
    assert_eq!(taints(&draining.note(keys::FREEZE, ago(-hours(1)))), "-node-b");
}

#[test]
fn a_replacement_is_not_tainted_although_it_is_due() {
    let with_b = |age| fleet().awaiting(mins(5)).setting("ageThreshold", json!("1s")).claim("b", |claim| claim.age(age));
    assert_eq!(taints(&with_b(mins(6))), "+node-b");
    assert_eq!(taints(&with_b(mins(4))), "");
}

#[test]
fn a_due_node_loses_its_taint_while_it_is_the_replacement() {
    let due = surged(mins(5)).host("b", |claim| claim.age(days(7)));
    let whole = due.change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, "whole-node"));
    let tainted = whole.change(Kind::Node, "node-b", |node| node.label(keys::DUE, "true").label(keys::MARKED, "due"));
    assert_eq!(taints(&tainted), "-node-b");

    let draining = guards::two().mirrored("a", mins(1)).old_claim(|claim| claim.state("draining").deleting(mins(1)));
    let draining = draining.claim("c", |claim| claim.age(days(7)));
    let reserved = draining.change(Kind::Node, "node-b", |node| node.note(keys::SURGE_FOR, "a").label(keys::MARKED, "true"));
    assert_eq!(taints(&reserved), "+node-c");
}
