//! Chooses the optional parts of an installation from the cluster and its forecast.

use noderotation_core::{
    api::{keys, pod::Pod},
    pods::{eviction::has_opted_in, is_daemonset, runs_to_completion, will_be_recreated},
    policy::drift::is_built_in,
    rotation::context::Config,
};
use serde::Serialize;

use super::rollouts::RolloutComparison;
use crate::{cli::simulate::files::FleetInput, world::scenario::objects::Objects};

/// The taint of the nodes that are reserved for add-ons, such as those of the built-in NodePool `system`.
const SYSTEM_TAINT: &str = "CriticalAddonsOnly";
const INSTALLED: &str = "Your current installation has it.";

/// Whether an installation has one of its optional parts, with the reason. That contains no text from the cluster.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "choice", content = "reason", rename_all = "kebab-case")]
pub(super) enum Choice {
    Added(String),
    LeftOut(&'static str),
    /// The input doesn't show whether it is needed. The text says when it is.
    Unknown(&'static str),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Components {
    pub monitoring: Choice,
    pub eks_auto_mode: Choice,
    pub rollouts: Choice,
    pub drains: Choice,
}

impl Choice {
    pub(super) fn is_added(&self) -> bool {
        matches!(self, Self::Added(_))
    }

    fn added(why: &str) -> Self {
        Self::Added(why.into())
    }
}

impl Components {
    /// Makes the choices that need no forecast.
    pub(super) fn of(found: &FleetInput) -> Self {
        let (objects, installed) = (&found.objects, found.config.as_ref());
        Self {
            monitoring: match found.has_prometheus_operator {
                Some(true) => Choice::added("The cluster has the CRDs of the Prometheus operator."),
                Some(false) => Choice::LeftOut("The cluster lacks the CRDs of the Prometheus operator."),
                None => Choice::Unknown("the cluster has the CRDs of the Prometheus operator"),
            },
            eks_auto_mode: for_system_nodes(objects),
            rollouts: if installed.is_some_and(|config| config.rollouts) {
                Choice::added(INSTALLED)
            } else {
                for_opted_in_rollouts(objects)
            },
            drains: if installed.is_some_and(|config| config.drains) { Choice::added(INSTALLED) } else { for_protected_pods(objects) },
        }
    }

    /// Makes the passes of a forecast those of this installation.
    pub(super) fn apply_to(&self, config: &mut Config) {
        config.rollouts |= self.rollouts.is_added();
        config.drains |= self.drains.is_added();
    }

    /// Adds rollouts if the forecast has fewer outages with them.
    pub(super) fn with_rollouts_for(mut self, comparison: Option<&RolloutComparison>) -> Self {
        if let Some(RolloutComparison { outages_before, outages_after, .. }) = comparison {
            self.rollouts = Choice::Added(format!("Rollouts reduce the outages of the forecast from {outages_before} to {outages_after}."));
        }
        self
    }

    pub(super) fn has_rollouts(&self) -> bool {
        self.rollouts.is_added()
    }
}

fn for_system_nodes(objects: &Objects) -> Choice {
    let of_nodes = objects.nodes.values().flat_map(|node| &node.spec.taints);
    let mut taints = of_nodes.chain(objects.pools.values().flat_map(|pool| &pool.spec.template.spec.taints));
    if objects.pools.values().any(|pool| is_built_in(pool)) {
        Choice::added("The cluster has built-in NodePools of EKS Auto Mode.")
    } else if taints.any(|taint| taint.key == SYSTEM_TAINT) {
        Choice::added("System nodes have the taint CriticalAddonsOnly.")
    } else if objects.nodes.is_empty() {
        Choice::Unknown("you use EKS Auto Mode, or system nodes have the taint CriticalAddonsOnly")
    } else {
        Choice::LeftOut("No node has the taint CriticalAddonsOnly.")
    }
}

fn for_opted_in_rollouts(objects: &Objects) -> Choice {
    let has_opted_in = |pod: &Pod| pod.metadata.annotation(keys::MOVE) == Some(keys::BY_ROLLOUT);
    if !objects.rollout_namespaces.is_empty() || objects.pods.iter().any(|pod| has_opted_in(pod)) {
        Choice::added("Namespaces or Pods have opted in to rollouts.")
    } else if objects.pods.is_empty() {
        Choice::Unknown("you have Deployments with a single replica")
    } else {
        Choice::LeftOut("Rollouts would prevent no outage in the forecast.")
    }
}

fn for_protected_pods(objects: &Objects) -> Choice {
    let is_protected = |pod: &Pod| pod.metadata.annotation(keys::DO_NOT_DISRUPT) == Some("true") && !is_daemonset(pod);
    let holds_for_good = |pod: &Pod| will_be_recreated(pod) && !runs_to_completion(pod);
    if objects.pods.iter().any(|pod| is_protected(pod) && (has_opted_in(pod) || holds_for_good(pod))) {
        Choice::added("Pods with karpenter.sh/do-not-disrupt hold their nodes, unless they opt in to eviction in a window.")
    } else if objects.pods.is_empty() {
        Choice::Unknown("long-running Pods have karpenter.sh/do-not-disrupt")
    } else {
        Choice::LeftOut("No long-running Pod has karpenter.sh/do-not-disrupt.")
    }
}
