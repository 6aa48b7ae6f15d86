//! Lets a halted NodePool test its AMI with the workloads that are broken anyway: a later window replaces the nodes on which
//! they fail. That repairs a fault that has passed, and costs nothing if it lasts. A sibling does the same for the nodes that it
//! has launched for the halted NodePool.

use std::collections::{BTreeMap, BTreeSet};

use super::canary::{self, VALID_FOR};
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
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
    let broken = recovery.overdue().chain(recovery.absent_in_siblings.iter().filter(|absence| absence.is_overdue()));
    let nodes = BTreeSet::from_iter(broken.flat_map(|absence| absence.failing_nodes.iter().chain(&absence.unready_nodes)));
    let failing = nodes.into_iter().filter_map(|node| context.claim_on(node));
    let due_since = |claim: &NodeClaim| {
        let known = recovery.canary.failing.get(&claim.metadata.name).copied().filter(|since| *since <= context.horizon());
        let own = || halt_that_blames(&recovery.canary.verdict, &recovery.moved, claim);
        known.or_else(own).or_else(|| earlier_halt_of_sibling(context, claim))
    };
    failing.filter_map(|claim| Some((claim.metadata.name.clone(), due_since(claim)?))).take(MOST).collect()
}

/// Returns the time of the halt, if this node was launched for the drains that caused it. An older node would take its healthy
/// Pods into a fault that isn't the AMI's. A later one is a retry itself.
fn halt_that_blames(verdict: &Verdict, moved: &Moved, claim: &NodeClaim) -> Option<Time> {
    let halt = verdict.halt().filter(|_| canary::has_witnesses(moved))?;
    let first_drain = canary::evidence(moved).map(|watch| watch.since).min()?;
    (later(first_drain, -VALID_FOR)..halt.at).contains(&claim.metadata.creation_timestamp?).then_some(halt.at)
}

/// Returns the time of a sibling's halt that blames this node, once that is from an earlier window or six hours old. No gate of
/// this NodePool would delay the retry until then.
fn earlier_halt_of_sibling(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Time> {
    let records = context.destination.siblings().map(|pool| &context.records.pools[&pool.metadata.name].moved);
    records.filter_map(|moved| halt_that_blames(&moved.canary.verdict, moved, claim)).find(|at| *at < canary::valid_since(context))
}

/// Whether this node is replaced despite a halt, because that is from an earlier window or six hours old.
pub(crate) fn is_retried(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let stored = &context.stored.moved.canary;
    stored.failing.contains_key(&claim.metadata.name)
        && matches!(&stored.verdict, Verdict::Halted(halt) if halt.at < canary::valid_since(context))
}

/// Whether the NodePool is halted, and tries no other nodes until its AMI changes or a workload recovers.
pub(crate) fn are_only_retries(context: &PoolContext<'_>) -> bool {
    let moved = &context.stored.moved;
    canary::has_witnesses(moved) && matches!(&moved.canary.verdict, Verdict::Halted(halt) if !canary::may_ami_have_changed(context, halt))
}
