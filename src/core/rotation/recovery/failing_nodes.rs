//! Lets a halted NodePool test its AMI with the workloads that are broken anyway: a later window replaces the nodes on which
//! they fail. That repairs a fault that has passed, and costs nothing if it lasts. A sibling does the same for the nodes that it
//! has launched for the halted NodePool.

use std::collections::BTreeMap;

use super::canary::{self, BROKEN_TO_HALT, VALID_FOR};
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    pods::workload::Workload,
    rotation::{context::PoolContext, state::Recovery},
    stored::{canary::Verdict, moved::Moved},
};

/// The maximum number of failing nodes that are due at a time.
const MOST: usize = 10;

/// Returns the NodeClaims that are due because broken workloads fail on them, each with the time of its halt. One stays due
/// if the repair of another ends that halt.
pub(super) fn find(context: &PoolContext<'_>, recovery: &Recovery) -> BTreeMap<String, Time> {
    // They are the successor's then, and a placeholder would test no other AMI.
    if context.destination.is_successor {
        return BTreeMap::new();
    }
    let due_since = |workload: &Workload, claim: &NodeClaim| {
        let known = recovery.canary.failing.get(&claim.metadata.name).copied().filter(|since| *since <= context.horizon());
        let own = || halt_that_blames(&recovery.canary.verdict, &recovery.moved, workload, claim);
        known.or_else(own).or_else(|| earlier_halt_of_sibling(context, workload, claim))
    };
    let mut failing = BTreeMap::new();
    for absence in recovery.overdue().chain(recovery.absent_in_siblings.iter().filter(|absence| absence.is_overdue())) {
        let claims = absence.failing_nodes.union(&absence.unready_nodes).filter_map(|node| context.claim_on(node));
        failing.extend(claims.filter_map(|claim| Some((claim.metadata.name.clone(), due_since(&absence.workload, claim)?))));
    }
    failing.into_iter().take(MOST).collect()
}

/// Returns the time of the halt, if this node was launched for the drains that made this workload one of its causes. An older
/// node would take its healthy Pods into a fault that isn't the AMI's. A later one is a retry itself, even if a further
/// workload has renewed the halt since.
fn halt_that_blames(verdict: &Verdict, moved: &Moved, workload: &Workload, claim: &NodeClaim) -> Option<Time> {
    let halt = verdict.halt().filter(|_| canary::has_witnesses(moved))?;
    let first_drain = canary::evidence(moved).map(|watch| watch.since).min()?;
    let mut breaks = Vec::from_iter(moved.watches.iter().flat_map(|watch| watch.counted().filter_map(|_| watch.health.broken_at)));
    breaks.sort_unstable();
    let own_break = moved.watches.iter().filter(|watch| watch.pods_of(workload).is_some()).filter_map(|watch| watch.health.broken_at).min();
    let blamed_at = breaks.get(BROKEN_TO_HALT - 1).copied().max(own_break)?.min(halt.at);
    (later(first_drain, -VALID_FOR)..blamed_at).contains(&claim.metadata.creation_timestamp?).then_some(halt.at)
}

/// Returns the time of a sibling's halt that blames this node, once that is from an earlier window or six hours old. No gate of
/// this NodePool would delay the retry until then.
fn earlier_halt_of_sibling(context: &PoolContext<'_>, workload: &Workload, claim: &NodeClaim) -> Option<Time> {
    let records = context.destination.siblings().map(|pool| &context.records.pools[&pool.metadata.name].moved);
    let mut halts = records.filter_map(|moved| halt_that_blames(&moved.canary.verdict, moved, workload, claim));
    halts.find(|at| *at < canary::valid_since(context))
}

/// Whether this node is replaced despite a halt, because that is from an earlier window or six hours old.
pub(crate) fn is_retried(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let stored = &context.stored.moved.canary;
    stored.failing.contains_key(&claim.metadata.name)
        && matches!(&stored.verdict, Verdict::Halted(halt) if halt.at < canary::valid_since(context))
}
