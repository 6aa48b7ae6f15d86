//! Limits concurrent drains of nodes that share a PDB.
//!
//! Their evictions queue behind the PDB, and Karpenter deletes the Pods that still wait when `terminationGracePeriod`
//! ends. So such nodes are drained together only if the PDB allows all their Pods to be evicted at once.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    api::karpenter::NodeClaim,
    pods::{budgets::in_namespace_of, eviction, limits, workload::is_serving},
    rotation::{
        context::PoolContext,
        step::{Share, Shares},
    },
    stored::marks::Marks,
    view::Missing,
};

/// The number of drifted nodes whose Pods one pass reads, unless more are needed for the NodePool's slots.
const DRIFTED: usize = 100;
/// The number of drifted nodes that are checked first.
const FIRST_DRIFTED: usize = 6;

/// The PDB disruptions needed by the nodes in flight, and by those that this pass starts.
#[derive(Default)]
pub(super) struct PdbUse {
    /// The disruptions needed by the nodes in flight. This is computed only when a candidate has a PDB.
    in_flight: Option<Shares>,
    pub started: Shares,
}

impl PdbUse {
    /// Reserves the PDB disruptions that this node needs. Returns false, and reserves nothing, if other nodes leave too
    /// few.
    pub(super) fn try_reserve(&mut self, context: &PoolContext<'_>, marks: &Marks, claim: &NodeClaim) -> Result<bool, Missing> {
        let Some(own) = self.shares_if_allowed(context, marks, claim)? else { return Ok(false) };
        self.started.extend(own);
        Ok(true)
    }

    /// Returns the PDB disruptions that this node needs, or `None` if the nodes in flight or starting leave too few.
    /// Nodes in flight whose Pods can't be read may need all of them.
    pub(super) fn shares_if_allowed(
        &mut self,
        context: &PoolContext<'_>,
        marks: &Marks,
        claim: &NodeClaim,
    ) -> Result<Option<Shares>, Missing> {
        // If the node's own Pods can't be read, it is held.
        let own = context.view.or_default_if_failed(shares(context, claim))?;
        if !own.0.is_empty() && self.in_flight.is_none() {
            let Some(in_flight) = context.view.or_default_if_failed(shares_in_flight(context, marks).map(Some))? else { return Ok(None) };
            self.in_flight = Some(in_flight);
        }
        Ok(own.beside(self.in_flight.as_ref().unwrap_or(&Shares::default())).filter(|own| self.started.admit(own)))
    }
}

/// Returns how many drifted nodes can drain together: `at_once` if the PDBs allow that for any choice of nodes, and
/// otherwise 1.
pub(super) fn drift_limit(context: &PoolContext<'_>, at_once: usize) -> Result<usize, Missing> {
    let mut next: Vec<&NodeClaim> = context.drifted().collect();
    if at_once < 2 || next.iter().all(|claim| claim.spec.grace().is_none()) {
        return Ok(at_once);
    }
    next.sort_by_key(|claim| (!claim.is_leaving(), claim.drifted_at()));
    let allow =
        |count: usize| context.view.or_default_if_failed(allow_every_combination(context, next.iter().copied().take(count), at_once));
    // If any nodes share a PDB, the first few usually do. The Pods of the others then don't need to be listed.
    let is_safe = allow(FIRST_DRIFTED)? && allow(DRIFTED.max(2 * at_once))?;
    Ok(if is_safe { at_once } else { 1 })
}

/// Returns the PDB disruptions needed by the nodes in flight in all NodePools. `marks` is this NodePool's updated
/// record.
fn shares_in_flight(context: &PoolContext<'_>, marks: &Marks) -> Result<Shares, Missing> {
    let others = context.records.pools.iter().filter(|(pool, _)| **pool != context.name()).map(|(_, other)| &*other.marks);
    let by_karpenter = others.chain([marks]).flat_map(|marks| &marks.claims).filter(|(_, mark)| mark.is_in_flight());
    let names: BTreeSet<&str> = by_karpenter.map(|(name, _)| name.as_str()).chain(context.records.anchored()).collect();
    // A node that waits for its Jobs reserves its disruptions when they have finished.
    let claims = names.into_iter().filter_map(|name| context.view.claims.get(name)).filter(|claim| !claim.awaits_jobs());
    let mut all = Shares::default();
    Missing::all(claims.map(|claim| shares(context, claim)))?.into_iter().for_each(|own| all.extend(own));
    Ok(all)
}

/// Whether the PDBs allow every combination of `at_once` of these nodes to be drained together. Karpenter chooses which
/// drifted nodes it replaces.
fn allow_every_combination<'a>(
    context: &PoolContext<'_>,
    claims: impl Iterator<Item = &'a NodeClaim>,
    at_once: usize,
) -> Result<bool, Missing> {
    let mut by_budget: BTreeMap<_, Vec<Share>> = BTreeMap::new();
    for (budget, share) in Missing::all(claims.map(|claim| shares(context, claim)))?.into_iter().flat_map(|own| own.0) {
        by_budget.entry(budget).or_default().push(share);
    }
    Ok(by_budget.into_values().all(|mut nodes| {
        nodes.sort_by_key(|share| share.pods);
        let worst = nodes.iter().rev().take(at_once).copied().reduce(Share::and);
        nodes.len() < 2 || worst.is_none_or(|worst| !worst.is_overdrawn())
    }))
}

/// Returns, for each PDB, how many Ready Pods this node's drain evicts and how many disruptions are allowed. It is
/// empty for a node that exceeds a size limit, which is either held or already draining.
fn shares(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Shares, Missing> {
    let pods = context.view.within_limits(context.view.pods_of_claim(claim))?.unwrap_or_default();
    let budgets = &context.view.facts.budgets;
    let mut shares = Shares::default();
    let are_read = context.view.within_limits(context.view.budgets_of(pods))?.is_some();
    if !are_read || limits::exceeded_by_pdbs(pods, budgets).is_some() {
        return Ok(shares);
    }
    for pod in pods.iter().filter(|pod| is_serving(pod) && eviction::is_waited_for(pod, context.now)) {
        for budget in in_namespace_of(pod, budgets).selecting(pod) {
            let allowed = budget.status.as_ref().map_or(0, |status| status.disruptions_allowed);
            let share = Share { pods: 1, allowed: usize::try_from(allowed).unwrap_or_default(), is_strict: claim.spec.grace().is_some() };
            shares.add(
                ["PodDisruptionBudget ", &pod.metadata.namespace, "/", budget.metadata.name.as_deref().unwrap_or_default()].concat(),
                share,
            );
        }
    }
    Ok(shares)
}
