//! Trouble with time: times written by wrong clocks, and time zones that don't change by one hour.

use noderotation_core::{
    api::{karpenter::NodePool, keys, time::parse_annotation},
    effect::{Effect, End, Fresh, PoolWrite, Verdict, apply},
    policy::read,
    schedule::window::Schedule,
};
use serde_json::{Value, json};

use crate::{bodies::with_pool, program::POLICY, server::Server};

const NOW: &str = "2026-12-04T18:00:00Z";

/// The annotation `last-failure-at` that an effect leaves.
fn left(effect: &Effect, annotations: Value) -> Value {
    let pool: NodePool = serde_json::from_value(json!({"metadata": {"name": "web", "annotations": annotations}})).unwrap();
    match apply(effect, Some(&Fresh::NodePool(pool.into())), "pass") {
        Verdict::Patch(patch) => patch.to_value()["metadata"]["annotations"][keys::LAST_FAILURE_AT].clone(),
        other => panic!("{other:?}"),
    }
}

/// A laptop with a wrong clock, or a restored backup, wrote the year 2099 into `last-failure-at`. The later time
/// must not win here: the pool would never pause after a failure again, and a failure before a crash would not be
/// counted.
#[test]
fn a_failure_time_in_the_future_does_not_end_all_pauses() {
    let (failed_at, at) = (parse_annotation("2026-12-04T17:50:00Z").unwrap(), parse_annotation(NOW).unwrap());
    let anchor = |is_fallback| {
        (PoolWrite::Anchor { claim: "web-1".into(), at, failed_at: Some(failed_at), is_fallback, beside: Vec::new() }, json!({}))
    };
    let release = (
        PoolWrite::Release { claim: "web-1".into(), end: End::Failed { failed_at }, at, cooldown: Default::default() },
        json!({keys::ACTIVE_ROTATION: "web-1"}),
    );
    for (write, mut annotations) in [release, anchor(false), anchor(true)] {
        let effect = Effect::Pool("web".into(), write);
        for (stored, kept) in [("2099-01-01T00:00:00Z", "2026-12-04T17:50:00Z"), ("2026-12-04T17:55:00Z", "2026-12-04T17:55:00Z")] {
            annotations[keys::LAST_FAILURE_AT] = json!(stored);
            assert_eq!(left(&effect, annotations.clone()), kept, "{effect}");
        }
    }
}

/// The window closest to an instant, as start and end in UTC.
fn occurrence(zone: &str, day: &str, start: &str, end: &str, around: &str) -> Option<(String, String)> {
    let window = json!({"timezone": zone, "days": [day], "start": start, "end": end});
    let policy = read::policy(&json!({"metadata": {"name": "w"}, "spec": {"nodePoolSelector": {}, "maintenanceWindows": [window]}}));
    assert_eq!(policy.problems, []);
    let around = parse_annotation(around).unwrap();
    let schedule = Schedule::of(&policy.settings.windows, around);
    let near = |span: chrono::TimeDelta| span.abs() < chrono::TimeDelta::hours(20);
    let found = schedule.occurrences.iter().find(|occurrence| near(occurrence.start - around))?;
    Some((found.start.format("%dT%H:%M").to_string(), found.end.format("%dT%H:%M").to_string()))
}

/// Half an hour on Lord Howe, two hours in Troll, standard time for Ramadan in Casablanca, a zone beyond +13, and
/// a change at midnight in Beirut. A window starts and ends by the local clock. If its start is skipped, it starts
/// right after the skipped time.
#[test]
fn windows_follow_unusual_clock_changes() {
    let utc = |start: &str, end: &str| Some((start.to_owned(), end.to_owned()));
    // 2026-10-04: 02:00 becomes 02:30. A window inside the skipped time doesn't open. A window that starts inside it
    // starts at 02:30.
    assert_eq!(occurrence("Australia/Lord_Howe", "Sun", "02:00", "02:30", "2026-10-03T15:30:00Z"), None);
    assert_eq!(occurrence("Australia/Lord_Howe", "Sun", "02:10", "03:00", "2026-10-03T15:30:00Z"), utc("03T15:30", "03T16:00"));
    // 2027-03-28 01:00 UTC: 01:00 becomes 03:00.
    assert_eq!(occurrence("Antarctica/Troll", "Sun", "02:30", "05:00", "2027-03-28T01:00:00Z"), utc("28T01:00", "28T03:00"));
    // 2025-02-23: 03:00 became 02:00. The hour came twice, and one window has both.
    assert_eq!(occurrence("Africa/Casablanca", "Sun", "02:00", "03:00", "2025-02-23T02:00:00Z"), utc("23T01:00", "23T03:00"));
    assert_eq!(occurrence("Pacific/Kiritimati", "Wed", "00:00", "04:00", "2026-12-01T10:00:00Z"), utc("01T10:00", "01T14:00"));
    // 2027-03-28: 00:00 becomes 01:00. The day starts at 01:00.
    assert_eq!(occurrence("Asia/Beirut", "Sun", "00:00", "03:00", "2027-03-27T22:00:00Z"), utc("27T22:00", "28T00:00"));
}

#[test]
fn a_window_that_never_closes_is_reported_without_an_end() {
    let server = with_pool(Server::healthy()).with(serde_yaml_ng::from_str(&POLICY.replace("01:00", "00:00").replace("05:00", "24:00")));
    server.run("rotate node-1 --yes").exits(0).logs("node-1 will be replaced now.\n");
    server.run("plan -o wide").prints("always open");
}
