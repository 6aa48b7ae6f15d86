//! Admission policies of a cluster's owner. Each comes with its binding, and takes a moment to work.

use control_plane::ACCOUNT;
use serde_json::{Value, json};

/// The requests with one operation on one resource.
pub fn rule(operation: &str, group: &str, resource: &str) -> Value {
    json!({"apiGroups": [group], "apiVersions": ["v1"], "operations": [operation], "resources": [resource]})
}

/// The condition for the placeholders of a pool.
pub fn surges(pool: &str) -> String {
    format!("object.metadata.?name.orValue('').startsWith('noderotation-surge-{pool}-')")
}

/// Refuses these requests of passes, unless the expression holds.
pub fn forbid(name: &str, rule: Value, allowed: &str) -> [Value; 2] {
    forbid_if(&format!("request.userInfo.username == '{ACCOUNT}'"), name, rule, allowed)
}

pub fn forbid_if(condition: &str, name: &str, rule: Value, allowed: &str) -> [Value; 2] {
    let spec = json!({"validations": [{"expression": allowed, "message": "kept by its owner"}]});
    let [policy, mut binding] = bound("Validating", name, rule, condition, spec);
    binding["spec"]["validationActions"] = json!(["Deny"]);
    [policy, binding]
}

/// Patches each new Pod or Node that meets the condition.
pub fn mutate(name: &str, resource: &str, condition: &str, patch: &str) -> [Value; 2] {
    let spec = json!({"reinvocationPolicy": "Never", "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}]});
    bound("Mutating", name, rule("CREATE", "", resource), condition, spec)
}

fn bound(way: &str, name: &str, rule: Value, condition: &str, mut spec: Value) -> [Value; 2] {
    spec["matchConstraints"] = json!({"resourceRules": [rule]});
    spec["matchConditions"] = json!([{"name": "only", "expression": condition}]);
    [("Policy", spec), ("PolicyBinding", json!({"policyName": name}))].map(|(kind, spec)| {
        let kind = format!("{way}Admission{kind}");
        json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
    })
}
