//! Chooses the advice for a held node or a blocked drain. `cli/simulate/tests/remedies.rs` tries each change that it
//! advises.

use k8s_openapi::{api::policy::v1::PodDisruptionBudget, apimachinery::pkg::util::intstr::IntOrString};

use crate::{
    api::{karpenter::NodeClaim, keys, pod::Pod},
    pods::{
        budgets::{awaits_a_successor, in_namespace_of},
        eviction::{self, Cause, HeldPod},
        has_volume, is_ownerless, limits, may_never_complete, pod_name, runs_to_completion,
        workload::Workload,
    },
    rotation::{context::PoolContext, rollouts},
};

const DOWNTIME: &str = "That means downtime for a single replica";

/// Returns advice on how to release a held node. It is about the first held Pod that would be lost or lose data, or else one
/// that may never end while Jobs are spared, or else the first that doesn't end by itself, or else the first.
pub(crate) fn for_held_pods(context: &PoolContext<'_>, claim: &NodeClaim, held: &[HeldPod<'_>], spares_jobs: bool) -> Option<String> {
    let with_data = held.iter().find(|held| held.would_lose_data());
    if with_data.is_none() && held.iter().any(|held| held.would_be_lost(claim.spec.grace(), context.now)) {
        return Some(release_from_ownerless_pod(claim));
    }
    let may_be_idle = |held: &&HeldPod<'_>| held.would_lose_work(context.now) && may_never_complete(held.pod, context.now);
    if let Some(HeldPod { pod, .. }) = held.iter().find(may_be_idle).filter(|_| spares_jobs && with_data.is_none()) {
        let template = if is_ownerless(pod) { "" } else { " and its template" };
        return Some(format!(
            "If Pod {} only waits for work, annotate it{template} with {}: {}. The node's last window then kills such Pods once they \
             are 6 hours old, even if they are busy",
            pod_name(pod),
            keys::MOVE,
            keys::BY_EVICTION
        ));
    }
    let stays = |held: &&HeldPod<'_>| !held.ends_by_itself() || held.pod.start_error(context.now).is_some();
    let HeldPod { pod, holds } = with_data.or(held.iter().find(stays)).or(held.first())?;
    let unprotect = format!("annotate it with {}: {}{}", keys::MOVE, keys::BY_DRAIN, missing_component(context.config.drains, "drains"));
    Some(match holds.last()?.cause {
        Cause::Terminating => "Wait until the Pod has terminated".into(),
        _ if pod.start_error(context.now).is_some() => "Fix or delete the Pod".into(),
        Cause::Protected | Cause::ProtectedForAWhile if runs_to_completion(pod) => {
            format!("{}. To allow its eviction during a window, {unprotect}", await_completion(pod))
        }
        Cause::SeveralBudgets | Cause::BudgetUnjudged | Cause::BudgetUsedUp | Cause::BudgetAllowsNothing if runs_to_completion(pod) => {
            await_completion(pod).into()
        }
        Cause::ProtectedForAWhile => {
            format!("Wait until the protection ends. To allow the Pod's eviction during a window, {unprotect}. {DOWNTIME}")
        }
        Cause::Protected => format!("To allow the Pod's eviction during a window, {unprotect}. {DOWNTIME}"),
        Cause::BudgetAllowsNothing => release_from_strict_pdb(context, claim, pod),
        Cause::LocalVolume => release_from_local_volume(claim, pod),
        cause @ (Cause::SeveralBudgets | Cause::BudgetUnjudged | Cause::BudgetUsedUp) => repair_pdb(cause)?.into(),
    })
}

/// Returns the advice for a Pod that runs to completion. A sidecar that isn't an init container keeps it running.
fn await_completion(pod: &Pod) -> &'static str {
    match pod.spec.as_ref().map(|spec| spec.containers.len()) {
        Some(2..) => "Wait until the Pod completes. If its work is done and only a sidecar still runs, delete it, and use a native sidecar",
        _ => "Wait until the Pod completes",
    }
}

/// Returns advice on how to unblock a drain that has begun. It is too late for a rollout then.
pub(crate) fn for_drain(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<String> {
    let held = blocking_drain(context, claim);
    let HeldPod { pod, holds } = held.iter().find(|held| !held.ends_by_itself())?;
    match holds.last()?.cause {
        Cause::Protected => Some(format!("Remove {} from the Pod. {DOWNTIME}", keys::DO_NOT_DISRUPT)),
        Cause::BudgetAllowsNothing if has_operator(pod) => Some("Use the Pod's operator to move it".into()),
        Cause::BudgetAllowsNothing => Some(change_pdb(context, pod)),
        cause => repair_pdb(cause).map(str::to_owned),
    }
}

/// Whether a Pod blocks the node's drain until a user acts or Karpenter forces it.
pub(crate) fn is_drain_hopeless(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let is_permanent = |pod: &Pod, cause: Cause| match cause {
        Cause::Protected | Cause::SeveralBudgets => true,
        Cause::BudgetAllowsNothing => pdb_of(context, pod).is_some_and(|budget| !awaits_a_successor(budget, context.now)),
        _ => false,
    };
    let may_move = |held: &HeldPod<'_>| held.ends_by_itself() || eviction::has_opted_in(held.pod);
    blocking_drain(context, claim).iter().any(|held| !may_move(held) && held.holds.iter().any(|hold| is_permanent(held.pod, hold.cause)))
}

/// Whether only Pods that an operator might move hold the node, as it does with the primary of a database.
pub(crate) fn may_operator_end_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let held = blocking_drain(context, claim);
    let may_move = |held: &HeldPod<'_>| {
        let has_strict_pdb = held.holds.iter().all(|hold| hold.cause == Cause::BudgetAllowsNothing);
        has_strict_pdb && Workload::of(held.pod).is_some_and(|workload| !["Deployment", "ReplicaSet"].contains(&workload.kind()))
    };
    !held.is_empty() && held.iter().all(may_move)
}

/// Returns the Pods that Karpenter would evict first, and can't. It is empty unless they and their PDBs have been read.
pub(crate) fn blocking_drain<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Vec<HeldPod<'a>> {
    let budgets = &context.view.facts.budgets;
    match context.view.pods_of_claim(claim) {
        Ok(pods) if limits::exceeded_by_pdbs(pods, budgets).is_none() => {
            let next = eviction::first_tier(pods, context.now).into_iter().map(|pod| (pod, None));
            eviction::holding_within(next, budgets, context.drain_period(claim))
        }
        Ok(_) | Err(_) => Vec::new(),
    }
}

/// Returns the advice for a PDB that would allow the eviction if it worked as intended.
fn repair_pdb(cause: Cause) -> Option<&'static str> {
    match cause {
        Cause::SeveralBudgets => Some("Change the PDB selectors so that only one PDB selects the Pod"),
        Cause::BudgetUnjudged => Some("Fix the PDB, or check that kube-controller-manager updates its status"),
        Cause::BudgetUsedUp => Some("Fix the unready Pods that the PDB selects"),
        _ => None,
    }
}

/// Returns the advice for a Pod with a local volume. Without a grace period, nothing but a migration releases its node.
fn release_from_local_volume(claim: &NodeClaim, pod: &Pod) -> String {
    if claim.spec.grace().is_none() || eviction::allows_eviction(pod) {
        return "Migrate the data to another node, then delete the Pod and its PersistentVolumeClaim".into();
    }
    format!(
        "Instead of a migration, you can run `noderotation rotate {}`, which destroys the data. If the workload rebuilds a lost replica, \
         annotate the Pod with {}: {}, and the node is replaced in its last window",
        claim.node().unwrap_or_default(),
        keys::MOVE,
        keys::BY_EVICTION
    )
}

/// Returns the advice for a protected Pod without an owner. Without a grace period, no drain would end it.
fn release_from_ownerless_pod(claim: &NodeClaim) -> String {
    if claim.spec.grace().is_none() {
        return "Delete the Pod when it is no longer needed, or run it with a controller".into();
    }
    format!("To give the Pod up for good in the node's last window, annotate it with {}: {}", keys::MOVE, keys::BY_EVICTION)
}

/// Returns the advice for a Pod whose PDB never allows an eviction.
fn release_from_strict_pdb(context: &PoolContext<'_>, claim: &NodeClaim, pod: &Pod) -> String {
    let otherwise = if claim.spec.grace().is_some() { "ends by force, with downtime" } else { "gets stuck" };
    let by_operator = format!(
        "If an operator moves the Pod when its node is cordoned or its eviction is attempted, annotate it with {}: {}. If none does, that \
         drain {otherwise}",
        keys::MOVE,
        keys::BY_DRAIN
    );
    if has_operator(pod) && claim.spec.grace().is_none() {
        return format!("{by_operator}. `noderotation rotate {}` only tries the cordon, once", claim.node().unwrap_or_default());
    }
    if has_operator(pod) {
        return by_operator;
    }
    let alternative = match Workload::of(pod) {
        Some(workload) if workload.kind() == "Deployment" => {
            rollouts::why_abandoned(context, claim, pod).or_else(|| offer_rollout(context, pod, &workload))
        }
        Some(_) | None => Some(by_operator),
    };
    Vec::from_iter([change_pdb(context, pod)].into_iter().chain(alternative)).join(". ")
}

/// Returns the advice to make a PDB allow an eviction, with another replica if that is enough.
fn change_pdb(context: &PoolContext<'_>, pod: &Pod) -> String {
    let budget = pdb_of(context, pod);
    let downtime = if is_alone(context, pod) { ", which means downtime for its only Pod" } else { "" };
    let is_scalable = Workload::of(pod).is_some_and(|workload| workload.kind() == "Deployment") && !has_volume(pod);
    if is_scalable && budget.is_some_and(allows_one_with_another_pod) {
        return format!("Add a replica, or relax the PDB{downtime}");
    }
    format!("Relax the PDB{downtime}")
}

/// Whether a PDB would allow a disruption if it had one more Pod. Kubernetes rounds a percentage up.
fn allows_one_with_another_pod(budget: &PodDisruptionBudget) -> bool {
    let pods = budget.status.as_ref().map_or(0, |status| i64::from(status.expected_pods));
    match budget.spec.as_ref().and_then(|spec| spec.min_available.as_ref()) {
        Some(IntOrString::Int(least)) => i64::from(*least) <= pods,
        Some(IntOrString::String(percent)) => {
            percent.trim_end_matches('%').parse::<u8>().is_ok_and(|percent| i64::from(percent) * (pods + 1) <= 100 * pods)
        }
        None => false,
    }
}

/// Returns the advice to move a single replica by a rollout. The Deployment has only been read if its Namespace has opted
/// in, and then something rules a rollout out.
fn offer_rollout(context: &PoolContext<'_>, pod: &Pod, workload: &Workload) -> Option<String> {
    let has_chosen =
        pod.metadata.annotation(keys::MOVE).is_some() || context.view.deployment(workload.namespace(), workload.name()).is_ok();
    if has_chosen || has_volume(pod) || !is_alone(context, pod) || rollouts::obstacle_of_pod(pod).is_some() {
        return None;
    }
    Some(format!(
        "If the Deployment's strategy starts a new Pod before it stops the old one (not Recreate), a rollout can move it instead: \
         annotate its Pod template with {}: {}{}. That change restarts the Pod",
        keys::MOVE,
        keys::BY_ROLLOUT,
        missing_component(context.config.rollouts, "rollouts")
    ))
}

fn missing_component(is_installed: bool, component: &str) -> String {
    if is_installed { String::new() } else { format!(", and add the `{component}` component") }
}

/// Whether a custom resource owns the Pod. Its operator then manages the PDB too, and would revert a change.
fn has_operator(pod: &Pod) -> bool {
    Workload::of(pod).is_some_and(|workload| !["Deployment", "ReplicaSet", "StatefulSet"].contains(&workload.kind()))
}

/// Whether the Pod's PDB selects no other Pod.
pub(super) fn is_alone(context: &PoolContext<'_>, pod: &Pod) -> bool {
    pdb_of(context, pod).and_then(|budget| budget.status.as_ref()).is_some_and(|status| status.expected_pods == 1)
}

pub(crate) fn pdb_of<'a>(context: &PoolContext<'a>, pod: &'a Pod) -> Option<&'a PodDisruptionBudget> {
    in_namespace_of(pod, &context.view.facts.budgets).selecting(pod).next()
}
