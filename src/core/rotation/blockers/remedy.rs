//! Chooses the advice for a held node. `cli/simulate/tests/remedies.rs` tries each change that it
//! advises.

use k8s_openapi::{api::policy::v1::PodDisruptionBudget, apimachinery::pkg::util::intstr::IntOrString};

use crate::{
    api::{karpenter::NodeClaim, keys, pod::Pod},
    pods::{
        budgets::in_namespace_of,
        eviction::{Cause, HeldPod},
        has_volume, runs_to_completion,
        workload::Workload,
    },
    rotation::{context::PoolContext, rollouts},
};

const DOWNTIME: &str = "That means downtime for a single replica";

/// Returns advice on how to release a held node. It is about the first held Pod that doesn't end by itself, or else the
/// first held Pod.
pub fn for_held_pods(context: &PoolContext<'_>, claim: &NodeClaim, held: &[HeldPod<'_>]) -> Option<String> {
    let HeldPod { pod, holds } = held.iter().find(|held| !held.ends_by_itself()).or(held.first())?;
    let unprotect = format!("annotate it with {}: {}{}", keys::MOVE, keys::BY_DRAIN, missing_component(context.config.drains, "drains"));
    Some(match holds.last()?.cause {
        Cause::Terminating => "Wait until the Pod has terminated".into(),
        Cause::Protected | Cause::ProtectedForAWhile if runs_to_completion(pod) => {
            format!("Wait until the Pod completes. To allow its eviction during a window, {unprotect}")
        }
        Cause::ProtectedForAWhile => {
            format!("Wait until the protection ends. To allow the Pod's eviction during a window, {unprotect}. {DOWNTIME}")
        }
        Cause::Protected => format!("To allow the Pod's eviction during a window, {unprotect}. {DOWNTIME}"),
        Cause::BudgetAllowsNothing => release_from_strict_pdb(context, claim, pod),
        Cause::LocalVolume => "Migrate the data to another node, then delete the Pod and its PersistentVolumeClaim".into(),
        cause @ (Cause::SeveralBudgets | Cause::BudgetUnjudged | Cause::BudgetUsedUp) => repair_pdb(cause)?.into(),
    })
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

/// Returns the advice for a Pod whose PDB never allows an eviction.
fn release_from_strict_pdb(context: &PoolContext<'_>, claim: &NodeClaim, pod: &Pod) -> String {
    let otherwise = if claim.spec.grace().is_some() { "ends by force, with downtime" } else { "gets stuck" };
    let by_operator = format!(
        "If an operator moves the Pod when its eviction is attempted, annotate it with {}: {}. If none does, that drain {otherwise}",
        keys::MOVE,
        keys::BY_DRAIN
    );
    if has_operator(pod) && claim.spec.grace().is_none() {
        let node = claim.node().unwrap_or_default();
        return format!(
            "If its operator moves the Pod when the node is cordoned, `noderotation rotate {node}` tries that now. {by_operator}"
        );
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
fn is_alone(context: &PoolContext<'_>, pod: &Pod) -> bool {
    pdb_of(context, pod).and_then(|budget| budget.status.as_ref()).is_some_and(|status| status.expected_pods == 1)
}

fn pdb_of<'a>(context: &PoolContext<'a>, pod: &'a Pod) -> Option<&'a PodDisruptionBudget> {
    in_namespace_of(pod, &context.view.facts.budgets).selecting(pod).next()
}
