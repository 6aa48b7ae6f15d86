//! The first pass after missed ones.

use super::{
    rollouts::{recorded, rolled_out_within, rolling},
    *,
};
use crate::{
    effect::{ClaimWrite, Effect},
    rotation::{
        context::{Config, Recording},
        step::{Action, Step},
        surge::pod::placeholder_name,
    },
};

/// Returns the step of a pass whose predecessor ran that long ago.
fn step_after(pause: TimeDelta, fleet: &Fleet) -> Step {
    let last_look = Some(now() + fleet.delay - pause);
    decided(fleet, &Config { history: Some(Recording { last_look }), ..config() }).steps.remove("web").unwrap()
}

fn frozen(fleet: Fleet) -> Fleet {
    fleet.note(keys::FREEZE, ago(-hours(1)))
}

#[test]
fn an_attempt_whose_next_step_was_up_to_a_pass_is_canceled_only_after_missed_passes() {
    for (case, fleet) in [
        ("no placeholder", fleet().awaiting(mins(25))),
        ("an evicted placeholder", fleet().awaiting(mins(25)).placeholder("a", |pod| pod.phase("Failed"))),
        ("a rollout that was not started, after the window", recorded(mins(25)).when(now() + hours(4))),
        ("a freeze", frozen(surged(mins(25)))),
        ("a freeze after the rollouts", frozen(rolled_out_within(mins(25)))),
    ] {
        let step = step_after(mins(25), &fleet);
        assert_eq!(step.detail, "canceling the rotation of NodeClaim a: no pass ran for 25m, and readyTimeout ended meanwhile", "{case}");
        assert!(!step.writes().any(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::Reap { .. }))), "{case}");
        assert_eq!(step_after(mins(5), &fleet).action, Action::Rollback, "{case}");
    }
}

#[test]
fn after_rollouts_it_keeps_both_nodes_protected_and_goes_on_once_if_the_gates_are_open() {
    for fleet in [recorded(mins(25)), rolled_out_within(mins(25))] {
        let step = step_after(mins(25), &fleet);
        assert!(step.detail.starts_with("the rotation of NodeClaim a gets a new readyTimeout: no pass ran for 25m"), "{}", step.detail);
        assert!(step.effects().all(|planned| matches!(planned.effect, Effect::Claim(..))), "{:?}", step.running);
        let excused = json!({"excusedAttempt": 1, "timedFrom": ago(mins(50))});
        let again = fleet.clone().old_claim(|claim| claim.note(keys::FAILED_ATTEMPT, excused.to_string()));
        let paused = fleet.note(keys::LAST_FAILURE_AT, ago(mins(1)));
        assert_eq!([again, paused].map(|fleet| step_after(mins(25), &fleet).action), [Action::Rollback, Action::Release]);
    }
}

#[test]
fn an_attempt_with_a_fault_of_its_own_still_fails() {
    let not_ready = |fleet: Fleet| fleet.change(Kind::Node, "node-b", |node| node.condition("Ready", "False"));
    let cause = json!({"at": ago(mins(9)), "claim": "a", "why": "no node"});
    for (case, fleet) in [
        ("no node", fleet().awaiting(mins(25)).placeholder("a", |pod| pod)),
        ("a node that is not Ready", not_ready(surged(mins(25)))),
        ("the same after the rollouts", not_ready(rolled_out_within(mins(25)))),
        ("a new Pod that is not Ready", rolling(mins(25))),
        ("a halt", losing(surged(mins(25)), &["one", "two"])),
        ("an interrupted rollback", fleet().awaiting(mins(25)).note(keys::LAST_FAILURE, cause.to_string())),
    ] {
        assert_eq!(step_after(mins(25), &fleet).action, Action::Rollback, "{case}");
    }
}

#[test]
fn a_drain_that_becomes_possible_at_the_timeout_is_no_failure_but_the_second_in_a_row_is() {
    let after = |attempt: u32, started: TimeDelta| {
        let excused = json!({"excusedAttempt": attempt, "timedFrom": ago(started)});
        surged(mins(16)).old_claim(|claim| claim.note(keys::FAILED_ATTEMPT, excused.to_string()))
    };
    let has_failed_since = after(1, hours(2)).old_claim(|claim| claim.note(keys::RETRY_COUNT, "1"));
    let actions =
        [surged(mins(16)), after(1, mins(16)), has_failed_since, after(1, hours(2))].map(|fleet| step_after(mins(1), &fleet).action);
    assert_eq!(actions, [Action::Release, Action::Release, Action::Release, Action::Rollback]);
}

#[test]
fn with_several_slots_the_second_is_only_excused_if_the_replacement_was_in_time() {
    let excused = json!({"excusedAttempt": 1, "timedFrom": ago(hours(2))});
    let again = surged(mins(16)).surge("maxSurge", json!(3)).old_claim(|claim| claim.note(keys::FAILED_ATTEMPT, excused.to_string()));
    let actions = [mins(10), mins(2), secs(90), secs(30)].map(|since| {
        let ready = json!([{"type": "Ready", "status": "True", "lastTransitionTime": ago(since)}]);
        let fleet = again.clone().change(Kind::Pod, &placeholder_name("a"), |pod| pod.status("conditions", ready));
        step_after(mins(1), &fleet).action
    });
    assert_eq!(actions, [Action::Release, Action::Release, Action::Rollback, Action::Rollback]);
}
