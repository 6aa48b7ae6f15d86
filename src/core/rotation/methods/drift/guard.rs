//! Karpenter chooses among the drifted nodes, and knows nothing of our holds. So the pass keeps held nodes from it by
//! `do-not-disrupt`, or closes our NodePool budget.

use std::collections::BTreeSet;

use crate::{
    api::{karpenter::NodeClaim, keys},
    effect::{Effect, NodeWrite},
    rotation::{
        blockers::{
            node, pool,
            table::{Act, Ends},
        },
        context::PoolContext,
        notice::Notice,
        report::yields,
        state::PoolState,
        step::Planned,
    },
    view::Missing,
};

/// Nodes that one pass protects.
const IN_A_PASS: usize = 100;
/// With more nodes to protect, the budget stays closed.
const MOST: usize = 500;

#[derive(Default)]
pub struct Guard {
    pub closes_budget: bool,
    /// The NodeClaims whose Nodes are kept from Karpenter. The sweep releases all others.
    pub protected: BTreeSet<String>,
    /// They need the record with `protected`.
    pub writes: Vec<Planned>,
    /// About the nodes that are left to Karpenter in spite of a safeguard.
    pub events: Vec<Notice>,
}

pub fn guard(context: &PoolContext<'_>, state: &PoolState) -> Result<Guard, Missing> {
    let mut guard = Guard::default();
    let is_waiting = |claim: &&NodeClaim| !claim.is_leaving() && !context.is_anchored(&claim.metadata.name);
    let waiting: Vec<&NodeClaim> = context.drifted().filter(is_waiting).collect();
    if !context.settings().drift_in_windows || waiting.is_empty() || state.blockers.gates().any(|gate| gate.stops(Act::OpenDrift)) {
        return Ok(guard);
    }
    let mut held = node::against_drift(context, &state.recovery, &waiting)?;
    for claim in waiting.into_iter().filter(|_| !state.of_each_node.allow(Act::OpenDrift)) {
        match pool::against(context, state, claim, state.of_each_node.stopping(Act::OpenDrift))? {
            _ if held.iter().any(|(other, _)| other.metadata.name == claim.metadata.name) => {}
            Some(safeguard) => held.push((claim, safeguard.clone())),
            None => guard.events.extend(yields::of_pool(context, state, claim)?),
        }
    }
    for (claim, hold) in held {
        // For a short time, a closed budget is cheaper than a write on each held node.
        if hold.code.row().ends == Ends::Soon || guard.protected.len() == MOST {
            guard.closes_budget = true;
            continue;
        }
        let (name, node) = (&claim.metadata.name, claim.node().unwrap_or_default());
        guard.protected.insert(name.clone());
        let is_protected = context.view.marked.get(node).is_some_and(|node| node.metadata.annotation(keys::SURGE_FOR).is_some());
        let protect = Effect::Node(node.into(), NodeWrite::Protect { claim: name.clone() });
        guard.writes.extend((!is_protected).then(|| context.dispensable(protect).gone_is_fine()));
    }
    // The budget opens in the pass after the last write, which shows that it has landed.
    guard.closes_budget |= !guard.writes.is_empty();
    guard.writes.truncate(IN_A_PASS);
    Ok(guard)
}
