//! Detects local PersistentVolumes, whose Pods can't be scheduled on any other node.

use chrono::TimeDelta;

use crate::{
    api::{
        events::Reason,
        keys,
        pod::Pod,
        time::{later, to_annotation},
    },
    pods::{has_volume, is_daemonset, limits, node_of, pod_name, requests::pins_to_nodes, template, volume_claims},
    rotation::{blocker::Blocker, blocker_table::BlockerCode, context::PoolContext},
    view::{Missing, NO_NODE, Volume},
};

/// How long a Pod must be unscheduled before it is reported. Karpenter normally launches a node sooner.
const STRANDED_AFTER: TimeDelta = TimeDelta::minutes(5);

/// Describes the local volume that binds this Pod to its node, including the remedy. Returns `None` if there is none.
pub fn describe_local_volume(context: &PoolContext<'_>, pod: &Pod) -> Result<Option<String>, Missing> {
    if !has_volume(pod) || is_daemonset(pod) {
        return Ok(None);
    }
    let volumes = Missing::all(volume_claims(pod).map(|claim| Ok((claim, context.view.volume(&pod.metadata.namespace, claim)?))))?;
    Ok(volumes.into_iter().find_map(|(claim, volume)| match volume {
        Volume::Bound { name, terms } if pins_to_nodes(terms, node_of(pod)) => Some(format!(
            "PersistentVolume {name} is local to the node (migrate the data, then delete PersistentVolumeClaim {claim} and the Pod)"
        )),
        Volume::Bound { .. } | Volume::Unbound | Volume::Forbidden => None,
    }))
}

/// Returns the gate for a Pod with a volume that has been unscheduled since the last drain, if passes lack permission
/// to read volumes.
///
/// Without that permission, such a Pod is the only sign of a local volume. The next drain could lose the next replica's
/// volume, so nothing starts.
pub fn stranded_pod_gate(context: &PoolContext<'_>) -> Result<Option<Blocker>, Missing> {
    let Some(ended) = context.pool.metadata.stamp(keys::LAST_ROTATION_AT).time() else { return Ok(None) };
    let drain = later(ended, -context.derivation.drain_bound)..=later(ended, STRANDED_AFTER);
    let suspects = context.view.pods_on(NO_NODE)?.iter().filter_map(|pod| {
        let (since, claim) = (pod.metadata.creation_timestamp.filter(|created| drain.contains(created))?, volume_claims(pod).next()?);
        let is_of_pool =
            limits::exceeded_by_pods(std::slice::from_ref(pod)).is_none() && template::refusal(pod, context.pool, None).is_none();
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
