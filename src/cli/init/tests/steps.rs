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
        let pool = pool("web", 1, 5, &with_budgets(json!([{"nodes": "1", "reasons": reasons}, {"nodes": "5"}]))).remove(0);
        choice::general_budget(&serde_json::from_value(pool).unwrap(), 100)
    };
    assert_eq!([Value::Null, json!(["Empty", "Drifted", "Underutilized"]), json!(["Empty", "Underutilized"])].map(general), [1, 1, 5]);
}
