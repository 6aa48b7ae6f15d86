//! The offer to move Deployments by rollouts, proved by one more forecast.

use std::collections::BTreeSet;

use serde::Serialize;

use super::search::{Progress, Tried};
use crate::world::{history::Remedy, scenario::forecast::Forecast};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Rollouts {
    /// Those that need the label.
    pub namespaces: BTreeSet<String>,
    pub gaps_before: usize,
    pub gaps_after: usize,
    /// Deployments that were not read. The forecast takes their strategies to allow a rollout.
    pub unread: BTreeSet<String>,
}

/// `None` if rollouts would end no gap.
pub fn offer(Tried { scenario, forecast, .. }: &Tried, progress: Progress<'_>) -> Option<Rollouts> {
    let served = forecast.gaps.iter().filter(|gaps| gaps.with.all() > 0 && gaps.kind == "Deployment" && gaps.remedy != Remedy::Replica);
    let namespaces = BTreeSet::from_iter(served.clone().map(|gaps| gaps.namespace.clone()));
    namespaces.first()?;
    let unread = served.filter(|gaps| !scenario.given.deployments.contains_key(&(gaps.namespace.clone(), gaps.name.clone())));
    let unread = unread.map(|gaps| format!("{}/{}", gaps.namespace, gaps.name)).collect();
    let mut labelled = scenario.clone();
    labelled.config.rollouts = true;
    labelled.given.rollout_namespaces.extend(namespaces.clone());
    let gaps = |forecast: &Forecast| forecast.sum(|pool| pool.with.gaps.all());
    let gaps_after = gaps(&labelled.play(&|day| progress(&format!("{day} days are simulated with rollouts"))));
    Some(Rollouts { namespaces, gaps_before: gaps(forecast), gaps_after, unread }).filter(|offer| offer.gaps_after < offer.gaps_before)
}
