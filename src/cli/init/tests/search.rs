//! The search stops when no setting can help.

use std::sync::Mutex;

use super::*;

/// Returns the answer, and the first line of progress of each forecast.
fn forecasts_of(objects: &[Value], window: &str) -> (InitResult, Vec<String>) {
    let begun = Mutex::new(Vec::new());
    let progress = |line: &str| begun.lock().unwrap().extend(line.split_once(": day 0 of").map(|(forecast, _)| forecast.to_owned()));
    let answer = init_with_progress(objects, &["--from", "2026-12-01", "--window", window], &progress).unwrap();
    (answer, begun.into_inner().unwrap())
}

/// A NodePool whose first nodes expire at these times.
fn expiring_at(nodes: i32, expiries: &[&str]) -> Vec<Value> {
    let mut fleet = pool("web", nodes, 2, &json!({}));
    for (claim, expiry) in fleet.iter_mut().zip(expiries) {
        claim["metadata"]["creationTimestamp"] = to_annotation(parse_annotation(expiry).unwrap() - TimeDelta::days(14)).into();
    }
    fleet
}

#[test]
fn a_node_that_expires_before_the_first_window_closes_is_an_exception_and_needs_no_further_try() {
    for expiry in ["2026-12-01T01:00:00Z", "2026-12-01T03:02:00Z"] {
        let (answer, forecasts) = forecasts_of(&expiring_at(2, &[expiry]), "daily 03:00-07:00");
        let exceptions = Vec::from_iter(answer.exceptions.iter().map(|one| one.kind));
        assert_eq!((answer.is_safe, exceptions), (true, vec![Kind::BeforeFirstWindow]), "{expiry}");
        assert_eq!(forecasts, ["Forecast #1 (maxSurge 1)"], "{expiry}");
        let report = report(&answer);
        assert!(
            report.starts_with("Are all nodes replaced in a window, before they expire? Yes, except for nodes that expire before the first window closes (web)."),
            "{report}"
        );
        assert!(report.matches("first window").count() == 1 && report.contains("noderotation open web --for 4h\n"), "{report}");
    }
}

#[test]
fn an_expiry_after_the_first_window_is_unsafe_and_the_search_stops_if_the_highest_max_surge_saves_no_more() {
    // A window of 5 minutes only has time for its canary.
    let (answer, forecasts) = forecasts_of(&expiring_at(5, &["2026-12-01T20:00:00Z"; 2]), "daily 03:00-03:05");
    assert!(!answer.is_safe && answer.exceptions.is_empty());
    let of_windows = ["15:00", "09:00"].map(|end| format!("Forecast for daily 03:00-{end} UTC #1 (maxSurge 1)"));
    assert_eq!(forecasts, ["Forecast #1 (maxSurge 1)", "Forecast #2 (maxSurge 5)", &of_windows[0], &of_windows[1]]);
}

#[test]
fn max_surge_rises_as_long_as_the_highest_value_saves_more_nodes() {
    let (answer, forecasts) = forecasts_of(&expiring_at(5, &["2026-12-01T20:00:00Z"; 4]), "daily 03:00-04:00");
    assert!(answer.is_safe && answer.policies[0]["spec"]["surge"]["maxSurge"] == 2, "{forecasts:?}");
    assert_eq!(forecasts, ["Forecast #1 (maxSurge 1)", "Forecast #2 (maxSurge 5)", "Forecast #3 (maxSurge 2)"]);
}

#[test]
fn a_nodepool_that_can_not_launch_nodes_is_the_cause_and_needs_one_forecast() {
    let unready = json!({"type": "Ready", "status": "False", "reason": "NodeClassNotReady"});
    for (fault, cause) in [
        (json!({"spec": {"limits": {"cpu": 0}}}), "1. NodePool web has a limit of 0"),
        (json!({"status": {"conditions": [unready]}}), "1. NodePool web is not Ready (NodeClassNotReady)"),
    ] {
        let (answer, forecasts) = forecasts_of(&pool("web", 2, 9, &fault), NIGHTS);
        let report = report(&answer);
        assert!(!answer.is_safe && report.contains("No: no replacement node can launch in web") && report.contains(cause), "{report}");
        assert!(forecasts.len() == 1 && !report.contains("Raise expireAfter"), "{forecasts:?}\n{report}");
        assert!(init(&[pool("web", 0, 9, &fault), pool("api", 2, 9, &json!({}))].concat(), NIGHTS).is_safe, "it has no nodes");
    }
}

#[test]
fn launches_that_would_time_out_get_a_longer_ready_timeout() {
    let mut fleet = pool("web", 2, 9, &json!({}));
    for claim in &mut fleet[..2] {
        let created = parse_annotation(claim["metadata"]["creationTimestamp"].as_str().unwrap()).unwrap();
        claim["status"]["conditions"][2]["lastTransitionTime"] = to_annotation(created + TimeDelta::minutes(25)).into();
    }
    let (answer, forecasts) = forecasts_of(&fleet, NIGHTS);
    assert!(answer.is_safe && forecasts.len() == 1, "{}", report(&answer));
    assert_eq!(answer.policies[0]["spec"]["surge"]["readyTimeout"], "39m");
}
