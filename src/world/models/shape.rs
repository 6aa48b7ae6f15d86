//! Describes what a replacement node inherits from the old node: its labels, DaemonSet Pods and instance type.

use k8s_openapi::api::core::v1::{NodeSelectorRequirement, PreferredSchedulingTerm};
use noderotation_core::{
    api::{
        karpenter::{NodePool, RawResources},
        keys,
        meta::StringMap,
        pod::Pod,
        shared::Shared,
    },
    pods::{
        fit::LabelRequirement,
        required_terms,
        template::{Rules, normalized_label},
    },
};

use crate::world::size::Size;

pub(super) type Labels = Shared<StringMap>;

const ARCH_LABEL: &str = "kubernetes.io/arch";

/// Labels that Karpenter gives each node.
pub(super) const WELL_KNOWN: [&str; 5] =
    [keys::NODEPOOL_LABEL, keys::ZONE_LABEL, keys::CAPACITY_TYPE_LABEL, keys::INSTANCE_TYPE_LABEL, ARCH_LABEL];

/// The labels and DaemonSet Pods of a node.
#[derive(Debug, Clone, Default)]
pub(super) struct Shape {
    /// The labels of the NodeClaim, without the hostname.
    pub of_claim: Labels,
    /// The labels of the Node, without the hostname. Agents may add labels that Karpenter doesn't know.
    pub of_node: Labels,
    pub daemons: Shared<Vec<Shared<Pod>>>,
    /// The requests of the `daemons`.
    pub reserved: Size,
}

#[derive(Debug, Clone)]
pub(super) struct InstanceType {
    pub name: String,
    pub usable: Size,
    pub capacity: Shared<RawResources>,
    pub allocatable: Shared<RawResources>,
}

impl InstanceType {
    /// Creates an instance type with this capacity, a generated name and typical system reservations.
    pub(super) fn synthetic(capacity: Size) -> Self {
        let usable = capacity.allocatable();
        Self { name: capacity.type_name(), usable, capacity: capacity.raw().into(), allocatable: usable.raw().into() }
    }
}

impl Shape {
    /// Creates plausible node labels for a NodePool of which no node is known. Karpenter prefers spot wherever a
    /// NodePool lists it.
    pub(super) fn synthetic(pool: &NodePool, zone: &str) -> Self {
        let mut shape = Self::default();
        let names_spot = Rules::of(pool, keys::CAPACITY_TYPE_LABEL).choices().any(|value| value == keys::SPOT);
        shape.set(keys::ZONE_LABEL, zone);
        shape.set(ARCH_LABEL, "amd64");
        shape.set(keys::CAPACITY_TYPE_LABEL, if names_spot { keys::SPOT } else { keys::ON_DEMAND });
        shape.conform_to(pool);
        shape
    }

    pub(super) fn zone(&self) -> Option<&String> {
        self.of_node.get(keys::ZONE_LABEL)
    }

    /// Sets a label on both the NodeClaim and the Node.
    pub(super) fn set(&mut self, key: &str, value: &str) {
        for labels in [&mut self.of_claim, &mut self.of_node] {
            if labels.get(key).is_none_or(|known| known != value) {
                labels.insert(key.to_owned().into(), value.into());
            }
        }
    }

    /// Sets the NodePool's label, and replaces label values that are missing or that its template doesn't allow.
    pub(super) fn conform_to(&mut self, pool: &NodePool) {
        let template = &pool.spec.template;
        self.set(keys::NODEPOOL_LABEL, &pool.metadata.name);
        let required = template.spec.requirements.iter().map(|requirement| requirement.key.as_str());
        for key in required.chain(template.metadata.labels.keys().map(AsRef::as_ref)) {
            let rules = Rules::of(pool, key);
            if self.of_node.get(key).is_none_or(|value| !rules.allow(value))
                && let Some(value) = rules.choices().next()
            {
                self.set(key, value);
            }
        }
    }

    /// Changes a label so that it meets the requirement `wanted`, if the NodePool lets Karpenter choose such a value.
    pub(super) fn satisfy(&mut self, wanted: &LabelRequirement<'_>, pool: &NodePool) {
        let key = normalized_label(wanted.key);
        if wanted.admits(self.of_node.get(wanted.key)) || key == keys::NODEPOOL_LABEL {
            return;
        }
        let rules = Rules::of(pool, key);
        let is_required = pool.spec.template.spec.requirements.iter().any(|requirement| requirement.key == key);
        let is_chosen = is_required || WELL_KNOWN.contains(&key) || self.of_claim.contains_key(key);
        let value = wanted.values.iter().chain(rules.choices()).find(|value| rules.allow(value) && wanted.admits(Some(value)));
        if let Some(value) = value.filter(|_| is_chosen) {
            self.set(wanted.key, value);
        }
    }
}

/// Converts a node selector requirement into a [`LabelRequirement`].
pub(super) fn label_requirement(term: &NodeSelectorRequirement) -> LabelRequirement<'_> {
    LabelRequirement { key: &term.key, operator: &term.operator, values: term.values.as_deref().unwrap_or_default() }
}

/// Returns a Pod's required node labels: its node selector, and the first term of its required node affinity.
pub(super) fn required(pod: &Pod) -> impl Iterator<Item = LabelRequirement<'_>> {
    let selector = pod.spec.iter().flat_map(|spec| &spec.node_selector).flat_map(|selector| selector.iter());
    let selected = selector.map(|(key, value)| LabelRequirement { key, operator: "In", values: std::slice::from_ref(value) });
    selected.chain(required_terms(pod).first().into_iter().flat_map(|term| term.match_expressions.iter().flatten()).map(label_requirement))
}

/// Returns a Pod's preferred node affinity terms.
fn preferred_terms(pod: &Pod) -> impl Iterator<Item = &PreferredSchedulingTerm> {
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.node_affinity.as_ref());
    affinity.into_iter().flat_map(|affinity| affinity.preferred_during_scheduling_ignored_during_execution.iter().flatten())
}

/// Returns the highest weight of a Pod's preferred terms that this NodePool's template can meet.
pub(super) fn best_preference(pod: &Pod, pool: &NodePool) -> Option<i32> {
    let can_meet = |wanted: LabelRequirement<'_>| match wanted.key {
        keys::NODEPOOL_LABEL => wanted.admits(Some(&pool.metadata.name)),
        key => wanted.values.iter().any(|value| Rules::of(pool, key).allow(value)),
    };
    let met = preferred_terms(pod).filter(|term| term.preference.match_expressions.iter().flatten().map(label_requirement).all(can_meet));
    met.map(|term| term.weight).max()
}

/// Returns the requirements of a Pod's highest-weight preferred node affinity term, which Karpenter tries first
/// (Karpenter's `pkg/scheduling/requirements.go`).
pub(super) fn preferred(pod: &Pod) -> impl Iterator<Item = LabelRequirement<'_>> {
    preferred_terms(pod)
        .max_by_key(|term| term.weight)
        .into_iter()
        .flat_map(|term| term.preference.match_expressions.iter().flatten())
        .map(label_requirement)
}
