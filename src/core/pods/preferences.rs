//! Finds the node labels that affect where Pods are placed, although no Pod requires their values.

use std::{cmp::Reverse, collections::BTreeSet};

use super::fit::{holds, is_zone, spread_keys};
use crate::api::{karpenter::Node, keys, pod::Pod};

/// Returns the labels of the node that these Pods spread over, or for which they prefer the node's value. The capacity
/// type is first. Zones have their own rules, and no other node has the same hostname.
pub(crate) fn labels_to_keep<'a>(pods: &[&'a Pod], node: &Node) -> Vec<&'a str> {
    let keys = pods.iter().flat_map(|pod| spread_keys(pod).chain(preferred_keys(pod, node)));
    let keys = keys.filter(|key| !is_zone(key) && *key != keys::HOSTNAME_LABEL && node.metadata.label(key).is_some());
    let mut keys = Vec::from_iter(BTreeSet::from_iter(keys));
    keys.sort_by_key(|key| *key != keys::CAPACITY_TYPE_LABEL);
    keys
}

/// Returns the labels that a Pod must spread over (`DoNotSchedule`), other than zones and hostnames.
pub(crate) fn required_spreads(pod: &Pod) -> impl Iterator<Item = &str> {
    let constraints = pod.spec.iter().flat_map(|spec| spec.topology_spread_constraints.iter().flatten());
    let required = constraints.filter(|constraint| constraint.when_unsatisfiable == "DoNotSchedule");
    required.map(|constraint| constraint.topology_key.as_str()).filter(|key| !is_zone(key) && *key != keys::HOSTNAME_LABEL)
}

/// Returns the label keys for which the node meets the Pod's preferred node affinity. Only the term with the highest
/// weight counts for each key, so that a Pod on its second choice can return to its first.
fn preferred_keys<'a>(pod: &'a Pod, node: &Node) -> Vec<&'a str> {
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.node_affinity.as_ref());
    let terms = affinity.into_iter().flat_map(|affinity| affinity.preferred_during_scheduling_ignored_during_execution.iter().flatten());
    let mut expressions = Vec::new();
    for term in terms {
        let of_term = term.preference.match_expressions.iter().flatten();
        expressions.extend(of_term.map(|expression| (expression.key.as_str(), term.weight, holds(expression, &node.metadata.labels))));
    }
    expressions.sort_by_key(|(key, weight, is_met)| (*key, Reverse(*weight), Reverse(*is_met)));
    expressions.dedup_by_key(|(key, ..)| *key);
    expressions.into_iter().filter_map(|(key, _, is_met)| is_met.then_some(key)).collect()
}
