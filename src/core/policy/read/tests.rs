use std::collections::BTreeMap;

use chrono::{
    TimeDelta,
    Weekday::{Fri, Sat, Wed},
    WeekdaySet,
};
use serde_json::{Map, json};

use super::*;
use crate::{
    api::{time::parse_duration, zone::Zone},
    policy::AgeThreshold,
    testing::fleet::{merged, typed},
};

mod crd;
mod deprecated;

const KEY: &str = "must be a label key, such as workload or example.com/team";
const DURATION: &str = "must be a duration in days, hours, minutes and seconds, such as 21d, 1h30m or 0.5h";

fn spec(fields: Value) -> Policy {
    policy(&json!({"metadata": {"name": "api"}, "spec": fields}))
}

/// A valid policy with these further fields of its spec.
fn with(fields: Value) -> Policy {
    let mut all = json!({"nodePoolSelector": {}, "maintenanceWindows": [saturday()]});
    for (field, value) in fields.as_object().unwrap() {
        all[field] = value.clone();
    }
    spec(all)
}

fn saturday() -> Value {
    json!({"timezone": "UTC", "days": ["Sat"], "start": "02:00", "end": "06:00"})
}

/// A policy whose one window has these other fields.
fn window(fields: Value) -> Policy {
    with(json!({"maintenanceWindows": [merged(saturday(), &fields)]}))
}

fn problems(policy: &Policy) -> Vec<String> {
    policy.problems.iter().map(Problem::to_string).collect()
}

fn saturdays() -> Window {
    Window { timezone: Zone::UTC, days: WeekdaySet::from_array([Sat]), start: 120, end: 360 }
}

fn blackout(timezone: Zone, from: &str, to: &str, reason: &str) -> Blackout {
    Blackout { timezone, from: from.parse().unwrap(), to: to.parse().unwrap(), reason: reason.into() }
}

const WHOLE: &str = r#"
metadata: {name: api, uid: 1b4e, generation: 3, resourceVersion: "77"}
spec:
  nodePoolSelector:
    matchLabels: {workload: api}
    matchExpressions: [{key: region, operator: NotIn, values: [eu, us]}]
  ageThreshold: 240h
  minRotationChances: 3
  maintenanceWindows:
    - {timezone: Asia/Tokyo, days: [sat, WED, Sat], start: "02:00", end: "06:00"}
    - {timezone: Europe/Berlin, days: [Fri], start: "22:30", end: "24:00"}
  surge:
    maxUnavailable: 1
    readyTimeout: 20m
    cooldownAfter: 0s
    failurePause: 1h30m
    drainEstimate: 5m
    provisioningEstimate: 90s
    retryBackoff: 1h
    drainTimeout: 2h
    matchNodeRequirements: {required: [], preferred: [karpenter.sh/capacity-type, karpenter.sh/capacity-type]}
    wholeNodeReservation: true
    forcefulFallback: {enabled: true}
  blackouts:
    - {timezone: Europe/Berlin, from: 2026-12-19, to: "2027-01-04", reason: year-end freeze}
    - {timezone: UTC, from: "2028-02-29", to: "2028-02-29"}
  suspend: true
  pauseWhile: ALERTS
  prePull: {enabled: false}
status: {matchedNodePools: 2}
"#;

#[test]
fn a_policy_with_many_fields_is_read_whole() {
    let span = |text| parse_duration(text).unwrap();
    let expected = Policy {
        name: "api".into(),
        uid: "1b4e".into(),
        generation: 3,
        resource_version: "77".into(),
        selector: typed(&json!({
            "matchLabels": {"workload": "api"},
            "matchExpressions": [{"key": "region", "operator": "NotIn", "values": ["eu", "us"]}],
        })),
        settings: Settings {
            max_age: None,
            max_surge: crate::api::budget::Nodes::Count(1),
            replace_drifted: false,
            settle_timeout: span("10m"),
            age_threshold: AgeThreshold::Override(span("240h")),
            min_rotation_chances: 3,
            windows: vec![
                Window { timezone: "Asia/Tokyo".parse().unwrap(), days: WeekdaySet::from_array([Wed, Sat]), start: 120, end: 360 },
                Window { timezone: "Europe/Berlin".parse().unwrap(), days: WeekdaySet::from_array([Fri]), start: 1350, end: 1440 },
            ],
            blackouts: vec![
                blackout("Europe/Berlin".parse().unwrap(), "2026-12-19", "2027-01-04", "year-end freeze"),
                blackout(Zone::UTC, "2028-02-29", "2028-02-29", ""),
            ],
            suspend: true,
            pause_while: Some("ALERTS".into()),
            ready_timeout: span("20m"),
            cooldown_after: span("0s"),
            failure_pause: span("1h30m"),
            retry_backoff: span("1h"),
            provisioning_estimate: Some(span("90s")),
            drain_estimate: Some(span("5m")),
            drain_timeout: span("2h"),
            required: vec![],
            requires_default: false,
            preferred: vec!["karpenter.sh/capacity-type".into()],
            forceful_fallback: true,
            whole_node_reservation: true,
        },
        problems: vec![],
        conversion: None,
        status: json!({"matchedNodePools": 2}),
    };
    assert_eq!(policy(&serde_yaml_ng::from_str(WHOLE).unwrap()), expected);
}

#[test]
fn what_is_unset_or_null_has_its_default() {
    let expected = Settings { windows: vec![saturdays()], ..Settings::default() };
    for fields in [
        json!({}),
        json!({"surge": null, "prePull": null, "ageThreshold": null, "minRotationChances": null}),
        json!({"ageThreshold": "auto", "surge": {"readyTimeout": null, "matchNodeRequirements": {"required": null}}}),
    ] {
        let policy = with(fields);
        assert_eq!((problems(&policy), policy.settings), (vec![], expected.clone()));
    }
    let pause = |cooldown: &str| with(json!({"surge": {"cooldownAfter": cooldown}})).settings.failure_pause;
    assert_eq!((pause("9m59s"), pause("11m")), (TimeDelta::minutes(10), TimeDelta::minutes(11)));
}

#[test]
fn a_wrong_field_is_named_and_the_others_are_read() {
    let policy = with(json!({
        "minRotationChances": 2.5,
        "ageThreshold": "2w",
        "surge": {
            "maxUnavailable": 2, "readyTimeout": "0s", "cooldownAfter": 600, "retryBackoff": "1,5h", "drainTimeout": "2h",
            "matchNodeRequirements": {"required": ["kubernetes.io/hostname", 3, "a b"], "preferred": "zone"},
            "forcefulFallback": {"enabled": "yes"}, "readytimeout": "5m",
        },
        "prePull": {"enabled": true},
        "pause": true,
    }));
    let fields = "nodePoolSelector, ageThreshold, maxAge, minRotationChances, maintenanceWindows, blackouts, suspend, pauseWhile, replaceDrifted, surge, prePull, driftInWindows";
    let surge = "maxUnavailable, maxSurge, readyTimeout, cooldownAfter, settleTimeout, failurePause, retryBackoff, provisioningEstimate, \
                 drainEstimate, drainTimeout, matchNodeRequirements, wholeNodeReservation, forcefulFallback, by, atOnce";
    let hostname = "no replacement node can have the same kubernetes.io/hostname: remove this label";
    let required = "spec.surge.matchNodeRequirements.required";
    let expected = [
        "spec.ageThreshold: \"2w\": must be auto, or a duration in days, hours, minutes and seconds, such as 10d or 240h".into(),
        "spec.minRotationChances: 2.5: must be a whole number, at least 1".into(),
        "spec.surge.maxUnavailable: 2: must be 1: for more nodes at a time, use surge.maxSurge".into(),
        "spec.surge.readyTimeout: \"0s\": must be longer than 0, such as 15m".into(),
        format!("spec.surge.cooldownAfter: 600: {DURATION}"),
        format!("spec.surge.retryBackoff: \"1,5h\": {DURATION}"),
        format!("{required}[0]: \"kubernetes.io/hostname\": {hostname}"),
        format!("{required}[1]: 3: {KEY}"),
        format!("{required}[2]: \"a b\": {KEY}"),
        "spec.surge.matchNodeRequirements.preferred: \"zone\": must be a list of label keys, such as [topology.kubernetes.io/zone]".into(),
        "spec.surge.forcefulFallback.enabled: \"yes\": must be true or false".into(),
        format!("spec.surge.readytimeout: \"5m\": no such field: valid fields are {surge}"),
        "spec.prePull.enabled: true: must be false: pre-pull with a DaemonSet instead (docs/workloads.md#pods-that-start-slowly)".into(),
        format!("spec.pause: true: no such field: valid fields are {fields}"),
    ];
    assert_eq!(problems(&policy), expected);
    let settings = Settings { windows: vec![saturdays()], drain_timeout: TimeDelta::hours(2), ..Settings::default() };
    assert!(policy.selector.is_some());
    assert_eq!(policy.settings, settings);
}

#[test]
fn a_window_may_end_at_midnight_or_after_it() {
    for (from, to, start, end) in [("21:00", "05:00", 1260, 300), ("00:00", "24:00", 0, 1440), ("21:00", "00:00", 1260, 0)] {
        let policy = window(json!({"start": from, "end": to}));
        assert_eq!((problems(&policy), policy.settings.windows), (vec![], vec![Window { start, end, ..saturdays() }]));
    }
}

#[test]
fn a_window_that_could_be_misread_is_refused_with_its_field() {
    let entry = "spec.maintenanceWindows[0]";
    let list = "list the days, each one of Mon, Tue, Wed, Thu, Fri, Sat, Sun, or a range such as Mon-Fri";
    let day = "must be one of Mon, Tue, Wed, Thu, Fri, Sat, Sun, or a range such as Mon-Fri";
    let start = "must be \"HH:MM\" with two digits each, from \"00:00\" to \"23:59\"";
    let end = "must be \"HH:MM\" with two digits each, from \"00:00\" to \"24:00\"";
    let other = "end must differ from start; a whole day is \"00:00\" to \"24:00\"";
    let zone = "must be an IANA time zone, such as Europe/Berlin or UTC";
    let windows = "must list at least one window, each with timezone, days, start and end: without a window, no rotation can start";
    let refused = |policy: Policy, problem: String| assert_eq!((problems(&policy), policy.settings.windows), (vec![problem], vec![]));
    for (field, values, rule) in [
        ("days", json!([[], null, "Sat"]), list),
        ("start", json!(["9:00", "24:00", 120, null]), start),
        ("end", json!(["24:01", "06:60", "06:00:00", "+6:00"]), end),
        ("end", json!(["02:00"]), other),
        ("timezone", json!(["PST", "UTC+2", "europe/berlin", null]), zone),
    ] {
        for value in values.as_array().unwrap() {
            let mut window = saturday();
            window[field] = value.clone();
            refused(with(json!({"maintenanceWindows": [window]})), format!("{entry}.{field}: {value}: {rule}").replace("null", "missing"));
        }
    }
    refused(window(json!({"days": ["Sat", "Monday"]})), format!("{entry}.days[1]: \"Monday\": {day}"));
    refused(window(json!({"days": [6]})), format!("{entry}.days[0]: 6: {day}"));
    refused(window(json!({"start": "00:00", "end": "00:00"})), format!("{entry}.end: \"00:00\": {other}"));
    refused(with(json!({"maintenanceWindows": ["Sat"]})), format!("{entry}: \"Sat\": must be an object"));
    refused(with(json!({"maintenanceWindows": []})), format!("spec.maintenanceWindows: []: {windows}"));
    refused(with(json!({"maintenanceWindows": null})), format!("spec.maintenanceWindows: missing: {windows}"));
}

#[test]
fn names_of_the_iana_database_pass_also_the_old_ones() {
    for zone in ["Europe/Kyiv", "Europe/Kiev", "UTC", "Etc/GMT+2", "EST5EDT", "PST8PDT", "America/Argentina/Ushuaia"] {
        assert_eq!(problems(&window(json!({"timezone": zone}))), [""; 0], "{zone}");
    }
}

#[test]
fn one_window_that_cant_be_read_leaves_the_others() {
    let policy = with(json!({"maintenanceWindows": [{"timezone": "PST", "days": []}, saturday()]}));
    let paths: Vec<&str> = policy.problems.iter().map(|problem| problem.path.as_str()).collect();
    let entry = |field: &str| format!("spec.maintenanceWindows[0].{field}");
    assert_eq!(paths, [entry("timezone"), entry("days"), entry("start"), entry("end")]);
    assert_eq!(policy.settings.windows, [saturdays()]);
}

#[test]
fn any_unreadable_part_of_a_selector_leaves_none() {
    let values = "In and NotIn need at least one value, Exists and DoesNotExist take none";
    let (text, operator) = ("must be a label value, in quotes, of at most 63 characters", "must be In, NotIn, Exists or DoesNotExist");
    let refused = |selector: Value, place: &str, rule: &str| {
        let policy = with(json!({"nodePoolSelector": selector}));
        assert_eq!((problems(&policy), policy.selector), (vec![format!("spec.nodePoolSelector{place}: {rule}")], None));
    };
    refused(json!(null), ": missing", "must be an object");
    refused(json!([]), ": []", "must be an object");
    refused(json!({"labels": {}}), ".labels: {}", "no such field: valid fields are matchLabels, matchExpressions");
    refused(json!({"matchLabels": {"tier": 1}}), ".matchLabels.tier: 1", text);
    refused(json!({"matchLabels": "a=b"}), ".matchLabels: \"a=b\"", "must be a map of strings");
    refused(json!({"matchLabels": {"a": "b", "-": "c"}}), ".matchLabels.-: \"-\"", KEY);
    refused(json!({"matchExpressions": {}}), ".matchExpressions: {}", "must be a list of requirements, each with key, operator and values");
    for (expression, place, rule) in [
        (json!({"key": "k", "operator": "Near", "values": ["a"]}), "operator: \"Near\"", operator),
        (json!({"key": "k"}), "operator: missing", operator),
        (json!({"operator": "Exists"}), "key: missing", KEY),
        (json!({"key": "k", "operator": "In"}), "values: missing", values),
        (json!({"key": "k", "operator": "Exists", "values": ["a"]}), "values: [\"a\"]", values),
        (json!({"key": "k", "operator": "In", "values": ["a", 1]}), "values[1]: 1", text),
    ] {
        refused(json!({"matchExpressions": [expression]}), &format!(".matchExpressions[0].{place}"), rule);
    }
}

#[test]
fn objects_of_any_shape_are_read_without_a_panic() {
    for object in [json!(null), json!([]), json!(7), json!("spec"), json!({}), json!({"metadata": [], "spec": null})] {
        assert_eq!(problems(&policy(&object)), ["spec: missing: must have nodePoolSelector and maintenanceWindows"]);
    }
    let schema = crd::spec_schema();
    let names = |object: &Value| object["properties"].as_object().unwrap().clone().into_iter().map(|(name, _)| name);
    for wrong in [json!([]), json!(7), json!("x"), json!(true)] {
        assert_eq!(problems(&spec(wrong.clone())), [format!("spec: {wrong}: must be an object")]);
        let fields: Map<String, Value> = names(&schema).map(|field| (field, wrong.clone())).collect();
        assert!(!spec(Value::Object(fields)).is_valid());
        let fields: Map<String, Value> = names(&schema["properties"]["surge"]).map(|field| (field, wrong.clone())).collect();
        assert!(!with(json!({ "surge": fields })).is_valid());
    }
}

#[test]
fn fractions_are_rounded_up_to_whole_seconds() {
    for (text, seconds) in [("0.5h", 1800), (".5m", 30), ("1.s", 1), ("1.5d", 129_600), ("0.001s", 1), ("0.6s0.6s", 2)] {
        assert_eq!(duration(text), Some(TimeDelta::seconds(seconds)), "{text}");
    }
    assert_eq!(with(json!({"surge": {"readyTimeout": "0.5h"}})).settings.ready_timeout, TimeDelta::minutes(30));
}

#[test]
fn durations_have_the_units_of_go_and_never_overflow() {
    for (text, seconds) in [("0s", 0), ("1h30m", 5400), ("90s", 90), ("1s1s", 2), ("007m", 420), ("2562047h", 9_223_369_200)] {
        assert_eq!(duration(text).map(|span| span.num_seconds()), Some(seconds), "{text}");
    }
    let huge = "9".repeat(400) + "h";
    for text in [
        "",
        "0",
        "h",
        "5",
        "1h5",
        "2w",
        ".h",
        "1.2.3h",
        "1ns",
        "1usd",
        "-1h",
        "+1h",
        "1 h",
        "1H",
        "1ms",
        "Never",
        "٣h",
        "2562048h",
        "18446744073709551615h",
        &huge,
    ] {
        assert_eq!(duration(text), None, "{text}");
    }
    let policy = with(json!({"surge": {"readyTimeout": huge}}));
    assert_eq!(policy.settings, Settings { windows: vec![saturdays()], ..Settings::default() });
    assert_eq!(problems(&policy), [format!("spec.surge.readyTimeout: \"{}…: {DURATION}", "9".repeat(199))]);
}

#[test]
fn any_whole_number_of_chances_is_read() {
    for (chances, counted) in [(0, 0), (-1, -1), (i64::MAX, 1_000_000)] {
        let policy = with(json!({"minRotationChances": chances}));
        assert_eq!((problems(&policy), policy.settings.min_rotation_chances), (vec![], counted));
    }
    let beyond = with(json!({"minRotationChances": u64::MAX}));
    assert_eq!(problems(&beyond), ["spec.minRotationChances: 18446744073709551615: must be a whole number, at least 1"]);
}

#[test]
fn a_blackout_that_cannot_be_read_makes_the_policy_invalid() {
    let day = "must be a date as \"YYYY-MM-DD\", such as \"2026-12-19\"";
    let zone = "must be an IANA time zone, such as Europe/Berlin or UTC";
    let policy = with(json!({"suspend": "yes", "blackouts": [
        {"timezone": "UTC", "from": "2026-12-19", "to": "2027-01-04"},
        {"timezone": "CEST", "from": "2026-2-1", "to": "2027-02-29", "reason": 3},
        {"timezone": "UTC", "from": "2026-12-19", "to": "2026-12-18"},
        {"from": "+026-12-19", "until": "2026-12-20"},
        "2026-12-24",
    ], "surge": {"wholeNodeReservation": 1}}));
    let expected = Settings {
        windows: vec![saturdays()],
        blackouts: vec![blackout(Zone::UTC, "2026-12-19", "2027-01-04", "")],
        ..Settings::default()
    };
    assert_eq!(policy.settings, expected);
    assert_eq!(
        problems(&policy),
        [
            format!("spec.blackouts[1].timezone: \"CEST\": {zone}"),
            format!("spec.blackouts[1].from: \"2026-2-1\": {day}"),
            format!("spec.blackouts[1].to: \"2027-02-29\": {day}"),
            "spec.blackouts[1].reason: 3: must be a string of at most 256 characters".into(),
            "spec.blackouts[2].to: \"2026-12-18\": to must not be before from: both days are part of the blackout".into(),
            format!("spec.blackouts[3].timezone: missing: {zone}"),
            format!("spec.blackouts[3].from: \"+026-12-19\": {day}"),
            format!("spec.blackouts[3].to: missing: {day}"),
            "spec.blackouts[3].until: \"2026-12-20\": no such field: valid fields are timezone, from, to, reason".into(),
            "spec.blackouts[4]: \"2026-12-24\": must be an object".into(),
            "spec.suspend: \"yes\": must be true or false".into(),
            "spec.surge.wholeNodeReservation: 1: must be true or false".into(),
        ]
    );
    let none = with(json!({"blackouts": "none"}));
    assert_eq!(problems(&none), ["spec.blackouts: \"none\": must be a list of blackouts, each with timezone, from and to"]);
}

#[test]
fn what_is_longer_than_the_api_server_takes_is_named() {
    let expression = json!({"key": "a", "operator": "In", "values": ["a".repeat(64)]});
    let blackout = json!({"timezone": "UTC", "from": "2030-01-01", "to": "2030-01-02", "reason": "x".repeat(257)});
    let policy = with(json!({
        "nodePoolSelector": {"matchExpressions": [expression]},
        "maintenanceWindows": vec![saturday(); 65],
        "blackouts": [blackout],
        "surge": {"readyTimeout": format!("{}1h", "0".repeat(31)), "matchNodeRequirements": {"preferred": vec!["a"; 17]}},
    }));
    let paths: Vec<&str> = policy.problems.iter().map(|problem| problem.path.as_str()).collect();
    assert_eq!(
        paths,
        [
            "spec.nodePoolSelector.matchExpressions[0].values[0]",
            "spec.maintenanceWindows",
            "spec.blackouts[0].reason",
            "spec.surge.readyTimeout",
            "spec.surge.matchNodeRequirements.preferred",
        ]
    );
}

#[test]
fn days_may_be_ranges_also_over_the_weekend() {
    let read = |days: Value| with(json!({"maintenanceWindows": [{"timezone": "UTC", "days": days, "start": "02:00", "end": "06:00"}]}));
    let days = |days: Value| read(days).settings.windows.first().map(|window| window.days.to_string());
    assert_eq!(days(json!(["mon-WED", "Sat"])).unwrap(), "[Mon, Tue, Wed, Sat]");
    assert_eq!(days(json!(["Sat-Mon", "Thu-Thu"])).unwrap(), "[Mon, Thu, Sat, Sun]");
    for wrong in ["Mon-", "-Fri", "Mon-Wed-Fri", "Mon - Fri", "Monday-Friday"] {
        assert_eq!(days(json!([wrong])), None, "{wrong}");
    }
}

#[test]
fn max_surge_is_a_number_or_a_percentage() {
    let of = |nodes: Value| with(json!({"surge": {"maxSurge": nodes}}));
    assert_eq!([json!(4), json!("4"), json!("25%"), Value::Null].map(|right| of(right).settings.max_surge.count_in(13)), [4, 4, 4, 1]);
    for wrong in [json!(0), json!("0%"), json!("101%"), json!(1.5), json!("+4"), json!(-1)] {
        assert_eq!(problems(&of(wrong.clone())), [format!("spec.surge.maxSurge: {wrong}: {}", NODES.message)]);
    }
}
