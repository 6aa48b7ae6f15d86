//! Nodes that passes can't replace: what a pass stores about them, and which remedy works.

use super::*;
use crate::{
    effect::{ClaimWrite, Effect},
    rotation::{
        blocker_table::BlockerKind,
        context::{Config, LookAhead},
    },
    view::Answer,
};

const TOO_LARGE: &str = "no instance type has enough resources";

fn repairs(fleet: &Fleet) -> Vec<String> {
    let step = decided(fleet, &Config { look_ahead: LookAhead::Everywhere, ..config() }).steps.remove("web").unwrap();
    step.events().filter(|event| event.reason == "NodeNeedsRepair").map(|event| event.message.clone()).collect()
}

/// Returns the annotation that the rollback of the second attempt stores, if Karpenter can plan no node.
fn stored_failure() -> String {
    let timed_out = fleet().awaiting(mins(16)).placeholder("a", |pod| pod).old_claim(|claim| claim.note(keys::RETRY_COUNT, "1"));
    let step = only_step(&timed_out.event("karpenter", "FailedScheduling", &format!("Failed to schedule pod, {TOO_LARGE}")));
    let stored = step.effects().find_map(|planned| match &planned.effect {
        Effect::Claim(_, ClaimWrite::Note { key: keys::FAILED_ATTEMPT, value }) => Some(value.clone()),
        _ => None,
    });
    stored.unwrap()
}

fn failed_twice(claim: Object) -> Object {
    claim.failed(hours(3)).note(keys::RETRY_COUNT, "2").note(keys::FAILED_ATTEMPT, stored_failure())
}

#[test]
fn nodes_with_the_same_remedy_share_a_message_that_quotes_karpenter() {
    let messages = repairs(&due().old_claim(failed_twice).claim("b", failed_twice).claim("c", |claim| claim.failed(hours(3))));
    let [message] = &messages[..] else { panic!("{messages:?}") };
    assert!(message.contains(TOO_LARGE) && message.ends_with("The same applies to NodeClaim b."), "{message}");
}

#[test]
fn a_node_that_is_no_longer_due_or_is_draining_needs_no_repair() {
    for fleet in [due().old_claim(|claim| claim.age(days(1))), due().old_claim(|claim| claim.deleting(mins(1)))] {
        assert_eq!(repairs(&fleet.old_claim(failed_twice)), [""; 0]);
    }
}

#[test]
fn a_stored_rejection_never_stops_a_pass_that_does_its_own_dry_run() {
    let stored = due().note(keys::REJECTIONS, json!({"a": {"kind": "rotation", "why": "denied"}}).to_string());
    let pass = |fleet: &Fleet| decided(fleet, &Config { rehearse: true, ..config() }).steps.remove("web").unwrap();
    assert!(only_step(&stored).start.is_none());
    assert!(pass(&stored).start.is_some());
    let answers = [(("delete", "a".into()), Answer::Refused { status: 403, words: "no".into() })].into();
    assert!(pass(&Fleet { answers, ..stored }).start.is_none());
}

#[test]
fn a_node_for_which_no_placeholder_can_be_built_needs_repair_outside_the_window_too() {
    for code in [BlockerKind::Headroom, BlockerKind::Unsatisfiable, BlockerKind::InvalidObject] {
        assert_eq!(repairs(&troubles::add(due(), code).when(now() + hours(8))).len(), 1, "{code:?}");
    }
}
