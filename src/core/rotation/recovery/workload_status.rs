//! Compares a workload's desired Pods with those that are Ready now.

use chrono::TimeDelta;

use crate::{
    api::{scale::Controller, time::Time},
    pods::workload::{Ready, Replicas, Unready, Workload},
    rotation::{
        context::{Evaluated, PoolContext},
        records::flights::{Flight, Stage},
        state::Absence,
    },
    view::{Missing, NO_POOL},
};

/// How long the count before a drain substitutes for an unknown number of desired Pods.
pub const REMEMBERED: TimeDelta = TimeDelta::hours(24);

/// The current Pods of a workload, and how many it should have.
pub struct WorkloadStatus<'a> {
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

/// The Pods that may replace moved ones, by their creation time. No Pod names the one that it replaces.
#[derive(Clone, Copy)]
pub struct Successors {
    pub since: Time,
    pub until: Option<Time>,
}

impl Successors {
    fn contains(self, created: Time) -> bool {
        self.since <= created && self.until.is_none_or(|until| created <= until)
    }

    /// Returns those that are not Ready.
    pub fn unready(self, replicas: &Replicas) -> impl Iterator<Item = &Unready> {
        replicas.unready.iter().filter(move |pod| self.contains(pod.created))
    }

    /// Counts the Ready ones that last became Ready after this time.
    pub fn count_ready_after(self, replicas: &Replicas, time: Time) -> usize {
        replicas.ready_times.iter().filter(|(created, ready)| self.contains(*created) && time < *ready).count()
    }
}

impl<'a> WorkloadStatus<'a> {
    /// Reads the status of a workload. Returns `None` if its Pods exceed a size limit.
    pub fn read(context: &PoolContext<'a>, workload: &Workload) -> Result<Option<Self>, Missing> {
        let Some(Evaluated { wanted, is_scale_known, gone_nodes }) = evaluate_once(context, workload)? else { return Ok(None) };
        let replicas = context.view.pods_of(workload)?;
        let mut serving = Vec::from_iter(replicas.ready.iter().map(|(node, ready)| (node.as_str(), ready)));
        let orphans = serving.extract_if(.., |(node, _)| gone_nodes.iter().any(|gone| gone == node)).collect();
        Ok(Some(Self { replicas, serving, orphans, wanted, is_scale_known }))
    }

    /// Returns the number of Ready Pods on nodes that exist.
    pub fn ready(&self) -> usize {
        self.serving.iter().map(|(_, ready)| ready.pods).sum()
    }

    /// Returns how many Ready Pods the workload needs after a drain, before which it had `earlier`.
    pub fn enough(&self, earlier: usize) -> usize {
        earlier.min(self.wanted)
    }

    /// Returns a successor that has failed, if the workload would lack Ready Pods even after all starting ones are up.
    pub fn failed_pod(&self, context: &PoolContext<'_>, successors: Successors, earlier: usize) -> Option<&'a Unready> {
        let starting = self.replicas.unready.iter().filter(|pod| !has_failed(context, pod)).count();
        if self.ready() + starting >= self.enough(earlier) {
            return None;
        }
        successors.unready(self.replicas).filter(|pod| has_failed(context, pod)).min()
    }

    /// Returns how many Pods are Ready, followed by this sentence.
    pub fn describe(&self, earlier: usize, sentence: &str) -> String {
        format!("{} of {} Pods are Ready. {sentence}", self.ready(), self.enough(earlier))
    }

    /// Returns `absence` with the nodes of the workload's Ready Pods and of its unready successors.
    pub fn locate(&self, successors: Successors, absence: Absence) -> Absence {
        Absence {
            ready_nodes: self.serving.iter().map(|(node, _)| (*node).to_owned()).collect(),
            unready_nodes: successors.unready(self.replicas).filter_map(|pod| pod.node.clone()).collect(),
            ..absence
        }
    }

    /// Whether at least the desired number of Pods is Ready.
    pub fn is_fully_ready(&self) -> bool {
        self.ready() >= self.wanted
    }

    /// Returns how many desired Pods don't exist or are terminating.
    pub fn missing_or_terminating(&self) -> usize {
        self.wanted.saturating_sub(self.replicas.ready_pods() + self.replicas.unready.len())
    }

    /// Returns how many desired Pods don't exist at all.
    pub fn uncreated(&self) -> usize {
        self.wanted.saturating_sub(self.replicas.existing_pods())
    }

    /// Returns a terminating Pod that has no successor yet, as in a StatefulSet.
    pub fn unreplaced_pod(&self) -> Option<&'a Unready> {
        self.replicas.terminating.iter().take(self.missing_or_terminating()).next()
    }

    /// Describes a Pod whose node no longer exists, or else one that its controller has not created. Returns `None` if
    /// there is neither.
    pub fn describe_lost_pod(&self) -> Option<String> {
        let orphan = self.orphans.first().map(|(node, ready)| describe_orphaned_pod(&ready.pod, node));
        orphan.or_else(|| (self.is_scale_known && self.uncreated() > 0).then(|| NOT_CREATED.into()))
    }
}

/// Whether an unready Pod has had its time to start, or has lost its readiness. That says nothing on a node that is
/// being deleted, as in a spot interruption.
fn has_failed(context: &PoolContext<'_>, pod: &Unready) -> bool {
    let flight = pod.node.as_ref().and_then(|node| *context.records.nodes.get(node)?);
    let has_crashed = pod.was_ready && !matches!(flight, Some(Flight { stage: Stage::Deleted(_), .. }));
    has_crashed || context.now - pod.started >= context.settings().settle_timeout
}

/// Returns how many Ready Pods a workload must keep during drains: more than half of those that it wants.
pub fn majority_of(wanted: usize) -> usize {
    wanted / 2 + 1
}

pub const NOT_CREATED: &str = "A Pod has not been created: check the Events of its controller";

/// Describes a Pod that is bound to a deleted Node.
pub fn describe_orphaned_pod(pod: &str, node: &str) -> String {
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
    let others = context.view.or_default(context.view.nodes_of_pool(NO_POOL).map(Some))?;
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
