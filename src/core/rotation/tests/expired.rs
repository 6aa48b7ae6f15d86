//! Force-expiry: someone else deleted the claim.

use super::*;

fn deleted(state: &str) -> Fleet {
    let fleet = placed(|pod| pod).host("b", |claim| claim);
    fleet.old_claim(|claim| claim.state(state).deleting(mins(1)))
}

#[test]
fn a_pending_claim_that_is_deleted_expires_before_anything_else() {
    assert_snapshot!(check(&deleted("pending")), @"
    asks nodes of web
    web: expire: NodeClaim a expired or was deleted by someone else before its rotation finished
      mark a expired from [None, Pending] | says RotationExpired
      [delete the placeholder]
      restore node-a from a | gone is fine
      release web from a now: Expired | says log: removed the rotation of NodeClaim a from the NodePool's annotations
      unsign web | gone is fine
    ");
}

#[test]
fn so_does_one_that_is_anchored_and_not_begun_and_one_past_its_timeout() {
    for fleet in [deleted(""), deleted("pending").when(now() + hours(2))] {
        assert_eq!(action(&fleet), action(&deleted("pending")));
    }
}

#[test]
fn an_expired_claim_is_cleaned_up_after_and_not_announced_again() {
    assert_snapshot!(check(&deleted("expired")), @"
    asks nodes of web
    web: expire: cleaning up after NodeClaim a, which expired or was deleted by someone else
      [delete the placeholder]
      restore node-a from a | gone is fine
      release web from a now: Expired | says log: removed the rotation of NodeClaim a from the NodePool's annotations
      unsign web | gone is fine
    ");
}
