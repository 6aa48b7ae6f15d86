//! The advice of `NodeHeld` for a Pod that holds its node.

use crate::{
    api::{karpenter::NodeClaim, keys, pod::Pod},
    pods::{
        eviction::{Cause, HeldPod},
        has_volume, runs_to_completion,
        workload::Workload,
    },
    rotation::{context::PoolContext, rollouts},
};

/// For the first Pod that doesn't end by itself, or else for the first one.
pub fn of(context: &PoolContext<'_>, claim: &NodeClaim, held: &[HeldPod<'_>]) -> Option<String> {
    let config = context.config;
    let HeldPod { pod, holds } = held.iter().find(|held| !held.ends_by_itself()).or(held.first())?;
    let needs = |is_there: bool, component: &str| if is_there { String::new() } else { format!(", and add the component `{component}`") };
    let drain = format!("annotate it with {}: {}", keys::MOVE, keys::BY_DRAIN);
    let unprotect = format!("{drain}{}", needs(config.drains, "drains"));
    Some(match holds.last()?.cause {
        Cause::Terminating => "Wait until the Pod has stopped".into(),
        Cause::ProtectedForAWhile => format!("Wait until the protection ends. If the Pod may move in a window, {unprotect}"),
        Cause::Protected if runs_to_completion(pod) => format!("Wait until the Pod has ended. If a window may end it, {unprotect}"),
        Cause::Protected => format!("If the Pod may move in a window, {unprotect}"),
        Cause::SeveralBudgets => "Let only one budget select the Pod".into(),
        Cause::BudgetUnjudged => "Correct the budget, or look at kube-controller-manager".into(),
        Cause::BudgetUsedUp => "Repair the unready Pods of the budget, or let it allow more".into(),
        Cause::BudgetAllowsNothing if let Some(why) = rollouts::why_abandoned(context, claim, pod) => {
            format!("Let the PodDisruptionBudget allow a disruption, for example with another replica. {why}")
        }
        Cause::BudgetAllowsNothing if may_roll_out(pod) => format!(
            "Let the budget allow a disruption, as by another replica. A single replica can move by {}: {}{}",
            keys::MOVE,
            keys::BY_ROLLOUT,
            needs(config.rollouts, "rollouts")
        ),
        Cause::BudgetAllowsNothing => {
            format!("Let the budget allow a disruption. If an operator moves the Pod when its eviction is tried, {drain}")
        }
        Cause::LocalVolume => "Move the data to another node, and delete the Pod with its PersistentVolumeClaim".into(),
    })
}

fn may_roll_out(pod: &Pod) -> bool {
    let is_of_deployment = Workload::of(pod).is_some_and(|workload| workload.kind() == "Deployment");
    is_of_deployment && !has_volume(pod) && pod.metadata.annotation(keys::MOVE).is_none()
}
