//! `draining`: the delete re-issued, the drain watched, the completion.

use super::{recovery::LAST_MOMENT, slow_drains::slow_drains, *};
use crate::rotation::step::OnLanded;

pub(super) fn drains(since: TimeDelta) -> Fleet {
    fleet()
        .with_draining_anchor("a", since)
        .claim("a", |claim| claim.state("draining").deleting(since))
        .change(Kind::Node, "node-a", |node| node.held("a"))
        .host("b", |claim| claim)
        .change(Kind::Node, "node-b", |node| node.frozen("a"))
}

/// A pass set `a` to `draining` that long ago, and did not delete it.
pub(super) fn interrupted(since: TimeDelta) -> Fleet {
    let fleet = fleet().with_draining_anchor("a", since).claim("a", |claim| claim.state("draining")).placeholder("a", |pod| pod);
    fleet.host("b", |claim| claim).change(Kind::Node, "node-b", |node| node.frozen("a"))
}

#[test]
fn a_lost_delete_waits_for_a_freeze_and_is_canceled_after_ready_timeout() {
    let frozen = |since| action(&interrupted(since).note(keys::FREEZE, ago(-hours(1))));
    assert_snapshot!(frozen(mins(15)), @"await-surge: not deleting NodeClaim a yet: the NodePool is paused (freeze), until 2026-12-02T04:00:00Z");
    assert_snapshot!(frozen(mins(16)), @"release: canceling the rotation of NodeClaim a: the NodePool is paused (freeze), until 2026-12-02T04:00:00Z");
    assert_snapshot!(action(&interrupted(mins(16))), @"release: canceling the rotation of NodeClaim a: its deletion was interrupted, and was not repeated within readyTimeout 15m");
}

#[test]
fn a_delete_that_was_lost_is_issued_again() {
    assert_snapshot!(check(&interrupted(mins(15))), @r"
    asks nodes of web
    asks pods on node-a, local volumes
    asks budgets in shop
    asks node-b
    asks node-a, pods on node-b
    web: drain: deleting NodeClaim a, whose replacement node is Ready
      NodePool web: write noderotation.io/moved-workloads
      mirror draining of a on web now
      [delete the placeholder]
      delete claim a (uid-a) | gone is fine | refused: DeleteRefused | instead: delete the placeholder rotation/noderotation-surge-a of a, restore node-b from a, step aside
      wakes 2026-12-02T03:01:00Z
    ");
}

/// The right to annotate NodePools and NodeClaims suffices for all this.
#[test]
fn annotations_alone_delete_no_node() {
    let forged = fleet().with_draining_anchor("a", mins(1)).claim("a", |claim| claim.state("draining"));
    assert_snapshot!(check(&forged), @r"
    asks nodes of web
    asks pods on node-a, local volumes
    asks budgets in shop
    web: release: canceling the rotation of NodeClaim a: no other Ready node in the NodePool is annotated as its replacement
      restore node-a from a | gone is fine
      clear a | gone is fine
      release web from a now: WithoutOutcome | says RotationReleased
      unsign web | gone is fine
    ");
    let marked = |change: fn(Object) -> Object| {
        let fleet = forged.clone().host("b", |claim| claim).change(Kind::Node, "node-b", |node| change(node.frozen("a")));
        action(&fleet)
    };
    assert_snapshot!(marked(|node| node), @"drain: deleting NodeClaim a, whose replacement node is Ready");
    let own = action(&forged.clone().change(Kind::Node, "node-a", |node| node.held("a")));
    assert_eq!(own, action(&forged));
    for told in [marked(|node| node.condition("Ready", "False")), marked(|node| node.label(keys::NODEPOOL_LABEL, "other"))] {
        assert!(told.starts_with("await-surge: not deleting NodeClaim a yet: no other Ready node"), "{told}");
    }
    let by_mode = forged.note(keys::ROTATION_MODE, "forceful-fallback");
    assert_snapshot!(action(&by_mode), @"release: canceling the rotation of NodeClaim a: no policy enables forcefulFallback, or the node is not close to its expiration");
}

#[test]
fn a_drain_within_its_estimate_is_awaited_without_a_placeholder() {
    assert_snapshot!(check(&drains(mins(10)).placeholder("a", |pod| pod)), @"
    asks nodes of web
    web: await-drain: NodeClaim a has been draining since 2026-12-02T02:50:00Z
      mirror draining of a on web now
      [delete the placeholder]
      wakes 2026-12-02T03:00:01Z
    ");
}

#[test]
fn a_drain_over_its_estimate_names_what_blocks() {
    let fleet = drains(mins(10) + secs(1)).budgeted();
    assert_snapshot!(check(&fleet), @"
    asks nodes of web
    asks pods on node-a
    asks budgets in shop
    web: await-drain: NodeClaim a has been draining for 10m1s (expected 10m): Pod shop/app-a: PodDisruptionBudget app allows no disruption (1 healthy, 1 desired). Karpenter will force the drain at 2026-12-02T03:49:59Z. Relax the PDB, which means downtime for its only Pod.
      mirror draining of a on web now
      ! Warning DrainBlocked on NodePool web (a: Pod shop/app-a: PodDisruptionBudget app allows no disruption (1 healthy, 1 desired)): [the words of the action]
      wakes 2026-12-02T03:01:00Z
    ");
}

#[test]
fn a_drain_over_its_bound_is_stuck() {
    assert_snapshot!(action(&drains(mins(64))), @"await-drain: NodeClaim a has been draining for 1h4m (expected 10m): Pod shop/app-a: waiting for eviction. Its terminationGracePeriod has passed: check Karpenter's logs. Nothing holds these Pods, so check that Karpenter is running. If it isn't, run `kubectl drain node-a --ignore-daemonsets --delete-emptydir-data`.");
    assert_snapshot!(check(&drains(mins(64) + secs(1))), @"
    asks nodes of web
    asks pods on node-a
    asks budgets in shop
    web: await-drain: NodeClaim a has been draining for 1h4m1s (expected 10m): Pod shop/app-a: waiting for eviction. Its terminationGracePeriod has passed: check Karpenter's logs. Nothing holds these Pods, so check that Karpenter is running. If it isn't, run `kubectl drain node-a --ignore-daemonsets --delete-emptydir-data`.
      mirror draining of a on web now
      ! Warning DrainBlocked on NodePool web (a: Pod shop/app-a: waiting for eviction): [the words of the action]
      ! Warning DrainStuck on NodePool web (a: Pod shop/app-a: waiting for eviction): NodeClaim a has been draining for 1h4m1s, longer than its limit of 1h4m: Pod shop/app-a: waiting for eviction. It keeps its rotation slot, unless other nodes would expire or it is held at its last chance. noderotation does not force drains. Its terminationGracePeriod has passed: check Karpenter's logs. Nothing holds these Pods, so check that Karpenter is running. If it isn't, run `kubectl drain node-a --ignore-daemonsets --delete-emptydir-data`.
      wakes 2026-12-02T03:01:00Z
    ");
}

fn releases(fleet: &Fleet) -> bool {
    slow_drains(fleet).contains_key("a")
}

/// The drain of `a` is stuck, and `c` is due.
fn stuck_beside(change: impl FnOnce(Object) -> Object) -> Fleet {
    drains(hours(2)).claim("c", change)
}

#[test]
fn before_its_last_chance_a_stuck_drain_releases_its_slot_only_when_another_node_would_expire() {
    let never_expires = |claim: Object| claim.spec("expireAfter", json!("Never"));
    for (case, fleet) in [
        ("due", stuck_beside(|claim| claim)),
        ("requested", stuck_beside(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))))),
        ("drifted", stuck_beside(Object::drifted).setting("replaceDrifted", json!(true))),
        ("over maxAge", stuck_beside(|claim| never_expires(claim).age(days(30))).setting("maxAge", json!("10d"))),
    ] {
        let step = only_step(&fleet);
        assert!(!releases(&fleet) && step.start.is_none(), "{case}");
        assert!(step.assessment.gates.iter().any(|gate| gate.detail.starts_with("every slot has a stuck drain (a)")), "{case}");
    }
    assert!(releases(&stuck_beside(|claim| claim.age(LAST_MOMENT))));
}

/// The drain of `a` began that long ago, at its last chance, and `c` is due.
fn at_last_chance(since: TimeDelta) -> Fleet {
    drains(since).old_claim(|claim| claim.age(days(13))).claim("c", |claim| claim)
}

fn protected(fleet: Fleet) -> Fleet {
    fleet.change(Kind::Pod, "app-a", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"))
}

#[test]
fn the_blocked_drain_of_a_node_at_its_last_chance_releases_its_slot_for_any_due_node() {
    let blocked = protected(at_last_chance(mins(25)));
    assert!(releases(&blocked));
    for (case, fleet) in [
        ("not overlong", protected(at_last_chance(mins(24)))),
        ("not blocked", at_last_chance(mins(25))),
        ("another window is left", blocked.clone().old_claim(|claim| claim.age(days(6)))),
        ("no other node is due", blocked.clone().change(Kind::NodeClaim, "c", |claim| claim.age(days(1)))),
        ("the window has closed", blocked.when(now() + hours(3))),
    ] {
        assert!(!releases(&fleet), "{case}");
    }
}

#[test]
fn a_pdb_releases_that_slot_only_if_it_was_used_up_before_the_drain() {
    let used_up_for = |since| {
        let mut fleet = at_last_chance(mins(25)).budgeted();
        let used_up =
            json!({"type": "DisruptionAllowed", "status": "False", "lastTransitionTime": ago(since), "reason": "", "message": ""});
        fleet.budgets[0]["status"]["conditions"] = json!([used_up]);
        releases(&fleet)
    };
    assert_eq!([mins(26), mins(25), mins(5)].map(used_up_for), [true, false, false]);
}

#[test]
fn a_stuck_drain_takes_one_slot_but_not_the_turn_of_the_canary() {
    let never_expires = |claim: Object| claim.spec("expireAfter", json!("Never")).age(days(30));
    let next_window = drains(days(4)).claim("c", never_expires).setting("maxAge", json!("10d")).surge("maxSurge", json!(2));
    let without_anchor = next_window.clone().change(Kind::NodePool, "web", |pool| pool.unnote(keys::ACTIVE_ROTATION));
    for fleet in [next_window, without_anchor] {
        assert_eq!(starts(&fleet), "placeholder c");
        assert_eq!(starts(&fleet.surge("maxSurge", json!(1))), "");
    }
}

#[test]
fn without_a_grace_period_the_drain_timeout_bounds() {
    let stuck = drains(mins(64) + secs(1));
    let endless = stuck.clone().old_claim(|claim| claim.spec("terminationGracePeriod", Value::Null));
    let end = (
        "Its terminationGracePeriod has passed: check Karpenter's logs",
        "Karpenter will never force the drain, because terminationGracePeriod is not set",
    );
    assert_like(&endless, &stuck, &[end]);
}

fn gone(fleet: Fleet) -> Fleet {
    fleet.without(Kind::NodeClaim, "a").without(Kind::Node, "node-a").without(Kind::Pod, "app-a")
}

#[test]
fn a_drained_claim_completes_and_the_surge_node_is_restored() {
    assert_snapshot!(check(&gone(drains(mins(3)))), @"
    web: complete: NodeClaim a no longer exists
      restore node-b from a | gone is fine
      release web from a now: Gone | says the outcome
      unsign web | gone is fine
      wakes 2026-12-02T03:10:00Z
    ");
    assert_like(&gone(drains(mins(3))).note(keys::ROTATION_MODE, "forceful-fallback"), &gone(drains(mins(3))), &[]);
}

#[test]
fn a_claim_that_is_gone_without_the_mirror_ends_the_same_way() {
    let drained = gone(drains(mins(3)));
    assert_like(
        &gone(placed(|pod| pod)),
        &drained,
        &[
            ("web: complete", "asks nodes of web\nweb: complete"),
            ("\n  wakes 2026-12-02T03:10:00Z", ""),
            ("restore node-b from a | gone is fine", "[delete the placeholder]"),
        ],
    );
}

#[test]
fn the_event_of_a_release_is_about_the_pool_that_the_write_found() {
    let release = only_step(&gone(drains(mins(3)))).running[0].remove(1);
    let Some(OnLanded::Found(words)) = release.on_landed else { panic!("{release:?}") };
    let told = |found: Fleet| words(&typed(&found.get(Kind::NodePool, "web")), &release.effect).unwrap();
    let (completed, expired) = (told(drains(mins(3))), told(placed(|pod| pod)));
    assert_eq!((completed.reason, completed.claim()), ("RotationCompleted", "a"));
    assert_eq!((expired.reason, expired.claim()), ("RotationExpired", "a"));
}

#[test]
fn a_claim_that_cannot_be_read_holds_the_rotation() {
    let fleet = gone(drains(mins(3))).garbled("NodeClaim", "a");
    assert_snapshot!(check(&fleet), @r"
    web: hold: NodeClaim a can't be read
      error: NodeClaim a: spec: a number
    ");
}
