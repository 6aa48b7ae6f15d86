//! Detects PersistentVolumes that their Pods can't take to a new node: local ones, and those in a zone without new nodes.

use chrono::TimeDelta;
use k8s_openapi::api::core::v1::NodeSelectorTerm;

use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim},
        keys,
        pod::Pod,
        safe_text::{NAMED, list_first, one_line},
        time::{later, to_annotation},
    },
    pods::{
        fit::LabelRequirement,
        has_volume, is_daemonset, limits, node_of, pod_name,
        requests::pins_to_nodes,
        template::{self, NewNodes},
        volume_claims,
    },
    rotation::{blocker_table::BlockerKind, cause::Blocker, context::PoolContext},
    view::{Missing, NO_NODE, Volume},
};

/// How long a Pod must be unscheduled before it is reported. Karpenter normally launches a node sooner.
const STRANDED_AFTER: TimeDelta = TimeDelta::minutes(5);

/// A PersistentVolume of a Pod.
struct BoundVolume<'a> {
    claim: &'a str,
    name: &'a str,
    /// The terms of its node affinity.
    terms: &'a [NodeSelectorTerm],
}

/// Returns the Pod's volumes, as far as they are bound and may be read.
fn bound_volumes<'a>(context: &PoolContext<'a>, pod: &'a Pod) -> Result<Vec<BoundVolume<'a>>, Missing> {
    let bound = |claim| match context.view.volume(&pod.metadata.namespace, claim)? {
        Volume::Bound { name, terms } => Ok(Some(BoundVolume { claim, name, terms })),
        Volume::Unbound | Volume::Forbidden => Ok(None),
    };
    Ok(Missing::all(volume_claims(pod).map(bound))?.into_iter().flatten().collect())
}

/// Describes the local volume that binds this Pod to its node, including the remedy. Returns `None` if there is none.
pub fn describe_local_volume(context: &PoolContext<'_>, pod: &Pod) -> Result<Option<String>, Missing> {
    if !has_volume(pod) || is_daemonset(pod) {
        return Ok(None);
    }
    let local = bound_volumes(context, pod)?.into_iter().find(|volume| pins_to_nodes(volume.terms, node_of(pod)));
    Ok(local.map(|BoundVolume { claim, name, .. }| {
        format!("PersistentVolume {name} is local to the node (migrate the data, then delete PersistentVolumeClaim {claim} and the Pod)")
    }))
}

/// Describes a volume of this Pod that no new node of the NodePool could attach, including the remedy. Returns `None` if
/// there is none. Local volumes have their own hold. Other NodePools don't count, because no placeholder shows that they
/// can launch a node.
pub(super) fn describe_unattachable_volume(
    context: &PoolContext<'_>,
    claim: &NodeClaim,
    node: &Node,
    pod: &Pod,
) -> Result<Option<String>, Missing> {
    let mut volumes = bound_volumes(context, pod)?;
    volumes.retain(|volume| !pins_to_nodes(volume.terms, node_of(pod)));
    let new_nodes = NewNodes { pool: context.pool, old: Some(claim) };
    let first_unmet = volumes.iter().find_map(|volume| Some((volume.name, new_nodes.unmet_by_volume(volume.terms, node)?)));
    let Some((name, LabelRequirement { key, operator, values })) = first_unmet else { return Ok(None) };
    let requirement = format!("{key} {operator} [{}]", list_first(values, NAMED));
    let remedy = "Allow that in the NodePool, or migrate the data to a new volume. If another NodePool can launch a node for it, cordon \
                  the node and delete the Pod";
    Ok(Some(format!("its PersistentVolume {name} requires {}. {remedy}", one_line(&requirement))))
}

/// Returns the gate for a Pod with a volume that has been unscheduled since the last drain, if passes lack permission
/// to read volumes.
///
/// Without that permission, such a Pod is the only sign of a local volume. The next drain could lose the next replica's
/// volume, so nothing starts.
pub fn stranded_pod_gate(context: &PoolContext<'_>) -> Result<Option<Blocker>, Missing> {
    let Some(succeeded) = context.pool.metadata.stamp(keys::LAST_ROTATION_AT).time() else { return Ok(None) };
    // After a failure, that time may be the beginning of the drain.
    let has_failed_since = context.pool.metadata.stamp(keys::LAST_FAILURE_AT).time() > Some(succeeded);
    let ended = if has_failed_since { later(succeeded, context.derivation.drain_bound) } else { succeeded };
    let drain = later(succeeded, -context.derivation.drain_bound)..=later(ended, STRANDED_AFTER);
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
    Ok(Some(Blocker { event: event.map(Box::new), ..Blocker::new(BlockerKind::PodStranded, detail) }))
}
