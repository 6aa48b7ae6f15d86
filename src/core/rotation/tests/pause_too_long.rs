//! The metric for a blackout or a freeze that lets nodes expire. Windows open on Wednesday and Saturday, and nodes live 14 days.

use super::*;
use crate::rotation::context::{Config, LookAhead};

fn is_reported(fleet: &Fleet) -> bool {
    let config = Config { look_ahead: LookAhead::Everywhere, ..config() };
    check::decided(fleet, &config).steps["web"].assessment.is_pause_too_long
}

/// One node of this age, and a blackout between these days of December.
fn blackout(age: TimeDelta, from: u8, to: u8) -> Fleet {
    let blackouts = json!([{"timezone": "UTC", "from": format!("2026-12-{from:02}"), "to": format!("2026-12-{to:02}")}]);
    fleet().with_derived_age().claim("a", |claim| claim.age(age)).setting("blackouts", blackouts)
}

#[test]
fn a_blackout_that_outlasts_each_node_is_reported_in_the_week_before_it() {
    assert_eq!([10, 9, 3, 2].map(|from| is_reported(&blackout(days(1), from, 28))), [false, true, true, false]);
}

#[test]
fn a_short_blackout_is_only_reported_if_no_window_before_it_can_save_a_node() {
    let after_window = |fleet: Fleet| is_reported(&fleet.when(at("2026-12-02T12:00:00Z")));
    assert!(after_window(blackout(days(10), 4, 7)));
    assert!(!after_window(blackout(days(10), 6, 8)));
    assert!(!after_window(blackout(days(1), 4, 7)));
}

#[test]
fn a_short_blackout_hides_no_long_one_in_the_same_week() {
    let both = [(4, 4), (6, 28)]
        .map(|(from, to)| json!({"timezone": "UTC", "from": format!("2026-12-{from:02}"), "to": format!("2026-12-{to:02}")}));
    assert!(!is_reported(&blackout(days(1), 4, 4)));
    assert!(is_reported(&blackout(days(1), 4, 4).setting("blackouts", json!(both))));
}

#[test]
fn a_freeze_is_reported_if_it_has_an_end_and_a_node_expires_before_that() {
    let frozen = |length: TimeDelta| is_reported(&fleet().claim("a", |claim| claim.age(days(10))).note(keys::FREEZE, ago(-length)));
    assert_eq!([days(3), days(5), days(400)].map(frozen), [false, true, false]);
}
