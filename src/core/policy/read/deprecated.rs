//! Declares the deprecated fields `driftInWindows`, `surge.by` and `surge.atOnce`, which stored policies may have. They are
//! converted here, and no other module knows them.

use serde_json::{Value, json};

use super::{
    Fields,
    kinds::{BOOLEAN, BY_KARPENTER, NODES},
};
use crate::{
    api::{budget::Nodes, keys},
    policy::{Conversion, Settings},
};

/// Declares and reads `driftInWindows`. It sets nothing: some of its users stop drift with a disruption budget of their
/// own, and `replaceDrifted` would drain all their drifted nodes.
pub(super) fn drift_in_windows(spec: &mut impl Fields) -> bool {
    spec.value("driftInWindows", "Deprecated: has no effect. Use replaceDrifted.", &BOOLEAN) == Some(true)
}

/// Declares and reads `surge.by` and `surge.atOnce`. With `by: Karpenter`, it changes `settings` to those that come closest,
/// and returns them as the fields of `surge`. The other fields of `surge` must have been read.
pub(super) fn by_karpenter(surge: &mut impl Fields, settings: &mut Settings) -> Option<Value> {
    let help = "Deprecated: a placeholder Pod launches every replacement node. Karpenter changes three defaults: forcefulFallback \
                is enabled, maxSurge is atOnce, and matchNodeRequirements lets Karpenter choose the zone and capacity type.";
    let is_by_karpenter = surge.value("by", help, &BY_KARPENTER) == Some(true);
    let at_once =
        surge.value("atOnce", "Deprecated: use maxSurge. With by: Karpenter, it is the default of maxSurge. Default: 10%.", &NODES);
    if !is_by_karpenter {
        return None;
    }
    let mut fields = json!({});
    // Full NodePools had this method, and all their nodes would expire without the fallback.
    if !surge.has("forcefulFallback") {
        settings.forceful_fallback = true;
        fields["forcefulFallback"] = json!({"enabled": true});
    }
    if !surge.has("maxSurge") {
        settings.max_surge = at_once.unwrap_or(Nodes::DEFAULT);
        fields["maxSurge"] = match settings.max_surge {
            Nodes::Count(count) => count.into(),
            percentage @ Nodes::Percent(_) => percentage.to_string().into(),
        };
    }
    if !surge.has("matchNodeRequirements") {
        settings.required = vec!["kubernetes.io/arch".into()];
        settings.preferred = vec![keys::ZONE_LABEL.into()];
        settings.requires_default = false;
        fields["matchNodeRequirements"] = json!({"required": settings.required, "preferred": settings.preferred});
    }
    Some(fields)
}

/// Returns the edit that replaces the deprecated fields; `None` if neither method is selected.
pub(super) fn conversion(drift_in_windows: bool, by_karpenter: Option<Value>, settings: &Settings) -> Option<Conversion> {
    let mut meanings = Vec::new();
    let mut spec = json!({});
    if let Some(fields) = by_karpenter {
        meanings.push("surge.by: Karpenter is deprecated, and placeholders replace the nodes instead");
        spec["surge"] = fields;
    }
    if drift_in_windows {
        meanings.push("driftInWindows is deprecated, and has no effect");
    }
    if drift_in_windows && !settings.replace_drifted {
        meanings.push("replaceDrifted takes its place, but also replaces drifted nodes that your own disruption budgets block");
        spec["replaceDrifted"] = true.into();
    }
    spec["driftInWindows"] = Value::Null;
    spec["surge"]["by"] = Value::Null;
    spec["surge"]["atOnce"] = Value::Null;
    (!meanings.is_empty()).then(|| Conversion { meaning: meanings.join("; "), patch: json!({"spec": spec}) })
}
