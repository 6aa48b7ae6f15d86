//! Evaluates label selectors and requirements as Kubernetes does.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use super::meta::StringMap;

/// Whether a label's `value` (`None` if absent) meets a requirement. Returns `None` if the operator is unknown.
pub fn admits(operator: &str, values: &[String], value: Option<&String>) -> Option<bool> {
    let listed = || value.is_some_and(|value| values.contains(value));
    let compares = |holds: fn(i64, i64) -> bool| {
        let bound = values.first().and_then(|bound| bound.parse::<i64>().ok());
        // As in Karpenter, a value that is no integer is outside of every bound.
        bound.is_none_or(|bound| value.and_then(|value| value.parse::<i64>().ok()).is_some_and(|value| holds(value, bound)))
    };
    Some(match operator {
        "In" => listed(),
        "NotIn" => !listed(),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => compares(|value, bound| value > bound),
        "Lt" => compares(|value, bound| value < bound),
        "Gte" => compares(|value, bound| value >= bound),
        "Lte" => compares(|value, bound| value <= bound),
        _ => return None,
    })
}

/// Returns whether the selector matches these labels. An empty selector matches everything, and one with an unknown
/// operator matches nothing.
pub fn selects(selector: &LabelSelector, labels: &StringMap) -> bool {
    selector.match_labels.iter().flatten().all(|(key, value)| labels.get(key.as_str()) == Some(value))
        && selector.match_expressions.iter().flatten().all(|expression| {
            let values = expression.values.as_deref().unwrap_or_default();
            admits(&expression.operator, values, labels.get(expression.key.as_str())).unwrap_or(false)
        })
}
