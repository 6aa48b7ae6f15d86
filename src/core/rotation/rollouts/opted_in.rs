//! Finds the workloads on a node that have opted in to rollouts, by an annotation of their Pods or by the label of
//! their Namespace.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    api::{
        deployment::{Deployment, OptIn},
        events::Reason,
        karpenter::NodeClaim,
        keys,
        pod::Pod,
        safe_text::{NAMED, list_first},
        time::Time,
    },
    effect::{DeploymentWrite, Effect},
    pods::workload::Workload,
    rotation::{
        context::{Config, PoolContext},
        notice::{Notice, Regarding},
        step::Planned,
    },
    view::Missing,
};

/// A workload that has opted in to rollouts, with its Ready Pods on one node.
pub struct OptedIn<'a> {
    pub workload: Workload,
    /// Its Ready Pods on the node, sorted by name.
    pub pods: Vec<&'a Pod>,
    /// The first of `pods`, whose spec and annotations stand for all.
    pub pod: &'a Pod,
}

impl OptedIn<'_> {
    /// Returns the workload's name as `namespace/name`.
    pub fn name(&self) -> String {
        name_of(&self.workload)
    }

    /// Returns whether the workload opted in by its Pod's annotation or by its Namespace's label.
    pub fn opt_in(&self) -> OptIn {
        if self.pod.metadata.annotation(keys::MOVE).is_some() { OptIn::Annotation } else { OptIn::Label }
    }

    /// Returns the workload's Deployment; `None` if it doesn't exist.
    pub fn deployment<'a>(&self, context: &PoolContext<'a>) -> Result<Option<&'a Deployment>, Missing> {
        context.view.deployment(self.workload.namespace(), self.workload.name())
    }

    /// Returns the write that starts a rollout of the Deployment, stamped with this time.
    pub fn roll_out(&self, at: Time) -> Effect {
        self.write(DeploymentWrite::RollOut { at, opt_in: self.opt_in() })
    }

    /// Returns the effect that applies `write` to this Deployment.
    pub fn write(&self, write: DeploymentWrite) -> Effect {
        Effect::Deployment { namespace: self.workload.namespace().into(), name: self.workload.name().into(), write }
    }

    /// Plans a write to this Deployment. The rotation continues if it is rejected, or if the Deployment is gone.
    pub(in crate::rotation) fn optional_write(&self, context: &PoolContext<'_>, effect: Effect) -> Planned {
        let message = format!("The API server rejected the update of {}", self.workload);
        Planned::new(effect).dispensable(context.notice(Reason::RolloutRefused, message).on(self.name())).gone_is_fine()
    }

    /// Builds an Event on the Deployment, where its owner sees it, or on the NodePool if the Deployment is unknown.
    pub fn notice(&self, context: &PoolContext<'_>, reason: Reason, message: String) -> Notice {
        let deployment = self.deployment(context).ok().flatten();
        let regarding = deployment.map_or_else(|| Regarding::pool(&context.pool.metadata), |found| Regarding::deployment(&found.metadata));
        Notice::new(reason, regarding, context.name(), message).on(self.name())
    }
}

/// Returns a warning if the Namespaces in `labeled` opt in to rollouts, but passes run without `--rollouts`.
pub fn label_without_effect(config: &Config, labeled: &BTreeSet<String>) -> Option<String> {
    if config.rollouts || labeled.is_empty() {
        return None;
    }
    Some(format!(
        "The Namespace label {}={} has no effect in {}, because passes run without --rollouts. Add the kustomize component \
         `rollouts`, or set rollouts.enabled=true in the Helm chart.",
        keys::MOVE,
        keys::BY_ROLLOUT,
        list_first(labeled, NAMED)
    ))
}

/// Returns a workload's name as `namespace/name`, the form that annotations use.
pub(super) fn name_of(workload: &Workload) -> String {
    format!("{}/{}", workload.namespace(), workload.name())
}

/// Returns the Deployments on the node whose names `is_named` accepts. The names come from stored records of
/// Deployments that had opted in, so the Namespace label isn't read again.
pub(super) fn named_deployments<'a>(
    context: &PoolContext<'a>,
    claim: &NodeClaim,
    is_named: impl Fn(&str) -> bool,
) -> Result<Vec<OptedIn<'a>>, Missing> {
    let mut all = not_opted_out(context, claim)?;
    all.retain(|opted| opted.workload.kind() == "Deployment" && is_named(&opted.name()));
    Ok(all)
}

/// Returns all opted-in workloads on the node. An annotation with an invalid value counts, so that its owner gets an
/// Event.
pub(super) fn all<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<OptedIn<'a>>, Missing> {
    let counted = not_opted_out(context, claim)?.into_iter().map(|opted| {
        let counts = opted.opt_in() == OptIn::Annotation || is_covered_by_label(context, &opted.workload)?;
        Ok(counts.then_some(opted))
    });
    Ok(Missing::all(counted)?.into_iter().flatten().collect())
}

/// Returns whether the Namespace label applies: the workload is a Deployment in a labeled Namespace, with Ready Pods on
/// at most one node. Other rules read these Pods anyway, while each Deployment would cost a request.
fn is_covered_by_label(context: &PoolContext<'_>, workload: &Workload) -> Result<bool, Missing> {
    let view = context.view;
    Ok(workload.kind() == "Deployment"
        && view.rollout_namespaces()?.contains(workload.namespace())
        && view.within_limits(view.pods_of(workload))?.is_none_or(|replicas| replicas.ready.len() <= 1))
}

/// Returns the workloads with Ready Pods on the node, except Pods whose annotation asks for a drain or an eviction.
pub(super) fn not_opted_out<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<OptedIn<'a>>, Missing> {
    let has_opted_out = |pod: &Pod| matches!(pod.metadata.annotation(keys::MOVE), Some(keys::BY_DRAIN | keys::BY_EVICTION));
    let mut workloads: BTreeMap<Workload, Vec<&Pod>> = BTreeMap::new();
    for (pod, workload) in context.view.pods_of_claim(claim)?.ready_replicas().filter(|(pod, _)| !has_opted_out(pod)) {
        workloads.entry(workload.clone()).or_default().push(pod);
    }
    let opted = workloads.into_iter().filter_map(|(workload, mut pods)| {
        pods.sort_by_key(|pod| &pod.metadata.name);
        Some(OptedIn { workload, pod: pods.first()?, pods })
    });
    Ok(opted.collect())
}
