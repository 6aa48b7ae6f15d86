//! Keeps Karpenter from replacing drifted nodes that are held. Karpenter knows nothing of holds, so a pass annotates
//! those nodes with `do-not-disrupt`, or closes noderotation's NodePool disruption budget.

use std::collections::BTreeSet;

use crate::{
    api::{karpenter::NodeClaim, keys},
    effect::{Effect, NodeWrite},
    rotation::{
        blocker_table::{Act, Ends},
        blockers::{checks, override_events, pool},
        context::PoolContext,
        notice::Notice,
        state::PoolState,
        step::Planned,
    },
    view::Missing,
};

/// The maximum number of nodes that one pass annotates.
const IN_A_PASS: usize = 100;
/// The maximum number of protected nodes. With more, the NodePool disruption budget stays closed.
pub(crate) const MOST: usize = 250;

/// The measures that keep held drifted nodes from Karpenter.
#[derive(Default)]
pub(crate) struct DriftGuard {
    /// Whether the NodePool disruption budget must allow no drift in this pass.
    pub closes_budget: bool,
    /// The NodeClaims whose Nodes are protected from Karpenter. The sweep unprotects all others.
    pub protected: BTreeSet<String>,
    /// The writes that protect Nodes. The record with `protected` must be stored first.
    pub writes: Vec<Planned>,
    /// Events about nodes that are left to Karpenter although a safeguard applies.
    pub events: Vec<Notice>,
}

/// Finds the drifted nodes that are held, and decides whether to protect each of them or to close the NodePool
/// disruption budget.
pub(crate) fn protect_held_nodes(context: &PoolContext<'_>, state: &PoolState) -> Result<DriftGuard, Missing> {
    let mut guard = DriftGuard::default();
    let is_waiting = |claim: &&NodeClaim| !claim.is_leaving() && !context.is_anchored(&claim.metadata.name);
    let waiting: Vec<&NodeClaim> = context.drifted().filter(is_waiting).collect();
    if !context.settings().drift_in_windows || waiting.is_empty() || state.blockers.gates().any(|gate| gate.stops(Act::OpenDrift)) {
        return Ok(guard);
    }
    let mut held = checks::against_drift(context, &waiting)?;
    for claim in waiting.into_iter().filter(|_| !state.of_each_node.allow(Act::OpenDrift)) {
        match pool::first_blocking(context, claim, state.of_each_node.stopping(Act::OpenDrift))? {
            _ if held.iter().any(|(other, _)| other.metadata.name == claim.metadata.name) => {}
            Some(safeguard) => held.push((claim, safeguard.clone())),
            None => guard.events.extend(override_events::for_safeguards(context, claim, state.stopping(Act::Start))?),
        }
    }
    for (claim, hold) in held {
        // For a short time, a closed budget is cheaper than a write on each held node.
        if hold.kind.row().ends == Ends::Soon || guard.protected.len() == MOST {
            guard.closes_budget = true;
            continue;
        }
        let (name, node) = (&claim.metadata.name, claim.node().unwrap_or_default());
        guard.protected.insert(name.clone());
        let is_protected = context.view.marked.get(node).is_some_and(|node| node.metadata.annotation(keys::SURGE_FOR).is_some());
        let protect = Effect::Node(node.into(), NodeWrite::Protect { claim: name.clone() });
        guard.writes.extend((!is_protected).then(|| context.dispensable(protect).gone_is_fine()));
    }
    // The budget opens in the pass after the last write, which confirms that the write succeeded.
    guard.closes_budget |= !guard.writes.is_empty();
    guard.writes.truncate(IN_A_PASS);
    Ok(guard)
}
