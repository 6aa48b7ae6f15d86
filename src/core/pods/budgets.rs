//! Indexes the PDBs of one namespace by label. A namespace may have hundreds, and a pass looks up many Pods.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::BuildHasher,
};

use chrono::TimeDelta;
use k8s_openapi::{api::policy::v1::PodDisruptionBudget, apimachinery::pkg::apis::meta::v1::LabelSelector};
use rustc_hash::FxBuildHasher;

use crate::api::{
    labels,
    pod::Pod,
    shared::Shared,
    time::{Time, from_api},
};

/// How long after a drain its moved Pods are assumed to be still starting.
pub(crate) const STARTING: TimeDelta = TimeDelta::minutes(5);

/// The PDBs of one namespace, indexed by the labels that they select.
#[derive(Debug, Clone, Default)]
pub struct Budgets {
    all: Vec<Shared<PodDisruptionBudget>>,
    /// Indices into `all`, each with the hash of the first entry of the PDB's `matchLabels`.
    by_label: BTreeSet<(u64, usize)>,
    /// Indices of the PDBs whose selectors have no `matchLabels`.
    others: Vec<usize>,
    entries: usize,
}

impl Budgets {
    pub fn add(&mut self, budget: Shared<PodDisruptionBudget>) {
        if let Some(selector) = selector(&budget) {
            match first_label(&budget) {
                Some((key, value)) => drop(self.by_label.insert((hash(key, value), self.all.len()))),
                None => self.others.push(self.all.len()),
            }
            self.entries += size(selector);
        }
        self.all.push(budget);
    }

    /// Returns the PDBs that select this Pod.
    pub fn selecting<'a>(&'a self, pod: &'a Pod) -> impl Iterator<Item = &'a PodDisruptionBudget> {
        let labelled = pod.metadata.labels.iter().flat_map(|(key, value)| {
            // Two labels may have one hash.
            self.by_hash(hash(key, value)).filter(move |budget| first_label(budget).is_some_and(|(first, _)| first == key))
        });
        let others = self.others.iter().map(|index| &*self.all[*index]);
        labelled.chain(others).filter(|budget| selects(budget, pod))
    }

    /// Returns the PDBs whose first `matchLabels` entry has this hash.
    fn by_hash(&self, hash: u64) -> impl Iterator<Item = &PodDisruptionBudget> {
        let alike = self.by_label.range((hash, 0)..).take_while(move |(other, _)| *other == hash);
        alike.map(|(_, index)| &*self.all[*index])
    }

    /// Returns the total number of labels and values in the PDBs' selectors, which measures the cost of matching a Pod.
    pub fn entries(&self) -> usize {
        self.entries
    }

    pub fn into_vec(self) -> Vec<PodDisruptionBudget> {
        self.all.into_iter().map(Shared::into_inner).collect()
    }
}

impl FromIterator<PodDisruptionBudget> for Budgets {
    fn from_iter<I: IntoIterator<Item = PodDisruptionBudget>>(all: I) -> Self {
        let mut budgets = Self::default();
        all.into_iter().for_each(|budget| budgets.add(budget.into()));
        budgets
    }
}

/// Returns the PDBs of the Pod's namespace; empty if none are known.
pub fn in_namespace_of<'a>(pod: &Pod, by_namespace: &'a BTreeMap<String, Budgets>) -> &'a Budgets {
    static NONE: Budgets = Budgets { all: Vec::new(), by_label: BTreeSet::new(), others: Vec::new(), entries: 0 };
    by_namespace.get(&pod.metadata.namespace).unwrap_or(&NONE)
}

/// Whether the PDB is in the Pod's namespace, and its selector matches the Pod.
pub fn selects(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    selector(budget).is_some_and(|selector| labels::selects(selector, &pod.metadata.labels))
        && budget.metadata.namespace.as_deref().unwrap_or_default() == pod.metadata.namespace
}

/// Whether the PDB's `matchLabels` require this label.
pub fn demands(budget: &PodDisruptionBudget, (key, value): (&str, &str)) -> bool {
    selector(budget).and_then(|selector| selector.match_labels.as_ref()?.get(key)).is_some_and(|demanded| demanded == value)
}

fn hash(key: &str, value: &str) -> u64 {
    FxBuildHasher.hash_one((key, value))
}

fn selector(budget: &PodDisruptionBudget) -> Option<&LabelSelector> {
    budget.spec.as_ref()?.selector.as_ref()
}

/// Returns the first key and value of the PDB's `matchLabels`.
fn first_label(budget: &PodDisruptionBudget) -> Option<(&String, &String)> {
    selector(budget)?.match_labels.as_ref()?.first_key_value()
}

/// Counts the labels and expression values in a selector. An expression without values counts as one.
pub(super) fn size(selector: &LabelSelector) -> usize {
    let expressions =
        selector.match_expressions.iter().flatten().map(|expression| expression.values.as_ref().map_or(1, |values| values.len().max(1)));
    expressions.sum::<usize>() + selector.match_labels.iter().flatten().count()
}

/// Whether a `minAvailable` PDB has only just stopped allowing disruptions, so that it is probably waiting for the
/// successor of an evicted Pod.
///
/// With an integer `minAvailable`, `expectedPods` counts only existing Pods, so it drops by one until the successor is
/// created. See `getExpectedPodCount` in Kubernetes' `pkg/controller/disruption/disruption.go`.
pub(crate) fn awaits_a_successor(budget: &PodDisruptionBudget, now: Time) -> bool {
    let Some((created, used_up)) = budget.metadata.creation_timestamp.as_ref().map(from_api).zip(exhausted_at(budget)) else {
        return false;
    };
    let counts_pods = budget.spec.as_ref().is_some_and(|spec| spec.min_available.is_some());
    counts_pods && used_up - created > STARTING && now - used_up < STARTING
}

/// Returns when the PDB stopped allowing disruptions, or `None` if it allows them.
pub(crate) fn exhausted_at(budget: &PodDisruptionBudget) -> Option<Time> {
    let mut conditions = budget.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let used_up = conditions.find(|condition| condition.type_ == "DisruptionAllowed" && condition.status == "False");
    used_up.map(|condition| from_api(&condition.last_transition_time))
}
