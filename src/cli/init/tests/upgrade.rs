//! The answer for a cluster with the policies and disruption budgets of an earlier version.

use super::*;

/// A NodePool of two nodes with the label of its policy, a budget of the user, and the entry of an earlier version.
fn earlier_pool(name: &str, policy: &str, mut spec: Value) -> Vec<Value> {
    let closed = json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "* * * * *", "duration": "7997h37m0s"});
    spec["disruption"] = json!({"budgets": [{"nodes": "20%"}, closed]});
    pool(name, 2, 9, &json!({"metadata": {"labels": {"rotation-policy": policy}}, "spec": spec}))
}

fn earlier_policy(name: &str, surge: Value) -> Vec<Value> {
    let selector = json!({"matchLabels": {"rotation-policy": name}});
    vec![existing_policy(name, json!({"nodePoolSelector": selector, "driftInWindows": true, "surge": surge}))]
}

#[test]
fn the_steps_leave_no_deprecated_field_no_old_budget_and_no_tie() {
    let fleet = [
        pool("web", 1, 2, &with_budgets(json!([{"nodes": "0", "reasons": ["Drifted"]}]))),
        earlier_pool("spot", "by-karpenter-10", json!({})),
        earlier_pool("prepaid", "by-karpenter-25", json!({"limits": {"cpu": "16"}})),
        earlier_pool("fixed", "static-pools", json!({"replicas": 2})),
        vec![existing_policy("by-placeholder", json!({"nodePoolSelector": {}, "replaceDrifted": true}))],
        earlier_policy("by-karpenter-10", json!({"by": "Karpenter", "atOnce": "10%"})),
        earlier_policy("by-karpenter-25", json!({"by": "Karpenter", "atOnce": "25%", "forcefulFallback": {"enabled": true}})),
        earlier_policy("static-pools", json!({})),
    ]
    .concat();
    let answer = init(&fleet, "daily 01:00-05:00");
    let (manifest, steps) = (text::manifest(&answer), report(&answer));
    assert!(answer.is_safe && ["by:", "atOnce", "driftInWindows"].iter().all(|field| !manifest.contains(field)), "{manifest}{steps}");
    let falls_back = answer.policies.iter().filter(|policy| policy["spec"]["surge"]["forcefulFallback"]["enabled"] == true);
    assert_eq!(Vec::from_iter(falls_back.map(|policy| &policy["metadata"]["name"])), ["full-pools"]);
    assert!(answer.prices["prepaid"].contains("Its Pods wait for the new node"));

    let mut after = changed(fleet, &answer);
    after.retain(|object| !steps.contains(&format!("kubectl delete rotationpolicy {}\n", object["metadata"]["name"].as_str().unwrap())));
    assert_eq!(Vec::from_iter(after.iter().filter(|object| object["kind"] == "RotationPolicy").cloned()), answer.policies, "{steps}");
    let mut budgets = |pool| nodepool(&mut after, pool)["spec"]["disruption"]["budgets"].clone();
    let between_windows = json!({"nodes": "0", "reasons": ["Drifted"], "schedule": "0 5 * * 0,1,2,3,4,5,6", "duration": "20h0m0s"});
    assert_eq!(budgets("spot"), json!([{"nodes": "0", "reasons": ["Drifted"]}, {"nodes": "20%"}]));
    assert_eq!(budgets("fixed"), json!([{"nodes": "20%"}, between_windows]));
    for pool in ["prepaid", "spot"] {
        let handover = format!("kubectl patch nodepool {pool} --field-manager=noderotation --type=merge -p ");
        assert!(steps.contains(&handover), "an addition keeps the entry: {steps}");
    }

    let again = init(&after, "daily 01:00-05:00");
    assert!(again.is_safe && again.changes.is_empty() && again.rivals.is_empty(), "{}", report(&again));
}

#[test]
fn a_budget_of_the_user_that_blocks_drift_is_not_added_twice() {
    let mut fleet = earlier_pool("web", "mine", json!({}));
    let own = json!({"nodes": "0%", "reasons": ["Drifted"]});
    nodepool(&mut fleet, "web")["spec"]["disruption"]["budgets"][0] = own.clone();
    assert_eq!(init(&fleet, NIGHTS).changes[0].patch, with_budgets(json!([own])));
}
