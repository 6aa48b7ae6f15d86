//! Recognizes a node that only the primaries of databases hold. Their operators switch over when it is cordoned, so that is
//! tried when the node is due. Each limit prevents a harm:
//!
//! | Limit | Without it |
//! |---|---|
//! | Each holding Pod has a replica elsewhere, and the node has no other lasting hold | An operator restarts a single instance |
//! | Once for each node | A primary switches over in each window, because one beside it can't |
//! | In a slot, unlike a wait for Jobs | The next rotation cordons the replica's node |

use super::{Hold, pods, remedy};
use crate::{
    api::{karpenter::NodeClaim, keys, time::Time},
    pods::{
        budgets::exhausted_at,
        eviction::{Cause, HeldPod},
        workload::Workload,
    },
    rotation::{blocker_table::BlockerKind, context::PoolContext},
    view::Missing,
};

/// When a node is cordoned so that operators move its primaries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Switchover {
    Now,
    /// CloudNativePG waits until all replicas are Ready on nodes that aren't cordoned, so the cordon does too.
    AfterBriefHolds,
    /// It is cordoned.
    InProgress,
    /// Not again: it has been, or a rotation was canceled for another reason that left the same annotation.
    Tried,
}

/// Returns when to cordon the node, if that could end its lasting holds.
pub(super) fn switchover(context: &PoolContext<'_>, claim: &NodeClaim, holds: &[Hold]) -> Result<Option<Switchover>, Missing> {
    let is_of_pods = |hold: &Hold| hold.blocker.kind == BlockerKind::Protection && hold.overridden_by.is_none();
    if !holds.iter().any(is_of_pods) {
        return Ok(None);
    }
    // Meanwhile, the PDBs select no primary or two, and the old one restarts.
    if claim.awaits_switchover() {
        return Ok(Some(Switchover::InProgress));
    }
    if !holds.iter().all(|hold| hold.is_brief || is_of_pods(hold)) {
        return Ok(None);
    }
    let Ok(blocking) = pods::blocking_pods(context, claim)? else { return Ok(None) };
    let (brief, lasting): (Vec<_>, Vec<_>) = blocking.held.iter().partition(|held| awaits_moved_pod(context, held));
    let of_pods = Missing::all(lasting.iter().map(|held| context.view.or_default_if_failed(of_primary(context, claim, held))))?;
    let Some(latest) = of_pods.into_iter().collect::<Option<Vec<_>>>().into_iter().flatten().max() else { return Ok(None) };
    Ok(Some(if claim.metadata.annotation(keys::BACKED_OFF_AT).is_some() {
        Switchover::Tried
    } else if holds.len() == 1 && brief.is_empty() {
        latest
    } else {
        Switchover::AfterBriefHolds
    }))
}

/// Returns when this Pod can switch over, if it is a primary: a strict PDB singles it out of a workload that has other Pods,
/// none of which is Ready on this node. It is `None` while a replica is down, because that would waste the node's one try.
fn of_primary(context: &PoolContext<'_>, claim: &NodeClaim, HeldPod { pod, holds }: &HeldPod<'_>) -> Result<Option<Switchover>, Missing> {
    let is_singled_out = holds.iter().all(|hold| hold.cause == Cause::BudgetAllowsNothing) && remedy::is_alone(context, pod);
    let Some((workload, own)) = Workload::of(pod).zip(claim.node()).filter(|_| is_singled_out) else { return Ok(None) };
    let replicas = context.view.pods_of(&workload)?;
    let unready_since = replicas.unready.iter().chain(&replicas.terminating).map(|pod| pod.lost_at.unwrap_or(pod.created)).min();
    let is_primary = replicas.existing_pods() > 1 && replicas.ready.get(own).is_some_and(|here| here.pods == 1);
    if !is_primary || unready_since.is_some_and(|since| !is_recent(context, since)) {
        return Ok(None);
    }
    let is_cordoned = |node: &String| {
        matches!(context.records.nodes.get(node), Some(Some(_)))
            || context.view.marked.get(node).is_some_and(|node| node.spec.unschedulable)
    };
    let must_wait = unready_since.is_some() || replicas.ready.keys().filter(|node| *node != own).any(is_cordoned);
    Ok(Some(if must_wait { Switchover::AfterBriefHolds } else { Switchover::Now }))
}

/// Whether the Pod's only hold is a PDB that has just been used up.
fn awaits_moved_pod(context: &PoolContext<'_>, HeldPod { pod, holds }: &HeldPod<'_>) -> bool {
    let since = remedy::pdb_of(context, pod).and_then(exhausted_at);
    holds.iter().all(|hold| hold.cause == Cause::BudgetUsedUp) && since.is_some_and(|since| is_recent(context, since))
}

/// Whether a Pod that has been missing since this time may just be moving.
fn is_recent(context: &PoolContext<'_>, since: Time) -> bool {
    context.now - since <= context.settings().ready_timeout
}
