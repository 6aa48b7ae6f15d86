//! The first pass after missed ones, and the NodePool disruption budget that closes without passes.

use super::{
    marks::{by_karpenter, waiting},
    rollouts::{recorded, rolled_out_within, rolling},
    *,
};
use crate::{
    api::{
        budget::{self, Nodes},
        time::Time,
    },
    effect::{ClaimWrite, Effect, PoolWrite},
    rotation::{
        context::{Config, Recording},
        step::{Action, Drift, Step},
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

fn in_windows(fleet: Fleet) -> Fleet {
    fleet.setting("driftInWindows", json!(true))
}

fn with_drifted_node() -> Fleet {
    in_windows(fleet()).budget("100%").hashed("a", |claim| claim.age(days(1)).drifted())
}

/// Returns the entries that the step writes last, if it writes any.
fn entries(step: &Step) -> Option<Vec<Value>> {
    let of_write =
        |effect: &Effect| if let Effect::Pool(_, PoolWrite::Budgets { entries }) = effect { Some(entries.clone()) } else { None };
    step.writes().filter_map(|planned| of_write(&planned.effect)).last()
}

fn open_until(time: Time) -> Vec<Value> {
    vec![budget::for_drift(Nodes::Count(1)), budget::closing_at(time)]
}

#[test]
fn an_open_budget_closes_within_six_cadences_and_outlasts_the_next_pass() {
    for (cadence, period) in [(mins(1), 6), (secs(90), 9), (secs(100), 10), (mins(5), 30)] {
        for minute in 0..period {
            let at = now() + mins(minute) + secs(20);
            let step = decided(&with_drifted_node().when(at), &Config { cadence, ..config() }).steps.remove("web").unwrap();
            let written = entries(&step).unwrap();
            let allowed = [at + cadence * 2, at + mins(period)].map(|time| budget::allowed(&written, 1, time));
            assert_eq!(allowed, [1, 0], "{cadence} at {at}: {written:?}");
        }
    }
}

#[test]
fn it_closes_no_later_than_the_window() {
    let end = now() + hours(3);
    assert_eq!(entries(&only_step(&with_drifted_node().when(end - mins(2)))), Some(open_until(end)));
}

#[test]
fn a_budget_that_an_earlier_version_left_open_is_shortened_or_closed() {
    let left_open =
        |fleet: Fleet| fleet.patch(Kind::NodePool, "web", json!({"spec": {"disruption": {"budgets": open_until(now() + hours(3))}}}));
    assert_eq!(entries(&only_step(&left_open(with_drifted_node()))), Some(open_until(now() + mins(6))));
    assert_eq!(entries(&only_step(&left_open(in_windows(fleet())))), Some(vec![budget::for_drift(Nodes::Count(0))]));
}

#[test]
fn the_budget_only_opens_for_a_drifted_or_marked_node_but_is_reported_as_open() {
    let draining = with_drifted_node().old_claim(|claim| claim.deleting(mins(1)));
    for (case, fleet, allowed) in [
        ("idle", in_windows(by_karpenter()), 0),
        ("a placeholder starts", in_windows(due()).surge("atOnce", json!(3)).with_passed_canary(), 0),
        ("the last drifted node drains", draining.surge("atOnce", json!(3)).with_passed_canary(), 0),
        ("drifted", with_drifted_node(), 1),
        ("marked", in_windows(waiting(mins(1))), 1),
        ("marked in this pass", in_windows(by_karpenter()).hashed("a", |claim| claim), 1),
    ] {
        let step = only_step(&fleet);
        assert_eq!((budget::allowed(&entries(&step).unwrap(), 1, now()), step.assessment.drift), (allowed, Drift::Open), "{case}");
    }
}

#[test]
fn a_mark_that_waited_behind_the_closed_budget_gets_one_more_pass() {
    let backs_off = |pause, fleet: Fleet| {
        let step = step_after(pause, &fleet);
        step.writes().any(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::Unmark { failed: Some(_), .. })))
    };
    assert!(!backs_off(mins(25), in_windows(waiting(mins(26)))));
    assert!(backs_off(mins(1), in_windows(waiting(mins(26)))));
    assert!(backs_off(mins(25), in_windows(waiting(mins(50)))), "it has had its pass");
    assert!(backs_off(mins(25), waiting(mins(26))), "no budget has closed");
}

#[test]
fn a_drifted_node_that_is_gone_only_counts_as_drained_if_karpenter_could_take_it() {
    let watches = |opens: &str, entries: Vec<Value>| {
        let window = json!([{"timezone": "UTC", "days": ["Wed"], "start": opens, "end": "06:00"}]);
        let gone = in_windows(fleet()).setting("maintenanceWindows", window).recorded("gone", json!({"due": "drift", "at": ago(hours(3))}));
        let fleet = gone.host("new", |claim| claim).running("deployed", "node-new", |pod| pod.starting(mins(1)));
        let step = step_after(mins(25), &fleet.patch(Kind::NodePool, "web", json!({"spec": {"disruption": {"budgets": entries}}})));
        step.writes().any(|planned| matches!(planned.effect, Effect::Pool(_, PoolWrite::Note { key: keys::MOVED, .. })))
    };
    let closed = || vec![budget::for_drift(Nodes::Count(0))];
    assert!(!watches("05:00", closed()));
    assert!(watches("02:00", closed()), "the last pass ran in a window");
    assert!(watches("05:00", open_until(now() - mins(20))), "the budget was left open");
    assert!(watches("05:00", vec![json!({"nodes": "10%"})]), "drift is not held");
}
