use noderotation_core::{
    api::state::State,
    candidates::Bucket as Census,
    rotation::{
        placeholder::flight,
        step::{Drain, InFlight},
    },
    schedule::{
        derive::Derivation,
        findings::{Code, Finding},
        window::Occurrence,
    },
    stored::totals::Outcomes,
};

use super::*;
use crate::fixture::at;

/// Renders the metrics of a pass over one NodePool.
fn render(extent: Extent, assessment: Assessment, totals: Totals) -> String {
    let (finished, duration) = (at("2030-01-02T02:00:03Z"), TimeDelta::milliseconds(1250));
    let pass = PassFacts { finished, duration, errors: [(Stage::Execute, 2)].into(), extent, version: "0.0.0", commit: "0a1b2c3d" };
    text(&pass, &[&PoolOutcome { assessment, totals, failed: false }])
}

/// Renders the metrics of a pass over one idle NodePool.
fn of_idle(derivation: Option<Derivation>) -> String {
    render(Extent::Complete, Assessment { pool: "web".into(), governed: true, derivation, ..Assessment::default() }, Totals::default())
}

fn derivation() -> Derivation {
    Derivation {
        is_pace_limited: false,
        max_age: Some(TimeDelta::days(21)),
        at_once: 1,
        cadence: TimeDelta::minutes(1),
        expire_after: Some(TimeDelta::days(14)),
        period: Some(TimeDelta::days(4)),
        t_rot: TimeDelta::minutes(79),
        t_rot_est: TimeDelta::minutes(15),
        drain_estimate: TimeDelta::minutes(10),
        drain_bound: TimeDelta::minutes(64),
        min_rotation_chances: 2,
        lead_time: Some(TimeDelta::days(8) + TimeDelta::minutes(79)),
        age_threshold: Some(TimeDelta::days(6) - TimeDelta::minutes(79)),
        cautious_age: None,
        chances: Some(2),
        capacity: 10,
        usual_capacity: None,
    }
}

fn busy() -> Assessment {
    let window = Occurrence { start: at("2030-01-02T02:00:00Z"), end: at("2030-01-02T06:00:00Z") };
    Assessment {
        pool: "web".into(),
        policy: Some("nights".into()),
        governed: true,
        census: BTreeMap::from([(Census::Eligible, 3), (Census::InBackoff, 1), (Census::NotTriggered, 7)]),
        derivation: Some(derivation()),
        findings: vec![Finding::new(Code::ANonPositive, String::new())],
        window: Some(window),
        freeze_until: Some(at("2030-01-03T00:00:00Z")),
        short_lead: 2,
        next_deadline: Some(at("2030-01-09T00:00:00Z")),
        retry_count: 4,
        oldest_age: Some(TimeDelta::days(12)),
        in_flight: vec![InFlight {
            state: State::Draining,
            since: Some(at("2030-01-02T02:04:00Z")),
            begun: Some(at("2030-01-02T02:01:00Z")),
            ..flight::begun("web-1")
        }],
        drain: Drain::Blocked,
        ..Assessment::default()
    }
}

fn totals() -> Totals {
    let outcomes = Outcomes { success: 3, failure: 1, expired: 0, fallback: 1 };
    let mut totals = Totals { outcomes, window_missed: 2, nodes_expired: 4, ..Totals::default() };
    for seconds in [30, 31, 100_000] {
        totals.surge_wait.observe(TimeDelta::seconds(seconds));
    }
    totals
}

/// The samples of a text, without its comments.
fn samples(text: &str) -> Vec<&str> {
    text.lines().filter(|line| !line.starts_with('#')).collect()
}

fn value<'a>(text: &'a str, series: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))
}

#[test]
fn everything_that_a_pass_saw_is_told() {
    let text = render(Extent::Complete, busy(), totals());
    insta::assert_snapshot!(text);
}

#[test]
fn a_pool_that_nothing_happened_to_has_every_series_at_zero() {
    let (idle, busy) = (of_idle(None), render(Extent::Complete, busy(), totals()));
    for (series, _) in samples(&busy).iter().filter(|line| line.contains("nodepool=")).filter_map(|line| line.split_once(' ')) {
        assert_eq!(value(&idle, series), Some("0"), "{series}");
    }
    assert_eq!(idle.matches("# TYPE ").count(), METRICS.len());
}

#[test]
fn a_template_that_never_expires_has_derived_gauges_of_zero() {
    let never = Derivation { expire_after: None, age_threshold: None, chances: None, ..derivation() };
    let derived = [
        "age_threshold_seconds",
        "rotation_chances",
        "throughput_capacity",
        "t_rot_estimate_seconds",
        "t_rot_bound_seconds",
        "window_period_seconds",
    ];
    let values = |derivation| {
        let text = of_idle(Some(derivation));
        derived.map(|name| value(&text, &format!("noderotation_{name}{{nodepool=\"web\"}}")).unwrap().to_owned())
    };
    assert_eq!(values(never), ["0"; 6]);
    // With an override, claims are rotated although they never expire; only G needs a deadline.
    let overridden = Derivation { age_threshold: Some(TimeDelta::days(3)), ..never };
    assert_eq!(values(overridden), ["259200", "0", "10", "900", "4740", "345600"]);
}

#[test]
fn a_pool_that_nothing_governs_has_no_series() {
    let text = render(Extent::Complete, Assessment { governed: false, ..busy() }, totals());
    assert!(!text.contains("nodepool="), "{text}");
}

#[test]
fn a_failed_pool_costs_only_the_time_of_success() {
    let [complete, failed] = [Extent::Complete, Extent::PoolsFailed].map(|extent| render(extent, busy(), totals()));
    let lost: Vec<&str> = samples(&complete).into_iter().filter(|line| !samples(&failed).contains(line)).collect();
    assert_eq!(lost, ["noderotation_pass_success_timestamp_seconds 1893549603"]);
}

#[test]
fn a_pass_without_a_view_exports_only_its_own_metrics() {
    let text_without_view = render(Extent::NoView, busy(), totals());
    let names: Vec<&str> = samples(&text_without_view).into_iter().map(|line| line.split(['{', ' ']).next().unwrap()).collect();
    let mut expected = vec!["noderotation_pass_timestamp_seconds", "noderotation_pass_duration_seconds"];
    expected.extend(["noderotation_pass_errors"; Stage::ALL.len()]);
    assert_eq!(names, expected);
}

#[test]
fn edited_totals_still_give_a_histogram_that_only_grows() {
    let stored = Histogram { count: 1, sum: 7, buckets: [u64::MAX, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0] };
    let (_, series) = histogram(&stored);
    let histogram = series.get_histogram();
    assert!(histogram.get_bucket().iter().all(|bucket| bucket.cumulative_count() == u64::MAX));
    assert_eq!(histogram.get_sample_count(), u64::MAX);
}

#[test]
fn every_metric_is_declared_once_and_named_by_the_rules() {
    for metric in METRICS {
        assert_eq!(METRICS.iter().filter(|other| other.name == metric.name).count(), 1, "{}", metric.name);
        assert!(metric.name.starts_with("noderotation_"), "{}", metric.name);
        assert_eq!(metric.kind() == Kind::Counter, metric.name.ends_with("_total"), "{}", metric.name);
        assert!(metric.help.ends_with('.'), "{}", metric.name);
    }
}
