//! Checks one node for a lasting hold, and finds what happens to the node if that hold remains.

use super::{Held, LastResort, Loss};
use crate::{
    api::{karpenter::NodeClaim, time::to_annotation},
    headroom,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
        blockers::{jobs, node, pods, remedy},
        context::PoolContext,
        notice::Explains,
        report::repairs,
        rollouts,
    },
    view::Missing,
};

/// The result of checking one node for a lasting hold.
pub(super) enum HoldCheck {
    Free,
    Held(Held),
    Unread,
}

/// Checks whether something lasting keeps this node from being replaced, and what happens at its last chance.
pub(super) fn check_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<HoldCheck, Missing> {
    let Some(hold) = lasting_hold(context, claim)? else { return Ok(HoldCheck::Free) };
    if hold.kind == BlockerKind::Unreadable {
        return Ok(HoldCheck::Unread);
    }
    // Its Jobs have probably finished long before it is due.
    if hold.kind == BlockerKind::Work && !context.is_due(&claim.metadata.name) && jobs::outlook(context, claim).is_some() {
        return Ok(HoldCheck::Free);
    }
    let loss = Loss::of(&hold);
    let advice = match loss {
        Some(Loss::Jobs { .. }) if !context.rules().is_asked_for(claim) => {
            format!("; `noderotation open {} --for 2h` gives it another window", context.name())
        }
        Some(_) | None => String::new(),
    };
    let cordon = match node::planned_cordon(context, claim, &hold) {
        _ if is_awaiting_jobs(context, claim, &hold) => {
            Some(format!("it is cordoned, and will be replaced when {}", jobs::describe_end(context, claim)))
        }
        cordon_at => cordon_at.map(|cordon_at| node::describe_cordon(context, claim, cordon_at)),
    };
    if let Some(cordon) = cordon {
        return Ok(HoldCheck::Held(Held { why: format!("{}; {cordon}{advice}", hold.detail), last_resort: LastResort::AfterJobs, loss }));
    }
    let last_resort = LastResort::of(claim, hold.kind);
    let why = match last_resort {
        LastResort::None if loss.is_none() && remedy::may_operator_end_hold(context, claim) => {
            format!("{}; {}", hold.detail, describe_operator(context, claim))
        }
        _ if hold.kind == BlockerKind::NoRollout
            && let Some(retry) = rollouts::next_retry(context, claim) =>
        {
            let node = claim.node().unwrap_or_default();
            format!("{}; it is not retried before {}, except by `noderotation rotate {node}`", hold.detail, to_annotation(retry))
        }
        _ => hold.detail + &advice,
    };
    Ok(HoldCheck::Held(Held { why, last_resort, loss }))
}

/// Returns the hold that keeps the node's rotation from starting or, if it is in flight, from draining. Brief holds
/// don't count.
fn lasting_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let is_lasting = |hold: &Blocker| !node::is_brief(context, claim, hold) && node::root_cause(context, claim, hold) != Explains::Repaired;
    if claim.node().is_none() {
        return Ok(None);
    }
    if context.is_anchored(&claim.metadata.name) {
        return Ok(node::veto(context, claim, Act::Drain)?.filter(is_lasting));
    }
    let (hold, irreplaceable) = Missing::both(node::hold(context, claim), pods::unschedulable_pod_blocker(context, claim))?;
    // A full NodePool is a gate for all its nodes.
    let is_full = headroom::full(context.pool, context.claims.len()).is_some();
    let no_placeholder = repairs::placeholder_obstacle(context, claim)?.filter(|_| !is_full);
    Ok(irreplaceable.or(no_placeholder).or(hold.filter(is_lasting)))
}

/// Returns the phrase for a node that is only ever cordoned, which may make an operator move its Pod.
fn describe_operator(context: &PoolContext<'_>, claim: &NodeClaim) -> String {
    let unless = "it is only replaced if an operator moves the Pod when the node is cordoned";
    if context.rules().is_asked_for(claim) || context.is_anchored(&claim.metadata.name) {
        return unless.into();
    }
    format!("{unless}, and `noderotation rotate {}` tries that now", claim.node().unwrap_or_default())
}

/// Whether the node is cordoned for its Jobs, and no request or deadline overrides their hold.
fn is_awaiting_jobs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    claim.awaits_jobs() && hold.kind == BlockerKind::Work && node::is_overridden(context, claim, hold) == Ok(false)
}
