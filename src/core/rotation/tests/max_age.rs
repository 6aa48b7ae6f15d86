//! `maxAge` makes nodes due, and forces nothing.

use super::*;
use crate::{api::events::Reason, schedule::findings::Code};

/// The lead time is 7 days and 79 minutes.
fn limited(max_age: &str, age: TimeDelta) -> Fleet {
    let never = |claim: Object| claim.age(age).spec("expireAfter", json!("Never"));
    fleet().with_derived_age().claim("a", never).template(json!({"expireAfter": "Never"})).setting("maxAge", json!(max_age))
}

fn findings(fleet: &Fleet) -> Vec<Code> {
    only_step(fleet).assessment.findings.iter().map(|finding| finding.code).collect()
}

#[test]
fn a_node_is_due_with_its_chances_before_max_age() {
    let threshold = days(14) - mins(79);
    assert_eq!([threshold, threshold + secs(1)].map(|age| only_step(&limited("21d", age)).action), [Action::Idle, Action::Start]);
    assert_eq!(findings(&limited("21d", threshold)), []);
    assert_eq!(action(&due().setting("maxAge", json!("90d"))), STARTS, "an earlier expiry still counts");
}

#[test]
fn a_held_node_passes_it_with_a_warning_and_without_a_deadline() {
    let step = only_step(&limited("21d", days(22)).budgeted().surge("forcefulFallback", json!({"enabled": true})));
    assert_eq!((step.action, step.assessment.next_deadline, step.assessment.oldest_age), (Action::Idle, None, Some(days(22))));
    assert!(step.events().any(|event| event.is(Reason::NodeTooOld)));
    let free = limited("21d", days(22)).surge("forcefulFallback", json!({"enabled": true}));
    assert_eq!(only_step(&free).action, Action::Start);
    assert!(!only_step(&limited("21d", days(21))).events().any(|event| event.is(Reason::NodeTooOld)));
}

#[test]
fn one_that_is_too_short_stops_nothing_and_no_window_replaces_its_own_nodes() {
    assert!(findings(&limited("3d", days(1))).contains(&Code::MaxAgeNotKept));
    assert_eq!([hours(4), hours(5)].map(|age| only_step(&limited("3d", age)).action), [Action::Idle, Action::Start]);
}

#[test]
fn a_blackout_brings_it_forward() {
    let holidays = json!([{"timezone": "UTC", "from": "2026-12-04", "to": "2026-12-17"}]);
    assert_eq!(only_step(&limited("21d", days(8))).action, Action::Idle);
    assert_eq!(only_step(&limited("21d", days(8)).setting("blackouts", holidays)).action, Action::Start);
}
