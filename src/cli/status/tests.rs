use noderotation_core::api::keys;
use serde_json::json;

use super::*;
use crate::{
    fixture,
    fixture::at,
    kube::lease::{LastPass, Record},
    pass::Look,
};

const SCREEN: Screen = Screen { width: Some(120), ..Screen::PIPE };

fn status(lease: Result<Option<Record>, String>) -> Status {
    let look = fixture::look();
    Status::new(&look, &forecast::from_complete_view(&look, &fixture::config()), lease, &fixture::config())
}

/// The Lease, last written at this time of the fixture's day. It is 02:00 now.
fn lease(holder: &str, clock: &str, last: Option<LastPass>) -> Result<Option<Record>, String> {
    let spec = json!({"holderIdentity": holder, "renewTime": format!("2026-12-05T{clock}Z")});
    Ok(Some(Record { last, ..Record::read(&json!({"spec": spec})) }))
}

fn rendered(status: &Status, format: Format, screen: Screen) -> String {
    render(status, format, screen, TimeFormatter { now: fixture::at(fixture::NOW), zone: "America/New_York".parse().ok() })
}

/// The output in a pipe, while passes are running.
pub fn screen(look: &Look, config: &Config, format: Format) -> String {
    rendered(&after_pass(look, config), format, Screen { width: None, ..SCREEN })
}

#[test]
fn rotations_in_flight_are_shown_with_what_they_wait_for() {
    let status = status(lease("", "01:59:20", None));
    for width in [80, 120] {
        let text = rendered(&status, Format::Table, Screen { width: Some(width), ..SCREEN });
        assert!(text.lines().all(|line| line.chars().count() <= usize::from(width)), "{text}");
        insta::assert_snapshot!(format!("status_{width}"), text);
    }
    insta::assert_snapshot!("status_wide", rendered(&status, Format::Wide, SCREEN));
    insta::assert_snapshot!("status_json", rendered(&status, Format::Json, SCREEN));
}

#[test]
fn the_lease_shows_whether_passes_work_fail_or_are_missing() {
    let last = |clock, code, failed: &[&str], why| {
        Some(LastPass::new(at(&format!("2026-12-05T{clock}Z")), code, failed.iter().map(ToString::to_string), why))
    };
    let overdue = "A pass should start every 1m: check the CronJob and the logs of its Pods. If they are Pending, a rotation may have \
                   cordoned their only node: run `noderotation run` here.";
    for (lease, words) in [
        (Ok(None), "There is no Lease: either no pass has run yet, or noderotation is installed in another namespace (use -n)."),
        (Err("get Lease: HTTP 403".into()), "Can't check whether passes are running: get Lease: HTTP 403."),
        (lease("cron", "01:59:55", None), "A pass is running: cron, started 5s ago."),
        (lease("cron", "01:57:00", None), "Pass cron was terminated without releasing the Lease (started 3m ago)."),
        (lease("", "01:57:30", None), "The last pass ended 2m30s ago."),
        (
            lease("", "01:59:20", last("01:59:20", 1, &["api", "web"], "errors")),
            "The last pass failed on api, web 40s ago (exit code 1): errors. See the logs of its Pod.",
        ),
        (
            lease("cron", "01:59:58", last("01:59:00", 143, &[], "a signal")),
            "A pass is running: cron, started 2s ago. The last pass failed 1m ago (exit code 143): a signal. See the logs of its Pod.",
        ),
        // A command that took the Lease after it (`abort`) is no pass.
        (lease("", "01:59:50", last("01:59:10", 0, &[], "")), "The last pass ended 50s ago."),
        (lease("", "01:48:00", last("01:48:00", 0, &[], "")), &format!("The last pass ended 12m ago. {overdue}")),
        // The result of a pass before the killed one is of no use.
        (
            lease("cron", "01:00:00", last("00:59:00", 1, &["web"], "")),
            &format!("Pass cron was terminated without releasing the Lease (started 1h ago). {overdue}"),
        ),
    ] {
        assert_eq!(rendered(&status(lease), Format::Wide, Screen { width: None, ..SCREEN }).lines().last(), Some(words));
    }
}

#[test]
fn a_freeze_is_shown_either_as_indefinite_or_with_its_date() {
    let frozen_until = |until: &str| {
        let (mut view, now, config) = (fixture::view(), at(fixture::NOW), fixture::config());
        view.pools.get_mut("web").unwrap().metadata.annotations.insert(keys::FREEZE.into(), until.into());
        let look = fixture::look_at(view, now, &config);
        let status = Status::new(&look, &forecast::from_complete_view(&look, &config), lease("", "01:59:20", None), &config);
        rendered(&status, Format::Table, Screen { width: None, ..SCREEN })
    };
    for until in ["2099-01-01T00:00:00Z", "9999-12-31T23:59:59Z"] {
        let text = frozen_until(until);
        assert!(!text.contains("2099") && !text.contains("9999") && text.contains("frozen indefinitely"), "{text}");
    }
    let text = frozen_until("2030-01-07T06:00:00Z");
    assert!(text.starts_with("Action needed: web: the NodePool is frozen until Mon 7 Jan 2030"), "{text}");
}

#[test]
fn ec2_node_names_stay_whole_at_80_columns() {
    const NODE: &str = "ip-192-168-100-200.ap-southeast-2.compute.internal";
    let mut status = status(lease("", "01:59:20", None));
    status.nodes.values_mut().for_each(|node| *node = NODE.into());
    status.in_flight[0].node = Some(NODE.into());
    for pool in ["batch", "general-purpose-arm64-spot-large-memory"] {
        status.in_flight[0].pool = pool.into();
        for format in [Format::Table, Format::Wide] {
            let text = rendered(&status, format, Screen { width: Some(80), ..SCREEN });
            let unwrapped = rendered(&status, format, Screen { width: None, ..SCREEN });
            assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
            assert_eq!(text.matches(NODE).count(), unwrapped.matches(NODE).count(), "{text}");
        }
    }
}
