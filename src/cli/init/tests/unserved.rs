//! The NodePools that placeholders can't serve: which are left to Karpenter, and which are not.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

const LEFT: &str = "expire? Yes, except for the nodes that are left to Karpenter";

fn healthy() -> Vec<Value> {
    pool("web", 1, 2, &json!({}))
}

fn living(hours: u32) -> Value {
    json!({"spec": {"template": {"spec": {"expireAfter": format!("{hours}h")}}}})
}

fn full() -> Value {
    json!({"spec": {"limits": {"cpu": "16"}}})
}

fn fixed() -> Value {
    json!({"spec": {"replicas": 2}})
}

fn merged(mut patch: Value, other: Value) -> Value {
    json_patch::merge(&mut patch, &other);
    patch
}

fn labelled(patch: Value, labels: Value) -> Value {
    merged(patch, json!({"metadata": {"labels": labels}}))
}

/// A NodePool of two nodes that takes Pods before those without a weight.
fn prepaid(cpus: &str) -> Vec<Value> {
    pool("prepaid", 2, 9, &json!({"spec": {"weight": 100, "limits": {"cpu": cpus}}}))
}

fn left_to_karpenter(answer: &InitResult) -> Vec<&str> {
    let left = answer.exceptions.iter().filter(|exception| exception.kind == Kind::LeftToKarpenter);
    left.map(|exception| exception.pool.as_str()).collect()
}

/// Returns the generated policies that govern a new NodePool with these labels.
fn policies_for(answer: &InitResult, labels: Value) -> Vec<String> {
    let policies = answer.policies.iter().map(read::policy).map(|policy| (policy.name.clone(), policy)).collect();
    let labels: BTreeMap<_, _> = serde_json::from_value(labels).unwrap();
    governing(&policies, &labels.into_iter().collect()).iter().map(|policy| policy.name.clone()).collect()
}

#[test]
fn a_short_lived_a_full_and_a_static_nodepool_are_left_to_karpenter_and_still_counted() {
    let fleet = [healthy(), pool("ci", 1, 0, &living(24)), pool("full", 2, 9, &full()), pool("fixed", 2, 9, &fixed())].concat();
    let answer = init(&fleet, NIGHTS);
    assert!(answer.is_safe && report(&answer).contains(&format!("{LEFT} (ci, fixed, full).")), "{}", report(&answer));
    for pool in answer.forecast.pools.iter().filter(|pool| pool.name != "web") {
        assert!(pool.policy.is_none() && pool.conflict.is_empty() && pool.with.expired > 0, "{}", pool.name);
        assert_eq!((pool.with.expired, pool.with.ended), (pool.without.expired, pool.without.ended), "{}", pool.name);
    }
    let with_budgets = answer.changes.iter().filter(|change| change.patch["spec"].is_object());
    assert_eq!(Vec::from_iter(with_budgets.map(|change| &change.pool)), ["web"]);
    assert_eq!(policies_for(&answer, json!({})), ["by-placeholder"], "a future NodePool");

    let again = init(&changed(fleet, &answer), NIGHTS);
    assert!(again.changes.is_empty() && again.rivals.is_empty() && again.policies == answer.policies, "{}", report(&again));
}

#[test]
fn the_step_for_each_cause_brings_its_nodepool_in() {
    let fleet = [healthy(), pool("ci", 1, 0, &living(24)), pool("full", 2, 9, &full())].concat();
    let answer = init(&fleet, NIGHTS);
    assert!(report(&answer).contains("ci: An expireAfter of 1 day is too short for these windows. Raise it to 96h"), "{}", report(&answer));
    let mut fleet = changed(fleet, &answer);
    let limits = answer.offers.iter().find(|offer| offer.purpose == changes::Purpose::RaiseLimits).unwrap();
    json_patch::merge(nodepool(&mut fleet, "full"), &limits.patch);
    let with_room = init(&fleet, NIGHTS);
    assert_eq!((with_room.is_safe, left_to_karpenter(&with_room)), (true, vec!["ci"]));

    let mut fleet = changed(fleet, &with_room);
    let of_ci = |object: &&mut Value| object["metadata"]["name"].as_str().unwrap().starts_with("ci");
    for object in fleet.iter_mut().filter(of_ci) {
        json_patch::merge(object, &if object["kind"] == "NodePool" { living(96) } else { json!({"spec": {"expireAfter": "96h"}}) });
    }
    let all = init(&fleet, NIGHTS);
    assert!(all.is_safe && all.exceptions.is_empty(), "{}", report(&all));
}

#[test]
fn an_existing_label_excludes_it_unless_a_served_nodepool_has_that_too() {
    let answer_with = |team: &str| {
        let web = pool("web", 1, 2, &labelled(json!({}), json!({"team": team})));
        init(&[web, pool("fixed", 2, 9, &labelled(fixed(), json!({"team": "db"})))].concat(), NIGHTS)
    };
    let is_labelled = |answer: &InitResult| answer.changes.iter().any(|change| change.purpose == changes::Purpose::Labels);
    let (own, shared) = (answer_with("shop"), answer_with("db"));
    assert!(!is_labelled(&own) && policies_for(&own, json!({"team": "db"})).is_empty());
    assert!(is_labelled(&shared) && policies_for(&shared, json!({"team": "db"})) == ["by-placeholder"]);
    let report = report(&shared);
    assert!(report.contains("1. Change the labels of NodePool fixed.") && report.contains("2. Install noderotation"), "{report}");
}

#[test]
fn the_policies_do_not_tie_beside_an_exclusion() {
    let answer = init(&[healthy(), pool("system", 1, 2, &built_in()), pool("fixed", 2, 9, &fixed())].concat(), NIGHTS);
    let policies = Vec::from_iter(answer.forecast.pools.iter().map(|pool| pool.policy.as_deref()));
    assert_eq!(policies, [None, Some("built-in-pools"), Some("by-placeholder")]);
    assert!(answer.changes.iter().all(|change| change.pool != "system"));
}

#[test]
fn a_static_nodepool_is_offered_a_scheduled_budget_that_keeps_a_new_ami_in_the_windows() {
    let mut fleet = [healthy(), pool("fixed", 2, 9, &fixed())].concat();
    let hours_of_drift = |answer: &InitResult| {
        let drifted = answer.forecast.timeline.iter().filter(|entry| entry.event == Event::Drifted);
        BTreeSet::from_iter(drifted.map(|entry| (1..5).contains(&chrono::Timelike::hour(&entry.at))))
    };
    let offer = |answer: &InitResult| answer.offers.iter().find(|offer| offer.purpose == changes::Purpose::ScheduleDrift).cloned();
    let before = init(&fleet, "daily 01:00-05:00");
    json_patch::merge(nodepool(&mut fleet, "fixed"), &offer(&before).unwrap().patch);
    let after = init(&fleet, "daily 01:00-05:00");
    assert_eq!([hours_of_drift(&before), hours_of_drift(&after)], [[false].into(), [true].into()]);
    assert_eq!(offer(&after), None);
}

#[test]
fn a_nodepool_that_a_policy_governs_is_only_advised() {
    let for_all = vec![existing_policy("mine", json!({"nodePoolSelector": {}}))];
    for (patch, advice) in [(living(24), "Fix the settings for other"), (full(), "Raise spec.limits of other")] {
        let answer = init(&[healthy(), pool("other", 2, 0, &patch), for_all.clone()].concat(), NIGHTS);
        let report = report(&answer);
        assert!(!answer.is_safe && left_to_karpenter(&answer).is_empty() && report.contains(advice), "{report}");
        assert!(report.contains("To leave other to Karpenter instead, exclude it"), "{report}");
    }
    let answer = init(&[healthy(), pool("fixed", 2, 9, &fixed()), for_all].concat(), NIGHTS);
    assert!(report(&answer).contains("expire? Yes, except for the nodes of a static NodePool (fixed)"), "{}", report(&answer));
    assert_eq!(answer.forecast.pools[0].policy.as_deref(), Some("static-pools"));
    assert!(answer.changes.iter().all(|change| change.pool != "fixed" || change.purpose == changes::Purpose::Labels));
}

#[test]
fn a_successor_is_only_advised() {
    let retired = pool("old", 1, 2, &json!({"metadata": {"annotations": {"noderotation.io/successor": "new"}}}));
    let answer = init(&[retired, pool("new", 2, 9, &full())].concat(), NIGHTS);
    assert!(!answer.is_safe && left_to_karpenter(&answer).is_empty(), "{}", report(&answer));
    assert!(report(&answer).contains("Raise spec.limits of new") && !report(&answer).contains("To leave"), "{}", report(&answer));
}

#[test]
fn a_full_nodepool_is_served_only_if_its_overflow_is() {
    let other_class =
        json!({"spec": {"template": {"spec": {"nodeClassRef": {"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": "b"}}}}});
    let dedicated = json!({"spec": {"template": {"spec": {"taints": [{"key": "web", "effect": "NoSchedule"}]}}}});
    for (overflow, left) in [(json!({}), vec![]), (living(24), vec!["prepaid", "rest"]), (other_class, vec!["prepaid"])] {
        let answer = init(&[prepaid("16"), pool("rest", 0, 0, &overflow), pool("web", 0, 0, &dedicated)].concat(), NIGHTS);
        assert_eq!((answer.is_safe, left_to_karpenter(&answer)), (true, left), "{}", report(&answer));
    }
}

#[test]
fn a_full_nodepool_whose_pods_select_it_has_no_overflow() {
    let pod = |node: i32| {
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "shop", "uid": "shop", "controller": true});
        let containers = json!([{"name": "c", "resources": {"requests": {"cpu": "5"}}}]);
        json!({
            "apiVersion": "v1", "kind": "Pod", "status": {"phase": "Running"},
            "metadata": {"name": format!("shop-{node}"), "namespace": "shop", "ownerReferences": [owner]},
            "spec": {"nodeName": format!("prepaid-{node}"), "nodeSelector": {"karpenter.sh/nodepool": "prepaid"}, "containers": containers},
        })
    };
    let answer = init(&[prepaid("16"), pool("rest", 0, 0, &json!({})), vec![pod(0), pod(1)]].concat(), NIGHTS);
    assert_eq!((answer.is_safe, left_to_karpenter(&answer)), (true, vec!["prepaid"]), "{}", report(&answer));
}

#[test]
fn it_is_full_with_less_than_a_node_left_but_not_by_the_limit_of_a_manifest() {
    let left_with = |patch: Value| left_to_karpenter(&init(&[healthy(), pool("other", 2, 9, &patch)].concat(), NIGHTS)).len();
    assert_eq!(left_with(json!({"spec": {"limits": {"cpu": "20"}}})), 1);
    assert_eq!(left_with(json!({"spec": {"limits": {"cpu": "24"}}})), 0);
    assert_eq!(left_with(json!({"spec": {"limits": {"nodes": 2}}, "status": null})), 0);
}

#[test]
fn if_no_nodepool_remains_the_answer_is_no_and_nothing_is_to_be_installed() {
    let never_expiring = merged(full(), json!({"spec": {"template": {"spec": {"expireAfter": "Never"}}}}));
    for (patch, advice) in [
        (living(24), "Raise expireAfter"),
        (full(), "1. Raise spec.limits of only"),
        (never_expiring, "1. Raise spec.limits of only"),
        (fixed(), "1. NodePool only is static"),
    ] {
        let answer = init(&pool("only", 2, 0, &patch), NIGHTS);
        let report = report(&answer);
        assert!(!answer.is_safe && report.contains("expire? No: ") && report.contains(advice), "{report}");
        assert!(!report.contains("kubectl apply") && !report.contains("Stop Karpenter"), "{report}");
    }
}

#[test]
fn windows_that_are_too_rare_for_nodes_of_a_week_are_the_mistake() {
    let answer_with = |hours| init(&[pool("web", 1, 2, &living(720)), pool("other", 1, 0, &living(hours))].concat(), "Sat 01:00-05:00");
    let (shorter, a_week) = (answer_with(167), answer_with(168));
    assert_eq!((shorter.is_safe, left_to_karpenter(&shorter)), (true, vec!["other"]));
    assert!(!a_week.is_safe && left_to_karpenter(&a_week).is_empty() && a_week.better_windows.is_some(), "{}", report(&a_week));
}

#[test]
fn a_nodepool_that_can_not_launch_nodes_is_not_left_to_karpenter() {
    let unready = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    for patch in [json!({"spec": {"limits": {"cpu": 0}}}), merged(full(), unready)] {
        let answer = init(&[healthy(), pool("other", 2, 9, &patch)].concat(), NIGHTS);
        assert!(!answer.is_safe && report(&answer).contains("No: no replacement node can launch in other"), "{}", report(&answer));
    }
}

#[test]
fn the_empty_node_of_a_canceled_attempt_leaves_room_for_placeholders() {
    let answer_with_pods_on = |nodes: &[&str]| {
        let mut objects = pool("web", 3, 9, &json!({"spec": {"limits": {"cpu": "24"}, "disruption": {"consolidateAfter": "Never"}}}));
        objects[0]["spec"]["requirements"] = json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}]);
        objects.extend(nodes.iter().map(|node| {
            let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "shop", "uid": "shop", "controller": true});
            let metadata = json!({"name": format!("shop-{node}"), "namespace": "shop", "ownerReferences": [owner]});
            let spec = json!({"nodeName": node, "containers": [{"name": "c", "resources": {"requests": {"cpu": "5"}}}]});
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": {"phase": "Running"}})
        }));
        init(&objects, NIGHTS)
    };
    let (spare, full) = (answer_with_pods_on(&["web-1", "web-2"]), answer_with_pods_on(&["web-0", "web-1", "web-2"]));
    assert_eq!([spare.is_safe, full.is_safe], [true, false]);
    assert!(spare.forecast.pools[0].with.expired == 0 && !report(&spare).contains("limits"), "{}", report(&spare));
}
