//! Advises how to limit the replacement of a NodePool's drifted nodes to the windows. All advice about drift comes from
//! here.

use serde_json::{Value, json};

use super::{AgeThreshold, Settings};
use crate::api::{
    budget::{self, NO_DRIFT},
    karpenter::{DRIFTED, NodeClaim, NodePool},
    keys,
    safe_text::shell_word,
};

/// Returns the warning that changing `spec.template` makes all nodes drift, without a final period. It follows every
/// advice to change the template. Karpenter hashes all of it except `requirements` (its `pkg/apis/v1/nodepool.go`).
pub fn template_warning(pool: &NodePool, settings: &Settings) -> String {
    let consequence = match remedy(pool, settings) {
        _ if keeps_nodes(pool, settings) => "the NodePool's disruption budget of 0 nodes keeps the existing nodes".into(),
        None => "every node of the NodePool drifts, and is replaced in the windows".into(),
        Some(remedy) if is_stopped(pool) => {
            format!("the NodePool's disruption budgets keep each node until it is due. To replace all in the windows, {remedy}")
        }
        Some(remedy) => format!("Karpenter replaces every node of the NodePool, at any hour. To limit that to the windows, first {remedy}"),
    };
    format!("After a change of spec.template, {consequence}")
}

/// The label of the two built-in NodePools of EKS Auto Mode.
pub const BUILT_IN_LABEL: (&str, &str) = ("app.kubernetes.io/managed-by", "eks");

/// Whether it is one of the two built-in NodePools of EKS Auto Mode. The name is checked, because a copy may have the
/// label.
pub fn is_built_in(pool: &NodePool) -> bool {
    pool.metadata.label(BUILT_IN_LABEL.0) == Some(BUILT_IN_LABEL.1) && ["general-purpose", "system"].contains(&pool.metadata.name.as_str())
}

/// Returns advice on what to change so that drifted nodes are replaced only in the windows, or `None` if they already
/// are.
pub fn remedy(pool: &NodePool, settings: &Settings) -> Option<String> {
    if is_built_in(pool) {
        return Some("move the Pods to a custom NodePool, because EKS manages the disruption budgets of this one".into());
    }
    if pool.spec.replicas.is_some() {
        let is_scheduled = budget::of_others(pool).iter().any(|entry| entry["schedule"].is_string() && budget::is_about(entry, DRIFTED));
        let advice = "block drift only between the windows, with the scheduled disruption budgets that `noderotation init` prints";
        return (!is_scheduled || is_stopped(pool)).then(|| advice.into());
    }
    let budget =
        (!is_stopped(pool)).then(|| format!("add {NO_DRIFT} to spec.disruption.budgets, next to {}", describe_other_budgets(pool)));
    let setting = (!settings.replace_drifted).then(|| "set replaceDrifted: true in the policy".to_owned());
    let changes = Vec::from_iter(budget.into_iter().chain(setting));
    (!changes.is_empty()).then(|| changes.join(", and "))
}

/// Returns the NodePool's disruption budgets after the drift budget, and without the entries of earlier versions.
pub fn with_drift_budget(pool: &NodePool) -> Vec<Value> {
    [json!({"nodes": "0", "reasons": [DRIFTED]})].into_iter().chain(budget::of_others(pool)).collect()
}

/// Returns the shell command that sets these disruption budgets in a NodePool whose list an earlier version has managed.
///
/// It leaves the list without a field manager. Any other would make a server-side apply conflict, and Flux reverts what
/// the managers of kubectl own. That takes a second patch, because each change of the list takes ownership again.
pub fn handover_command(pool: &NodePool, budgets: &[Value]) -> String {
    let (name, manager) = (shell_word(&pool.metadata.name), keys::PROGRAM);
    // The record of the first versions can list an entry that equals the drift budget.
    let patch = json!({"metadata": {"annotations": {keys::DRIFT_BUDGETS: null}}, "spec": {"disruption": {"budgets": budgets}}});
    // A message quotes the command in backticks, and a schedule can contain any character.
    let patch = patch.to_string().replace('`', "\\u0060");
    let others = format!("{{metadata: {{managedFields: [.metadata.managedFields[] | select(.manager != \"{manager}\")]}}}}");
    format!(
        "kubectl patch nodepool {name} --field-manager={manager} --type=merge -p {} && kubectl patch nodepool {name} --type=merge -p \
         \"$(kubectl get nodepool {name} -o json --show-managed-fields | jq '{others}')\"",
        shell_word(&patch)
    )
}

/// Returns whether the user's disruption budgets block drift at all times.
pub fn is_forbidden(pool: &NodePool) -> bool {
    budget::forbidding(&budget::of_others(pool)).is_some()
}

/// Returns whether that is so, or the entries of an earlier version block it.
pub fn is_stopped(pool: &NodePool) -> bool {
    is_forbidden(pool) || budget::has_ours(pool)
}

/// Returns whether the NodePool's nodes are meant to stay even if they drift: they never expire, and a disruption budget
/// forbids every disruption. [`NO_DRIFT`] beside that budget, or an age in the policy, asks for their replacement anyway.
pub fn keeps_nodes(pool: &NodePool, settings: &Settings) -> bool {
    if pool.spec.template.spec.expire_after().is_some() || settings.max_age.is_some() || settings.age_threshold != AgeThreshold::Auto {
        return false;
    }
    let (general, specific): (Vec<_>, Vec<_>) = budget::of_others(pool).into_iter().partition(budget::has_all_reasons);
    budget::forbidding(&general).is_some() && budget::forbidding(&specific).is_none()
}

/// Returns whether the NodeClaim is one of those nodes. An older one may have its own `expireAfter`.
pub fn keeps_node(pool: &NodePool, settings: &Settings, claim: &NodeClaim) -> bool {
    claim.spec.expire_after().is_none() && keeps_nodes(pool, settings)
}

/// Returns a phrase for the budgets to keep next to a new entry. A list in a manifest replaces the default, so that is
/// named.
fn describe_other_budgets(pool: &NodePool) -> &'static str {
    if budget::is_default(budget::all(pool)) { "the default {nodes: 10%}" } else { "its other entries" }
}
