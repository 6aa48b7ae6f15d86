//! Volumes that exist on one node only. Their Pods find no other node.

use chrono::TimeDelta;

use crate::{
    api::{
        events::Reason,
        keys,
        pod::Pod,
        time::{later, to_annotation},
    },
    pods::{has_volume, is_daemonset, limits, node_of, pod_name, requests::name_nodes, template, volume_claims},
    rotation::{
        blockers::{blocker::Blocker, table::BlockerCode},
        context::PoolContext,
    },
    view::{Missing, NO_NODE, Volume},
};

/// Karpenter brings a node for a Pod in less time.
const STRANDED_AFTER: TimeDelta = TimeDelta::minutes(5);

/// The volume that binds a Pod to its node, with the remedy.
pub fn local(context: &PoolContext<'_>, pod: &Pod) -> Result<Option<String>, Missing> {
    if !has_volume(pod) || is_daemonset(pod) {
        return Ok(None);
    }
    let volumes = Missing::all(volume_claims(pod).map(|claim| Ok((claim, context.view.volume(&pod.metadata.namespace, claim)?))))?;
    Ok(volumes.into_iter().find_map(|(claim, volume)| match volume {
        Volume::Bound { name, terms } if name_nodes(terms, node_of(pod)) => Some(format!(
            "PersistentVolume {name} is local to the node (migrate the data, then delete PersistentVolumeClaim {claim} and the Pod)"
        )),
        Volume::Bound { .. } | Volume::Unbound | Volume::Forbidden => None,
    }))
}

/// Without the right to read volumes, only the result shows a local one: a Pod of the last drain has no node. The next
/// drain might take the next replica, so nothing starts.
pub fn stranded(context: &PoolContext<'_>) -> Result<Option<Blocker>, Missing> {
    let Some(ended) = context.pool.metadata.stamp(keys::LAST_ROTATION_AT).time() else { return Ok(None) };
    let drain = later(ended, -context.derivation.drain_bound)..=later(ended, STRANDED_AFTER);
    let suspects = context.view.pods_on(NO_NODE)?.iter().filter_map(|pod| {
        let (since, claim) = (pod.metadata.creation_timestamp.filter(|created| drain.contains(created))?, volume_claims(pod).next()?);
        let is_of_pool = limits::of_pods(std::slice::from_ref(pod)).is_none() && template::refusal(pod, context.pool, None).is_none();
        is_of_pool.then(|| (since, pod_name(pod), &pod.metadata.namespace, claim))
    });
    let Some((since, pod, namespace, claim)) = suspects.min() else { return Ok(None) };
    if *context.view.volume(namespace, claim)? != Volume::Forbidden {
        return Ok(None);
    }
    let detail = format!("Pod {pod} has a volume and has been unscheduled since {}, after the last drain", to_annotation(since));
    let message = format!(
        "Rotations are blocked: {detail}. Its volume may have been local to the old node: check the Pod's Events. To detect local volumes \
         before a drain, apply the current manifests, which grant permission to read PersistentVolumeClaims and PersistentVolumes."
    );
    let event = (context.now - since >= STRANDED_AFTER).then(|| context.notice(Reason::PodStranded, message).on(pod));
    Ok(Some(Blocker { event: event.map(Box::new), ..Blocker::new(BlockerCode::PodStranded, detail) }))
}
