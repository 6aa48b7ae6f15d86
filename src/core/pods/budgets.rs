//! Indexes the PodDisruptionBudgets of a namespace. It may have hundreds, and a pass looks them up for every Pod of
//! many nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::BuildHasher,
};

use k8s_openapi::{api::policy::v1::PodDisruptionBudget, apimachinery::pkg::apis::meta::v1::LabelSelector};
use rustc_hash::FxBuildHasher;

use crate::api::{labels, pod::Pod, shared::Shared};

/// The PDBs of one namespace, indexed by the labels that they select.
#[derive(Debug, Clone, Default)]
pub struct Budgets {
    all: Vec<Shared<PodDisruptionBudget>>,
    /// Indexes into `all`, keyed by the hash of one label that the selector requires.
    by_label: BTreeSet<(u64, usize)>,
    /// The indexes of the PDBs whose selectors have no `matchLabels`.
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

    /// Returns the PDBs whose first required label has this hash.
    fn by_hash(&self, hash: u64) -> impl Iterator<Item = &PodDisruptionBudget> {
        let alike = self.by_label.range((hash, 0)..).take_while(move |(other, _)| *other == hash);
        alike.map(|(_, index)| &*self.all[*index])
    }

    /// Returns the total number of labels and values in the PDBs' selectors.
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

/// Returns the PDBs in the Pod's namespace.
pub fn in_namespace_of<'a>(pod: &Pod, by_namespace: &'a BTreeMap<String, Budgets>) -> &'a Budgets {
    static NONE: Budgets = Budgets { all: Vec::new(), by_label: BTreeSet::new(), others: Vec::new(), entries: 0 };
    by_namespace.get(&pod.metadata.namespace).unwrap_or(&NONE)
}

/// Returns whether a PDB applies to a Pod, by its namespace and selector.
pub fn selects(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    selector(budget).is_some_and(|selector| labels::selects(selector, &pod.metadata.labels))
        && budget.metadata.namespace.as_deref().unwrap_or_default() == pod.metadata.namespace
}

/// Returns whether a PDB's `matchLabels` requires this label and value.
pub fn demands(budget: &PodDisruptionBudget, (key, value): (&str, &str)) -> bool {
    selector(budget).and_then(|selector| selector.match_labels.as_ref()?.get(key)).is_some_and(|demanded| demanded == value)
}

fn hash(key: &str, value: &str) -> u64 {
    FxBuildHasher.hash_one((key, value))
}

fn selector(budget: &PodDisruptionBudget) -> Option<&LabelSelector> {
    budget.spec.as_ref()?.selector.as_ref()
}

/// Returns the first entry of a PDB's `matchLabels`, under which it is indexed.
fn first_label(budget: &PodDisruptionBudget) -> Option<(&String, &String)> {
    selector(budget)?.match_labels.as_ref()?.first_key_value()
}

/// Returns the number of labels and values in a selector.
pub(super) fn size(selector: &LabelSelector) -> usize {
    let expressions =
        selector.match_expressions.iter().flatten().map(|expression| expression.values.as_ref().map_or(1, |values| values.len().max(1)));
    expressions.sum::<usize>() + selector.match_labels.iter().flatten().count()
}

#[deprecated = "renamed to `in_namespace_of`"]
pub fn beside<'a>(pod: &Pod, by_namespace: &'a BTreeMap<String, Budgets>) -> &'a Budgets {
    in_namespace_of(pod, by_namespace)
}
