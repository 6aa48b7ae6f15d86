//! Holds a node whose drain would strand a Pod between its volume and its hard spread by zone. That happens once a zone
//! without any of these Pods gets its first node. It counts as the scheduler does (Kubernetes'
//! `pkg/scheduler/framework/plugins/podtopologyspread`), and holds nothing where that count isn't certain.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Taint, TopologySpreadConstraint};

use crate::{
    api::{karpenter::NodeClaim, keys, meta::Meta, pod::Pod},
    pods::{
        eviction::allows_eviction,
        fit, has_labels, has_volume, pod_name, volume_claims,
        workload::{Workload, is_label_value},
    },
    rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext},
    view::{Missing, NO_POOL, Volume},
};

type Labels = BTreeMap<String, String>;

/// Returns the hold of a node with such a Pod, unless its owner accepts that.
pub(super) fn hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let Some((pod, why)) = find(context, claim)?.into_iter().find(|(pod, _)| !allows_eviction(pod)) else { return Ok(None) };
    let detail = format!("Pod {} would stay Pending after a drain: {why}", pod_name(pod));
    let remedy = "Change its topology spread constraint to ScheduleAnyway, which restarts its Pods and tolerates the skew".into();
    Ok(Some(Blocker { remedy: Some(remedy), pod: Some(pod_name(pod)), ..Blocker::new(BlockerKind::PodSkewed, detail) }))
}

/// Returns the Pods that the scheduler would not place again, each with the counts that show it.
fn find<'a>(context: &PoolContext<'a>, claim: &NodeClaim) -> Result<Vec<(&'a Pod, String)>, Missing> {
    let pods = context.view.or_default_if_failed(context.view.pods_of_claim(claim))?;
    let Some(zone) = claim.metadata.label(keys::ZONE_LABEL).filter(|_| pods.excess().is_none()) else { return Ok(Vec::new()) };
    let check = |pod: &'a Pod| {
        let Some((spread, labels)) = hard_spread(pod).filter(|_| Workload::of(pod).is_some()) else { return Ok(None) };
        // The drain could move a Pod without such a volume to the emptiest zone.
        let is_counted = |other: &&Pod| other.metadata.namespace == pod.metadata.namespace && has_labels(other, &labels);
        if Missing::all(pods.iter().filter(is_counted).map(|other| is_tied_to(context, other, zone)))?.contains(&false) {
            return Ok(None);
        }
        let Some(nodes) = context.view.within_limits(context.view.pods_with(&pod.metadata.namespace, &labels))? else { return Ok(None) };
        Ok(describe_skew(context, pod, spread, zone, nodes)?.map(|why| (pod, why)))
    };
    Ok(Missing::all(pods.iter().filter(|pod| has_volume(pod)).map(check))?.into_iter().flatten().collect())
}

/// Returns the Pod's hard spread by zone and the labels that it selects, if those are plain ones that the Pod has itself.
fn hard_spread(pod: &Pod) -> Option<(&TopologySpreadConstraint, Labels)> {
    let mut spreads = pod.spec.iter().flat_map(|spec| spec.topology_spread_constraints.iter().flatten());
    let spread = spreads.find(|spread| spread.topology_key == keys::ZONE_LABEL && spread.when_unsatisfiable == "DoNotSchedule")?;
    let selector = spread.label_selector.as_ref()?;
    let mut labels = selector.match_labels.clone().unwrap_or_default();
    for requirement in selector.match_expressions.iter().flatten() {
        let ("In", Some([value])) = (requirement.operator.as_str(), requirement.values.as_deref()) else { return None };
        labels.insert(requirement.key.clone(), value.clone());
    }
    labels.extend(spread.match_label_keys.iter().flatten().filter_map(|key| Some((key.clone(), pod.metadata.label(key)?.into()))));
    (!labels.is_empty() && has_labels(pod, &labels) && labels.values().all(|value| is_label_value(value))).then_some((spread, labels))
}

/// Whether one of the Pod's volumes allows only this zone.
fn is_tied_to(context: &PoolContext<'_>, pod: &Pod, zone: &str) -> Result<bool, Missing> {
    let volumes = Missing::all(volume_claims(pod).map(|claim| context.view.volume(&pod.metadata.namespace, claim)))?;
    Ok(volumes.into_iter().any(|volume| {
        let Volume::Bound { terms, .. } = volume else { return false };
        let [term] = &terms[..] else { return false };
        term.match_expressions.iter().flatten().any(|one| one.operator == "In" && one.values.as_deref().unwrap_or_default() == [zone])
    }))
}

/// Says why the spread forbids `zone`, if it does. `nodes` has the node of each Pod that it counts. It finds the fewest Pods
/// that `zone` can have, and the most that the emptiest other zone can.
fn describe_skew(
    context: &PoolContext<'_>,
    pod: &Pod,
    spread: &TopologySpreadConstraint,
    zone: &str,
    nodes: &[String],
) -> Result<Option<String>, Missing> {
    // The taints of Nodes outside of NodePools are unknown.
    let honors_taints = spread.node_taints_policy.as_deref() == Some("Honor");
    let allows = |meta: &Meta, taints: &[Taint]| {
        let taints = if honors_taints { taints } else { &[] };
        fit::placement_obstacle(pod, taints, |wanted| wanted.admits(meta.labels.get(wanted.key))).is_none()
    };
    let of_claims = context.view.claims.values().filter_map(|claim| {
        Some((claim.node()?, (claim.metadata.label(keys::ZONE_LABEL)?, !claim.is_leaving() && allows(&claim.metadata, &claim.spec.taints))))
    });
    let others = context.view.nodes_of_pool(NO_POOL)?.iter().filter_map(|(name, node)| {
        Some((name.as_str(), (node.metadata.label(keys::ZONE_LABEL)?, !honors_taints && allows(&node.metadata, &[]))))
    });
    let places = BTreeMap::from_iter(of_claims.chain(others));
    let mut counts = BTreeMap::from_iter(places.values().filter(|(_, is_eligible)| *is_eligible).map(|(zone, _)| (*zone, 0)));
    let mut anywhere = 0;
    for node in nodes {
        match places.get(node.as_str()) {
            Some((own, false)) if *own == zone => {}
            Some((own, _)) => counts.get_mut(own).into_iter().for_each(|count| *count += 1),
            None => anywhere += 1,
        }
    }
    let (here, most) = (counts.remove(zone).unwrap_or_default(), spread.max_skew);
    let emptiest = counts.into_iter().min_by_key(|(_, count)| *count).filter(|(_, fewest)| here - (fewest + anywhere) > most);
    Ok(emptiest.map(|(other, fewest)| {
        format!("its volume is in {zone}, where its spread counts {here} Pods, but {fewest} in {other}, and maxSkew is {most}")
    }))
}
