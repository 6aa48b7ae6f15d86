//! Predicts and counts the drains in which Karpenter forcibly deletes Pods at the end of `terminationGracePeriod`.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        pod::Pod,
        safe_text::{NAMED, list_first},
        time::{Time, format_duration, from_api, later, to_annotation},
    },
    pods::{budgets::in_namespace_of, eviction, eviction::pod_grace_period, is_placeholder, limits, pod_name, workload::is_serving},
    rotation::{context::PoolContext, notice::Notice, rollouts},
    view::Missing,
};

/// A Pod that took longer than this to become Ready is ignored, because it had some other problem.
const LONGEST_START: TimeDelta = TimeDelta::hours(1);
/// How long Karpenter may take to try the first evictions of a drain.
const FIRST_EVICTIONS: TimeDelta = TimeDelta::seconds(15);

/// Returns a `ForceExpected` warning if a PDB would keep this node's drain from finishing within
/// `terminationGracePeriod`.
///
/// Each eviction under a PDB waits for the previous Pod's successor, which is assumed to start as fast as the fastest
/// current Pod did. The node's Pods and PDBs must have been read already.
pub(crate) fn expected(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Notice> {
    let (grace, pods) = (claim.spec.grace()?, context.view.pods_of_claim(claim).ok()?);
    let budgets = Some(&context.view.facts.budgets).filter(|budgets| limits::exceeded_by_pdbs(pods, budgets).is_none())?;
    let mut queues: BTreeMap<_, Vec<&Pod>> = BTreeMap::new();
    let by_rollout = rollouts::not_evicted(context, claim).unwrap_or_default();
    let is_evicted = |pod: &Pod| eviction::is_waited_for(pod, context.now) && !by_rollout.iter().any(|other| std::ptr::eq(*other, pod));
    for pod in pods.iter().filter(|pod| is_serving(pod) && is_evicted(pod)) {
        for budget in in_namespace_of(pod, budgets).selecting(pod) {
            let allowed = budget.status.as_ref().map_or(0, |status| status.disruptions_allowed);
            queues.entry((&pod.metadata.namespace, budget.metadata.name.as_deref(), allowed)).or_default().push(pod);
        }
    }
    queues.into_iter().find_map(|((namespace, budget, allowed), pods)| {
        if allowed == 0 {
            return blocking_pdb_warning(context, claim, &format!("{namespace}/{}", budget.unwrap_or_default()), &pods);
        }
        let start = pods.iter().filter_map(|pod| time_to_start(pod)).min()?;
        let waits = (i32::try_from(pods.len()).ok()? - 1).checked_div(allowed).filter(|waits| *waits > 0)?;
        let needed = start * waits + pods.iter().map(|pod| pod_grace_period(pod)).max()?;
        (needed >= grace).then(|| {
            let (name, count, budget) = (&claim.metadata.name, pods.len(), budget.unwrap_or_default());
            let [start, needed, grace] = [start, needed, grace].map(format_duration);
            let message = format!(
                "PodDisruptionBudget {namespace}/{budget} lets the {count} Pods on NodeClaim {name} be evicted {allowed} at a time, and \
                 each takes {start} to start. The drain needs {needed}, but terminationGracePeriod is {grace}, so Karpenter will \
                 forcibly delete the remaining Pods. Spread the Pods across nodes, or raise terminationGracePeriod."
            );
            context.notice(Reason::ForceExpected, message).on(name)
        })
    })
}

/// Returns the `ForceExpected` warning for Pods whose PDB allows no disruptions. Pods that have opted in are left out:
/// they are meant to be deleted at the end of the grace period.
fn blocking_pdb_warning(context: &PoolContext<'_>, claim: &NodeClaim, budget: &str, pods: &[&Pod]) -> Option<Notice> {
    let (name, grace) = (&claim.metadata.name, format_duration(claim.spec.grace()?));
    let pods = list_pods(pods.iter().filter(|pod| !eviction::has_opted_in(pod)).map(|pod| pod_name(pod)))?;
    let message = format!(
        "PodDisruptionBudget {budget} allows no disruptions. Unless that changes, Karpenter forcibly deletes these Pods when \
         NodeClaim {name} has been draining for {grace}: {pods}. Make the PDB allow a disruption."
    );
    Some(context.notice(Reason::ForceExpected, message).on(name))
}

/// Returns how long the Pod took from its creation to its Ready condition, unless that exceeds an hour.
fn time_to_start(pod: &Pod) -> Option<TimeDelta> {
    let ready = pod.status.as_ref()?.conditions.iter().flatten().find(|condition| condition.type_ == "Ready")?;
    Some(from_api(ready.last_transition_time.as_ref()?) - pod.metadata.creation_timestamp?).filter(|time| *time <= LONGEST_START)
}

/// Adds the rotations whose drains end by force to `counted`, and returns an Event for each new one. The NodeClaim can
/// be gone before the next pass, so a drain counts if a Pod is still blocked less than one pass before its forced
/// deletion.
pub(crate) fn count(context: &PoolContext<'_>, counted: &mut BTreeSet<String>) -> Result<Vec<Notice>, Missing> {
    counted.retain(|name| context.claim(name).is_some());
    let draining = context.claims.iter().filter(|claim| claim.metadata.is_deleting() && context.is_in_flight(&claim.metadata.name));
    let uncounted = draining.filter(|claim| !counted.contains(&claim.metadata.name));
    let found = Missing::all(uncounted.map(|claim| context.view.or_default_if_failed(forced_drain_event(context, claim))))?;
    let events: Vec<Notice> = found.into_iter().flatten().collect();
    counted.extend(events.iter().map(|event| event.subject.clone()));
    Ok(events)
}

/// Returns a `DrainForced` Event if Karpenter is about to delete Pods of this draining node that it could not evict.
fn forced_drain_event(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Notice>, Missing> {
    let Some((deleted, grace)) = claim.metadata.deletion_timestamp.zip(claim.spec.grace()) else { return Ok(None) };
    // A node that expired during its rotation is counted as an expiration instead.
    if claim.deadline().is_some_and(|deadline| deadline <= deleted) {
        return Ok(None);
    }
    let end: Time = later(deleted, grace);
    let pods = context.view.pods_of_claim(claim)?;
    let is_evicted = |pod: &&Pod| eviction::is_waited_for(pod, context.now) && !is_placeholder(pod, &context.config.placeholder.namespace);
    let is_due = |pod: &&Pod| is_evicted(pod) && later(end, -pod_grace_period(pod)) <= context.horizon();
    let due = Vec::from_iter(pods.iter().filter(is_due));
    let mut ended = context.view.or_default_if_failed(protected_pods(context, pods, &due, grace))?;
    if context.now - deleted >= FIRST_EVICTIONS {
        // No object shows that a webhook refuses an eviction.
        let refused = eviction::first_tier(pods, context.now).into_iter().filter(|pod| !pod.metadata.is_deleting());
        ended.extend(refused.filter(is_due).map(pod_name));
    }
    let Some(pods) = list_pods(ended.into_iter()) else { return Ok(None) };
    let (name, end) = (&claim.metadata.name, to_annotation(end));
    let message = format!("The terminationGracePeriod of NodeClaim {name} ends at {end}, so Karpenter forcibly deletes these Pods: {pods}");
    Ok(Some(context.notice(Reason::DrainForced, message).on(name)))
}

/// Returns the names of the `due` Pods that Karpenter deletes despite a PDB or `do-not-disrupt`, in whichever tier.
fn protected_pods(context: &PoolContext<'_>, on_node: &[Pod], due: &[&Pod], grace: TimeDelta) -> Result<BTreeSet<String>, Missing> {
    context.view.budgets_of(due.iter().copied())?;
    let budgets = &context.view.facts.budgets;
    if limits::exceeded_by_pdbs(on_node, budgets).is_some() {
        return Ok(BTreeSet::new());
    }
    let is_held = |pod: &Pod| !pod.metadata.is_deleting() && !eviction::holding([(pod, None)].into_iter(), budgets, context.now).is_empty();
    let is_never_asked = |pod: &Pod| pod_grace_period(pod) >= grace && in_namespace_of(pod, budgets).selecting(pod).next().is_some();
    Ok(due.iter().filter(|pod| is_held(pod) || is_never_asked(pod)).map(|pod| pod_name(pod)).collect())
}

/// Joins the first few Pod names in sorted order, or returns `None` if there are none.
pub(super) fn list_pods(pods: impl Iterator<Item = String>) -> Option<String> {
    let mut pods: Vec<String> = pods.collect();
    pods.sort();
    (!pods.is_empty()).then(|| list_first(pods, NAMED))
}
