//! Chooses the advice in a `NodeHeld` Event.

use crate::{
    api::{karpenter::NodeClaim, keys, pod::Pod},
    pods::{
        eviction::{Cause, HeldPod},
        has_volume, runs_to_completion,
        workload::Workload,
    },
    rotation::{context::PoolContext, rollouts},
};

/// Returns advice on how to release a held node. It is about the first held Pod that doesn't end by itself, or else the
/// first held Pod.
pub fn for_held_pods(context: &PoolContext<'_>, claim: &NodeClaim, held: &[HeldPod<'_>]) -> Option<String> {
    let config = context.config;
    let HeldPod { pod, holds } = held.iter().find(|held| !held.ends_by_itself()).or(held.first())?;
    let needs = |is_there: bool, component: &str| if is_there { String::new() } else { format!(", and add the `{component}` component") };
    let drain = format!("annotate it with {}: {}", keys::MOVE, keys::BY_DRAIN);
    let unprotect = format!("{drain}{}", needs(config.drains, "drains"));
    Some(match holds.last()?.cause {
        Cause::Terminating => "Wait until the Pod has terminated".into(),
        Cause::ProtectedForAWhile => format!("Wait until the protection ends. To allow the Pod's eviction during a window, {unprotect}"),
        Cause::Protected if runs_to_completion(pod) => {
            format!("Wait until the Pod completes. To allow its eviction during a window, {unprotect}")
        }
        Cause::Protected => format!("To allow the Pod's eviction during a window, {unprotect}"),
        Cause::SeveralBudgets => "Change the PDB selectors so that only one PDB selects the Pod".into(),
        Cause::BudgetUnjudged => "Fix the PDB, or check that kube-controller-manager updates its status".into(),
        Cause::BudgetUsedUp => "Fix the unready Pods that the PDB selects, or relax the PDB".into(),
        Cause::BudgetAllowsNothing if let Some(why) = rollouts::why_abandoned(context, claim, pod) => {
            format!("Add a replica, or relax the PDB. {why}")
        }
        Cause::BudgetAllowsNothing if may_roll_out(pod) => format!(
            "Add a replica, or relax the PDB. To move a single replica with a rollout, annotate its Pod template with {}: {}{}",
            keys::MOVE,
            keys::BY_ROLLOUT,
            needs(config.rollouts, "rollouts")
        ),
        Cause::BudgetAllowsNothing => {
            format!("Relax the PDB. If a Kubernetes operator moves the Pod when its eviction is attempted, {drain}")
        }
        Cause::LocalVolume => "Migrate the data to another node, then delete the Pod and its PersistentVolumeClaim".into(),
    })
}

/// Whether a rollout is worth suggesting: the Pod belongs to a Deployment, has no persistent volume, and has no
/// `noderotation.io/move` annotation yet.
fn may_roll_out(pod: &Pod) -> bool {
    let is_of_deployment = Workload::of(pod).is_some_and(|workload| workload.kind() == "Deployment");
    is_of_deployment && !has_volume(pod) && pod.metadata.annotation(keys::MOVE).is_none()
}
