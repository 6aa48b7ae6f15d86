//! The sweep: only what no anchor refers to.

use super::*;

#[test]
fn placeholders_of_no_rotation_are_deleted() {
    let fleet = fleet().placeholder("gone", |pod| pod).placeholder("bare", |pod| pod.unnote(keys::SURGE_FOR));
    assert_snapshot!(check(&fleet), @"
    sweep: delete the placeholder rotation/noderotation-surge-bare of bare | gone is fine | says log: deleted the leftover placeholder noderotation-surge-bare of bare, which has no rotation in progress
    sweep: delete the placeholder rotation/noderotation-surge-gone of gone | gone is fine | says log: deleted the leftover placeholder noderotation-surge-gone of gone, which has no rotation in progress
    web: idle: no node is eligible for replacement
      wakes 2026-12-02T06:00:00Z
    ");
}

#[test]
fn marked_nodes_of_no_rotation_are_restored_and_named_by_what_was_done() {
    let fleet = fleet().host("b", |claim| claim).change(Kind::Node, "node-b", |node| node.held("gone")).host("c", |claim| claim).change(
        Kind::Node,
        "node-c",
        |node| node.label(keys::MARKED, "true").note(keys::CORDONED, "true").spec("unschedulable", json!(true)),
    );
    assert_snapshot!(check(&fleet), @"
    sweep: restore node-b from any but {} | gone is fine | says log: restored Node node-b, which was reserved for gone, whose rotation is no longer in progress
    sweep: restore node-c from any but {} | gone is fine | says log: uncordoned Node node-c, because no rotation in progress needs the cordon
    web: idle: no node is eligible for replacement
      wakes 2026-12-02T06:00:00Z
    ");
}

#[test]
fn claims_in_flight_without_an_anchor_fail() {
    let fleet = fleet().claim("a", |claim| claim.state("pending")).claim("b", |claim| claim.state("draining"));
    assert_snapshot!(check(&fleet), @"
    asks nodes of web
    sweep: back off a now | gone is fine | says RotationSwept
    sweep: back off b now | gone is fine | says RotationSwept
    web: idle: no node is eligible for replacement
      wakes 2026-12-02T06:00:00Z
    ");
}

#[test]
fn claims_that_are_deleting_failed_expired_or_of_no_pool_are_left() {
    let fleet = fleet()
        .claim("a", |claim| claim.state("draining").deleting(mins(1)))
        .claim("b", |claim| claim.state("failed").note(keys::FAILED_AT, ago(mins(1))))
        .claim("c", |claim| claim.state("expired").deleting(mins(1)))
        .claim("d", |claim| claim.state("pending").label(keys::NODEPOOL_LABEL, "gone"));
    assert_snapshot!(check(&fleet), @"
    asks nodes of web
    web: gated: no rotation can start (still-draining): NodeClaim a is still draining, from a rotation that the NodePool no longer tracks
      wakes 2026-12-02T06:00:00Z
    ");
}

#[test]
fn bookkeeping_without_a_state_is_cleared_and_does_not_hold_a_start() {
    let fleet = due().old_claim(|claim| claim.note(keys::STARTED_AT, ago(mins(1))).note(keys::WRITTEN_BY, "p1"));
    assert_like(&fleet, &due(), &[("web: start", "sweep: clear a | gone is fine\nweb: start")]);
}

#[test]
fn rotation_scoped_keys_without_an_anchor_are_dropped() {
    let fleet = fleet().note(keys::ACTIVE_ROTATION_STATE, "draining").note(keys::WRITTEN_BY, "p1");
    assert_snapshot!(check(&fleet), @"
    sweep: drop orphans of web | gone is fine
    sweep: unsign web | gone is fine
    web: idle: no node is eligible for replacement
      wakes 2026-12-02T06:00:00Z
    ");
}

#[test]
fn what_belongs_to_a_pool_that_cannot_be_read_is_left() {
    let fleet = placed(|pod| pod).without(Kind::NodePool, "web").garbled("NodePool", "web");
    assert_snapshot!(check(&fleet), @r"web: error: NodePool web: spec: a number");
}
