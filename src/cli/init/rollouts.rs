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
}

/// `None` if rollouts would end no gap.
pub fn offer(Tried { scenario, forecast, .. }: &Tried, progress: Progress<'_>) -> Option<Rollouts> {
    let served = forecast.gaps.iter().filter(|gaps| gaps.with.all() > 0 && gaps.kind == "Deployment" && gaps.remedy != Remedy::Replica);
    let namespaces = BTreeSet::from_iter(served.map(|gaps| gaps.namespace.clone()));
    namespaces.first()?;
    let mut labelled = scenario.clone();
    labelled.config.rollouts = true;
    labelled.given.rollout_namespaces.extend(namespaces.clone());
    let gaps = |forecast: &Forecast| forecast.sum(|pool| pool.with.gaps.all());
    let gaps_after = gaps(&labelled.play(&|day| progress(&format!("{day} days are simulated with rollouts"))));
    Some(Rollouts { namespaces, gaps_before: gaps(forecast), gaps_after }).filter(|offer| offer.gaps_after < offer.gaps_before)
}
