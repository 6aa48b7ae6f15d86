//! Renders the `nodePoolSelector` of the generated policies, so that no two of them tie.
//!
//! The policy with the most constraints governs a NodePool. So the widest policy only excludes the NodePools that are left
//! to Karpenter, and each other one adds a constraint to that exclusion.

use std::collections::BTreeSet;

use noderotation_core::{api::karpenter::NodePool, policy::read::is_label_key};
use serde_json::json;

use crate::cli::objects::variables::may_have_variable;

/// The label that `init` adds to NodePools which no existing label can select.
pub(super) const LABEL: &str = "rotation-policy";
/// Its value on a NodePool that is left to Karpenter.
pub(super) const NO_POLICY: &str = "none";

/// The selectors for one fleet.
pub(super) struct Selectors<'a> {
    all: &'a [&'a NodePool],
    /// The expression that matches no NodePool that is left to Karpenter; `None` if there is no such NodePool.
    exclusion: Option<String>,
}

impl<'a> Selectors<'a> {
    pub(super) fn new(all: &'a [&'a NodePool], left_to_karpenter: &[&NodePool]) -> Self {
        let exclusion = (!left_to_karpenter.is_empty()).then(|| {
            let (key, values) = distinguishing_label(left_to_karpenter, all).unwrap_or_else(|| (LABEL, vec![NO_POLICY]));
            expression(key, "NotIn", &values)
        });
        Self { all, exclusion }
    }

    /// Returns the selector that also covers future NodePools, with a comment.
    pub(super) fn widest(&self, has_other_policies: bool) -> String {
        let of_others = if has_other_policies { " that no other policy selects" } else { "" };
        match &self.exclusion {
            None => format!("{{}}  # every NodePool{of_others}"),
            Some(exclusion) => {
                format!("{{matchExpressions: [{exclusion}]}}  # every NodePool{of_others}, except those that are left to Karpenter")
            }
        }
    }

    /// Returns the selector of the policy `name`, which is only for `members`.
    pub(super) fn only(&self, members: &[&NodePool], name: &str) -> String {
        let (labels, among) = match distinguishing_label(members, self.all) {
            None => (Some(format!("{LABEL}: {name}")), None),
            Some((key, values)) if values.len() == 1 => (Some(format!("{}: {}", json!(key), json!(values[0]))), None),
            Some((key, values)) => (None, Some(expression(key, "In", &values))),
        };
        let expressions = Vec::from_iter(among.into_iter().chain(self.exclusion.clone())).join(", ");
        let fields = [
            labels.map(|labels| format!("matchLabels: {{{labels}}}")),
            (!expressions.is_empty()).then(|| format!("matchExpressions: [{expressions}]")),
        ];
        format!("{{{}}}", Vec::from_iter(fields.into_iter().flatten()).join(", "))
    }
}

fn expression(key: &str, operator: &str, values: &[&str]) -> String {
    format!("{{key: {}, operator: {operator}, values: {}}}", json!(key), json!(values))
}

/// Returns one existing label, with those of its values that exactly `members` have, or `None` if there is no such label.
/// Labels that change with each release, such as versions, are ignored, and so are those with a variable in any NodePool.
fn distinguishing_label<'a>(members: &[&'a NodePool], all: &[&NodePool]) -> Option<(&'a str, Vec<&'a str>)> {
    let is_lasting = |key: &&str| !["version", "chart", "revision", "hash", LABEL].iter().any(|word| key.contains(word));
    let keys = members.first()?.metadata.labels.keys().map(AsRef::as_ref).filter(is_lasting);
    let keys = keys.filter(|key| !all.iter().any(|pool| may_have_variable(pool, key)));
    let fitting = keys.filter_map(|key| {
        let values: BTreeSet<&str> = members.iter().map(|pool| pool.metadata.label(key)).collect::<Option<_>>()?;
        let selected = all.iter().filter(|pool| pool.metadata.label(key).is_some_and(|value| values.contains(value)));
        let is_valid = is_label_key(key) && values.iter().all(|value| value.is_empty() || is_label_key(value));
        (is_valid && selected.count() == members.len()).then(|| (key, Vec::from_iter(values)))
    });
    fitting.min_by_key(|(_, values)| values.len())
}
