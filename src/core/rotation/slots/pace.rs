//! Estimates what limits a NodePool's concurrent replacements besides its slots, for `plan` and `status`. Passes apply
//! these limits node by node, and don't read the Pods that this estimate needs.

use std::collections::BTreeMap;

use crate::{
    api::karpenter::NodeClaim,
    pods::{
        budgets::in_namespace_of,
        workload::{Workload, is_serving},
    },
    rotation::{
        context::PoolContext,
        recovery::workload_status::majority_of,
        step::{Share, Shares},
        surge::size::pools_for,
    },
    view::Missing,
};

/// The minimum and maximum size of the sample of nodes whose Pods are read.
const SAMPLE: (usize, usize) = (20, 80);
/// The minimum number of rounds that makes a sample meaningful. With fewer, it may just have included a small workload
/// twice.
const ROUNDS: usize = 4;

/// A limit on concurrent replacements, and its cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PaceLimit {
    /// The nodes that can be replaced at a time.
    pub nodes: usize,
    pub cause: String,
}

/// Returns the strictest limit from PDBs, workloads, `spec.limits` and `--max-in-flight`, if it allows at most `slots`
/// nodes at a time.
pub(crate) fn strictest_limit(context: &PoolContext<'_>, slots: usize) -> Result<Option<PaceLimit>, Missing> {
    let by_cluster = context.config.max_in_flight.map(|nodes| PaceLimit { nodes, cause: "--max-in-flight".into() });
    let limits = [by_workloads(context, slots)?, by_nodepool_limits(context, slots), by_cluster];
    Ok(limits.into_iter().flatten().filter(|limit| limit.nodes <= slots).min_by_key(|limit| limit.nodes))
}

/// Returns how many replacement nodes fit in `spec.limits` at a time, counting the rotations in flight. Returns `None`
/// if none fits, which a gate reports instead.
fn by_nodepool_limits(context: &PoolContext<'_>, slots: usize) -> Option<PaceLimit> {
    let model = context.claims.iter().find(|claim| claim.is("Initialized"))?;
    let mut spare = context.destination.spare_in(&pools_for(context, model));
    let fitting = (0..=slots).take_while(|_| {
        let fits = spare.holds(model);
        spare.take(model);
        fits
    });
    let nodes = fitting.count() + context.taken_slots();
    (nodes > 0).then(|| PaceLimit { nodes, cause: "the headroom in spec.limits of the NodePool".into() })
}

/// Estimates how many nodes PDBs and workloads let drain at a time, by dividing a sample of nodes into rounds that can
/// drain together. Returns `None` if the sample shows no limit.
fn by_workloads(context: &PoolContext<'_>, slots: usize) -> Result<Option<PaceLimit>, Missing> {
    let mut staying = Vec::from_iter(context.claims.iter().filter(|claim| claim.is("Initialized") && !claim.metadata.is_deleting()));
    staying.sort_by_key(|claim| claim.metadata.creation_timestamp);
    // Nodes of one age have the same workloads, so the sample is spread over all ages.
    let step = staying.len().div_ceil((slots * ROUNDS).clamp(SAMPLE.0, SAMPLE.1)).max(1);
    let sample =
        Missing::all(staying.iter().step_by(step).map(|claim| context.view.or_default_if_failed(shares_when_healthy(context, claim))))?;
    let mut rounds: Vec<Shares> = Vec::new();
    let mut conflicts: BTreeMap<&str, usize> = BTreeMap::new();
    for needs in &sample {
        rounds.iter().filter_map(|round| round.conflict(needs)).for_each(|cause| *conflicts.entry(cause).or_default() += 1);
        match rounds.iter_mut().find(|round| round.admit(needs)) {
            Some(round) => round.extend(needs.clone()),
            None => rounds.push(needs.clone()),
        }
    }
    let cause = conflicts.into_iter().max_by_key(|(_, count)| *count).filter(|_| step == 1 || rounds.len() >= ROUNDS);
    Ok(cause.map(|(cause, _)| PaceLimit { nodes: sample.len().div_ceil(rounds.len()), cause: cause.into() }))
}

/// Returns how many Pods this node's drain evicts from each PDB and workload, and how many disruptions those allow
/// while all their Pods are Ready.
fn shares_when_healthy(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Shares, Missing> {
    let view = context.view;
    let pods = view.pods_of_claim(claim)?;
    Missing::both(
        view.budgets_of(pods),
        Missing::all(pods.ready_workloads().iter().map(|workload| view.or_default_if_failed(view.scale(workload)))),
    )?;
    let mut needs = Shares::default();
    for pod in pods.iter().filter(|pod| is_serving(pod)) {
        for budget in in_namespace_of(pod, &view.facts.budgets).selecting(pod) {
            let allowed = budget.status.as_ref().map_or(0, |status| status.expected_pods.saturating_sub(status.desired_healthy));
            let name = format!("PodDisruptionBudget {}/{}", pod.metadata.namespace, budget.metadata.name.as_deref().unwrap_or_default());
            // Without a grace period, drains can queue behind it.
            needs.add(name, Share { pods: 1, allowed: allowed.try_into().unwrap_or_default(), is_strict: claim.spec.grace().is_some() });
        }
        let Some(workload) = Workload::of(pod).filter(|_| !context.settings().settle_timeout.is_zero()) else { continue };
        if view.min_ready(&workload)? > 0 {
            needs.add(format!("minReadySeconds of {workload}"), Share { pods: 1, allowed: 0, is_strict: true });
        } else if let Some(wanted) = view.or_default_if_failed(view.scale(&workload))? {
            let share = Share { pods: 1, allowed: wanted.saturating_sub(majority_of(wanted)), is_strict: true };
            needs.add(format!("{workload}, which must keep more than half of its {wanted} Pods Ready"), share);
        }
    }
    Ok(needs)
}
