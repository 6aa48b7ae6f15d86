//! Records in the history which nodes are drained, and why. An empty node can be gone before the next pass, so its entry
//! is written before its NodeClaim is deleted. The write that counts the rotation's outcome completes the entry.

use chrono::{SubsecRound, TimeDelta};

use crate::{
    api::{
        karpenter::NodeClaim,
        state::Due,
        time::{Time, later},
    },
    rotation::{context::PoolContext, step::Intent},
    stored::history::{DrainMethod, History, KEPT, NodeEntry, NodeOutcome},
};

/// Records the drains that `intents` begin. Removes the entries of
/// drains that never happened, and those that are older than the oldest window.
pub(super) fn record_drains(context: &PoolContext<'_>, history: &mut History, intents: &[&Intent]) {
    let is_called_off = |entry: &NodeEntry| {
        !context.is_in_flight(&entry.claim) && context.claim(&entry.claim).is_some_and(|claim| !claim.metadata.is_deleting())
    };
    history.nodes.retain(|entry| !is_called_off(entry));
    if let Some(oldest) = history.windows.first().filter(|_| history.windows.len() == KEPT) {
        history.forget_nodes_until(later(oldest.opens_at, -TimeDelta::seconds(1)));
    }
    for intent in intents {
        if let Intent::Drain { claim, replacement } = intent {
            record_deletion(context, history, claim, replacement.clone());
        }
    }
}

/// Records that Karpenter has expired a NodeClaim.
pub(super) fn record_expiration(context: &PoolContext<'_>, history: &mut History, claim: &str, deadline: Time) {
    let entry = history.node_entry(claim, deadline);
    let node = context.claim(claim).and_then(NodeClaim::node).map(str::to_owned).or(entry.node.take());
    let outcome = Some(NodeOutcome::Expired);
    *entry = NodeEntry { claim: claim.into(), node, at: deadline, drained: true, outcome, ..NodeEntry::default() };
}

fn record_deletion(context: &PoolContext<'_>, history: &mut History, name: &str, replacement: Option<String>) {
    *history.node_entry(name, context.now) = NodeEntry {
        claim: name.into(),
        node: context.claim(name).and_then(NodeClaim::node).map(str::to_owned),
        at: context.now.trunc_subsecs(0),
        drained: true,
        reason: due_reason(context, name),
        method: Some(if replacement.is_none() { DrainMethod::ForcefulFallback } else { DrainMethod::Placeholder }),
        replacement,
        outcome: None,
    };
}

fn due_reason(context: &PoolContext<'_>, claim: &str) -> Option<Due> {
    let of_rotation = context.census.as_ref()?.anchored.get(claim).copied();
    of_rotation.or_else(|| Some(context.candidates().iter().find(|candidate| candidate.claim == claim)?.due))
}
