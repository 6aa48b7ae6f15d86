//! Limits concurrent drains of nodes that share a PDB.
//!
//! Their evictions queue behind the PDB, and Karpenter deletes the Pods that still wait when `terminationGracePeriod`
//! ends. So such nodes are drained together only if the PDB allows all their Pods to be evicted at once.

use std::collections::BTreeSet;

use crate::{
    api::karpenter::NodeClaim,
    pods::{budgets::in_namespace_of, eviction, limits, workload::is_serving},
    rotation::{
        context::PoolContext,
        step::{Share, Shares},
    },
    view::Missing,
};

/// The PDB disruptions needed by the nodes in flight. They are computed only when a candidate has a PDB.
#[derive(Default)]
pub(super) struct PdbUse(Option<Shares>);

impl PdbUse {
    /// Returns the PDB disruptions that this node needs, or `None` if the nodes in flight leave too few. Nodes in flight
    /// whose Pods can't be read may need all of them.
    pub(super) fn shares_if_allowed(&mut self, context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Shares>, Missing> {
        // If the node's own Pods can't be read, it is held.
        let own = context.view.or_default_if_failed(shares(context, claim))?;
        if own.0.is_empty() {
            return Ok(Some(own));
        }
        if self.0.is_none() {
            self.0 = context.view.or_default_if_failed(shares_in_flight(context).map(Some))?;
        }
        Ok(self.0.as_ref().and_then(|in_flight| own.beside(in_flight)))
    }
}

/// Returns the PDB disruptions needed by the nodes in flight in all NodePools.
fn shares_in_flight(context: &PoolContext<'_>) -> Result<Shares, Missing> {
    let slow_drains = context.records.pools.values().flat_map(|stored| stored.slow_drains.claims.keys());
    let names: BTreeSet<&str> = slow_drains.map(String::as_str).chain(context.records.anchored()).collect();
    // A node that waits for its Jobs reserves its disruptions when they have finished.
    let claims = names.into_iter().filter_map(|name| context.view.claims.get(name)).filter(|claim| !claim.awaits_jobs());
    let mut all = Shares::default();
    Missing::all(claims.map(|claim| shares(context, claim)))?.into_iter().for_each(|own| all.extend(own));
    Ok(all)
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
