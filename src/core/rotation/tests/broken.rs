//! Values that cannot be used: told, and never in the way for good.

use super::*;

#[test]
fn every_broken_value_is_reported_with_what_becomes_of_it() {
    let (far, future, no_time) = ("2036-01-01T00:00:00Z", "it is in the future", "it is not an RFC 3339 timestamp");
    let mut fleet = due().anchored("gone");
    let mut expected = check(&fleet);
    for (name, key, value, why) in [
        ("web", keys::DRAINING_AT, far, future),
        ("web", keys::LAST_FAILURE_AT, far, future),
        ("web", keys::LAST_ROTATION_AT, "never", no_time),
        ("web", keys::TOTALS, "{", "the totals restart at zero"),
        ("web", keys::SURGE_WAIT, "long", "this sample is left out of the histogram"),
        ("a", keys::STARTED_AT, far, future),
        ("a", keys::FAILED_AT, "x", no_time),
        ("a", keys::RETRY_COUNT, "-1", "it is treated as 0"),
        ("a", keys::STATE, "odd", "the NodeClaim is treated as not being rotated"),
    ] {
        fleet = if name == "web" { fleet.note(key, value) } else { fleet.old_claim(|claim| claim.note(key, value)) };
        expected += &format!(
            "\n  ! Warning StateUnreadable on NodePool web ({name}/{key}): {name}: annotation {key} has the invalid value {value:?}: {why}"
        );
    }
    assert_eq!(check(&fleet), expected);
}

#[test]
fn a_stamp_from_a_wrong_clock_holds_nothing_back() {
    let paused = |span: TimeDelta| action(&due().note(keys::LAST_FAILURE_AT, ago(-span)));
    assert_snapshot!(paused(mins(1)), @"gated: no rotation can start (failure-pause): failurePause 10m after the last failure, until 2026-12-02T03:11:00Z");
    assert_eq!(paused(mins(1) + secs(1)), STARTS);
    let failed = |span: TimeDelta| action(&fleet().claim("a", |claim| claim.state("failed").note(keys::FAILED_AT, ago(-span))));
    assert_eq!(failed(mins(1)), IDLE);
    assert_eq!(failed(mins(1) + secs(1)), STARTS);
}

#[test]
fn only_the_requested_node_of_a_broken_workload_skips_the_cooldown() {
    let cooling = losing(due(), &["one", "two"]).host("bad", |claim| claim.age(mins(35))).note(keys::LAST_ROTATION_AT, ago(mins(1)));
    let request = |fleet: Fleet, name| fleet.change(Kind::NodeClaim, name, |claim| claim.note(keys::ROTATE_REQUESTED, ago(secs(5))));
    let started = |fleet: Fleet| only_step(&fleet).start.map(|start| start.candidate.claim);
    assert_eq!([request(cooling.clone(), "bad"), request(cooling.clone(), "a"), cooling].map(started), [Some("bad".into()), None, None]);
}
