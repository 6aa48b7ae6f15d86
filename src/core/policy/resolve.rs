//! Finds the policy that governs a NodePool: the matching one with the most constraints. With a tie, none does.
//!
//! An Invalid policy takes part if its selector can be read. Otherwise a mistake elsewhere in it would hand its pools
//! to a less specific policy. A wrong selector selects nothing.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use super::Policy;
use crate::api::{labels::selects, meta::StringMap};

/// Returns the most specific policies that select a NodePool with these labels, sorted by name. More than one is a
/// conflict.
pub fn governing<'a>(policies: &'a BTreeMap<String, Policy>, labels: &StringMap) -> Vec<&'a Policy> {
    let specificity = |policy: &'a Policy| {
        let selector = policy.selector.as_ref().filter(|selector| selects(selector, labels))?;
        Some((selector.match_labels.iter().flatten().count() + selector.match_expressions.iter().flatten().count(), policy))
    };
    let matching: Vec<(usize, &Policy)> = policies.values().filter_map(specificity).collect();
    let most = matching.iter().map(|(specificity, _)| *specificity).max();
    matching.into_iter().filter(|(specificity, _)| Some(*specificity) == most).map(|(_, policy)| policy).collect()
}

/// A condition on a label: key, operator and values.
pub type Constraint = (String, String, Vec<String>);

/// Returns a selector's constraints in a canonical order. Two selectors with equal results select the same NodePools,
/// and are equally specific.
pub fn constraints(selector: &LabelSelector) -> Vec<Constraint> {
    let labels = selector.match_labels.iter().flatten().map(|(key, value)| (key.clone(), "In".to_owned(), vec![value.clone()]));
    let expressions = selector.match_expressions.iter().flatten().map(|expression| {
        let mut values = expression.values.clone().unwrap_or_default();
        values.sort_unstable();
        (expression.key.clone(), expression.operator.clone(), values)
    });
    let mut constraints: Vec<Constraint> = labels.chain(expressions).collect();
    constraints.sort_unstable();
    constraints
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::policy::read;

    fn policies(selectors: &[(&str, Value)]) -> BTreeMap<String, Policy> {
        let policy = |name: &str, selector: &Value| {
            let window = json!({"timezone": "UTC", "days": ["Sat"], "start": "02:00", "end": "06:00"});
            read::policy(&json!({
                "metadata": {"name": name},
                "spec": {"nodePoolSelector": selector, "maintenanceWindows": [window]},
            }))
        };
        selectors.iter().map(|(name, selector)| ((*name).to_owned(), policy(name, selector))).collect()
    }

    fn names(selectors: &[(&str, Value)], labels: Value) -> Vec<String> {
        let labels: BTreeMap<_, _> = serde_json::from_value(labels).unwrap();
        governing(&policies(selectors), &StringMap::from_iter(labels)).into_iter().map(|policy| policy.name.clone()).collect()
    }

    #[test]
    fn more_constraints_win_over_fewer_and_over_none() {
        let selectors = [
            ("all", json!({})),
            ("api", json!({"matchLabels": {"workload": "api"}})),
            (
                "api-eu",
                json!({"matchLabels": {"workload": "api"}, "matchExpressions": [{"key": "region", "operator": "In", "values": ["eu"]}]}),
            ),
        ];
        assert_eq!(names(&selectors, json!({})), ["all"]);
        assert_eq!(names(&selectors, json!({"workload": "api"})), ["api"]);
        assert_eq!(names(&selectors, json!({"workload": "api", "region": "eu"})), ["api-eu"]);
        assert_eq!(names(&selectors[1..], json!({"workload": "web"})), [""; 0]);
    }

    #[test]
    fn equal_specificity_is_a_conflict_named_in_order() {
        let selectors = [
            ("z", json!({"matchLabels": {"workload": "api"}})),
            ("all", json!({})),
            ("a", json!({"matchExpressions": [{"key": "tier", "operator": "Exists"}]})),
        ];
        assert_eq!(names(&selectors, json!({"workload": "api", "tier": "1"})), ["a", "z"]);
        assert_eq!(names(&[("b", json!({})), ("a", json!({}))], json!({})), ["a", "b"]);
    }

    #[test]
    fn every_operator_means_what_kubernetes_says() {
        let expression =
            |operator: &str, values: Value| [("p", json!({"matchExpressions": [{"key": "k", "operator": operator, "values": values}]}))];
        for (operator, values, absent, a, b) in [
            ("In", json!(["a"]), false, true, false),
            ("NotIn", json!(["a"]), true, false, true),
            ("Exists", json!([]), false, true, true),
            ("DoesNotExist", json!([]), true, false, false),
        ] {
            let selectors = expression(operator, values);
            for (labels, expected) in [(json!({}), absent), (json!({"k": "a"}), a), (json!({"k": "b"}), b)] {
                assert_eq!(names(&selectors, labels.clone()).len(), usize::from(expected), "{operator} {labels}");
            }
        }
    }

    #[test]
    fn an_unreadable_selector_selects_nothing_and_an_invalid_policy_still_governs() {
        let unreadable = json!({"matchExpressions": [{"key": "k", "operator": "Near", "values": ["a"]}]});
        assert_eq!(names(&[("all", json!({})), ("broken", unreadable)], json!({"k": "a"})), ["all"]);
        let mut policies = policies(&[("all", json!({})), ("api", json!({"matchLabels": {"workload": "api"}}))]);
        let invalid = read::policy(&json!({
            "metadata": {"name": "api"},
            "spec": {"nodePoolSelector": {"matchLabels": {"workload": "api"}}, "maintenanceWindows": []},
        }));
        assert!(!invalid.is_valid());
        policies.insert("api".into(), invalid.clone());
        let labels = StringMap::from_iter([("workload".into(), "api".to_owned())]);
        assert_eq!(governing(&policies, &labels), [&invalid]);
    }
}
