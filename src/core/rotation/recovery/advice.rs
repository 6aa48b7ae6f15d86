//! Says what to do about attempts and Pods that fail, and finds that advice in a message again. No pass knows why a Pod
//! fails, or whether a user has pinned an AMI: after a new one, every good node has drifted too.

use crate::{
    pods::workload::Unready,
    rotation::{context::PoolContext, state::Absence},
};

/// The step that must come before any `rotate`, which would otherwise move more Pods to the bad AMI.
pub(crate) const PIN: &str = "If the AMI is bad, pin a good one";
pub(crate) const RAISE_SETTLE_TIMEOUT: &str = "If it only starts slowly, raise surge.settleTimeout";
pub(crate) const CHECK_BOOT: &str = "Check the instance's boot log, IAM role and network";
pub(crate) const CHECK_BOOT_UNLESS_LATE: &str = "Unless it is only late, check the instance's boot log, IAM role and network";
pub(crate) const CHECK_KARPENTER: &str = "Check that Karpenter is running";
pub(crate) const CHECK_CRONJOB: &str = "Check the CronJob's schedule, and that its Pods start";
pub(crate) const ALLOW_ON_DEMAND: &str =
    "A full capacity reservation has no room for a replacement node: allow on-demand in the NodePool too";
/// How each sentence of advice begins. `status` also shows messages that earlier versions have stored, so these stay.
const ADVICE: [&str; 4] = ["Check ", "If ", "Unless it is only late", "A full capacity reservation "];
/// The words by which later passes recognize a Pod that failed on its node. They are stored, so they must not change.
const ON_NODE: &str = " not Ready on Node ";
/// The reasons of a container that waits for its image (`pkg/kubelet/images/types.go` in Kubernetes).
const PULL_ERRORS: [&str; 4] = ["ImagePullBackOff", "ErrImagePull", "ErrImageNeverPull", "InvalidImageName"];

/// Returns the sentence, without its period, on how to stop `what` in a NodePool.
pub fn advise_freeze(what: &str, pool: &str) -> String {
    format!("To stop {what}: `noderotation freeze {pool}`")
}

/// Returns the message of a wait or a failure without the sentences that ask for an action.
pub fn without_advice(message: &str) -> String {
    let facts = message.split(". ").filter(|sentence| !ADVICE.iter().any(|start| sentence.starts_with(start)));
    let facts = Vec::from_iter(facts).join(". ");
    // The advice may have ended a parenthesis.
    let unclosed = facts.matches('(').count().saturating_sub(facts.matches(')').count());
    facts + &")".repeat(unclosed)
}

/// Returns a sentence without its period if this text quotes a kubelet that can't pull a container image.
fn check_image(text: &str) -> Option<String> {
    let (_, message) = PULL_ERRORS.iter().find_map(|reason| text.split_once(reason))?;
    let name = message.split('"').nth(1).map(|image| format!(" {image}")).unwrap_or_default();
    Some(format!("Check that the container image{name} can be pulled"))
}

/// The same as a full sentence that goes before other advice, or an empty string.
pub(crate) fn check_image_first(text: &str) -> String {
    check_image(text).map(|check| format!("{check}. ")).unwrap_or_default()
}

/// Returns the sentence that names the next node to replace: the youngest on which a Pod of these workloads fails now. A
/// Pod on an older node may only fail because another workload does.
pub(crate) fn replace_node(context: &PoolContext<'_>, workloads: &[&Absence]) -> Option<String> {
    let has_failing_pod =
        |node: &str| workloads.iter().any(|absence| absence.recovers_at.is_none() && absence.failing_nodes.contains(node));
    let failing = context.view.claims.values().filter(|claim| claim.node().is_some_and(has_failing_pod));
    let unrequested = failing.filter(|claim| !claim.is_leaving() && !context.rules().is_asked_for(claim));
    let node = unrequested.max_by_key(|claim| claim.metadata.creation_timestamp)?.node()?;
    Some(format!("{PIN}, then run `noderotation rotate {node}`."))
}

/// Whether a Pod does more than start slowly: it has crashed, or can't get its image.
pub(crate) fn is_failing(pod: &Unready) -> bool {
    pod.lost_at.is_some() || pod.symptom == "CrashLoopBackOff" || check_image(&pod.reason).is_some()
}

/// Says where and why the new Pod of a rollout isn't Ready, and what to do.
pub(crate) fn about_new_pod(new: &Unready) -> String {
    describe_new_pod(new, "is")
}

/// The same for a rollout that is rolled back. The message outlasts its Pod and its node.
pub(crate) fn about_failed_pod(new: &Unready) -> String {
    match new.node {
        Some(_) => describe_new_pod(new, "was"),
        None => format!("its new Pod {} had no node: {}", new.pod, new.reason),
    }
}

/// Whether a stored message quotes one of these two about a Pod that had a node.
pub(crate) fn is_about_pod_on_node(message: &str) -> bool {
    message.contains(ON_NODE)
}

fn describe_new_pod(new: &Unready, verb: &str) -> String {
    let Some(node) = &new.node else { return format!("its new {new}") };
    let symptom = &new.symptom;
    let step = check_image(&new.reason).unwrap_or_else(|| PIN.into());
    format!("its new Pod {} {verb}{ON_NODE}{node}: {symptom}. {step}", new.pod)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sentence_of_advice_is_left_out_and_the_facts_stay() {
        let image = check_image("ErrImagePull: \"app:1.2\"").unwrap();
        let all = [PIN, RAISE_SETTLE_TIMEOUT, CHECK_BOOT, CHECK_BOOT_UNLESS_LATE, CHECK_KARPENTER, CHECK_CRONJOB, ALLOW_ON_DEMAND, &image];
        for advice in all {
            assert_eq!(without_advice(&format!("It failed. {advice}. It waits")), "It failed. It waits");
            assert_eq!(without_advice(&format!("It waits (it failed. {advice})")), "It waits (it failed)");
        }
    }
}
