//! The PodDisruptionBudgets of one namespace. It may have hundreds, and a pass asks for each Pod of many nodes.

use std::collections::BTreeMap;

use k8s_openapi::{api::policy::v1::PodDisruptionBudget, apimachinery::pkg::apis::meta::v1::LabelSelector};

use crate::api::{labels, pod::Pod};

#[derive(Debug, Clone, Default)]
pub struct Budgets {
    all: Vec<PodDisruptionBudget>,
    /// Indices, by the key and the value of one label that the selector needs.
    by_label: BTreeMap<String, BTreeMap<String, Vec<usize>>>,
    /// Those whose selectors have no `matchLabels`.
    others: Vec<usize>,
    entries: usize,
}

impl Budgets {
    pub fn add(&mut self, budget: PodDisruptionBudget) {
        if let Some(selector) = budget.spec.as_ref().and_then(|spec| spec.selector.as_ref()) {
            let indices = match selector.match_labels.iter().flatten().next() {
                Some((key, value)) => self.by_label.entry(key.clone()).or_default().entry(value.clone()).or_default(),
                None => &mut self.others,
            };
            indices.push(self.all.len());
            self.entries += size(selector);
        }
        self.all.push(budget);
    }

    pub fn selecting<'a>(&'a self, pod: &'a Pod) -> impl Iterator<Item = &'a PodDisruptionBudget> {
        let labelled = pod.metadata.labels.iter().filter_map(|(key, value)| self.by_label.get(key)?.get(value)).flatten();
        labelled.chain(&self.others).map(|index| &self.all[*index]).filter(|budget| selects(budget, pod))
    }

    /// The entries of all their selectors.
    pub fn entries(&self) -> usize {
        self.entries
    }

    pub fn into_vec(self) -> Vec<PodDisruptionBudget> {
        self.all
    }
}

impl FromIterator<PodDisruptionBudget> for Budgets {
    fn from_iter<I: IntoIterator<Item = PodDisruptionBudget>>(all: I) -> Self {
        let mut budgets = Self::default();
        all.into_iter().for_each(|budget| budgets.add(budget));
        budgets
    }
}

/// The budgets in the Pod's namespace.
pub fn beside<'a>(pod: &Pod, by_namespace: &'a BTreeMap<String, Budgets>) -> &'a Budgets {
    static NONE: Budgets = Budgets { all: Vec::new(), by_label: BTreeMap::new(), others: Vec::new(), entries: 0 };
    by_namespace.get(&pod.metadata.namespace).unwrap_or(&NONE)
}

/// Whether a budget is about a Pod: its namespace and its selector.
pub fn selects(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    let selector = budget.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    selector.is_some_and(|selector| labels::selects(selector, &pod.metadata.labels))
        && budget.metadata.namespace.as_deref().unwrap_or_default() == pod.metadata.namespace
}

/// The entries of a selector.
pub(super) fn size(selector: &LabelSelector) -> usize {
    let expressions =
        selector.match_expressions.iter().flatten().map(|expression| expression.values.as_ref().map_or(1, |values| values.len().max(1)));
    expressions.sum::<usize>() + selector.match_labels.iter().flatten().count()
}
