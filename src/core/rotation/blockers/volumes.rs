//! Detects PersistentVolumes that their Pods can't take to a new node: local ones, and those in a zone without new nodes.

use chrono::TimeDelta;
use k8s_openapi::api::core::v1::NodeSelectorTerm;

use crate::{
    api::{
        events::Reason,
        karpenter::{Node, NodeClaim, NodePool},
        keys,
        pod::Pod,
        quantity::{Quantity, Resources},
        safe_text::{NAMED, list_first, one_line},
        time::{later, to_annotation},
    },
    headroom::headroom,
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
pub(super) struct BoundVolume<'a> {
    claim: &'a str,
    name: &'a str,
    /// The terms of its node affinity.
    pub terms: &'a [NodeSelectorTerm],
}

/// Returns the Pod's volumes, as far as they are bound and may be read.
pub(super) fn bound_volumes<'a>(context: &PoolContext<'a>, pod: &'a Pod) -> Result<Vec<BoundVolume<'a>>, Missing> {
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

/// Describes a volume of this Pod that no new node could attach, including the remedy. Returns `None` if there is none, or
/// if another NodePool would launch a node for the Pod and its volumes. Local volumes have their own hold.
pub(super) fn describe_unattachable_volume(
    context: &PoolContext<'_>,
    claim: &NodeClaim,
    node: &Node,
    pod: &Pod,
) -> Result<Option<String>, Missing> {
    let mut volumes = bound_volumes(context, pod)?;
    volumes.retain(|volume| !pins_to_nodes(volume.terms, node_of(pod)));
    let first_unmet =
        |nodes: &NewNodes<'_>| volumes.iter().find_map(|volume| Some((volume.name, nodes.unmet_by_volume(volume.terms, node)?)));
    let own = NewNodes { pool: context.pool, old: Some(claim), old_pool: None };
    let Some((name, LabelRequirement { key, operator, values })) = first_unmet(&own) else { return Ok(None) };
    let takes_pod = |pool: &NodePool| {
        let nodes = NewNodes { pool, old: Some(claim), old_pool: Some(context.pool) };
        nodes.refusal(pod).is_none() && first_unmet(&nodes).is_none() && launches_nodes(context, pool)
    };
    if context.view.all_pools().into_iter().any(takes_pod) {
        return Ok(None);
    }
    let requirement = format!("{key} {operator} [{}]", list_first(values, NAMED));
    let remedy = "Allow that in the NodePool, or migrate the data to a new volume";
    Ok(Some(format!("its PersistentVolume {name} requires {}. {remedy}", one_line(&requirement))))
}

/// Whether Karpenter launches nodes for pending Pods in this NodePool.
fn launches_nodes(context: &PoolContext<'_>, pool: &NodePool) -> bool {
    let one_cpu = Resources([("cpu".into(), Quantity::units(1))].into());
    let shortfalls = headroom(pool, &one_cpu, context.view.claims_of(&pool.metadata.name).count());
    pool.spec.replicas.is_none() && !pool.metadata.is_deleting() && shortfalls.is_ok_and(|shortfalls| shortfalls.is_empty())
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
    Ok(Some(Blocker { event: event.map(Box::new), ..Blocker::new(BlockerKind::PodStranded, detail) }))
}
