//! Lets the nodes that would expire pass a halt that time doesn't end: two workloads that can't start anywhere would
//! otherwise stop a NodePool for good. Their Pods meet the new nodes anyway, at most one window later.
//!
//! They are replaced one at a time, each after the outcome of the last. A workload that breaks renews the halt, which stops them for
//! that window. None is a canary: an AMI that breaks only some workloads would otherwise reach the nodes that have weeks.

use super::canary;
use crate::{
    api::{karpenter::NodeClaim, keys},
    rotation::{
        context::PoolContext,
        deadline,
        state::{Passage, Recovery},
    },
    stored::canary::Verdict,
};

/// Returns the passage through the NodePool's halt, if two workloads are broken. Other halts are retried by a canary.
pub(super) fn passage(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Passage> {
    let Verdict::Halted(halt) = &recovery.canary.verdict else { return None };
    // A stuck drain counts, because its Pods move when it is forced.
    let is_idle = context.taken_slots() == 0 && context.slow_drains.claims.is_empty() && !canary::is_outcome_pending(context, recovery);
    canary::has_witnesses(&recovery.moved)
        .then(|| Passage { halted_at: halt.at, is_open: is_idle && halt.at < canary::valid_since(context) })
}

/// Whether the NodePool is halted, and tries no canary until its AMI changes or a workload recovers.
pub(crate) fn is_halt_lasting(context: &PoolContext<'_>) -> bool {
    context.passage.get().is_some_and(Option::is_some)
}

/// Whether this node may start despite the halt, or go on because it has started since.
pub(crate) fn may_pass_halt(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let Some(Some(Passage { halted_at, is_open })) = context.passage.get() else { return false };
    let has_slot = context.is_anchored(&claim.metadata.name) && !claim.awaits_jobs();
    let started = claim.metadata.stamp(keys::STARTED_AT).time().filter(|_| has_slot);
    started.map_or(*is_open, |started| *halted_at < started) && deadline::is_last_chance(context, claim)
}
