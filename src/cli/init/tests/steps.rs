//! The steps of `init` work on every supported version of Karpenter.

use super::*;

#[test]
fn each_manifest_with_budgets_keeps_consolidate_after() {
    for (own, printed) in [(json!("5m"), "5m"), (json!("Never"), "Never"), (Value::Null, "0s")] {
        let answer = init(&pool("web", 2, 5, &json!({"spec": {"disruption": {"consolidateAfter": own}}})), NIGHTS);
        for change in [&answer.changes[0]].into_iter().chain(&answer.offers) {
            let manifest: Value = serde_yaml_ng::from_str(&change.manifest).unwrap();
            assert_eq!(manifest["spec"]["disruption"]["consolidateAfter"], printed);
        }
    }
}

#[test]
fn a_budget_that_lists_all_reasons_is_a_general_one() {
    let general = |reasons: Value| {
        let pool = pool("web", 1, 5, &with_budgets(json!([{"nodes": "1", "reasons": reasons}, {"nodes": "5"}]))).pop().unwrap();
        choice::general_budget(&serde_json::from_value(pool).unwrap(), 100)
    };
    assert_eq!([Value::Null, json!(["Empty", "Drifted", "Underutilized"]), json!(["Empty", "Underutilized"])].map(general), [1, 1, 5]);
}

#[test]
fn a_nodepool_that_is_limited_to_one_gpu_is_told_to_raise_that_and_it_helps() {
    let with_gpus = |limit: &str| {
        let spec = json!({"limits": {"nvidia.com/gpu": limit}, "template": {"spec": {"expireAfter": "168h"}}});
        let pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "gpu"}, "spec": spec});
        init(&[pool], NIGHTS)
    };
    let report = report(&with_gpus("1"));
    assert!(report.contains("1. Raise spec.limits of gpu by one node") && !report.contains("Raise expireAfter"), "{report}");
    assert!(with_gpus("2").is_safe);
}

#[test]
fn a_forecast_assumes_that_a_nodepool_which_was_just_edited_becomes_ready() {
    let ready =
        json!({"type": "Ready", "status": "Unknown", "reason": "ReconcilingDependents", "lastTransitionTime": "2026-11-30T23:59:50Z"});
    let fleet = pool("web", 2, 5, &json!({"status": {"conditions": [ready]}}));
    assert!(try_init(&fleet, &["--from", "2026-12-01T00:00:00Z", "--window", NIGHTS]).unwrap().is_safe);
}

#[test]
fn a_budget_of_zero_for_all_reasons_is_said_not_to_stop_rotations() {
    let says_so =
        |budget: Value| report(&init(&pool("web", 2, 5, &with_budgets(json!([budget]))), NIGHTS)).contains("doesn't stop rotations");
    assert_eq!([json!({"nodes": "0"}), json!({"nodes": "0", "reasons": ["Drifted"]})].map(says_so), [true, false]);
}

#[test]
fn the_name_of_an_instance_type_or_size_sets_the_size_of_the_assumed_nodes() {
    let is_full = |key: &str, operator: &str, names: &[&str]| {
        let template = json!({"spec": {"expireAfter": "168h", "requirements": [{"key": key, "operator": operator, "values": names}]}});
        let spec = json!({"limits": {"cpu": 8}, "template": template});
        let pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "web"}, "spec": spec});
        report(&init(&[pool], NIGHTS)).contains("allow one node, and no replacement node")
    };
    for name in ["m5.2xlarge", "Standard_D8s_v5", "n2-standard-8"] {
        assert!(is_full("node.kubernetes.io/instance-type", "In", &[name]), "{name}");
    }
    assert!(is_full("karpenter.k8s.aws/instance-size", "In", &["2xlarge"]));
    assert!(is_full("karpenter.k8s.aws/instance-size", "NotIn", &["nano", "micro", "small", "medium", "large", "xlarge"]));
    assert!(!is_full("karpenter.k8s.aws/instance-size", "In", &["xlarge", "2xlarge"]));
}
