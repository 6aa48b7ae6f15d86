//! The rollback at readyTimeout: what is reaped, and what never is.

use insta::assert_snapshot;

use super::{check::*, fleet::*};
use crate::{api::keys, effect::Kind};
use serde_json::json;

fn timed_out() -> Fleet {
    fleet().awaiting(mins(15) + secs(1))
}

#[test]
fn ready_timeout_is_inclusive() {
    assert_snapshot!(action(&fleet().awaiting(mins(15)), now()), @"await-surge: its placeholder is created");
    assert_snapshot!(action(&timed_out(), now()), @"rollback: readyTimeout 15m has passed without a Ready surge for NodeClaim a");
}

#[test]
fn without_any_surge_the_node_is_restored_and_the_attempt_failed() {
    assert_snapshot!(check(&timed_out().placeholder("a", |pod| pod), now()), @"
    asks nodes of web
    web: rollback: readyTimeout 15m has passed without a Ready surge for NodeClaim a
      begin a from [Pending] at 2026-12-02T03:00:00Z | refused: SurgeRefused | instead: give up
      note on web that no node came
      delete the placeholder rotation/noderotation-surge-a of a | gone is fine
      restore node-a from a | gone is fine
      mark a failed at 2026-12-02T03:00:00Z | refused: SurgeRefused | instead: give up | says RotationFailed: no Ready surge within readyTimeout 15m: the placeholder has no node yet
      release web from a at 2026-12-02T03:00:00Z: Failed at 2026-12-02T03:00:00Z | says the outcome
      unsign web | gone is fine
    ");
}

#[test]
fn a_freeze_that_outlasts_the_timeout_ends_in_the_ordinary_rollback() {
    assert_snapshot!(action(&timed_out().note(keys::FREEZE, "2027-01-01T00:00:00Z"), now()), @"rollback: readyTimeout 15m has passed without a Ready surge for NodeClaim a");
}

#[test]
fn the_induced_claim_is_reaped_where_its_node_is_empty() {
    let fleet = timed_out().placeholder("a", |pod| pod.on("node-b")).host("b", |claim| claim);
    assert_snapshot!(check(&fleet, now()), @"
    asks nodes of web
    asks pods on node-b
    web: rollback: readyTimeout 15m has passed without a Ready surge for NodeClaim a
      begin a from [Pending] at 2026-12-02T03:00:00Z | refused: SurgeRefused | instead: give up
      reap claim b (uid-b) | gone is fine | says log: reaped NodeClaim b, which the failed attempt on a brought up
      delete the placeholder rotation/noderotation-surge-a of a | gone is fine
      restore node-a from a | gone is fine
      mark a failed at 2026-12-02T03:00:00Z | refused: SurgeRefused | instead: give up | says RotationFailed: no Ready surge within readyTimeout 15m: the placeholder is bound to node node-b and doesn't run yet
      release web from a at 2026-12-02T03:00:00Z: Failed at 2026-12-02T03:00:00Z | says the outcome
      unsign web | gone is fine
    ");
}

#[test]
fn only_a_new_and_empty_node_of_the_placeholder_is_reaped() {
    let reaps = |fleet: Fleet| check(&fleet, now()).contains("reap claim b");
    let on = |node| timed_out().placeholder("a", |pod| pod.on(node)).host("b", |claim| claim);
    assert!(!reaps(on("node-b").pod("shop", "node-b", |pod| pod)));
    assert!(!reaps(on("node-b").host("b", |claim| claim.age(mins(16)))));
    assert!(!reaps(on("node-c").host("c", |claim| claim)), "Karpenter launched two for one Pod");
    assert!(reaps(timed_out().change(Kind::NodeClaim, "a", |claim| claim.note(keys::SURGE_CLAIM, "b")).host("b", |claim| claim)));
}

/// Case F02.
#[test]
fn a_full_reservation_is_named() {
    let reserved = json!([{"matchExpressions": [{"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": ["reserved"]}]}]);
    let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": reserved}}});
    let fleet = fleet().awaiting(mins(16)).placeholder("a", |pod| pod.spec("affinity", affinity));
    let text = check(&fleet, now());
    assert!(text.contains("the placeholder has no node yet. A full capacity reservation has no room for a replacement"), "{text}");
}
