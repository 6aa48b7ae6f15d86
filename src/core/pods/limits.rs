//! Size limits on Pods and PDBs, which any tenant can write. Rules compare their terms with one another, so these
//! limits bound the time of a decision.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PodAffinityTerm;

use super::{
    budgets::{Budgets, in_namespace_of, size},
    fit::{all_anti_affinity, host_ports},
    pod_name, required_terms, volume_claims,
};
use crate::api::pod::Pod;

/// The limit on one Pod's node selector entries, required node affinity terms, anti-affinity terms, spread constraints and
/// PersistentVolumeClaims.
const TERMS_OF_A_POD: usize = 100;
/// The limit on the terms, their values, tolerations, containers and host ports of all Pods of a node.
const ENTRIES_OF_A_NODE: usize = 10_000;
/// The limit on the entries that a placeholder copies into its affinity, and into its anti-affinity.
const ENTRIES_OF_A_PLACEHOLDER: usize = ENTRIES_OF_A_NODE / 10;
/// The terms by which such a placeholder selects its node and its operating system.
const OWN_TERMS: usize = 2;
/// The limit on the selector entries of the PDBs in each Pod's namespace, summed over the Pods of a node.
pub(super) const COMPARISONS: usize = 500_000;

/// Returns a message if a node's Pods exceed the limits on scheduling terms or entries.
pub(crate) fn exceeded_by_pods(pods: &[Pod]) -> Option<String> {
    if let Some(pod) = pods.iter().find(|pod| terms(pod) > TERMS_OF_A_POD) {
        return Some(format!("Pod {} has {} scheduling terms, and the limit is {TERMS_OF_A_POD}", pod_name(pod), terms(pod)));
    }
    let all = Some(pods.iter().map(entries).sum::<usize>()).filter(|all| *all > ENTRIES_OF_A_NODE)?;
    let largest = pod_name(pods.iter().max_by_key(|pod| entries(pod))?);
    Some(format!("its Pods have {all} scheduling entries, and the limit is {ENTRIES_OF_A_NODE}; Pod {largest} has the most"))
}

/// Returns a message if matching these Pods against their namespaces' PDBs takes too many comparisons.
pub(crate) fn exceeded_by_pdbs(pods: &[Pod], budgets: &BTreeMap<String, Budgets>) -> Option<String> {
    let mut comparisons = 0;
    let last = pods.iter().find(|pod| {
        comparisons += in_namespace_of(pod, budgets).entries();
        comparisons > COMPARISONS
    })?;
    Some(format!("its Pods and the PodDisruptionBudgets in namespace {} need more than {COMPARISONS} comparisons", last.metadata.namespace))
}

/// Returns as many different ones of these tenants' terms as a placeholder may have, the smallest first. It must not make
/// its own node exceed the limits.
pub(crate) fn for_placeholder(terms: impl Iterator<Item = PodAffinityTerm>) -> Vec<PodAffinityTerm> {
    let weight = |term: &PodAffinityTerm| 1 + entries_of_term(term) + term.namespace_selector.as_ref().map_or(0, size);
    let mut terms = Vec::from_iter(terms);
    terms.sort_by_cached_key(|term| (weight(term), serde_json::to_string(term).unwrap_or_default()));
    terms.dedup();
    terms.truncate(TERMS_OF_A_POD - OWN_TERMS);
    let mut entries = 0;
    terms.retain(|term| {
        entries += weight(term);
        entries <= ENTRIES_OF_A_PLACEHOLDER
    });
    terms
}

fn entries_of_term(term: &PodAffinityTerm) -> usize {
    term.label_selector.as_ref().map_or(0, size) + length(&term.namespaces)
}

fn length<T>(list: &Option<Vec<T>>) -> usize {
    list.as_ref().map_or(0, Vec::len)
}

/// Counts a Pod's node selector entries, required node affinity terms, anti-affinity terms, spread constraints and
/// PersistentVolumeClaims.
fn terms(pod: &Pod) -> usize {
    let Some(spec) = &pod.spec else { return 0 };
    let affinity = required_terms(pod).iter().map(|term| (length(&term.match_expressions) + length(&term.match_fields)).max(1));
    let selector = spec.node_selector.as_ref().map_or(0, |selector| selector.len());
    affinity.sum::<usize>()
        + selector
        + all_anti_affinity(pod).count()
        + length(&spec.topology_spread_constraints)
        + volume_claims(pod).count()
}

/// Counts a Pod's scheduling terms, their values and selectors, and its tolerations, containers and host ports.
fn entries(pod: &Pod) -> usize {
    let Some(spec) = &pod.spec else { return 0 };
    let values =
        required_terms(pod).iter().flat_map(|term| term.match_expressions.iter().flatten()).map(|requirement| length(&requirement.values));
    let apart = all_anti_affinity(pod).map(entries_of_term);
    let spread = spec.topology_spread_constraints.iter().flatten().filter_map(|spread| spread.label_selector.as_ref()).map(size);
    let tolerations = spec.tolerations.as_ref().map_or(0, |tolerations| tolerations.len());
    let lists = [terms(pod), tolerations, spec.containers.len(), length(&spec.init_containers), host_ports(pod).count()];
    values.chain(apart).chain(spread).chain(lists).sum()
}
