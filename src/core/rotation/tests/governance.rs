//! Leaving governance in mid-rotation, and anchors that name nothing of the pool.

use super::*;

fn left(state: &str) -> Fleet {
    placed(|pod| pod).ungoverned().old_claim(|claim| claim.state(state))
}

#[test]
fn a_pending_rotation_is_rolled_back() {
    assert_snapshot!(check(&left("pending")), @"
    web: governance-lost: no RotationPolicy matches this NodePool anymore: the rotation of NodeClaim a is rolled back
      [delete the placeholder]
      restore node-a from a | gone is fine
      clear a | gone is fine
      release web from a now: WithoutOutcome | says GovernanceLost
      unsign web | gone is fine
    ");
}

#[test]
fn so_is_one_without_a_state_and_a_failed_one() {
    for state in ["", "failed", "draining"] {
        assert_like(&left(state), &left("pending"), &[]);
    }
}

#[test]
fn a_drain_is_left_to_its_end() {
    for state in ["draining", "expired"] {
        let told = ("the rotation of NodeClaim a is rolled back", "the drain of NodeClaim a continues, but its outcome is not counted");
        assert_like(&left(state).old_claim(|claim| claim.deleting(mins(1))), &left("pending"), &[told, ("  clear a | gone is fine\n", "")]);
    }
}

#[test]
fn a_node_that_lost_its_owner_is_restored_with_its_claim() {
    assert_like(
        &left("pending").change(Kind::Node, "node-a", |node| node.unnote(keys::SURGE_FOR)),
        &left("pending"),
        &[("web: governance", "asks nodes of web\nweb: governance")],
    );
}

#[test]
fn a_claim_that_is_gone_leaves_only_the_anchor() {
    let fleet = fleet().with_draining_anchor("a", mins(5)).ungoverned();
    assert_snapshot!(check(&fleet), @"
    asks nodes of web
    web: governance-lost: no RotationPolicy matches this NodePool anymore: NodeClaim a no longer exists, and its rotation is not counted
      release web from a now: WithoutOutcome | says GovernanceLost
      unsign web | gone is fine
    ");
}

#[test]
fn an_anchor_on_another_pools_claim_is_released_and_nothing_of_that_pool_touched() {
    let other = placed(|pod| pod).pool("other", |pool| pool.note(keys::ACTIVE_ROTATION, "a"));
    let other = other.old_claim(|claim| claim.label(keys::NODEPOOL_LABEL, "other"));
    let released = "web: release: the NodePool's annotations list a rotation of NodeClaim a, which belongs to other: the entry is removed, and no outcome is counted
  release web from a now: WithoutOutcome | says StateUnreadable
  unsign web | gone is fine";
    for fleet in [other.clone(), other.clone().ungoverned(), other.note(keys::ROTATION_MODE, "forceful-fallback")] {
        let alone = check(&fleet.clone().without(Kind::NodePool, "web"));
        assert_eq!(check(&fleet), format!("{alone}\n{released}"));
    }
}

fn tied(fleet: Fleet) -> Fleet {
    fleet.policy("also", json!({"workload": "web"}), |_| ())
}

fn invalid(fleet: Fleet) -> Fleet {
    fleet.surge("readyTimeout", json!("soon"))
}

#[test]
fn a_tie_or_an_invalid_policy_rolls_back_a_rotation_that_is_not_draining() {
    assert_snapshot!(action(&tied(surged(mins(5)))), @"governance-lost: RotationPolicies also, weekly select the NodePool with equal specificity: the rotation of NodeClaim a is rolled back");
    for fleet in [tied, invalid].map(|change| change(surged(mins(5)))) {
        assert_step_contains(&fleet, &["[delete the placeholder]", "restore node-a from a", "WithoutOutcome | says GovernanceLost"]);
    }
}

#[test]
fn a_drain_that_has_begun_is_still_followed_and_counted_then() {
    let draining = fleet().with_draining_anchor("a", mins(1)).claim("a", |claim| claim.state("draining").deleting(mins(1)));
    for change in [tied, invalid] {
        assert_step_contains(&change(draining.clone()), &["web: await-drain:"]);
        assert_step_contains(&change(draining.clone().without(Kind::NodeClaim, "a")), &["web: complete:", "says the outcome"]);
    }
}

#[test]
fn when_it_comes_back_nothing_starts_beside_a_drain_that_was_left_to_its_end() {
    let back = |deleting: bool| {
        let drains = |claim: Object| if deleting { claim.state("draining").deleting(mins(1)) } else { claim };
        fleet().claim("a", drains).claim("b", |claim| claim)
    };
    assert_snapshot!(action(&back(true)), @"gated: no rotation can start (still-draining): NodeClaim a is still draining, from a rotation that the NodePool no longer tracks");
    assert!(action(&back(false)).starts_with("start:"));
    let others = back(true).note(keys::FREEZE, "soon").patch(Kind::NodePool, "web", json!({"spec": {"replicas": 2}}));
    let gates: Vec<String> = only_step(&others).assessment.gates.iter().map(|gate| gate.kind.to_string()).collect();
    assert_eq!(gates, ["static-pool", "still-draining", "frozen"]);
}
