//! The state machine of `by: Karpenter`, one snapshot for each row of its table.

use super::{marks::*, *};

/// The step, with the record after it and the outcomes that it counts.
fn row(fleet: &Fleet) -> String {
    let step = only_step(fleet);
    let records = step.before.iter().filter_map(|planned| match &planned.effect {
        crate::effect::Effect::Pool(_, crate::effect::PoolWrite::Record(record)) => Some(record),
        _ => None,
    });
    let record = records.map(|record| {
        let phases: Vec<_> = record.to.claims.values().map(|mark| (&mark.phase, mark.launch_failed)).collect();
        let outcomes: Vec<_> = record.outcomes.iter().map(|(_, ended, _)| ended).collect();
        format!("\nrecord: {phases:?}\ncounts: {outcomes:?}")
    });
    check(fleet) + &record.collect::<String>()
}

fn gone(fleet: Fleet) -> Fleet {
    fleet.without(Kind::NodeClaim, "a")
}

fn gone_since(age: TimeDelta) -> Fleet {
    gone(waiting(mins(9)).recorded("a", json!({"begun": ago(mins(5)), "deleted": ago(age)})))
}

fn with_event(mut fleet: Fleet, reason: &str) -> Fleet {
    fleet.said_of_claims.insert("uid-a".into(), format!("Disrupting NodeClaim: {reason}/Replace"));
    fleet
}

fn drifting(entry: Value) -> Fleet {
    let fleet = by_karpenter().setting("driftInWindows", json!(true)).hashed("a", |claim| claim.age(days(1)).drifted());
    fleet.recorded("a", merged(json!({"due": "drift"}), &entry))
}

macro_rules! rows {
    ($($name:ident: $fleet:expr;)*) => {
        $(#[test] fn $name() { assert_snapshot!(row(&$fleet)); })*
    };
}

rows! {
    anchored_leaves_the_record: waiting(mins(1)).anchored("a");
    unreadable_stays: gone(waiting(mins(1))).garbled("NodeClaim", "a");

    gone_after_a_drain_for_drift_is_a_success: gone(draining(mins(3)));
    gone_after_a_drain_for_another_reason_is_nothing:
        gone(waiting(mins(9)).recorded("a", json!({"begun": ago(mins(3)), "deleted": ago(mins(3)), "reason": "Empty"})));
    gone_after_a_drain_past_its_deadline_has_expired:
        gone(waiting(mins(9)).recorded("a", json!({"begun": ago(mins(3)), "deleted": ago(mins(3)), "deadline": ago(mins(3))})));
    gone_between_two_passes_with_an_event_is_a_success: with_event(gone(waiting(mins(1))), "Drifted");
    gone_between_two_passes_without_an_event_waits_for_one: gone(launching(mins(1)));
    gone_with_a_late_event_is_a_success: with_event(gone_since(mins(1)), "Drifted");
    gone_for_two_minutes_without_an_event_is_nothing: gone_since(mins(2));
    gone_past_its_deadline_without_an_event_has_expired: gone(waiting(mins(1)).recorded("a", json!({"deadline": ago(secs(30))})));
    gone_while_no_pass_ran_and_no_event_is_kept_is_nothing:
        gone(waiting(mins(1)).recorded("a", json!({"at": ago(hours(2)), "deadline": ago(mins(5))})));
    gone_while_events_cannot_be_read_stays: {
        let mut fleet = gone(waiting(mins(1)));
        fleet.failing.insert(crate::view::Need::ClaimEvents(crate::view::TERMINATING), "timeout".into());
        fleet
    };
    drifted_and_gone_with_an_event_starts_and_ends: with_event(gone(drifting(json!({}))), "Drifted");

    being_deleted_drains: launching(mins(2)).old_claim(|claim| claim.deleting(secs(10)));
    marked_and_disrupted_launches: waiting(mins(1)).old_claim(|claim| claim.disrupted("Drifted", secs(30)));
    marked_and_tainted_by_an_old_karpenter_launches:
        waiting(mins(1)).patch(Kind::Node, "node-a", json!({"spec": {"taints": [{"key": keys::DISRUPTED_TAINT, "effect": "NoSchedule"}]}}));
    drifted_and_disrupted_for_drift_starts: drifting(json!({})).old_claim(|claim| claim.disrupted("Drifted", secs(30)));
    drifted_and_disrupted_for_another_reason_stays: drifting(json!({})).old_claim(|claim| claim.disrupted("Empty", secs(30)));

    the_same_attempt_stays: launching(mins(2));
    a_later_attempt_after_a_failed_launch_is_no_failure: launching(mins(1)).old_claim(|claim| claim.disrupted("Drifted", secs(55)));
    a_later_attempt_after_a_timeout_is_a_failure: launching(mins(11)).old_claim(|claim| claim.disrupted("Drifted", secs(30)));
    launches_that_keep_failing_are_a_failure:
        launching(mins(1))
            .recorded("a", json!({"begun": ago(mins(1)), "reason": "Drifted", "launchFailed": ago(mins(3))}))
            .old_claim(|claim| claim.disrupted("Drifted", secs(5)));

    left_alone_after_another_reason_waits_again: waiting(mins(1)).recorded("a", json!({"begun": ago(secs(40)), "reason": "Underutilized"}));
    left_alone_after_a_failed_launch_waits_again: launching(mins(1)).old_claim(|claim| claim.condition("DisruptionReason", "False"));
    left_alone_after_a_timeout_is_a_failure: launching(mins(10)).old_claim(|claim| claim.condition("DisruptionReason", "False"));
    aborted_is_a_failure: waiting(mins(1)).note(keys::ABORT, "a");

    marked_stays: waiting(mins(1));
    marked_without_an_answer_is_ignored: waiting(mins(2)).old_claim(|claim| claim.condition("Drifted", "False"));
    without_its_mark_it_leaves_the_record: waiting(mins(1)).old_claim(|claim| claim.unnote(keys::HASH_WAS).note(keys::HASH, "1"));
    without_its_drift_it_leaves_the_record: drifting(json!({})).old_claim(|claim| claim.condition("Drifted", "False"));
}
