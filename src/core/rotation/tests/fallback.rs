//! The forceful fallback: a deletion without a surge.

use super::{
    successor::in_pool,
    weights::{beside, for_placeholder, selecting, sized},
    *,
};

fn near(left: TimeDelta) -> Fleet {
    fleet().surge("forcefulFallback", json!({"enabled": true})).claim("a", |claim| claim.age(days(14) - left))
}

fn begun(change: impl FnOnce(Object) -> Object) -> Fleet {
    let near = near(mins(60)).with_draining_anchor("a", mins(2)).note(keys::ROTATION_MODE, "forceful-fallback");
    near.old_claim(change)
}

#[test]
fn less_than_t_rot_before_the_deadline_it_starts() {
    assert_snapshot!(check(&near(mins(79) - secs(1))), @"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    web: forceful-fallback: deleting NodeClaim a on Node node-a, age 334h41m1s, deadline 2026-12-02T04:18:59Z: less time is left than a rotation can take (1h19m), and forcefulFallback is enabled
      NodePool web: write noderotation.io/moved-workloads
      anchor web on a as fallback now | says ForcefulFallback
      mark a draining from [None, Pending, Failed, Expired] | refused: SurgeRefused | instead: step aside
      delete claim a (uid-a) | gone is fine | refused: DeleteRefused | instead: step aside
    ");
    assert_snapshot!(action(&near(mins(79))), @"start: starting the rotation of NodeClaim a on Node node-a, age 334h41m, deadline 2026-12-02T04:19:00Z");
    assert_snapshot!(action(&near(mins(-1))), @"forceful-fallback: deleting NodeClaim a on Node node-a, age 336h1m, deadline 2026-12-02T02:59:00Z: less time is left than a rotation can take (1h19m), and forcefulFallback is enabled");
}

#[test]
fn it_is_off_by_default_gated_like_any_start_and_never_without_a_deadline() {
    assert_snapshot!(action(&near(mins(5)).surge("forcefulFallback", json!({}))), @"start: starting the rotation of NodeClaim a on Node node-a, age 335h55m, deadline 2026-12-02T03:05:00Z");
    assert_snapshot!(action(&near(mins(5)).note(keys::FREEZE, "2027-01-01T00:00:00Z")), @"gated: no rotation can start (frozen): the NodePool is paused (freeze), until 2027-01-01T00:00:00Z");
    let never = near(mins(5)).with_derived_age().old_claim(|claim| claim.spec("expireAfter", json!("Never")));
    assert_eq!(action(&never), IDLE);
}

#[test]
fn once_begun_it_is_resumed_whatever_the_state() {
    assert_snapshot!(check(&begun(|claim| claim)), @"
    asks nodes of web
    asks pods on node-a, local volumes
    asks budgets in shop
    web: forceful-fallback: deleting NodeClaim a without a replacement node
      NodePool web: write noderotation.io/moved-workloads
      mirror draining of a on web now
      mark a draining from [None, Pending, Failed, Expired] | refused: SurgeRefused | instead: step aside
      delete claim a (uid-a) | gone is fine | refused: DeleteRefused | instead: step aside
      wakes 2026-12-02T03:01:00Z
    ");
    for state in ["pending", "draining", "failed", "expired", "garbage"] {
        assert_eq!(
            action(&begun(|claim| claim.state(state))),
            "forceful-fallback: deleting NodeClaim a without a replacement node",
            "{state}"
        );
    }
}

#[test]
fn an_interrupted_deletion_is_not_repeated_during_a_freeze_after_ready_timeout_or_without_a_policy() {
    assert_snapshot!(action(&begun(|claim| claim).note(keys::FREEZE, "2027-01-01T00:00:00Z")), @"release: canceling the rotation of NodeClaim a: the NodePool is paused (freeze), until 2027-01-01T00:00:00Z");
    assert_snapshot!(action(&begun(|claim| claim).when(at("2026-12-02T03:14:00Z"))), @"release: canceling the rotation of NodeClaim a: its deletion was interrupted, and was not repeated within readyTimeout 15m");
    assert_snapshot!(check(&begun(|claim| claim).ungoverned()), @"
    asks nodes of web
    web: release: canceling the rotation of NodeClaim a: no policy enables forcefulFallback, or the node is not close to its expiration
      restore node-a from a | gone is fine
      clear a | gone is fine
      release web from a now: WithoutOutcome | says RotationReleased
      unsign web | gone is fine
    ");
    assert_snapshot!(check(&begun(|claim| claim.state("draining").deleting(hours(3))).ungoverned()), @"
    asks nodes of web
    web: await-drain: NodeClaim a is draining
      mirror draining of a on web now
    ");
}

#[test]
fn its_drain_is_watched_like_any_other() {
    let drains = begun(|claim| claim.state("draining").deleting(mins(1)));
    assert_like(&drains, &drains.clone().change(Kind::NodePool, "web", |pool| pool.unnote(keys::ROTATION_MODE)), &[]);
}

/// The node `a` is in its last window, and `web` has this limit for so many nodes of 4 cpu.
fn last_chance(limit: u32, nodes: u32) -> Fleet {
    near(days(1)).old_claim(sized).limits(json!({"cpu": limit}), json!({"cpu": nodes * 4}))
}

fn falls_back(fleet: &Fleet) -> bool {
    let step = decided(fleet, &config()).steps.remove("web").unwrap();
    step.start.is_some_and(|start| start.command.action == Action::ForcefulFallback)
}

#[test]
fn in_a_full_nodepool_it_starts_at_the_last_chance() {
    let full = last_chance(4, 1);
    assert_snapshot!(action(&full), @"forceful-fallback: deleting NodeClaim a on Node node-a, age 312h, deadline 2026-12-03T03:00:00Z: this is its last window, spec.limits has no room for a replacement node, and forcefulFallback is enabled");
    assert!(falls_back(&last_chance(7, 1)) && !falls_back(&last_chance(8, 1)));
    assert!(!falls_back(&full.clone().surge("forcefulFallback", json!({}))));
    assert_step_contains(&full.clone().old_claim(|claim| claim.age(days(6))), &["web: gated", "Until then, forcefulFallback drains"]);
    let interrupted = full.with_draining_anchor("a", mins(2)).note(keys::ROTATION_MODE, "forceful-fallback");
    assert_eq!(action(&interrupted), "forceful-fallback: deleting NodeClaim a without a replacement node");
    assert_step_contains(&interrupted.limits(json!({"cpu": 8}), json!({"cpu": 4})), &["web: release"]);
}

#[test]
fn in_a_full_nodepool_it_needs_the_own_room_of_the_node_to_suffice() {
    let moving = last_chance(4, 1).pool("new", |pool| pool.spec("limits", json!({"cpu": 1}))).note(keys::SUCCESSOR, "new");
    let fleets = [last_chance(4, 1), last_chance(0, 1), last_chance(3, 1), moving];
    assert_eq!(fleets.map(|fleet| falls_back(&fleet)), [true, false, false, false]);
}

#[test]
fn in_a_full_nodepool_it_yields_to_an_overflow_that_accepts_the_pods() {
    let overflowing = beside(last_chance(4, 1), "rest", 1);
    assert_eq!([selecting(overflowing.clone(), "app-a", "web"), overflowing].map(|fleet| falls_back(&fleet)), [true, false]);
}

#[test]
fn in_a_full_nodepool_it_waits_for_other_rotations_and_deletions() {
    let two = selecting(beside(last_chance(8, 2).claim("b", sized), "rest", 1), "app-a", "web");
    let deleting = two.clone().change(Kind::NodeClaim, "b", |claim| claim.deleting(mins(1)));
    let rotating = |claim: Object| claim.state("pending").note(keys::STARTED_AT, ago(mins(1)));
    let here = two.clone().surge("maxSurge", json!(2)).with_passed_canary().anchored("b").change(Kind::NodeClaim, "b", rotating);
    let in_sibling = in_pool(two.clone().claim("c", rotating), "c", "rest");
    let in_sibling = in_sibling.change(Kind::NodePool, "rest", |pool| pool.note(keys::ACTIVE_ROTATION, "c"));
    assert_eq!([two, deleting, here, in_sibling].map(|fleet| falls_back(&fleet)), [true, false, false, false]);
}

#[test]
fn in_a_full_nodepool_it_yields_to_an_empty_node_that_can_take_the_pods() {
    let spare = last_chance(8, 2).host("spare", |claim| for_placeholder(sized(claim)).age(days(1)));
    assert_step_contains(&spare, &["create the placeholder of a"]);
    let in_use = spare.clone().pod("other", "node-spare", |pod| pod);
    let too_small = spare.change(Kind::NodeClaim, "spare", |claim| claim.status("allocatable", json!({"cpu": "500m"})));
    assert!(falls_back(&in_use) && falls_back(&too_small));
}
