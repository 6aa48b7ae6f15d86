//! Wishes of operators: a claim by name, a limit for the cluster, a policy that waits, windows that are counted.

use super::*;
use crate::{
    api::state::Due,
    effect::{Effect, PoolWrite},
    rotation::context::Config,
};

#[test]
fn a_requested_claim_goes_first_whatever_its_age_and_lifetime() {
    let asked = |at: String| {
        fleet()
            .claim("old", |claim| claim)
            .claim("young", |claim| claim.age(mins(5)).note(keys::ROTATE_REQUESTED, at).spec("expireAfter", json!("Never")))
    };
    assert!(action(&asked(ago(mins(0)))).starts_with("start: starting the rotation of NodeClaim young"));
    assert!(action(&asked(ago(-mins(1)))).starts_with("start: starting the rotation of NodeClaim old"));
    let unreadable = check(&asked("soon".into()));
    assert!(unreadable.contains("starting the rotation of NodeClaim old"));
    assert_eq!(unreadable.matches("StateUnreadable").count(), 1, "{unreadable}");
}

#[test]
fn a_candidate_keeps_the_first_reason_that_holds() {
    let due = |asked: String| {
        let fleet = fleet().claim("old", |claim| claim.note(keys::ROTATE_REQUESTED, asked));
        only_step(&fleet).start.unwrap().candidate.due
    };
    assert_eq!([ago(mins(0)), ago(-mins(1))].map(due), [Due::Asked, Due::Age]);
}

#[test]
fn a_request_opens_no_gate() {
    let fleet = fleet().claim("a", |claim| claim.age(mins(5)).note(keys::ROTATE_REQUESTED, ago(days(1))));
    assert!(action(&fleet.when(at("2026-12-02T01:59:59Z"))).starts_with("gated: no rotation can start (window-closed)"));
}

/// Three pools with a due claim each: `b`'s deadline is nearest, then `c`'s, then `a`'s.
fn three() -> Fleet {
    fleet().without(Kind::NodePool, "web").other_pool("a", days(6)).other_pool("b", days(8)).other_pool("c", days(7))
}

fn starts(fleet: &Fleet, max_in_flight: Option<usize>) -> Vec<String> {
    let decision = decided(fleet, &Config { max_in_flight, ..config() });
    let steps = decision.steps.iter().map(|(pool, step)| {
        let anchors = step.effects().any(|planned| matches!(planned.effect, Effect::Pool(_, PoolWrite::Anchor { is_fallback: false, .. })));
        format!("{pool} {}{}", step.action, if anchors { ", anchors" } else { "" })
    });
    steps.collect()
}

#[test]
fn starts_are_granted_across_pools_by_deadline() {
    assert_eq!(starts(&three(), None), ["a start, anchors", "b start, anchors", "c start, anchors"]);
    assert_eq!(starts(&three(), Some(2)), ["a gated", "b start, anchors", "c start, anchors"]);
    assert_eq!(starts(&three(), Some(1)), ["a gated", "b start, anchors", "c gated"]);
}

#[test]
fn what_is_in_flight_takes_its_place_and_is_never_held() {
    let busy = three().change(Kind::NodePool, "a", |pool| pool.note(keys::ACTIVE_ROTATION, "a"));
    assert_eq!(starts(&busy, Some(2)), ["a await-surge", "b start, anchors", "c gated"]);
    assert_eq!(starts(&busy, Some(1)), ["a await-surge", "b gated", "c gated"]);
}

#[test]
fn a_suspended_policy_starts_nothing_and_finishes_what_is_in_flight() {
    let suspended = |fleet: Fleet| fleet.setting("suspend", json!(true));
    assert_snapshot!(action(&suspended(due())), @"gated: no rotation can start (suspended): suspended: spec.suspend of RotationPolicy weekly is true");
    assert!(action(&suspended(fleet().awaiting(mins(5)))).starts_with("await-surge"));
}

/// The number of windows that a pass at this time counts as missed; `None` if it settles none.
fn missed(fleet: &Fleet, time: &str) -> Option<u64> {
    let aside = only_step(&fleet.when(at(time))).before;
    let Effect::Pool(_, PoolWrite::SettleWindows { to, missed, .. }) = &aside.first()?.effect else { panic!("{aside:?}") };
    assert_eq!((aside.len(), to), (1, &format!("{time} uid-weekly/1")));
    Some(*missed)
}

#[test]
fn windows_that_closed_while_no_pass_ran_count_once_each() {
    let settled = |stamp: &str| due().note(keys::WINDOW_SETTLED_AT, stamp);
    // Wednesday's and Saturday's window both closed before this pass, on Sunday.
    let sunday = "2026-12-06T12:00:00Z";
    assert_eq!(missed(&due(), sunday), Some(2));
    // Once noted, they are never counted again.
    assert_eq!(missed(&settled(&format!("{sunday} uid-weekly/1")), sunday), None);
    // A first install and an edited policy begin to count now.
    assert_eq!(missed(&settled(""), sunday), Some(0));
    assert_eq!(missed(&settled("2026-12-02T03:00:00Z uid-weekly/7"), sunday), Some(0));
    // A rotation in flight defers it; a rotation in that window settles it.
    assert_eq!(missed(&due().anchored("a"), sunday), None);
    assert_eq!(missed(&due().note(keys::LAST_ROTATION_AT, "2026-12-02T03:00:00Z"), sunday), Some(1));
    // A freeze that outlasted the close silences it, also once it is over.
    assert_eq!(missed(&due().note(keys::FREEZE, "2026-12-06T00:00:00Z"), sunday), Some(0));
    assert_eq!(missed(&due().note(keys::FREEZE, "2026-12-05T00:00:00Z"), sunday), Some(1));
    // Nothing was due.
    assert_eq!(missed(&fleet().claim("a", |claim| claim.age(mins(5))), "2026-12-02T06:00:00Z"), Some(0));
}

#[test]
fn a_request_after_a_failure_ends_the_backoff_and_the_pause_for_that_node_only() {
    let failed = guards::two().old_claim(|claim| claim.failed(mins(5))).note(keys::LAST_FAILURE_AT, ago(mins(5)));
    let requested = |since| failed.clone().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(since)));
    assert!(action(&requested(mins(1))).starts_with("start: starting the rotation of NodeClaim a"));
    let unready = requested(mins(1)).old_claim(|claim| claim.condition("Ready", "False"));
    for fleet in [requested(mins(6)), requested(-mins(1)), unready] {
        assert!(action(&fleet).starts_with("gated: no rotation can start (failure-pause)"), "{}", action(&fleet));
    }
}
