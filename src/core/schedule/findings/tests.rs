use chrono::TimeDelta;
use json_patch::merge;
use serde_json::{Value, json};

use super::*;
use crate::{
    policy::{drift::template_warning, read},
    schedule::derive::Lifetime,
    testing::fleet::{at, merged, typed},
};

/// The findings on a pool whose template lives 336h with an hour of grace, under a policy with Wed and Sat 02:00-06:00
/// in Tokyo, as `Code: message`. The given fields replace those of the policy's spec and of the pool's.
fn found(spec: Value, pool: Value, claims: usize) -> Vec<String> {
    let policy = json!({
        "nodePoolSelector": {},
        "maintenanceWindows": [{"timezone": "Asia/Tokyo", "days": ["Wed", "Sat"], "start": "02:00", "end": "06:00"}],
    });
    let pool: NodePool = typed(&merged(template("336h", "1h"), &pool));
    let policy = read::policy(&json!({"spec": merged(policy, &spec)}));
    let schedule = Schedule::of(&policy.settings.windows, at("2026-12-01T00:00:00Z"));
    let template = &pool.spec.template.spec;
    let lifetime = Lifetime { expire_after: template.expire_after(), grace: template.grace() };
    let derivation = Derivation::of(&policy.settings, &schedule, lifetime, TimeDelta::minutes(1));
    let derivation = derivation.in_pool(&policy.settings, &schedule, claims);
    let findings = findings(&policy, &schedule, &pool, claims, &derivation);
    let format_finding = |Finding { code, message, .. }| {
        let advice = message.strip_suffix(&format!(". {}", template_warning(&pool, &policy.settings)));
        let changes_template = ["set expireAfter", "NodePool's template"].iter().any(|phrase| message.contains(phrase));
        assert_eq!(advice.is_some(), changes_template, "the warning of drift: {message}");
        format!("{}: {}", code.name(), advice.unwrap_or(&message))
    };
    findings.into_iter().map(format_finding).collect()
}

/// The names alone, for what doesn't fire.
fn names(spec: Value, pool: Value, claims: usize) -> Vec<String> {
    found(spec, pool, claims).iter().map(|text| text.split(':').next().unwrap().to_owned()).collect()
}

fn template(expire_after: &str, grace: impl serde::Serialize) -> Value {
    json!({"spec": {"template": {"spec": {"expireAfter": expire_after, "terminationGracePeriod": grace}}}})
}

const NONE: [&str; 0] = [];

#[test]
fn a_policy_that_fits_its_pool_has_none() {
    assert_eq!(found(json!({}), json!({}), 6), NONE);
    assert_eq!(found(json!({}), template("336h", "24h0m0s"), 6), NONE);
}

#[test]
fn no_windows() {
    assert_eq!(
        found(json!({"maintenanceWindows": []}), json!({}), 6),
        ["NoWindows: no maintenance window ever opens (valid entries: 0): add a window whose days and times exist in its time zone"]
    );
}

#[test]
fn a_setting_just_beyond_its_bound() {
    for (path, beyond_and_within, finding) in [
        ("minRotationChances", json!([0, 2]), "KBelowOne: minRotationChances is 0: set it to at least 1, preferably 2"),
        (
            "minRotationChances",
            json!([1, 2]),
            "KBelowTwo: minRotationChances is 1, so a node that misses its only window expires at any hour: set minRotationChances to 2",
        ),
        (
            "ageThreshold",
            json!(["166h42m", "166h41m"]),
            "OverrideGBelowK: nodes expire after 14 days, windows are up to 4 days apart (between 2026-11-27T17:00:00Z and \
             2026-12-01T17:00:00Z), and a rotation can take 1 hour 19 minutes, so an ageThreshold of 6 days 22 hours guarantees 1 of the \
             2 windows in minRotationChances: set ageThreshold to auto",
        ),
        (
            "surge.retryBackoff",
            json!(["14m59s", "15m"]),
            "RetryBackoffShort: retryBackoff 14m59s is shorter than readyTimeout 15m, so a failing node is retried sooner than an \
             attempt can take: raise it to 15m or more",
        ),
        (
            "surge.provisioningEstimate",
            json!(["15m1s", "15m"]),
            "ProvisioningEstimateAboveReadyTimeout: provisioningEstimate 15m1s is above readyTimeout 15m, which is used instead: lower \
             it to 15m",
        ),
        (
            "surge.drainEstimate",
            json!(["1h1s", "1h"]),
            "DrainEstimateAboveTGP: drainEstimate 1h1s is above terminationGracePeriod 1h, which is used instead: lower it to 1h",
        ),
    ] {
        let spec = |index: usize| path.rsplit('.').fold(beyond_and_within[index].clone(), |value, field| json!({field: value}));
        assert_eq!(found(spec(0), json!({}), 5), [finding]);
        assert_eq!(found(spec(1), json!({}), 5), NONE, "{path}");
    }
}

#[test]
fn a_non_positive() {
    assert_eq!(
        found(json!({}), template("169h19m", "1h"), 11),
        ["ANonPositive: nodes expire after 7 days 1 hour, but must live longer than 7 days 1 hour (up to 7 days for 2 windows, plus up \
          to 1 hour 19 minutes for a rotation): open a window every night"]
    );
    assert_eq!(names(json!({}), template("169h20m", "1h"), 0), ["AVeryAggressive"]);
}

fn on_days(days: &[&str]) -> Value {
    json!({"maintenanceWindows": [{"timezone": "Europe/Berlin", "days": days, "start": "01:00", "end": "05:00"}]})
}

#[test]
fn a_weekly_window_needs_a_second_day_or_does_with_one_chance() {
    assert_eq!(
        found(on_days(&["Sat"]), template("336h", "24h"), 6),
        ["ANonPositive: nodes expire after 14 days, but must live longer than 15 days 1 hour (up to 14 days 1 hour for 2 windows, plus \
          up to 1 day for a rotation): open the window on Wed too. Or set minRotationChances to 1, but then a node that misses its only \
          window expires at any hour"]
    );
    assert_eq!(found(on_days(&["Sat", "Sun"]), template("336h", "24h"), 6), NONE);
    assert_eq!(names(merged(on_days(&["Sat"]), &json!({"minRotationChances": 1})), template("336h", "24h"), 6), ["KBelowTwo"]);
}

#[test]
fn a_non_positive_counts_the_hour_of_a_clock_change_once() {
    let fridays = json!({"maintenanceWindows": [{"timezone": "America/Los_Angeles", "days": ["Fri"], "start": "21:00", "end": "05:00"}]});
    assert_eq!(names(fridays.clone(), template("338h19m", "1h"), 0), ["ANonPositive"]);
    assert_eq!(names(fridays, template("338h20m", "1h"), 0), ["AVeryAggressive"]);
}

#[test]
fn override_non_positive() {
    assert_eq!(
        found(json!({"ageThreshold": "0s"}), json!({}), 0),
        ["OverrideNonPositive: ageThreshold is 0s: set it to a duration longer than 0, or to auto"]
    );
    assert_eq!(names(json!({"ageThreshold": "1s"}), json!({}), 0), ["AVeryAggressive"]);
}

#[test]
fn override_g_below_one() {
    assert_eq!(
        found(json!({"ageThreshold": "238h42m"}), json!({}), 6),
        ["OverrideGBelowOne: nodes expire after 14 days, windows are up to 4 days apart (between 2026-11-27T17:00:00Z and \
          2026-12-01T17:00:00Z), and a rotation can take 1 hour 19 minutes, so an ageThreshold of 9 days 22 hours guarantees 0 of the 2 \
          windows in minRotationChances: set ageThreshold to auto"]
    );
    assert_eq!(names(json!({"ageThreshold": "238h41m"}), json!({}), 6), ["OverrideGBelowK"]);
    assert_eq!(
        found(json!({"ageThreshold": "238h42m"}), template("97h", "1h"), 6),
        ["OverrideGBelowOne: nodes expire after 4 days 1 hour, windows are up to 4 days apart (between 2026-11-27T17:00:00Z and \
          2026-12-01T17:00:00Z), and a rotation can take 1 hour 19 minutes, so an ageThreshold of 9 days 22 hours guarantees 0 of the 2 \
          windows in minRotationChances: open a window every night, and set ageThreshold to auto"]
    );
}

#[test]
fn a_very_aggressive() {
    assert_eq!(
        found(json!({}), template("241h18m", "1h"), 6),
        ["AVeryAggressive: nodes are replaced after 2 days 23 hours, in nearly every window, because windows are at least 3 days apart: \
          open a window every night"]
    );
    assert_eq!(found(json!({}), template("241h19m", "1h"), 6), NONE);
}

#[test]
fn grace_unset() {
    for (grace, state) in [(None, "is unset"), (Some("soon"), "is invalid (\"soon\")")] {
        let expected = format!(
            "TGPUnset: terminationGracePeriod of the NodePool {state}, so a drain can hang indefinitely, and estimates use drainTimeout \
             (1h) instead. Set it in the NodePool's template, unless Pods with karpenter.sh/do-not-disrupt must always finish: Karpenter \
             deletes them when the grace period ends"
        );
        assert_eq!(found(json!({}), template("336h", grace), 6), [expected]);
    }
    assert_eq!(found(json!({}), template("336h", "0s"), 6), NONE);
}

#[test]
fn hard_cap_exceeded() {
    let of = |group: &str, mut pool: Value| {
        pool["spec"]["template"]["spec"]["nodeClassRef"] = json!({"group": group});
        pool
    };
    let auto_mode = |pool| of("eks.amazonaws.com", pool);
    assert_eq!(
        found(json!({}), auto_mode(template("480h", "25h")), 6),
        ["HardCapExceeded: expireAfter 480h + terminationGracePeriod 25h = 505h, over the 504h that EKS Auto Mode allows: set \
          expireAfter to 479h"]
    );
    assert_eq!(found(json!({}), auto_mode(template("480h", "24h")), 6), NONE);
    let unset = |expire| template(expire, Value::Null);
    assert_eq!(names(json!({}), auto_mode(unset("480h1m")), 6), ["HardCapExceeded"]);
    assert_eq!(names(json!({}), auto_mode(unset("Never")), 6), ["HardCapExceeded"]);
    assert_eq!(names(json!({}), auto_mode(unset("720h")), 400), ["HardCapExceeded", "ThroughputBelowArrival"]);
    assert_eq!(names(json!({}), auto_mode(unset("480h")), 6), NONE);
    // The default of Karpenter is fine on everybody else's nodes.
    assert_eq!(found(json!({}), of("karpenter.k8s.aws", template("720h", "25h")), 6), NONE);
}

/// Follows the advice at the end of a finding, as an operator would.
fn follow(advice: &str, spec: &mut Value, pool: &mut Value, claims: &mut usize) {
    for change in advice.trim_end_matches(advice::UNLESS_LIMITED).trim_end().split(", and ") {
        let number = || change.rsplit(' ').next().unwrap();
        let window = &mut spec["maintenanceWindows"][0];
        match change.rsplit_once(' ').unwrap().0 {
            "open a window every" => window["days"] = json!(["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"]),
            "open the window on Wed" => window["days"] = json!(["Sat", "Wed"]),
            "set minRotationChances to" => spec["minRotationChances"] = json!(number().parse::<i64>().unwrap()),
            "set surge.maxSurge to" => spec["surge"]["maxSurge"] = json!(number().parse::<i64>().unwrap()),
            "set ageThreshold to" => spec["ageThreshold"] = json!(number()),
            "set cooldownAfter to" => spec["surge"]["cooldownAfter"] = json!(number()),
            "set expireAfter to" => pool["spec"]["template"]["spec"]["expireAfter"] = json!(number()),
            "split the NodePool into" => *claims = claims.div_ceil(number().parse().unwrap()),
            length => {
                let hours: u32 = length.strip_prefix("make each window ").unwrap().trim_end_matches('h').parse().unwrap();
                window["end"] = json!(format!("{:02}:00", 1 + hours));
            }
        }
    }
}

#[test]
fn whoever_follows_the_advice_has_no_finding_left() {
    let mut followed = 0;
    for days in
        [json!(["Sat"]), json!(["Wed", "Sat"]), json!(["Tue", "Wed", "Thu"]), json!(["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"])]
    {
        for (expire_after, group) in [("72h", ""), ("336h", ""), ("720h", "eks.amazonaws.com"), ("720h", "")] {
            for (more, claims) in [
                (json!({}), 6),
                (json!({}), 45),
                (json!({}), 400),
                (json!({"minRotationChances": 1}), 6),
                (json!({"minRotationChances": 3, "surge": {"cooldownAfter": "1h"}}), 20),
                (json!({"ageThreshold": "250h"}), 6),
            ] {
                let mut spec =
                    json!({"maintenanceWindows": [{"timezone": "America/New_York", "days": days, "start": "01:00", "end": "05:00"}]});
                merge(&mut spec, &more);
                let mut pool = template(expire_after, "1h");
                pool["spec"]["template"]["spec"]["nodeClassRef"] = json!({"group": group});
                let (mut left, mut last) = (claims, None);
                let has_advice = |finding: &String| !finding.ends_with("EKS Auto Mode allows");
                while let Some(finding) = found(spec.clone(), pool.clone(), left).into_iter().find(has_advice) {
                    let rank = advice::WINDOW_FIT.iter().position(|code| finding.starts_with(code.name()));
                    assert!(last < Some(rank), "one step back: {finding}");
                    last = Some(rank);
                    let advice = finding.rsplit_once(": ").unwrap().1.rsplit(". Otherwise, ").next().unwrap();
                    let advice = advice.split(". Or set").next().unwrap();
                    if claims == 400 && advice.starts_with("the NodePool replaces one node at a time") {
                        break;
                    }
                    follow(advice, &mut spec, &mut pool, &mut left);
                    followed += 1;
                }
                let rest = found(spec, pool, left);
                assert!(rest.is_empty() || claims == 400 && rest.iter().filter(|finding| has_advice(finding)).count() == 1, "{rest:?}");
            }
        }
    }
    assert!(followed > 50, "{followed}");
}

#[test]
fn a_large_pool_is_advised_a_max_surge_that_is_enough() {
    let nightly = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "01:00", "end": "05:00"}]);
    for (nodes, max_surge) in [(150, 3), (300, 8), (500, 12)] {
        let mut spec = json!({"maintenanceWindows": nightly});
        let finding = found(spec.clone(), json!({}), nodes).remove(0);
        let (advice, _) = finding.rsplit_once(": ").unwrap().1.split_once(". Otherwise").unwrap();
        assert!(advice.ends_with(advice::UNLESS_LIMITED), "{advice}");
        follow(advice, &mut spec, &mut json!({}), &mut 0);
        assert_eq!((&spec["surge"]["maxSurge"], found(spec.clone(), json!({}), nodes)), (&json!(max_surge), Vec::new()), "{finding}");
    }
}

#[test]
fn throughput_below_arrival() {
    assert_eq!(
        found(json!({}), json!({}), 20),
        ["ThroughputBelowArrival: 20 nodes become due within 6 days 22 hours, but the windows can replace only 20 in 7 days: set \
          surge.maxSurge to 2 (unless `noderotation plan` reports a PDB or another limit on the pace). \
          Otherwise, open a window every night"]
    );
    assert_eq!(found(json!({}), json!({}), 19), NONE);
    // As many as come due is enough.
    assert_eq!(found(json!({"ageThreshold": "84h"}), json!({}), 10), NONE);
    assert_eq!(names(json!({"ageThreshold": "84h"}), json!({}), 11), ["ThroughputBelowArrival"]);
}

#[test]
fn a_long_window_counts_with_its_own_length() {
    let entry = |day: &str, end: &str| json!({"timezone": "UTC", "days": [day], "start": "02:00", "end": end});
    let spec = json!({"ageThreshold": "168h", "maintenanceWindows": [entry("Wed", "03:00"), entry("Sat", "12:00")]});
    assert_eq!(names(spec.clone(), template("Never", "1h"), 3 + 24), NONE);
    assert_eq!(names(spec, template("Never", "1h"), 3 + 24 + 1), ["ThroughputBelowArrival"]);
}

#[test]
fn throughput_burst_shortfall() {
    assert_eq!(
        found(json!({}), template("480h", "1h"), 21),
        ["ThroughputBurstShortfall: if all 21 nodes have the same age, their 2 windows can replace only 20 of them: set surge.maxSurge \
          to 2 (unless `noderotation plan` reports a PDB or another limit on the pace). \
          Otherwise, make each window 5h long"]
    );
    assert_eq!(found(json!({}), template("480h", "1h"), 20), NONE);
}

#[test]
fn nodes_that_take_turns_before_their_age_threshold_have_more_windows() {
    let nightly = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "01:00", "end": "05:00"}]);
    let is_short = |replace_drifted: bool, nodes| {
        let spec = json!({"maintenanceWindows": nightly, "replaceDrifted": replace_drifted});
        found(spec, json!({}), nodes).iter().any(|finding| finding.starts_with("ThroughputBurstShortfall"))
    };
    assert_eq!([is_short(false, 21), is_short(true, 70), is_short(true, 71)], [true, false, true]);
}

#[test]
fn always_open_takes_one_rotation_after_the_other() {
    let every_day = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
    let always = json!({"maintenanceWindows": [{"timezone": "UTC", "days": every_day, "start": "00:00", "end": "24:00"}]});
    assert_eq!(
        found(always.clone(), json!({}), 3),
        ["ThroughputBurstShortfall: if all 3 nodes have the same age, their 2 windows can replace only 2 of them: set minRotationChances \
          to 75"]
    );
    assert_eq!(found(always.clone(), json!({}), 2), NONE);
    // 25m each: 803 of them within A = 334h39m.
    assert_eq!(names(always.clone(), json!({}), 803), ["ThroughputBurstShortfall"]);
    assert_eq!(names(always, json!({}), 804), ["ThroughputBelowArrival"]);
}

#[test]
fn rotation_spans_next_window() {
    let second = |start: &str| {
        let entry = |start: &str, end: &str| json!({"timezone": "UTC", "days": ["Wed", "Sat"], "start": start, "end": end});
        json!({"maintenanceWindows": [entry("02:00", "04:00"), entry(start, "06:00")]})
    };
    assert_eq!(
        found(second("04:24"), json!({}), 6),
        ["RotationSpansNextWindow: a rotation of 15m + cooldownAfter 10m = 25m is longer than the 24m between two windows, so a late \
          rotation delays the next window: leave more time between the windows, or merge them"]
    );
    assert_eq!(found(second("04:25"), json!({}), 6), NONE);
}

#[test]
fn requirement_dropped() {
    let choice = |key: &str, count: usize| {
        let requirements = json!([{"key": key, "operator": "Exists", "minValues": count}]);
        found(json!({}), json!({"spec": {"template": {"spec": {"requirements": requirements}}}}), 6)
    };
    assert_eq!(
        [choice("topology.kubernetes.io/zone", 2), choice("karpenter.sh/capacity-type", 3)].concat(),
        [
            "RequirementDropped: minValues of topology.kubernetes.io/zone is 2, so the replacement node can't be required to keep the \
             old value, and nodes with PersistentVolumes are not replaced: set it to 1, or remove it",
            "RequirementDropped: minValues of karpenter.sh/capacity-type is 3, so the replacement node can't be required to keep the old \
             value: set it to 1, or remove it"
        ]
    );
    assert_eq!(choice("topology.kubernetes.io/zone", 1), NONE);
    assert_eq!(choice("node.kubernetes.io/instance-type", 15), NONE, "nobody asks for one type");
}

#[test]
fn static_node_pool() {
    assert_eq!(
        found(json!({}), json!({"spec": {"replicas": 3}}), 3),
        ["StaticNodePool: spec.replicas is 3, and Karpenter doesn't launch nodes for Pods in a static NodePool, so no rotation starts: \
          exclude the NodePool in nodePoolSelector, or use a NodePool without spec.replicas"]
    );
    assert_eq!(names(json!({}), json!({"spec": {"replicas": 0}}), 0), ["StaticNodePool"]);
}

#[test]
fn a_pool_that_never_expires_has_no_finding_about_deadlines() {
    for lifetime in ["Never", "soon", "-1h"] {
        let expected = if lifetime == "-1h" { vec!["ANonPositive"] } else { Vec::new() };
        assert_eq!(names(json!({}), template(lifetime, "1h"), 6), expected, "{lifetime}");
    }
    assert_eq!(found(json!({"ageThreshold": "240h"}), template("Never", "1h"), 6), NONE);
}

#[test]
fn a_pause_under_windows_that_never_close_needs_an_age_threshold() {
    let days = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
    let halves =
        [("00:00", "12:00"), ("12:00", "00:00")].map(|(start, end)| json!({"timezone": "UTC", "days": days, "start": start, "end": end}));
    let under = |threshold| found(json!({"maintenanceWindows": halves, "pauseWhile": "ALERTS", "ageThreshold": threshold}), json!({}), 1);
    assert!(under("auto")[0].ends_with("set ageThreshold to 310h, which allows a pause of 24h"), "{:?}", under("auto"));
    assert_eq!(under("310h"), NONE);
}

#[test]
fn a_higher_max_surge_is_advised_for_drift_only_if_no_pdb_limits_the_pace() {
    let found = found(json!({"replaceDrifted": true}), json!({}), 11);
    let spans = found.iter().find(|finding| finding.starts_with("DriftSpansWindows")).unwrap();
    assert!(spans.ends_with("or raise surge.maxSurge (unless `noderotation plan` reports a PDB or another limit on the pace)"), "{spans}");
}

#[test]
fn a_static_pool_with_replace_drifted_is_advised_scheduled_budgets_until_it_has_them() {
    let finding = |spec: Value, budgets: Value| {
        let all = found(spec, json!({"spec": {"replicas": 3, "disruption": {"budgets": budgets}}}), 3);
        all.into_iter().find(|finding| finding.starts_with("DriftInStaticPool"))
    };
    let replacing = || json!({"replaceDrifted": true});
    // The windows end on Tuesday and Friday at 21:00 UTC.
    let scheduled = json!([
        {"nodes": "0", "reasons": ["Drifted"], "schedule": "0 21 * * 2", "duration": "68h0m0s"},
        {"nodes": "0", "reasons": ["Drifted"], "schedule": "0 21 * * 5", "duration": "92h0m0s"},
    ]);
    let advice = finding(replacing(), json!([{"nodes": "10%"}])).unwrap();
    assert!(advice.contains("add these disruption budgets, which") && advice.ends_with(&scheduled.to_string()), "{advice}");
    let blocked = finding(replacing(), json!([{"nodes": "0", "reasons": ["Drifted"]}])).unwrap();
    assert!(blocked.contains("in place of the one that always blocks drift") && blocked.ends_with(&scheduled.to_string()), "{blocked}");
    assert_eq!([finding(replacing(), scheduled), finding(json!({}), Value::Null)], [None, None]);
}
