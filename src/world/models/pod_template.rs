//! Defines the template of a simulated Pod. Its replacements are copies of it, so everything that the models derive
//! from it is computed once.

use k8s_openapi::api::core::v1::{NodeSelectorTerm, PodCondition, Taint};
use noderotation_core::{
    api::{
        keys,
        pod::{Pod, PodSpec, PodStatus},
        shared::Shared,
        time::{Time, to_api},
    },
    pods::{
        fit::{anti_affinity, holds, host_ports, placement_obstacle, spread_keys},
        has_volume, required_terms,
    },
    view::Volume,
};

use super::shape::{Labels, label_requirement, preferred, required};
use crate::world::{
    fleet::{GRACE_PERIOD, PodBehavior},
    size::Size,
};

/// A Pod as it was in the input, with its behavior and its scheduling constraints.
#[derive(Debug)]
pub struct PodTemplate {
    pub object: Shared<Pod>,
    pub behavior: PodBehavior,
    pub(super) request: Size,
    /// The indices of the PodDisruptionBudgets that select it.
    pub(super) budgets: Vec<usize>,
    /// The indices of the NodePools that the Pod's node constraints allow, in the order in which Karpenter tries them.
    pub(super) pools: Vec<usize>,
    /// The node affinity of each volume that is known, as Karpenter plans with it.
    pub(super) volumes: Vec<Vec<NodeSelectorTerm>>,
    /// The whole node affinity of each `local` or `hostPath` volume. Only the scheduler obeys its hostname.
    pub(super) local_volumes: Vec<Vec<NodeSelectorTerm>>,
    /// Whether the Pod has host ports or anti-affinity, and so may conflict with other Pods.
    pub(super) is_exclusive: bool,
    /// Whether the Pod has a spread constraint or anti-affinity by hostname, which is assumed to select its own workload.
    pub(super) spreads: bool,
}

impl PodTemplate {
    /// Creates a template whose PDBs, NodePools and volumes are not resolved yet.
    pub(super) fn new(object: Shared<Pod>, behavior: PodBehavior) -> Self {
        let spreads = spread_keys(&object).any(|key| key == keys::HOSTNAME_LABEL);
        Self {
            request: Size::requested_by(&object),
            is_exclusive: host_ports(&object).next().is_some() || !anti_affinity(&object).is_empty(),
            spreads,
            budgets: Vec::new(),
            pools: Vec::new(),
            volumes: Vec::new(),
            local_volumes: Vec::new(),
            object,
            behavior,
        }
    }

    /// Whether the replacement Pod has the same name, as in a StatefulSet, and so is created only after the old Pod is
    /// gone.
    pub fn keeps_name(&self) -> bool {
        let has_own_volume = |kind: &str| has_volume(&self.object) && !["ReplicaSet", "Job"].contains(&kind);
        self.object.metadata.owner_references.iter().any(|owner| owner.kind == "StatefulSet" || has_own_volume(&owner.kind))
    }

    /// Returns the Pod's `terminationGracePeriodSeconds`, or Kubernetes' default.
    pub(super) fn grace_period(&self) -> i64 {
        let period = self.object.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds);
        period.unwrap_or(GRACE_PERIOD).clamp(0, i32::MAX.into())
    }

    /// Adds the node affinity of one of the Pod's volumes. Karpenter ignores the hostname of a `local` or `hostPath` volume
    /// (`pkg/controllers/provisioning/scheduling/volumetopology.go`), so it replaces a node that the Pod can't leave.
    pub(super) fn add_volume(&mut self, volume: &Volume) {
        let (Volume::Bound { terms, .. } | Volume::Local { terms, .. }) = volume else { return };
        if terms.is_empty() {
            return;
        }
        let mut planned = terms.clone();
        if matches!(volume, Volume::Local { is_path: true, .. }) {
            self.local_volumes.push(terms.clone());
            for requirements in planned.iter_mut().filter_map(|term| term.match_expressions.as_mut()) {
                requirements.retain(|requirement| requirement.key != keys::HOSTNAME_LABEL);
            }
        }
        self.volumes.push(planned);
    }

    /// Whether Karpenter expects the Pod and its volumes to allow a node with these labels and taints.
    pub(super) fn can_run_on(&self, labels: &Labels, taints: &[Taint]) -> bool {
        placement_obstacle(&self.object, taints, |requirement| requirement.admits(labels.get(requirement.key))).is_none()
            && all_allow(&self.volumes, labels)
    }

    /// Whether a node with these labels has the Pod's local volumes.
    pub(super) fn finds_local_volumes_on(&self, labels: &Labels) -> bool {
        all_allow(&self.local_volumes, labels)
    }

    /// Whether the Pod's `matchFields` allow a Node of this name. They only count for replicas, because other controllers
    /// name another Node in each Pod.
    pub(super) fn allows_name(&self, node: &String) -> bool {
        let is_met = |term: &NodeSelectorTerm| term.match_fields.iter().flatten().all(|field| label_requirement(field).admits(Some(node)));
        let terms = required_terms(&self.object);
        let is_replica = || self.object.metadata.owner_references.iter().any(|owner| ["ReplicaSet", "StatefulSet"].contains(&&*owner.kind));
        terms.is_empty() || terms.iter().any(is_met) || !is_replica()
    }

    /// Returns whether the Pod requires or prefers certain zones.
    pub(super) fn has_zone_constraint(&self) -> bool {
        required(&self.object).chain(preferred(&self.object)).any(|requirement| requirement.key == keys::ZONE_LABEL)
    }

    /// Whether two Pods have the same requests and scheduling constraints, so that a node that rejects one also rejects
    /// the other.
    pub(super) fn has_same_constraints(&self, other: &Self) -> bool {
        let is_plain = |template: &Self| !template.is_exclusive && !has_volume(&template.object);
        let have_same_terms = |(one, other): (&PodSpec, &PodSpec)| {
            one.node_selector == other.node_selector && one.affinity == other.affinity && one.tolerations == other.tolerations
        };
        self.request == other.request
            && is_plain(self)
            && is_plain(other)
            && self.object.spec.as_ref().zip(other.object.spec.as_ref()).is_some_and(have_same_terms)
    }
}

/// Whether the node affinity of each volume allows a node with these labels.
fn all_allow(volumes: &[Vec<NodeSelectorTerm>], labels: &Labels) -> bool {
    let is_met = |term: &NodeSelectorTerm| {
        let mut requirements = term.match_expressions.iter().flatten();
        term.match_fields.is_none() && requirements.all(|requirement| holds(requirement, labels))
    };
    volumes.iter().all(|terms| terms.iter().any(is_met))
}

/// Builds a Pod status with this phase and a `Ready` condition.
pub(super) fn pod_status(phase: &str, is_ready: bool, since: Time) -> PodStatus {
    let ready = PodCondition {
        type_: "Ready".into(),
        status: if is_ready { "True" } else { "False" }.into(),
        last_transition_time: Some(to_api(since)),
        ..PodCondition::default()
    };
    PodStatus { phase: Some(phase.into()), conditions: Some(vec![ready].into()), ..PodStatus::default() }
}
