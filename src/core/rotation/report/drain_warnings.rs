//! Warns before a drain about Pods that won't be recreated, or will be deleted despite their PDBs. These warnings block
//! nothing: Karpenter would do the same when the node expires.

use chrono::TimeDelta;

use super::force::{self, list_pods};
use crate::{
    api::{events::Reason, karpenter::NodeClaim, pod::Pod, time::format_duration},
    pods::{eviction::is_waited_for, is_ownerless, is_placeholder, pod_name},
    rotation::{context::PoolContext, notice::Notice, rollouts},
};

/// Returns the warnings about draining this node: Pods without a controller, Pods that will be deleted by force, and
/// Pods that are evicted instead of rolled out. The node's Pods must have been read already.
pub(crate) fn notices(context: &PoolContext<'_>, claim: &NodeClaim) -> Vec<Notice> {
    let name = &claim.metadata.name;
    let pods = context.view.pods_on(claim.node().unwrap_or_default()).unwrap_or_default().iter();
    let evicted = pods.filter(|pod| {
        is_waited_for(pod, context.now) && !pod.metadata.is_deleting() && !is_placeholder(pod, &context.config.placeholder.namespace)
    });
    let lost = list_pods(evicted.clone().filter(|pod| is_ownerless(pod)).map(pod_name)).map(|pods| {
        let message = format!(
            "Draining NodeClaim {name} evicts Pods that have no controller and won't be recreated: {pods}. Run them in a \
             Deployment or a Job."
        );
        context.notice(Reason::PodNotRecreated, message).on(name)
    });
    let grace_too_long = claim.spec.grace().and_then(|grace| {
        let slow = |pod: &Pod| {
            let own = TimeDelta::try_seconds(pod.spec.as_ref()?.termination_grace_period_seconds?)?;
            (own >= grace).then(|| format!("{} ({})", pod_name(pod), format_duration(own)))
        };
        let (pods, grace) = (list_pods(evicted.filter_map(slow))?, format_duration(grace));
        let message = format!(
            "NodeClaim {name} has terminationGracePeriod {grace}, and these Pods may take at least that long to stop: {pods}. Karpenter \
             deletes them all as soon as the drain begins, bypassing their PDBs. Set their terminationGracePeriodSeconds well \
             below {grace}."
        );
        Some(context.notice(Reason::PodGraceTooLong, message).on(name))
    });
    lost.into_iter().chain(grace_too_long).chain(force::expected(context, claim)).chain(rollouts::notices(context, claim)).collect()
}
