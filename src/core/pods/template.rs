//! Checks whether a new node of a NodePool could take a Pod, judging by the NodePool's template.

use k8s_openapi::api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm};

use super::fit::{LabelRequirement, admits, placement_obstacle};
use crate::api::{
    karpenter::{Node, NodeClaim, NodePool, Requirement},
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

/// Parts of the domains of the labels that the AWS, Azure and GCP providers set, from the `labels.go` of their APIs.
const PROVIDER_DOMAINS: [&str; 8] = ["kubernetes", "k8s", "karpenter", "topology", "nvidia", "cloud.google.com", "gke.io", "projectcalico"];
/// Those of Azure that have no domain.
const AZURE_LABELS: [&str; 4] = ["agentpool", "storageprofile", "storagetier", "accelerator"];

/// Returns the current name of a deprecated label key, as Karpenter normalizes it. Other keys are unchanged.
pub fn normalized_label(key: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == key).map_or(key, |(_, name)| *name)
}

/// Returns why no new node of the NodePool could take the Pod, or `None` if one could. `old` is its NodeClaim.
pub fn refusal(pod: &Pod, pool: &NodePool, old: Option<&NodeClaim>) -> Option<String> {
    let new_nodes = NewNodes { pool, old };
    placement_obstacle(pod, &pool.spec.template.spec.taints, |requirement| new_nodes.may_meet(requirement))
}

/// The nodes that a NodePool would launch for the Pods of an old node.
pub(crate) struct NewNodes<'a> {
    pub pool: &'a NodePool,
    pub old: Option<&'a NodeClaim>,
}

impl NewNodes<'_> {
    /// Returns the requirement of a volume's node affinity that none of them meets, or `None` if one could attach the
    /// volume. A CSI driver's own key counts as the zone if `old_node` has the same value for both.
    pub(crate) fn unmet_by_volume<'t>(&self, terms: &'t [NodeSelectorTerm], old_node: &Node) -> Option<LabelRequirement<'t>> {
        let zone = old_node.metadata.label(keys::ZONE_LABEL);
        let translate = |NodeSelectorRequirement { key, operator, values }: &'t NodeSelectorRequirement| {
            let key = if zone.is_some() && old_node.metadata.label(key) == zone { keys::ZONE_LABEL } else { key };
            LabelRequirement { key, operator, values: values.as_deref().unwrap_or_default() }
        };
        let unmet =
            |term: &'t NodeSelectorTerm| term.match_expressions.iter().flatten().map(translate).find(|wanted| !self.may_meet(wanted));
        // One of the terms suffices.
        terms.iter().map(unmet).reduce(|first, other| other.and(first))?
    }

    fn may_meet(&self, requirement: &LabelRequirement<'_>) -> bool {
        if requirement.key == keys::NODEPOOL_LABEL {
            return requirement.admits(Some(&self.pool.metadata.name));
        }
        let rules = Rules::of(self.pool, normalized_label(requirement.key));
        if rules.label.is_none() && rules.requirements.is_empty() && self.is_of_earlier_template(requirement.key) {
            requirement.admits(None)
        } else {
            rules.may_meet(requirement)
        }
    }

    /// Whether this label comes from an earlier template or another NodePool's, and not from the cloud provider.
    fn is_of_earlier_template(&self, key: &str) -> bool {
        let Some(old) = self.old else { return false };
        let provider = &old.spec.node_class_ref.group;
        let is_of_cloud = match key.split_once('/') {
            Some((domain, _)) => domain == provider || PROVIDER_DOMAINS.iter().any(|word| domain.contains(word)),
            None => provider.contains("azure") && AZURE_LABELS.contains(&key),
        };
        let has_other_template = old.is("Drifted") || old.pool().is_some_and(|pool| pool != self.pool.metadata.name);
        !is_of_cloud && has_other_template && old.metadata.labels.contains_key(key)
    }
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
