//! Two failed rollouts in a row stop their NodePool for the window.

use super::*;
use crate::{
    effect::{ClaimWrite, PoolWrite},
    rotation::tests::recovery::LAST_MOMENT,
};

const STOPPED: &str = "the rollouts of Deployments shop/x, shop/y have failed in a row, so nothing starts until 2026-12-02T06:00:00Z";

fn after_failures(fleet: Fleet) -> Fleet {
    fleet.failed_rollout("x", mins(50), CRASHED).failed_rollout("y", mins(20), CRASHED)
}

fn changing_y(change: impl FnOnce(Object) -> Object) -> Fleet {
    after_failures(due()).change(Kind::NodeClaim, "y", change)
}

fn in_second_attempt(claim: Object) -> Object {
    let cause = json!({"attempt": 2, "kind": "rollout", "why": CRASHED});
    claim.note(keys::RETRY_COUNT, "2").note(keys::FAILED_ATTEMPT, cause.to_string())
}

#[test]
fn no_rotation_starts_and_no_drain_begins_and_nothing_pages() {
    assert_step_contains(&after_failures(due()), &["web: idle:", STOPPED]);
    assert_step_contains(&after_failures(surged(mins(5))), &["web: await-surge:", STOPPED]);
    assert_silent_about(&after_failures(due()), &["NewNodesBad", "WorkloadNotBack", "canary"]);
}

#[test]
fn an_attempt_that_it_has_stopped_does_not_drain_after_the_window_and_is_canceled_at_its_timeout() {
    let closed = json!([{"timezone": "UTC", "days": ["Wed"], "start": "02:00", "end": "02:58"}]);
    let after_window = |since| after_failures(surged(since)).setting("maintenanceWindows", closed.clone());
    assert_step_contains(&after_window(mins(5)), &["web: await-surge:", "have failed in a row"]);
    assert_silent_about(&after_window(mins(16)), &["delete claim a", "RotationFailed"]);
}

#[test]
fn only_first_attempts_of_this_window_count_whose_new_pod_had_a_node() {
    let second = |why| due().failed_rollout("x", mins(50), CRASHED).failed_rollout("y", mins(20), why);
    for (case, fleet) in [
        ("one failure", due().failed_rollout("x", mins(20), CRASHED)),
        ("the last window", changing_y(|claim| claim.failed(days(4)).age(days(6) - mins(1)))),
        ("a retry", changing_y(in_second_attempt)),
        ("a canceled retry", changing_y(|claim| claim.note(keys::BACKED_OFF_AT, ago(mins(20))))),
        ("no Pod", second("no new Pod was found; a full ResourceQuota can cause this")),
        ("a success between them", after_failures(due()).note(keys::LAST_ROTATION_AT, ago(mins(30)))),
        ("a success after them", after_failures(due()).note(keys::LAST_ROTATION_AT, ago(mins(11)))),
        ("turned off", after_failures(due()).surge("settleTimeout", json!("0s"))),
    ] {
        assert_eq!(starts(&fleet), "placeholder a", "{case}");
    }
    assert_step_contains(&after_failures(due()).note(keys::LAST_ROTATION_AT, ago(mins(55))), &[STOPPED]);
}

/// Returns the cluster after the pass that counts a drain which began that long ago, and has released its slot.
fn after_released_drain(fleet: Fleet, since: TimeDelta) -> Fleet {
    let fleet = slow_drains::finished(fleet, since);
    only_step(&fleet).writes().fold(fleet.clone(), |fleet, planned| {
        match apply(&planned.effect, Some(&Fresh::NodePool(fleet.load().pools["web"].clone())), "pass") {
            Verdict::Patch(patch) if matches!(planned.effect, Effect::Pool(_, PoolWrite::SlowDrains { .. })) => {
                fleet.patch(Kind::NodePool, "web", patch.to_value())
            }
            _ => fleet,
        }
    })
}

#[test]
fn the_end_of_a_drain_that_began_before_the_failures_does_not_end_the_stop() {
    let stopped = after_failures(due()).note(keys::LAST_FAILURE_AT, ago(mins(20))).surge("cooldownAfter", json!("0s"));
    assert_step_contains(&after_released_drain(stopped.clone(), days(1)), &[STOPPED]);
    assert_eq!(starts(&after_released_drain(stopped.clone(), mins(15))), "placeholder a");
    let has_succeeded = stopped.note(keys::LAST_ROTATION_AT, ago(mins(15)));
    assert_eq!(starts(&after_released_drain(has_succeeded, days(1))), "placeholder a");
}

#[test]
fn a_released_drain_starts_a_cooldown_unless_an_attempt_has_failed_meanwhile() {
    assert_step_contains(&after_released_drain(due(), days(1)), &["cooldownAfter"]);
}

#[test]
fn a_success_in_the_pass_of_the_first_failure_does_not_end_the_stop() {
    assert_step_contains(&after_failures(due()).note(keys::LAST_ROTATION_AT, ago(mins(50))), &[STOPPED]);
}

#[test]
fn a_requested_retry_that_fails_does_not_end_the_stop() {
    assert_step_contains(&changing_y(|claim| in_second_attempt(claim).note(keys::ROTATE_REQUESTED, ago(mins(40)))), &[STOPPED]);
}

#[test]
fn it_ends_with_the_window_or_after_six_hours_if_that_never_closes() {
    assert!(only_step(&after_failures(due()).when(now() + days(3))).start.is_some());
    let always = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    let is_stopped =
        |after| only_step(&after_failures(due()).setting("maintenanceWindows", always.clone()).when(now() + after)).start.is_none();
    assert_eq!([hours(5), hours(5) + mins(11)].map(is_stopped), [true, false]);
}

#[test]
fn a_request_and_the_last_chance_override_it_for_that_node_alone() {
    let requested = surged(mins(5)).old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))));
    let at_age = |age| surged(mins(5)).old_claim(|claim| claim.age(age));
    for fleet in [requested, at_age(days(13)), at_age(LAST_MOMENT)] {
        assert_step_contains(&after_failures(fleet), &["web: drain", "SafeguardYielded", STOPPED]);
    }
    assert_eq!(starts(&changing_y(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))))), "placeholder y");
    assert_eq!(starts(&after_failures(due().old_claim(|claim| claim.age(days(13))))), "placeholder a");
    let beside_held = after_failures(due()).claim("held", |claim| claim.age(days(13)));
    assert_eq!(starts(&beside_held.change(Kind::Node, "node-held", |node| node.note(keys::DO_NOT_DISRUPT, "true"))), "");
}

#[test]
fn the_cause_that_a_rollback_stores_counts_even_beside_one_without_a_pod() {
    let record = json!({"since": ago(mins(16)), "node": "node-b", "deployments": ["shop/0", "shop/a"], "tries": 1});
    let other = rolling(mins(16)).pod("app-0", "node-a", |pod| pod).opting_in("0");
    let step = only_step(&other.old_claim(|claim| claim.note(keys::ROLLOUTS, record.to_string())));
    let stored = step.writes().find_map(|planned| match &planned.effect {
        Effect::Claim(_, ClaimWrite::Note { key: keys::FAILED_ATTEMPT, value }) => Some(value.clone()),
        _ => None,
    });
    assert_step_contains(&changing_y(|claim| claim.note(keys::FAILED_ATTEMPT, stored.unwrap())), &[STOPPED]);
}

#[test]
fn while_nodes_are_short_of_time_a_failed_rollout_is_retried_after_the_others() {
    let failed = fleet().failed_rollout("a", days(3), CRASHED).old_claim(|claim| claim.age(days(14) - hours(2)));
    let crowded = (0..9).fold(failed.clone(), |fleet, index| fleet.claim(&format!("n{index}"), |claim| claim.age(days(14) - mins(121))));
    assert_eq!([failed, crowded].map(|fleet| only_step(&fleet).start.unwrap().candidate.claim), ["a", "n0"]);
}

#[test]
fn at_its_last_moment_such_a_pod_is_not_evicted_either() {
    let failed = |claim: Object| claim.note(keys::ROLLOUTS_FAILED, "shop/a").note(keys::FAILED_AT, ago(days(3)));
    let retrying = surged(mins(5)).opting_in("a").old_claim(|claim| failed(claim).age(days(14) - hours(2)));
    let crowded = (0..9).fold(retrying.clone(), |fleet, index| fleet.claim(&format!("n{index}"), |claim| claim.age(days(14) - hours(2))));
    assert_eq!([retrying, crowded].map(|fleet| only_step(&fleet).action), [Action::AwaitSurge; 2]);
}
