//! The forceful fallback: a deletion without a surge.

use super::*;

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
