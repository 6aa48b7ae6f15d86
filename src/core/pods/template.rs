//! Checks whether a new node of a NodePool could take a Pod, judging by the NodePool's template.

use super::fit::{LabelRequirement, admits, placement_obstacle};
use crate::api::{
    karpenter::{NodeClaim, NodePool, Requirement},
    keys,
    pod::Pod,
};

/// Deprecated label keys, which Karpenter translates in Pods: `NormalizedLabels` in its `pkg/apis/v1/labels.go`.
const ALIASES: [(&str, &str); 5] = [
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type"),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
    ("failure-domain.beta.kubernetes.io/zone", keys::ZONE_LABEL),
];

/// Returns the current name of a deprecated label key, as Karpenter normalizes it. Other keys are unchanged.
pub fn normalized_label(key: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == key).map_or(key, |(_, name)| *name)
}

/// Returns why no new node of the NodePool could take the Pod, or `None` if one could. `old` is its NodeClaim.
pub fn refusal(pod: &Pod, pool: &NodePool, old: Option<&NodeClaim>) -> Option<String> {
    placement_obstacle(pod, &pool.spec.template.spec.taints, |requirement| {
        if requirement.key == keys::NODEPOOL_LABEL {
            return requirement.admits(Some(&pool.metadata.name));
        }
        let rules = Rules::of(pool, normalized_label(requirement.key));
        if rules.label.is_none() && rules.requirements.is_empty() && old.is_some_and(|old| is_of_old_template(requirement.key, old)) {
            requirement.admits(None)
        } else {
            rules.may_meet(requirement)
        }
    })
}

/// Returns whether a drifted NodeClaim has this label from an earlier template, and not from the cloud provider.
fn is_of_old_template(key: &str, old: &NodeClaim) -> bool {
    let is_of_cloud = |(domain, _): (&str, &str)| {
        domain == old.spec.node_class_ref.group || ["kubernetes", "k8s", "karpenter", "topology"].iter().any(|word| domain.contains(word))
    };
    old.is("Drifted") && old.metadata.labels.contains_key(key) && !key.split_once('/').is_some_and(is_of_cloud)
}

/// A NodePool's constraints on one label: the template's requirements, and the template's own label, which Karpenter
/// treats as a requirement.
pub struct Rules<'a> {
    requirements: Vec<&'a Requirement>,
    label: Option<&'a String>,
}

impl<'a> Rules<'a> {
    /// Collects the template's requirements and label value for the label `key`.
    pub fn of(pool: &'a NodePool, key: &str) -> Self {
        let template = &pool.spec.template;
        Self {
            requirements: template.spec.requirements.iter().filter(|requirement| requirement.key == key).collect(),
            label: template.metadata.labels.get(key),
        }
    }

    /// Whether the NodePool's nodes may have this value for the label.
    pub fn allow(&self, value: &String) -> bool {
        self.label.is_none_or(|label| label == value)
            && self.requirements.iter().all(|rule| admits(&rule.operator, &rule.values, Some(value)))
    }

    /// Returns the label values that the NodePool explicitly lists and allows.
    pub fn choices(&self) -> impl Iterator<Item = &'a String> {
        let listed = self.requirements.iter().filter(|rule| rule.operator == "In").flat_map(|rule| &rule.values);
        self.label.into_iter().chain(listed).filter(|value| self.allow(value))
    }

    /// Whether a new node may meet the requirement. A label without rules is the cloud provider's, and may have any
    /// value.
    fn may_meet(&self, requirement: &LabelRequirement<'_>) -> bool {
        let listed = self.requirements.iter().find(|rule| rule.operator == "In").map(|rule| rule.values.as_slice());
        let choice = self.label.map(std::slice::from_ref).or(listed).or((requirement.operator == "In").then_some(requirement.values));
        choice.is_none_or(|values| values.iter().any(|value| self.allow(value) && requirement.admits(Some(value))))
    }
}

impl std::fmt::Display for Rules<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let requirements = self.requirements.iter().map(|requirement| {
            let values = requirement.values.join(", ");
            if values.is_empty() { requirement.operator.clone() } else { format!("{} [{values}]", requirement.operator) }
        });
        let label = self.label.map(|label| format!("the template's label {label}"));
        write!(formatter, "{}", requirements.chain(label).collect::<Vec<_>>().join(" and "))
    }
}

pub use crate::compat::pods_template::*;
