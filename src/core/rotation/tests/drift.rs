//! Drift that Karpenter can't replace.

use super::{marks::by_karpenter, *};

fn drifted(fleet: Fleet, budgets: Value) -> Fleet {
    let fleet = fleet.setting("driftInWindows", json!(true)).hashed("a", |claim| claim.age(days(1)).drifted());
    fleet.patch(Kind::NodePool, "web", json!({"spec": {"disruption": {"budgets": budgets}}}))
}

#[test]
fn the_placeholder_takes_over_while_an_unready_node_uses_up_the_budget() {
    let ours = json!({"nodes": "1", "reasons": ["Drifted"], "schedule": "* * * * *", "duration": "7997h37m0s"});
    for way in [fleet(), by_karpenter()] {
        let fleet = drifted(way, json!([{"nodes": "1"}, ours])).hashed("b", |claim| claim.age(days(1)));
        assert!(only_step(&fleet).start.is_none());
        let unready = fleet.change(Kind::Node, "node-b", |node| node.condition("Ready", "False"));
        assert_step_contains(&unready, &["create the placeholder of a", "Nodes are replaced with a placeholder"]);
    }
}

#[test]
fn budgets_that_somebody_has_edited_get_advice_with_the_name_of_their_owner() {
    let edited = json!([{"manager": "kubectl-edit", "operation": "Update", "fieldsV1": {"f:spec": {"f:disruption": {"f:budgets": {}}}}}]);
    let fleet = drifted(by_karpenter(), json!([{"nodes": "30%"}, {"nodes": "0", "reasons": ["Drifted"]}]));
    let told = check(&fleet.patch(Kind::NodePool, "web", json!({"metadata": {"managedFields": edited}})));
    assert!(
        told.contains("remove the budgets that kubectl-edit owns with `kubectl patch nodepool web") && !told.contains("BudgetKept"),
        "{told}"
    );
}

#[test]
fn the_default_disruption_budget_has_no_owner_even_if_the_crd_fills_in_its_reasons() {
    let created =
        json!([{"manager": "kubectl-create", "operation": "Update", "fieldsV1": {"f:spec": {"f:disruption": {"f:budgets": {}}}}}]);
    let is_held = |budget: Value| {
        let fleet = drifted(fleet(), json!([budget])).patch(Kind::NodePool, "web", json!({"metadata": {"managedFields": created}}));
        !check(&fleet).contains("Warning DriftNotHeld")
    };
    assert!(is_held(json!({"nodes": "10%"})));
    assert!(is_held(json!({"nodes": "10%", "reasons": ["Underutilized", "Empty", "Drifted"]})));
    assert!(is_held(json!({"nodes": "10%", "reasons": ["Drifted", "Empty", "Underutilized"]})));
    assert!(!is_held(json!({"nodes": "10%", "reasons": ["Empty", "Drifted"]})));
    assert!(!is_held(json!({"nodes": "20%", "reasons": ["Underutilized", "Empty", "Drifted"]})));
}
