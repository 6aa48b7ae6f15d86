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
