//! Compares a workload's desired Pods with those that are Ready now.

use chrono::TimeDelta;

use crate::{
    api::{
        scale::Controller,
        time::{Time, later},
    },
    pods::workload::{Ready, Replicas, Unready, Workload},
    rotation::context::{Evaluated, PoolContext},
    view::{Missing, NO_POOL},
};

/// How long the count before a drain substitutes for an unknown number of desired Pods.
pub(crate) const REMEMBERED: TimeDelta = TimeDelta::hours(24);

/// The current Pods of a workload, and how many it should have.
pub(crate) struct WorkloadStatus<'a> {
    pub replicas: &'a Replicas,
    /// The Ready Pods on nodes that exist, by node.
    pub serving: Vec<(&'a str, &'a Ready)>,
    /// The Ready Pods whose node no longer exists. They stay Ready until they are garbage collected (Kubernetes'
    /// `pkg/controller/podgc/gc_controller.go`).
    pub orphans: Vec<(&'a str, &'a Ready)>,
    /// The desired number of Pods.
    pub wanted: usize,
    /// Whether `wanted` comes from the workload's controller. Otherwise a scale-down looks like Pods that were not
    /// created.
    pub is_scale_known: bool,
}

impl<'a> WorkloadStatus<'a> {
    /// Reads the status of a workload. Returns `None` if its Pods exceed a size limit.
    pub(crate) fn read(context: &PoolContext<'a>, workload: &Workload) -> Result<Option<Self>, Missing> {
        let Some(Evaluated { wanted, is_scale_known, gone_nodes }) = evaluate_once(context, workload)? else { return Ok(None) };
        let replicas = context.view.pods_of(workload)?;
        let mut serving = Vec::from_iter(replicas.ready.iter().map(|(node, ready)| (node.as_str(), ready)));
        let orphans = serving.extract_if(.., |(node, _)| gone_nodes.iter().any(|gone| gone == node)).collect();
        Ok(Some(Self { replicas, serving, orphans, wanted, is_scale_known }))
    }

    /// Returns the number of Ready Pods on nodes that exist.
    pub(crate) fn ready(&self) -> usize {
        self.serving.iter().map(|(_, ready)| ready.pods).sum()
    }

    /// Returns how many Ready Pods the workload needs after a drain, before which it had `earlier`.
    pub(crate) fn enough(&self, earlier: usize) -> usize {
        earlier.min(self.wanted)
    }

    /// Returns the Pods that have restarted at least twice, last within `settleTimeout`.
    pub(crate) fn just_restarted(&self, context: &PoolContext<'_>) -> impl Iterator<Item = &'a Unready> {
        let since = later(context.now, -context.settings().settle_timeout);
        self.replicas.restarted.iter().filter(move |pod| pod.lost_at > Some(since))
    }

    /// Whether at least the desired number of Pods is Ready.
    pub(crate) fn is_fully_ready(&self) -> bool {
        self.ready() >= self.wanted
    }

    /// Returns how many desired Pods don't exist or are terminating.
    pub(crate) fn missing_or_terminating(&self) -> usize {
        self.wanted.saturating_sub(self.replicas.ready_pods() + self.replicas.unready.len())
    }

    /// Returns how many desired Pods don't exist at all.
    pub(crate) fn uncreated(&self) -> usize {
        self.wanted.saturating_sub(self.replicas.existing_pods())
    }

    /// Describes a Pod whose node no longer exists, or else one that its controller has not created. Returns `None` if
    /// there is neither.
    pub(crate) fn describe_lost_pod(&self) -> Option<String> {
        let orphan = self.orphans.first().map(|(node, ready)| describe_orphaned_pod(&ready.pod, node));
        orphan.or_else(|| (self.is_scale_known && self.uncreated() > 0).then(|| NOT_CREATED.into()))
    }
}

/// Returns how many Ready Pods a workload must keep during drains: more than half of those that it wants.
pub(crate) fn majority_of(wanted: usize) -> usize {
    wanted / 2 + 1
}

pub(crate) const NOT_CREATED: &str = "A Pod has not been created: check the Events of its controller";

/// Describes a Pod that is bound to a deleted Node.
pub(crate) fn describe_orphaned_pod(pod: &str, node: &str) -> String {
    format!("Pod {pod} is on Node {node}, which no longer exists")
}

/// Evaluates a workload, unless another rule has done so for this decision. Returns `None` if its Pods exceed a size limit.
fn evaluate_once(context: &PoolContext<'_>, workload: &Workload) -> Result<Option<Evaluated>, Missing> {
    if let Some(evaluated) = context.evaluated.borrow().get(workload) {
        return Ok(Some(evaluated.clone()));
    }
    let view = context.view;
    let (replicas, scale) = Missing::both(view.within_limits(view.pods_of(workload)), view.within_limits(view.scale(workload)))?;
    let Some(replicas) = replicas else { return Ok(None) };
    let mut gone_nodes = Vec::new();
    for node in replicas.ready.keys() {
        if !node_exists(context, node)? {
            gone_nodes.push(node.clone());
        }
    }
    let scale = scale.flatten();
    let wanted = scale.unwrap_or_else(|| estimate_desired_pods(context, workload, replicas));
    let evaluated = Evaluated { wanted, is_scale_known: scale.is_some(), gone_nodes };
    context.evaluated.borrow_mut().insert(workload.clone(), evaluated.clone());
    Ok(Some(evaluated))
}

/// Whether this Node exists. If the Nodes outside of NodePools can't be listed, it is assumed to exist.
fn node_exists(context: &PoolContext<'_>, node: &str) -> Result<bool, Missing> {
    if context.records.nodes.contains_key(node) {
        return Ok(true);
    }
    let others = context.view.or_default_if_failed(context.view.nodes_of_pool(NO_POOL).map(Some))?;
    Ok(others.is_none_or(|others| others.contains_key(node)))
}

/// Estimates the desired Pods of a workload without a known scale: the number that exist, or the highest count before a
/// recent drain if that is larger.
fn estimate_desired_pods(context: &PoolContext<'_>, workload: &Workload, replicas: &Replicas) -> usize {
    // A ReplicaSet creates the successor at once.
    let unreplaced = if Controller::of(workload.kind()) == Some(Controller::ReplicaSet) { 0 } else { replicas.terminating.len() };
    let is_recent = |at: Time| context.now - at < REMEMBERED;
    let of_drains = context.baselines_of(workload).filter(|baseline| baseline.ended.is_none_or(is_recent)).map(|baseline| baseline.ready);
    let earlier = context.records.earlier.get(workload).into_iter().flatten().filter(|(_, at)| is_recent(*at)).map(|(pods, _)| *pods);
    of_drains.chain(earlier).fold(replicas.ready_pods() + replicas.unready.len() + unreplaced, usize::max)
}
