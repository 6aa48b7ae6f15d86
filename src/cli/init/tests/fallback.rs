//! A preferred NodePool with limits, whose Pods can overflow to a fallback.

use super::*;

/// Returns the policies for a NodePool of six nodes with 8 cpus each, this limit, and this patch.
fn policies_for(limit: &str, mut patch: Value) -> String {
    patch["spec"] = json!({"weight": 100, "limits": {"cpu": limit}});
    let objects = [pool("main", 6, 3, &patch), pool("fallback", 0, 3, &json!({"spec": {"weight": 10}}))].concat();
    init(&objects, NIGHTS).manifests.concat()
}

#[test]
fn it_gets_a_placeholder_if_it_has_room_for_a_node() {
    assert!(!policies_for("2400", json!({})).contains("by: Karpenter"));
    assert!(policies_for("52", json!({})).contains("spec.limits leaves no room"));
}

#[test]
fn without_its_usage_it_is_said_to_be_assumed_full() {
    let policies = policies_for("2400", json!({"status": null}));
    assert!(policies.contains("by: Karpenter") && policies.contains("is assumed to be full"), "{policies}");
}

#[test]
fn a_higher_limit_is_offered_only_without_a_fallback() {
    let full = pool("main", 6, 3, &json!({"spec": {"weight": 100, "limits": {"cpu": "48"}}}));
    let offered = |objects: &[Value]| init(objects, NIGHTS).offers.iter().find_map(|offer| offer.patch["spec"].get("limits").cloned());
    assert_eq!(offered(&full), Some(json!({"cpu": "56"})));
    assert_eq!(offered(&[full, pool("fallback", 0, 3, &json!({"spec": {"weight": 10}}))].concat()), None);
}
