//! PodDisruptionBudgets over several nodes in flight. Their drains queue behind the budget, and with a grace period
//! Karpenter deletes the Pods that still wait at its end. So such nodes go together only if the budget allows all their
//! Pods at once.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    api::{karpenter::NodeClaim, marks::Marks},
    pods::{budgets::beside, eviction, limits, workload::is_serving},
    rotation::{
        context::PoolContext,
        step::{Share, Shares},
    },
    view::Missing,
};

/// Drifted nodes whose Pods one pass reads.
const DRIFTED: usize = 100;
/// Those of them that are read first.
const FIRST_DRIFTED: usize = 6;

/// The shares of the nodes in flight, and of those that this pass starts.
#[derive(Default)]
pub struct PdbUse {
    /// Read when the first candidate has a budget.
    in_flight: Option<Shares>,
    pub started: Shares,
}

impl PdbUse {
    /// Adds a node, unless it would share a tight budget.
    pub fn take(&mut self, context: &PoolContext<'_>, marks: &Marks, claim: &NodeClaim) -> Result<bool, Missing> {
        let Some(own) = self.fitting(context, marks, claim)? else { return Ok(false) };
        self.started.extend(own);
        Ok(true)
    }

    /// The shares of a node; `None` if it would share a tight budget.
    pub fn fitting(&mut self, context: &PoolContext<'_>, marks: &Marks, claim: &NodeClaim) -> Result<Option<Shares>, Missing> {
        let own = shares(context, claim)?;
        if !own.0.is_empty() && self.in_flight.is_none() {
            self.in_flight = Some(in_flight(context, marks)?);
        }
        Ok(own.beside(self.in_flight.as_ref().unwrap_or(&Shares::default())).filter(|own| self.started.admit(own)))
    }
}

/// `at_once` if any so many drifted nodes can be drained together, else 1.
pub fn for_drift(context: &PoolContext<'_>, at_once: usize) -> Result<usize, Missing> {
    let mut next: Vec<&NodeClaim> = context.drifted().collect();
    if at_once < 2 || next.iter().all(|claim| claim.spec.grace().is_none()) {
        return Ok(at_once);
    }
    next.sort_by_key(|claim| (!claim.is_leaving(), claim.drifted_at()));
    let allow = |count: usize| allow_any(context, next.iter().copied().take(count), at_once);
    // If any nodes share a budget, the first ones mostly do. The Pods of the others need no list then.
    let is_safe = allow(FIRST_DRIFTED)? && allow(DRIFTED.max(2 * at_once))?;
    Ok(if is_safe { at_once } else { 1 })
}

/// `marks` is the present record of this pool.
fn in_flight(context: &PoolContext<'_>, marks: &Marks) -> Result<Shares, Missing> {
    let others = context.records.pools.iter().filter(|(pool, _)| **pool != context.name()).map(|(_, other)| &*other.marks);
    let by_karpenter = others.chain([marks]).flat_map(|marks| &marks.claims).filter(|(_, mark)| mark.is_in_flight());
    let names: BTreeSet<&str> = by_karpenter.map(|(name, _)| name.as_str()).chain(context.records.anchored()).collect();
    let claims = names.into_iter().filter_map(|name| context.view.claims.get(name));
    let mut all = Shares::default();
    Missing::all(claims.map(|claim| shares(context, claim)))?.into_iter().for_each(|own| all.extend(own));
    Ok(all)
}

/// Whether any `at_once` of these nodes can be drained together. Karpenter chooses among drifted nodes.
fn allow_any<'a>(context: &PoolContext<'_>, claims: impl Iterator<Item = &'a NodeClaim>, at_once: usize) -> Result<bool, Missing> {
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

/// The budgets over the Ready Pods of a node. A node that can't be judged has none: it is held, or it drains already.
fn shares(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Shares, Missing> {
    let pods = context.view.or_default(context.view.pods_of_claim(claim))?;
    let budgets = &context.view.facts.budgets;
    let mut shares = Shares::default();
    let are_read = context.view.or_default(context.view.budgets_of(pods).map(|()| true))?;
    if !are_read || limits::of_budgets(pods, budgets).is_some() {
        return Ok(shares);
    }
    for pod in pods.iter().filter(|pod| is_serving(pod) && eviction::is_waited_for(pod, context.now)) {
        for budget in beside(pod, budgets).selecting(pod) {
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
