//! Advises how to limit the replacement of a NodePool's drifted nodes to the windows. All advice about drift comes from
//! here.

use super::{AgeThreshold, ReplacementMethod, Settings};
use crate::api::{
    budget::{self, NO_DRIFT, Obstacle},
    karpenter::{NodeClaim, NodePool},
    safe_text::shell_word,
};

/// The merge patch that resets a NodePool's disruption budgets to Karpenter's default.
pub const WITHOUT_BUDGETS: &str = r#"{"spec":{"disruption":{"budgets":null}}}"#;

/// Returns the warning that changing `spec.template` makes all nodes drift, without a final period. It follows every
/// advice to change the template. Karpenter hashes all of it except `requirements` (its `pkg/apis/v1/nodepool.go`).
pub fn template_warning(pool: &NodePool, settings: &Settings) -> String {
    let consequence = match remedy(pool, settings) {
        _ if keeps_nodes(pool, settings) => "the NodePool's disruption budget of 0 nodes keeps the existing nodes".into(),
        None => "every node of the NodePool drifts, and is replaced in the windows".into(),
        Some(remedy) if is_forbidden(pool) => {
            format!("the NodePool's disruption budgets keep each node until it is due. To replace all in the windows, {remedy}")
        }
        Some(remedy) => format!("Karpenter replaces every node of the NodePool, at any hour. To limit that to the windows, first {remedy}"),
    };
    format!("After a change of spec.template, {consequence}")
}

/// The policy field that limits drift to the windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    ReplaceDrifted,
    DriftInWindows,
    /// Neither works, because EKS owns the disruption budgets of its built-in NodePools.
    None,
}

/// Returns the policy field that best limits drift to the windows, for this NodePool and replacement method.
pub fn recommended_setting(pool: &NodePool, by: ReplacementMethod) -> Setting {
    match by {
        _ if is_built_in(pool) => Setting::None,
        ReplacementMethod::Placeholder if pool.spec.replicas.is_none() => Setting::ReplaceDrifted,
        ReplacementMethod::Placeholder | ReplacementMethod::Karpenter => Setting::DriftInWindows,
    }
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
    let obstacle = budget::obstacle(pool);
    let mut changes: Vec<String> = Vec::new();
    if let Some(Obstacle::PutBack(_)) = obstacle {
        changes.push("remove these entries from the NodePool's manifest".into());
    }
    let works_already = settings.drift_in_windows && obstacle.is_none() && !is_forbidden(pool);
    if !works_already && recommended_setting(pool, settings.by) == Setting::ReplaceDrifted {
        changes.extend(
            (!is_forbidden(pool)).then(|| format!("add {NO_DRIFT} to spec.disruption.budgets, next to {}", describe_other_budgets(pool))),
        );
        changes.extend((!settings.replace_drifted).then(|| advise_setting("replaceDrifted", settings)));
    } else {
        match obstacle {
            Some(Obstacle::Owned(owner)) if is_manual_edit(&owner) => changes.push(format!(
                "remove the budgets that {owner} owns with `kubectl patch nodepool {} --type=merge -p '{WITHOUT_BUDGETS}'`, and add \
                 yours again after a pass has added its entries",
                shell_word(&pool.metadata.name)
            )),
            Some(Obstacle::Owned(_)) => changes.push("remove spec.disruption.budgets from the NodePool's manifest".into()),
            Some(Obstacle::Full) => changes.push("remove two entries from spec.disruption.budgets".into()),
            Some(Obstacle::PutBack(_)) | None if is_forbidden(pool) => {
                changes.push("remove the disruption budget that blocks drift".into())
            }
            Some(Obstacle::PutBack(_)) | None => {}
        }
        changes.extend((!settings.drift_in_windows).then(|| advise_setting("driftInWindows", settings)));
    }
    (!changes.is_empty()).then(|| changes.join(", and "))
}

/// Returns whether `replaceDrifted` can work: it needs placeholders, which get no node in a static NodePool.
pub fn can_replace(pool: &NodePool, settings: &Settings) -> bool {
    settings.by == ReplacementMethod::Placeholder && pool.spec.replicas.is_none()
}

/// Returns whether the user's disruption budgets block drift at all times.
pub fn is_forbidden(pool: &NodePool) -> bool {
    budget::forbidding(&budget::of_others(pool)).is_some()
}

/// Returns whether that is so, or noderotation's own budget blocks drift for as long as the NodePool has a successor.
pub fn is_stopped(pool: &NodePool) -> bool {
    is_forbidden(pool) || (pool.successor().is_some() && budget::has_ours(pool))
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

/// Whether the field manager is a tool for manual edits, so that there is no manifest to change.
fn is_manual_edit(manager: &str) -> bool {
    ["kubectl-edit", "kubectl-patch", "k9s"].contains(&manager)
}

/// Returns the advice to enable `field` in the policy, in place of the other drift setting if that is on.
fn advise_setting(field: &str, settings: &Settings) -> String {
    let other = match (settings.drift_in_windows, settings.replace_drifted) {
        (true, _) => ", instead of driftInWindows",
        (_, true) => ", instead of replaceDrifted",
        _ => "",
    };
    format!("set {field}: true in the policy{other}")
}

/// Returns a phrase for the budgets to keep next to a new entry. A list in a manifest replaces the default, so that is
/// named.
fn describe_other_budgets(pool: &NodePool) -> &'static str {
    if budget::obstacle(pool).is_some() { "its other entries" } else { "the default {nodes: 10%}" }
}
