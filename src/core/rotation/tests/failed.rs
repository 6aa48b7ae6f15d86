//! An anchored `failed` claim: only a crash leaves one.

use super::*;

fn failed(since: TimeDelta) -> Fleet {
    fleet().anchored("a").claim("a", |claim| claim.failed(since))
}

fn accounted(since: TimeDelta) -> Fleet {
    failed(since).note(keys::LAST_FAILURE_AT, ago(since))
}

#[test]
fn an_unaccounted_failure_is_counted_first_whatever_else_is_true() {
    assert_snapshot!(check(&failed(mins(45))), @"
    asks nodes of web
    web: account: counting the failed attempt to replace NodeClaim a
      release web from a now: Failed at 2026-12-02T02:15:00Z | says log: removed the rotation of NodeClaim a from the NodePool's annotations
      unsign web | gone is fine
    ");
    for fleet in [failed(mins(45)).note(keys::LAST_FAILURE_AT, ago(mins(46))), failed(mins(45)).old_claim(|claim| claim.deleting(mins(1)))]
    {
        assert_eq!(action(&fleet), action(&failed(mins(45))));
    }
}

/// A pass can die between the backoff of a canceled rotation and the release of its anchor.
#[test]
fn a_backoff_after_an_earlier_failure_is_not_counted_as_another() {
    let backed_off = |since| failed(mins(1)).old_claim(|claim| claim.note(keys::BACKED_OFF_AT, ago(since)));
    assert_step_contains(&backed_off(mins(1)), &["release web from a now: NoRetry"]);
    assert_step_contains(&backed_off(mins(40)), &["release web from a now: Failed"]);
}

#[test]
fn an_accounted_failure_that_is_being_deleted_expires() {
    assert_snapshot!(check(&accounted(mins(45)).old_claim(|claim| claim.deleting(mins(1)))), @"
    asks nodes of web
    web: expire: NodeClaim a expired or was deleted by someone else before its rotation finished
      mark a expired from [Failed] | says RotationExpired
      release web from a now: Expired | says log: removed the rotation of NodeClaim a from the NodePool's annotations
      unsign web | gone is fine
    ");
}

#[test]
fn an_accounted_failure_past_its_backoff_is_tried_again() {
    assert_snapshot!(check(&accounted(mins(31))), @"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    web: retry: retrying the rotation of NodeClaim a
      begin a from [Failed] now | refused: SurgeRefused | instead: give up
      [cordon node-a] | instead: step aside
      create the placeholder of a (cpu 1) | refused: SurgeRefused | instead: clean up
      wakes 2026-12-02T03:15:01Z
    ");
}

#[test]
fn an_accounted_failure_within_its_backoff_is_released() {
    assert_snapshot!(check(&accounted(mins(29))), @"
    asks nodes of web
    web: release: ending the failed rotation of NodeClaim a: it can't be retried now
      release web from a now: NoRetry | says log: removed the rotation of NodeClaim a from the NodePool's annotations without an outcome
      unsign web | gone is fine
    ");
}

#[test]
fn a_retry_passes_every_gate_of_a_start() {
    let due = || accounted(mins(31));
    for fleet in [
        due().change(Kind::NodePool, "web", |pool| pool.spec("replicas", json!(3))),
        due().when(at("2026-12-02T06:30:00Z")),
        due().note(keys::FREEZE, "2027-01-01T00:00:00Z"),
        due().note(keys::LAST_ROTATION_AT, ago(mins(1))),
        due().change(Kind::NodePool, "web", |pool| pool.spec("limits", json!({"nodes": 1}))),
    ] {
        assert_eq!(action(&fleet), action(&accounted(mins(29))), "{}", fleet.get(Kind::NodePool, "web"));
    }
}

#[test]
fn in_the_last_window_the_backoff_is_not_doubled_and_leaves_time_for_an_attempt() {
    let retries = |age, failed_at: &str, time: &str| {
        let failed = |claim: Object| claim.age(age).failed(now() - at(failed_at)).note(keys::RETRY_COUNT, "4");
        only_step(&due().old_claim(failed).when(at(time))).start.is_some()
    };
    let (later_window, last_window) = (days(6), days(13));
    for (failed_at, before, from) in [("02:20", "02:49", "02:50"), ("05:30", "05:44", "05:45"), ("05:44", "05:53", "05:54")] {
        let [failed_at, before, from] = [failed_at, before, from].map(|time| format!("2026-12-02T{time}:00Z"));
        assert_eq!([&before, &from].map(|time| retries(last_window, &failed_at, time)), [false, true], "{failed_at}");
        assert!(!retries(later_window, &failed_at, &from), "{failed_at}");
    }
}

#[test]
fn an_early_retry_in_the_last_window_comes_after_other_nodes_until_the_window_ends() {
    let first_at = |time: &str, retries: &str| {
        let failing = due().old_claim(|claim| claim.age(days(13)).failed(mins(40)).note(keys::RETRY_COUNT, retries));
        only_step(&failing.claim("b", |claim| claim).when(at(&format!("2026-12-02T{time}:00Z")))).start.unwrap().candidate.claim
    };
    assert_eq!(["03:00", "05:29", "05:30"].map(|time| first_at(time, "4")), ["b", "b", "a"]);
    assert_eq!(["03:19", "03:20"].map(|time| first_at(time, "2")), ["b", "a"], "its doubled backoff is over");
}
