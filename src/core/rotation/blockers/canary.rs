//! Derives blockers from the state of the canary.

use crate::{
    api::{karpenter::NodeClaim, keys},
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        context::PoolContext,
        recovery::{canary::is_outcome_pending, new_nodes},
        state::Recovery,
    },
    stored::canary::{Cause, Scope, Verdict},
    view::{Missing, Need},
};

/// Returns the gate that blocks a NodePool if its new nodes were found unhealthy, and otherwise `None`. After a halt by
/// workloads, a retry opens it only while no drain's outcome is pending. Karpenter may drain a node other than the canary.
pub(crate) fn halt_gate(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Blocker> {
    match &recovery.canary.verdict {
        Verdict::Retrying(halt) if halt.cause != Cause::Workloads || !is_outcome_pending(context, recovery) => None,
        Verdict::Halted(halt) | Verdict::Retrying(halt) => Some(Blocker::new(BlockerKind::NewNodesBad, &halt.why)),
        Verdict::Untested | Verdict::Passed(_) => None,
    }
}

/// Returns the blocker of a NodePool that may have to halt, but whose new nodes can't be checked without this read.
pub(super) fn unchecked_gate(context: &PoolContext<'_>, need: &Need) -> Option<Blocker> {
    let why = context.view.facts.failed.get(need)?;
    Some(Blocker::new(BlockerKind::NewNodesUnchecked, format!("the new nodes or moved workloads can't be checked: {need}: {why}")))
}

/// Returns a blocker if this rotation must not drain yet, because another node is the canary or the rotation began
/// before the NodePool halted.
pub(crate) fn against_drain(context: &PoolContext<'_>, recovery: &Recovery, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let started = claim.metadata.stamp(keys::STARTED_AT).time();
    let is_own_run = recovery.canary.run.as_ref().is_some_and(|run| run.claim == claim.metadata.name);
    match &recovery.canary.verdict {
        // The retry is for a node that is launched after the halt.
        Verdict::Retrying(halt) if started.is_some_and(|started| started < halt.at) => {
            Ok(Some(Blocker::new(BlockerKind::NewNodesBad, &halt.why)))
        }
        _ if context.has_several() && is_running(recovery) && !is_own_run => pending_blocker(context, recovery, claim),
        _ => Ok(None),
    }
}

/// Whether a canary is in progress, or the workloads of a finished drain are still recovering.
pub(crate) fn is_running(recovery: &Recovery) -> bool {
    recovery.canary.run.is_some() || !recovery.settling.is_empty()
}

/// Returns the blocker that makes this node wait for another node's canary. Returns `None` if the node needs no canary,
/// or if the NodePool is halted.
pub(crate) fn pending_blocker(context: &PoolContext<'_>, recovery: &Recovery, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let must_wait = match &recovery.canary.verdict {
        Verdict::Untested | Verdict::Retrying(_) => true,
        Verdict::Passed(pass) => pass.scope == Scope::DaemonSets && new_nodes::scope_of(context, claim)? == Scope::Workloads,
        Verdict::Halted(_) => false,
    };
    Ok(must_wait.then(|| Blocker::new(BlockerKind::CanaryPending, "another node is the canary, and has not passed yet")))
}
