//! The setting that holds drift back in a given pool, in words. Each advice about drift comes from here.

use super::{Settings, Way};
use crate::api::{
    budget::{self, NO_DRIFT, Obstacle},
    karpenter::NodePool,
    line::shell_word,
};

/// The merge patch after which a NodePool has Karpenter's default.
pub const WITHOUT_BUDGETS: &str = r#"{"spec":{"disruption":{"budgets":null}}}"#;

/// Follows each advice to change a NodePool's template. Karpenter hashes all of the template but `requirements`, and a
/// node with an older hash has drifted. Whole sentences, without the last full stop.
pub fn template_warning(pool: &NodePool, settings: &Settings) -> String {
    let consequence = match remedy(pool, settings) {
        None => "every node of the NodePool drifts, and is replaced in the windows".into(),
        Some(remedy) if is_forbidden(pool) => {
            format!("the NodePool's disruption budgets keep each node until it is due. To replace all in the windows, {remedy}")
        }
        Some(remedy) => format!("Karpenter replaces every node of the NodePool, at any hour. To limit that to the windows, first {remedy}"),
    };
    format!("After a change of spec.template, {consequence}")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    ReplaceDrifted,
    DriftInWindows,
    /// EKS owns the budgets of its built-in pools.
    None,
}

/// The setting that fits a pool which goes this way.
pub fn choice(pool: &NodePool, by: Way) -> Setting {
    match by {
        _ if is_built_in(pool) => Setting::None,
        Way::Placeholder if pool.spec.replicas.is_none() => Setting::ReplaceDrifted,
        Way::Placeholder | Way::Karpenter => Setting::DriftInWindows,
    }
}

/// The label of the two pools that come with EKS Auto Mode.
pub const BUILT_IN_LABEL: (&str, &str) = ("app.kubernetes.io/managed-by", "eks");

/// Whether it is one of those two. A copy may have their label, too.
pub fn is_built_in(pool: &NodePool) -> bool {
    pool.metadata.label(BUILT_IN_LABEL.0) == Some(BUILT_IN_LABEL.1) && ["general-purpose", "system"].contains(&pool.metadata.name.as_str())
}

/// The change after which drifted nodes go in the windows, and only then. `None` if they do already.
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
    if !works_already && choice(pool, settings.by) == Setting::ReplaceDrifted {
        changes.extend((!is_forbidden(pool)).then(|| format!("add {NO_DRIFT} to spec.disruption.budgets, next to {}", others(pool))));
        changes.extend((!settings.replace_drifted).then(|| set("replaceDrifted", settings)));
    } else {
        match obstacle {
            Some(Obstacle::Owned(owner)) if is_by_hand(&owner) => changes.push(format!(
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
        changes.extend((!settings.drift_in_windows).then(|| set("driftInWindows", settings)));
    }
    (!changes.is_empty()).then(|| changes.join(", and "))
}

/// Whether `replaceDrifted` is possible. Karpenter launches no node for a placeholder in a static pool.
pub fn can_replace(pool: &NodePool, settings: &Settings) -> bool {
    settings.by == Way::Placeholder && pool.spec.replicas.is_none()
}

/// Whether the NodePool's own budgets keep Karpenter from replacing drifted nodes, at all times.
pub fn is_forbidden(pool: &NodePool) -> bool {
    budget::forbidding(&budget::of_others(pool)).is_some()
}

/// Such a field manager has no manifest.
fn is_by_hand(manager: &str) -> bool {
    ["kubectl-edit", "kubectl-patch", "k9s"].contains(&manager)
}

fn set(field: &str, settings: &Settings) -> String {
    let other = match (settings.drift_in_windows, settings.replace_drifted) {
        (true, _) => ", instead of driftInWindows",
        (_, true) => ", instead of replaceDrifted",
        _ => "",
    };
    format!("set {field}: true in the policy{other}")
}

/// A list in a manifest replaces the default, so the advice names it.
fn others(pool: &NodePool) -> &'static str {
    if budget::obstacle(pool).is_some() { "its other entries" } else { "the default {nodes: 10%}" }
}
