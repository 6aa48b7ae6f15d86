//! What the deprecated fields of a stored policy mean, and the edit that replaces them.

use super::*;

fn surge(fields: Value) -> Value {
    json!({"surge": fields})
}

/// Returns deprecated fields, each with the current fields that mean the same.
fn meanings() -> Vec<(Value, Value)> {
    let labels = json!({"required": ["kubernetes.io/arch"], "preferred": ["topology.kubernetes.io/zone"]});
    let defaults = json!({"forcefulFallback": {"enabled": true}, "matchNodeRequirements": labels, "maxSurge": "10%"});
    let by_karpenter = |fields: Value| surge(merged(fields, &json!({"by": "Karpenter"})));
    let mut rows = vec![
        (by_karpenter(json!({})), surge(defaults.clone())),
        (by_karpenter(json!({"atOnce": 4})), surge(merged(defaults.clone(), &json!({"maxSurge": 4})))),
        (by_karpenter(json!({"atOnce": "25%"})), surge(merged(defaults.clone(), &json!({"maxSurge": "25%"})))),
        (json!({"driftInWindows": true, "replaceDrifted": true}), json!({"replaceDrifted": true})),
    ];
    // A field that is set wins.
    for (field, value) in [
        ("maxSurge", json!(2)),
        ("forcefulFallback", json!({"enabled": false})),
        ("matchNodeRequirements", json!({"preferred": ["karpenter.sh/capacity-type"]})),
        ("cooldownAfter", json!("0s")),
    ] {
        let mut current = merged(defaults.clone(), &json!({"maxSurge": 4}));
        current[field] = value.clone();
        rows.push((by_karpenter(json!({"atOnce": 4, field: value})), surge(current)));
    }
    rows
}

/// Returns the policy with these fields after the edit that its finding prints.
fn edited(fields: &Value) -> Policy {
    with(merged(fields.clone(), &with(fields.clone()).conversion.unwrap().patch["spec"]))
}

#[test]
fn each_is_read_as_current_fields_and_its_edit_changes_no_setting() {
    for (stored, current) in meanings() {
        let expected = with(current);
        assert_eq!((problems(&expected), &expected.conversion), (vec![], &None), "{stored}");
        assert_eq!(with(stored.clone()).settings, expected.settings, "{stored}");
        assert_eq!(edited(&stored), expected, "{stored}");
    }
}

#[test]
fn drift_in_windows_means_nothing_until_its_edit_sets_replace_drifted() {
    let stored = json!({"driftInWindows": true, "surge": {"atOnce": 4}});
    assert_eq!(with(stored.clone()).settings, with(json!({})).settings);
    assert_eq!(edited(&stored), with(json!({"replaceDrifted": true})));
}

#[test]
fn one_edit_removes_all_three() {
    let stored = json!({"driftInWindows": true, "surge": {"by": "Karpenter", "atOnce": 4}});
    let read = with(stored.clone());
    assert_eq!(edited(&stored).settings, Settings { replace_drifted: true, ..read.settings });
    let left = merged(stored, &read.conversion.unwrap().patch["spec"]).to_string();
    assert!(["driftInWindows", "by", "atOnce"].iter().all(|field| !left.contains(&format!("\"{field}\""))), "{left}");
}

#[test]
fn values_that_selected_neither_method_need_no_edit() {
    for stored in [json!({"driftInWindows": false}), surge(json!({"by": "Placeholder"})), surge(json!({"by": "Placeholder", "atOnce": 4}))]
    {
        assert_eq!(with(stored.clone()), with(json!({})), "{stored}");
    }
}

#[test]
fn invalid_values_are_still_reported() {
    let policy = with(json!({"driftInWindows": "yes", "surge": {"by": "karpenter", "atOnce": 0}}));
    let paths = Vec::from_iter(policy.problems.iter().map(|problem| problem.path.as_str()));
    assert_eq!(paths, ["spec.surge.by", "spec.surge.atOnce", "spec.driftInWindows"]);
}
