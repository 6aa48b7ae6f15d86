//! Holds nodes whose drain would leave a workload with too few Ready Pods.
//!
//! A node is held if it runs a Ready Pod of a workload that is already missing a Pod, for whatever reason,
//! and at most half of the desired Pods would remain.

use super::pods::hold_for_unreadable_fact;
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    pods::workload::{Unready, Workload},
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        drain,
        records::flights::{By, Flight, Stage},
        recovery::workload_status::{NOT_CREATED, WorkloadStatus, describe_orphaned_pod, majority_of},
        step::{Share, Shares},
    },
    view::{Missing, Need},
};

/// A workload with this many Ready Pods on other nodes is assumed to tolerate the drain of one node.
const ENOUGH_READY_PODS: usize = 10;

/// The reason why a desired Pod is missing, from least to most severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MissingCause {
    /// The Pod is younger than `settleTimeout`, or something other than a rotation is moving it.
    Temporary,
    /// A rotation is moving the Pod.
    OwnDrain,
    /// The Pod is not expected to recover soon.
    Lasting,
}

/// A number of missing Pods with the same cause.
struct MissingPods<'a> {
    cause: MissingCause,
    pods: usize,
    example: ExamplePod<'a>,
}

/// One missing Pod, to be mentioned in the message.
enum ExamplePod<'a> {
    Unready(&'a Unready),
    /// A Ready Pod, and its node, which is being replaced or deleted.
    OnDepartingNode(&'a str, &'a str),
    /// A Ready Pod, and its node, which no longer exists.
    Orphan(&'a str, &'a str),
    Uncreated,
}

/// What the drain of one node would do to a workload.
pub(super) struct DrainImpact<'a> {
    /// The number of Ready Pods on this node.
    pub here: usize,
    /// The number of Ready Pods on other nodes that are not being replaced.
    pub left: usize,
    /// The workload's missing Pods, by cause.
    missing_pods: Vec<MissingPods<'a>>,
}

/// Returns the holds of a node whose drain would leave a workload with too few Ready Pods, or whose workloads can't be
/// checked.
pub(crate) fn find_holds(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Vec<Blocker>, Missing> {
    let statuses = match statuses_on_node(context, claim) {
        Ok(statuses) => statuses,
        Err(missing) => return Ok(vec![hold_for_unreadable_fact(context, claim, missing)?]),
    };
    let of_known = statuses.iter().flat_map(|(workload, status)| holds_for_workload(context, claim, workload, status));
    Ok(of_known
        .chain(workloads_on_node(context, claim)?.find_map(|workload| hold_for_oversized_workload(context, claim, workload)))
        .collect())
}

/// Returns a hold if the workload has too many Pods to read, and too few of those that were read are Ready on other
/// nodes.
fn hold_for_oversized_workload(context: &PoolContext<'_>, claim: &NodeClaim, workload: &Workload) -> Option<Blocker> {
    let (facts, own) = (&context.view.facts, claim.node()?);
    let why = facts.failed.get(&Need::PodsOf(workload.clone()))?;
    let read = facts.some_pods_of.get(workload).into_iter().flat_map(|replicas| &replicas.ready);
    let left: usize =
        read.filter(|(node, _)| *node != own && departure_cause(context, node, own).is_none()).map(|(_, ready)| ready.pods).sum();
    let detail = format!("only {left} Pods of {workload} are known to be Ready on other nodes: {why}");
    let remedy = format!("Check that the workload is healthy, then replace the node with `noderotation rotate {}`", claim.metadata.name);
    (left < ENOUGH_READY_PODS).then(|| Blocker { remedy: Some(remedy), ..Blocker::new(BlockerKind::WorkloadUnknown, detail) })
}

/// Returns, for each workload, how many Ready Pods this node's drain evicts, and how many can be evicted in total by
/// the nodes that start in the same pass.
pub(crate) fn shares(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Shares, Missing> {
    let mut shares = Shares::default();
    for (workload, status) in context.view.or_default_if_failed(statuses_on_node(context, claim))? {
        let DrainImpact { here, left, .. } = drain_impact(context, claim, workload, &status);
        // With `minReadySeconds`, its nodes are drained one after the other.
        let is_available_at_once = context.view.min_ready(workload)? == 0;
        let allowed = if is_available_at_once { (here + left).saturating_sub(majority_of(status.wanted)) } else { 0 };
        shares.add(workload.to_string(), Share { pods: here, allowed, is_strict: true });
    }
    Ok(shares)
}

/// Returns the workloads with a Ready Pod on the node. There are none with `settleTimeout: 0s`, which disables this
/// check.
fn workloads_on_node<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<impl Iterator<Item = &'a Workload> + use<'a>, Missing> {
    let is_off = context.settings().settle_timeout.is_zero();
    let pods = if is_off { Default::default() } else { context.view.or_default_if_failed(context.view.pods_of_claim(claim))? };
    Ok(pods.ready_workloads().iter())
}

/// Returns the status of each workload with a Ready Pod on the node, except for those that exceed a size limit.
pub(super) fn statuses_on_node<'a>(
    context: &PoolContext<'a>,
    claim: &NodeClaim,
) -> Result<Vec<(&'a Workload, WorkloadStatus<'a>)>, Missing> {
    let found =
        workloads_on_node(context, claim)?.map(|workload| Ok(WorkloadStatus::read(context, workload)?.map(|status| (workload, status))));
    Ok(Missing::all(found)?.into_iter().flatten().collect())
}

/// Returns the holds that one workload puts on this node: at most one for a lasting cause, and one for a temporary
/// cause.
fn holds_for_workload(context: &PoolContext<'_>, claim: &NodeClaim, workload: &Workload, status: &WorkloadStatus<'_>) -> Vec<Blocker> {
    let DrainImpact { here, left, missing_pods } = drain_impact(context, claim, workload, status);
    let is_too_few = |left: usize| left + here < status.wanted && left < majority_of(status.wanted);
    if here == 0 || !is_too_few(left) {
        return Vec::new();
    }
    let first = |cause: MissingCause| missing_pods.iter().find(|missing| missing.cause == cause);
    let coming: usize = missing_pods.iter().filter(|missing| missing.cause != MissingCause::Lasting).map(|missing| missing.pods).sum();
    let is_harmed = context.records.is_in_doubt(context.view, workload) || context.records.is_broken(workload);
    let has_last_pods = (left == 0 && status.is_fully_ready()) || is_harmed;
    let lasting = first(MissingCause::Lasting).filter(|_| is_too_few(left + coming));
    let lasting = lasting.map(|missing| (if has_last_pods { BlockerKind::LastPods } else { BlockerKind::WorkloadDown }, missing));
    let brief = match (first(MissingCause::OwnDrain), first(MissingCause::Temporary)) {
        (Some(missing), _) => Some((BlockerKind::WorkloadMoving, missing)),
        (None, Some(missing)) if has_last_pods => Some((BlockerKind::WorkloadMoving, missing)),
        (None, Some(missing)) => Some((BlockerKind::WorkloadStarting, missing)),
        (None, None) => None,
    };
    let blocker = |(kind, missing): (BlockerKind, &MissingPods<'_>)| {
        let detail = format!("{workload} would be left with {left} of {} Pods Ready. {}", status.wanted, missing.example.describe());
        let until = if missing.cause == MissingCause::OwnDrain { end_of_wait_for_request(context, claim, workload) } else { None };
        Blocker { until, remedy: missing.example.remedy(), ..Blocker::new(kind, detail) }
    };
    lasting.into_iter().chain(brief).map(blocker).collect()
}

/// Returns until when even a request for this node waits for the Pods that other rotations move: `settleTimeout` after
/// the last step of the latest one. It is `None` if the workload was unhealthy before them, or is broken by now.
fn end_of_wait_for_request(context: &PoolContext<'_>, claim: &NodeClaim, workload: &Workload) -> Option<Time> {
    let drains = context.records.pools.values().flat_map(|stored| &stored.moved.drains);
    let moving = drains.filter(|(name, drained)| **name != claim.metadata.name && drained.whole_before().any(|own| own == workload));
    let last_steps = moving.map(|(name, drained)| match context.view.claims.get(name) {
        Some(old) => old.metadata.deletion_timestamp.unwrap_or(drained.since),
        None => drained.ended.unwrap_or(context.now),
    });
    // A time from a wrong clock would prolong the wait.
    let latest = last_steps.filter(|time| *time <= context.horizon()).max()?;
    Some(later(latest, context.settings().settle_timeout))
}

/// Counts a workload's Ready Pods on this node and on others, and classifies its missing Pods by cause.
pub(super) fn drain_impact<'a>(
    context: &PoolContext<'_>,
    claim: &NodeClaim,
    workload: &Workload,
    status: &WorkloadStatus<'a>,
) -> DrainImpact<'a> {
    let own = claim.node().unwrap_or_default();
    let mut impact = DrainImpact { here: 0, left: 0, missing_pods: Vec::new() };
    for &(node, ready) in &status.serving {
        match departure_cause(context, node, own) {
            _ if node == own => impact.here += ready.pods,
            None => impact.left += ready.pods,
            Some(cause) => {
                impact.missing_pods.push(MissingPods { cause, pods: ready.pods, example: ExamplePod::OnDepartingNode(&ready.pod, node) })
            }
        }
    }
    let drains = || context.baselines_of(workload);
    let is_young = |pod: &Unready| context.now - pod.created < context.settings().settle_timeout;
    // An unready Pod of this node is replaced anyway. That only helps if no move has broken the workload.
    let unready = status.replicas.unready.iter().filter(|pod| pod.node.as_deref() != Some(own) || context.records.is_broken(workload));
    impact.missing_pods.extend(unready.map(|pod| {
        let cause = match drains().any(|drain| drain.since <= pod.created) {
            _ if !is_young(pod) => MissingCause::Lasting,
            true => MissingCause::OwnDrain,
            false => MissingCause::Temporary,
        };
        MissingPods { cause, pods: 1, example: ExamplePod::Unready(pod) }
    }));
    let or_own = |cause: MissingCause| if drains().next().is_some() { MissingCause::OwnDrain } else { cause };
    let terminating = status.replicas.terminating.iter().take(status.missing_or_terminating());
    let cause_of = |pod: &Unready| if is_young(pod) { or_own(MissingCause::Temporary) } else { MissingCause::Lasting };
    impact.missing_pods.extend(terminating.map(|pod| MissingPods { cause: cause_of(pod), pods: 1, example: ExamplePod::Unready(pod) }));
    let orphans = status.orphans.iter();
    impact.missing_pods.extend(orphans.map(|(node, ready)| MissingPods {
        cause: or_own(MissingCause::Temporary),
        pods: ready.pods,
        example: ExamplePod::Orphan(&ready.pod, node),
    }));
    let pods = status.uncreated();
    impact.missing_pods.extend((pods > 0).then(|| MissingPods {
        cause: or_own(MissingCause::Lasting),
        pods,
        example: ExamplePod::Uncreated,
    }));
    impact
}

/// Whether a rotation moves the Pods of `node` before those of `own`, the Node that is being checked.
pub(crate) fn is_being_rotated(context: &PoolContext<'_>, node: &str, own: &str) -> bool {
    departure_cause(context, node, own) == Some(MissingCause::OwnDrain)
}

/// Returns why the Pods on `node` count as missing when the Node `own` is drained, or `None` if they keep running. If
/// both nodes are only planned for replacement, the earlier one ignores the later one.
fn departure_cause(context: &PoolContext<'_>, node: &str, own: &str) -> Option<MissingCause> {
    let flight = |node: &str| context.records.nodes.get(node).copied().flatten();
    let Flight { stage, by } = flight(node)?;
    match (stage, flight(own).map(|own| own.stage), by) {
        (Stage::Planned(other_start), Some(Stage::Planned(own_start)), _) if (own_start, own) < (other_start, node) => None,
        (Stage::Deleted(at), ..) if drain::is_hanging(context, Some(at)) => Some(MissingCause::Lasting),
        (.., By::Rotation) => Some(MissingCause::OwnDrain),
        (.., By::Others) => Some(MissingCause::Temporary),
    }
}

impl ExamplePod<'_> {
    /// Returns the advice for a Pod that counts as missing although nothing is wrong with it.
    fn remedy(&self) -> Option<String> {
        let Self::OnDepartingNode(_, node) = self else { return None };
        Some(format!("The drain of Node {node} must finish first"))
    }

    /// Describes the Pod and why it counts as missing, for a message.
    fn describe(&self) -> String {
        match self {
            Self::Unready(pod) => pod.to_string(),
            Self::OnDepartingNode(pod, node) => format!("Pod {pod} is on Node {node}, which is being replaced or deleted"),
            Self::Orphan(pod, node) => describe_orphaned_pod(pod, node),
            Self::Uncreated => NOT_CREATED.into(),
        }
    }
}
