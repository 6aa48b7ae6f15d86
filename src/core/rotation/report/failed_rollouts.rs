//! Finds the rollouts whose new Pods fail, for `status`. Their old Pods still serve, so nothing is down, but they may be
//! the only sign of a bad AMI.

use crate::{
    api::{karpenter::NodeClaim, meta::Stamp},
    rotation::{
        blockers::checks::BATCH_SIZE,
        context::PoolContext,
        recovery::{advice, advice::advise_freeze},
        rollouts::{self, best_effort},
    },
    stored::{
        failed_attempt::{FailedAttempt, FailureKind},
        rollouts::Record,
    },
    view::Missing,
};

/// The rollouts of one NodePool that need attention.
#[derive(Default)]
pub struct FailedRollouts {
    /// Each NodeClaim with a rollout that has failed or is failing, in that order, with a message.
    pub failures: Vec<(String, String)>,
    /// How to end the hold of each Deployment.
    pub ways_to_opt_out: Vec<String>,
}

pub(super) fn find(context: &PoolContext<'_>) -> Result<FailedRollouts, Missing> {
    let mut found = FailedRollouts::default();
    let waiting = context.claims.iter().filter(|claim| context.is_due(&claim.metadata.name) && !claim.is_leaving());
    let waiting = Vec::from_iter(waiting.filter(|claim| !context.is_anchored(&claim.metadata.name)));
    let failed = waiting.iter().filter(|claim| !rollouts::failed(claim).is_empty()).take(BATCH_SIZE);
    let failed = failed.map(|claim| (**claim, describe_failed(context, claim)));
    let failing = context.anchored().map(|claim| (claim, describe_failing(context, claim)));
    let described = failed.chain(failing).map(|(claim, message)| Ok((claim, context.view.or_default_if_failed(message)?)));
    for (claim, message) in Missing::all(described)? {
        found.failures.extend(message.map(|message| (claim.metadata.name.clone(), message)));
    }
    // Only the nodes whose Pods have been read can be shown as held.
    let holding = waiting.iter().filter_map(|claim| rollouts::holding(context, claim).ok()?);
    found.ways_to_opt_out.extend(holding.map(|opted| best_effort::ways_to_opt_out(&opted)));
    Ok(found)
}

/// Describes the failed rollout of the node's last attempt, for as long as it holds the node.
fn describe_failed(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<String>, Missing> {
    let Some(FailedAttempt { kind: FailureKind::Rollout, why, .. }) = FailedAttempt::last(&claim.metadata) else { return Ok(None) };
    if rollouts::holding(context, claim)?.is_none() {
        return Ok(None);
    }
    let (name, node) = (&claim.metadata.name, claim.node().unwrap_or_default());
    let mut message = format!("a rollout from NodeClaim {name} has failed. {why}. After a fix, retry with `noderotation rotate {node}`.");
    if context.freeze() == Stamp::Absent {
        message += &format!(" {}.", advise_freeze("further rotations", context.name()));
    }
    Ok(Some(message))
}

/// Describes a rollout in progress whose new Pod fails.
fn describe_failing(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<String>, Missing> {
    let Some(record) = Record::of(context, claim) else { return Ok(None) };
    let messages = record.staying(context, claim)?.into_iter().map(|opted| {
        let failing = context.view.pods_of(&opted.workload)?.unready_since(record.since).filter(|pod| advice::is_failing(pod)).max();
        Ok(failing.map(|new| format!("{} still has its old Pod, but {}.", opted.workload, advice::about_new_pod(new))))
    });
    Ok(Missing::all(messages)?.into_iter().flatten().next())
}
