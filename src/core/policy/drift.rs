//! The setting that holds drift back in a given pool, in words. Each advice about drift comes from here.

use super::{Settings, Way};
use crate::api::{
    budget::{self, NO_DRIFT, Obstacle},
    karpenter::NodePool,
};

/// Follows each advice to change a NodePool's template. Karpenter hashes all of the template but `requirements`, and a
/// node with an older hash has drifted. Whole sentences, without the last full stop.
pub fn template_warning(pool: &NodePool, settings: &Settings) -> String {
    let consequence = match remedy(pool, settings) {
        None => "every node of the pool is replaced, in the windows".into(),
        Some(remedy) if is_forbidden(pool) => {
            format!("the NodePool's budgets keep each node until it is due. To replace them all in the windows, {remedy}")
        }
        Some(remedy) => format!("Karpenter replaces every node of the pool, at any hour. To keep that in the windows, first {remedy}"),
    };
    format!("After a change of spec.template, {consequence}")
}

/// The change after which drifted nodes go in the windows, and only then. `None` if they do already.
pub fn remedy(pool: &NodePool, settings: &Settings) -> Option<String> {
    let obstacle = budget::obstacle(pool);
    let mut changes: Vec<String> = Vec::new();
    if let Some(Obstacle::PutBack(_)) = obstacle {
        changes.push("take these entries out of the NodePool's manifest".into());
    }
    let needs_placeholder = settings.replace_drifted || obstacle.is_some() || is_forbidden(pool);
    if needs_placeholder && can_replace(pool, settings) {
        changes.extend((!is_forbidden(pool)).then(|| format!("add {NO_DRIFT} to spec.disruption.budgets, beside {}", others(pool))));
        changes.extend((!settings.replace_drifted).then(|| set("replaceDrifted", settings)));
    } else {
        match obstacle {
            Some(Obstacle::Owned(_)) => changes.push("leave budgets out of the NodePool's manifest".into()),
            Some(Obstacle::Full) => changes.push("remove two entries from spec.disruption.budgets".into()),
            Some(Obstacle::PutBack(_)) | None if is_forbidden(pool) => changes.push("remove the budget that forbids drift".into()),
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

fn set(field: &str, settings: &Settings) -> String {
    let other = match (settings.drift_in_windows, settings.replace_drifted) {
        (true, _) => ", in place of driftInWindows",
        (_, true) => ", in place of replaceDrifted",
        _ => "",
    };
    format!("set {field}: true in the policy{other}")
}

/// A list in a manifest replaces the default, so the advice names it.
fn others(pool: &NodePool) -> &'static str {
    if budget::obstacle(pool).is_some() { "its other entries" } else { "the default {nodes: 10%}" }
}
