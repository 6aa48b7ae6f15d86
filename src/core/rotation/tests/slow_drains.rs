//! Drains that have released their slot. `draining.rs` tests when one does.

use std::collections::BTreeMap;

use super::{
    draining::drains,
    history::{after, history, written},
    recovery::LAST_MOMENT,
    *,
};
use crate::{
    api::state::{Due, State},
    effect::Effect,
    rotation::context::Config,
    stored::{
        slow_drains::{MOST, SlowDrain, SlowDrains},
        totals::Totals,
    },
};

/// The entries of the record after a pass.
pub fn slow_drains(fleet: &Fleet) -> BTreeMap<String, SlowDrain> {
    SlowDrains::read(&after(fleet.clone()).load().pools["web"].metadata).claims.clone()
}

/// Adds the entry of a drain that began that long ago, and whose node `old` is gone.
pub fn finished(fleet: Fleet, since: TimeDelta) -> Fleet {
    fleet.with_slow_drain("old", since).without(Kind::NodeClaim, "old").without(Kind::Node, "node-old").without(Kind::Pod, "app-old")
}

fn slow() -> Fleet {
    fleet().with_slow_drain("old", hours(2))
}

fn totals(fleet: &Fleet) -> Totals {
    Totals::of(&fleet.load().pools["web"].metadata).unwrap()
}

/// Whether a pass keeps the entry of `old`, and how many successes it counts.
fn outcome(fleet: Fleet) -> (bool, u64) {
    (slow_drains(&fleet).contains_key("old"), totals(&after(fleet)).outcomes.success)
}

/// The drain of `a` is stuck, and `c` is about to expire.
fn releasing() -> Fleet {
    drains(hours(2)).old_claim(|claim| claim.note(keys::STARTED_AT, ago(mins(125)))).claim("c", |claim| claim.age(LAST_MOMENT))
}

#[test]
fn the_entry_is_stored_before_the_anchor_is_removed_and_then_the_next_node_starts() {
    let entry = SlowDrain { uid: "uid-a".into(), due: Due::Age, begun: now() - mins(125), deleted: now() - hours(2) };
    assert_eq!(slow_drains(&releasing()), [("a".into(), entry)].into());
    let recorded = after(releasing());
    assert_eq!(recorded.get(Kind::NodePool, "web")["metadata"]["annotations"][keys::ACTIVE_ROTATION], "a");
    let released = after(recorded);
    assert_eq!(starts(&released), "placeholder c");
    assert_eq!(totals(&released).outcomes, Default::default());
}

#[test]
fn a_full_record_takes_no_further_drain() {
    let has_room = |entries| {
        let with_entries = (0..entries).fold(releasing(), |fleet, index| fleet.with_slow_drain(&format!("s{index}"), mins(1)));
        slow_drains(&with_entries).contains_key("a")
    };
    assert_eq!([MOST - 1, MOST].map(has_room), [true, false]);
}

#[test]
fn the_entry_stays_while_its_claim_drains() {
    assert_eq!(outcome(slow()), (true, 0));
    assert_eq!(outcome(slow().with_draining_anchor("old", hours(2))), (true, 0));
    assert!(!check(&slow()).contains("slow drains"));
}

#[test]
fn the_entry_stays_while_its_claim_cannot_be_read() {
    assert_eq!(outcome(finished(fleet(), hours(2)).garbled("NodeClaim", "old")), (true, 0));
}

#[test]
fn a_claim_that_is_gone_is_a_success_even_if_another_has_its_name() {
    let namesake = json!({"metadata": {"uid": "uid-new", "deletionTimestamp": null, "annotations": null}});
    assert_eq!(outcome(finished(fleet(), hours(2))), (false, 1));
    assert_eq!(outcome(slow().patch(Kind::NodeClaim, "old", namesake)), (false, 1));
}

#[test]
fn if_the_claim_is_gone_before_its_anchor_only_the_anchor_counts_it() {
    let in_both = finished(fleet(), hours(2)).with_draining_anchor("old", hours(2));
    let next_pass = after(in_both.clone());
    assert_eq!([in_both, next_pass].map(outcome), [(false, 0), (false, 1)]);
}

#[test]
fn without_a_policy_the_entry_is_dropped_and_nothing_is_counted() {
    assert_eq!([slow(), finished(fleet(), hours(2))].map(|fleet| outcome(fleet.ungoverned())), [(false, 0); 2]);
}

#[test]
fn the_entry_of_a_claim_that_is_not_being_deleted_is_dropped() {
    assert_eq!(outcome(slow().patch(Kind::NodeClaim, "old", json!({"metadata": {"deletionTimestamp": null}}))), (false, 0));
}

#[test]
fn the_success_is_counted_once_with_its_times_and_an_event() {
    let gone = finished(fleet(), hours(2));
    assert_step_contains(&gone, &["count the slow drains that have finished: 1 | says RotationCompleted"]);
    let counted = after(gone.clone());
    let Totals { outcomes, surge_wait, drain, .. } = totals(&counted);
    assert_eq!((outcomes.success, surge_wait.sum, drain.sum), (1, 120, 7200));
    assert_eq!(history(&counted).current.replaced.claims, ["old"]);
    let annotations = counted.get(Kind::NodePool, "web")["metadata"]["annotations"].take();
    assert_eq!((&annotations[keys::LAST_ROTATION_AT], &annotations[keys::MARKS]), (&json!(ago(secs(0))), &Value::Null));

    let (next_pass, repeated) = (after(counted.clone()), written(counted.clone(), &only_step(&gone)));
    assert_eq!([next_pass, repeated].map(|fleet| totals(&fleet)), [totals(&counted), totals(&counted)]);
}

#[test]
fn it_is_reported_as_a_rotation_in_flight_with_what_blocks_it() {
    let step = only_step(&slow());
    let [flight] = &step.assessment.slow_drains[..] else { panic!("{step:?}") };
    assert_eq!((flight.claim.as_str(), flight.state, flight.next), ("old", State::Draining, Action::AwaitDrain));
    assert_step_contains(&slow(), &["Warning DrainStuck", "Pod shop/app-old: waiting for eviction. Other nodes no longer wait for it."]);
    assert_eq!(only_step(&slow().with_draining_anchor("old", hours(2))).assessment.slow_drains, []);
}

#[test]
fn its_pods_that_have_opted_in_still_lose_their_protection() {
    let unprotects = |fleet: Fleet| only_step(&fleet).writes().any(|planned| matches!(planned.effect, Effect::Unprotect { .. }));
    assert_eq!([slow(), slow().opting_in_to_drains("old")].map(unprotects), [false, true]);
}

#[test]
fn it_still_counts_toward_max_in_flight() {
    let fleet = slow().claim("a", |claim| claim);
    let under = |max| decided(&fleet, &Config { max_in_flight: Some(max), ..config() }).steps.remove("web").unwrap();
    assert_eq!([1, 2].map(|max| under(max).start.is_some()), [false, true]);
    assert!(under(1).events().any(|event| event.message.contains("still counts toward --max-in-flight")));
}
