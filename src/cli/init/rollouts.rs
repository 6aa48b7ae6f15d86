//! Forecasts how many outages would be avoided if Deployments were moved by rollouts.

use std::collections::BTreeSet;

use serde::Serialize;

use super::candidate::{EvaluatedCandidate, SearchProgress, play_with_progress};
use crate::{
    cli::simulate::advice::may_advise_label,
    world::{history::Remedy, scenario::forecast::Forecast},
};

/// The step of enabling rollouts, with the number of outages before and after.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RolloutComparison {
    /// The namespaces that still need the opt-in label.
    pub namespaces: BTreeSet<String>,
    /// The number of outages without rollouts.
    #[serde(rename = "gapsBefore")]
    pub outages_before: usize,
    /// The number of outages with rollouts.
    #[serde(rename = "gapsAfter")]
    pub outages_after: usize,
    /// The Deployments that were not read. The forecast assumes that their strategies allow a rollout.
    pub unread: BTreeSet<String>,
    /// The forecast with rollouts. It lacks the baseline without noderotation.
    #[serde(skip)]
    pub forecast: Forecast,
}

/// Runs another forecast with rollouts enabled, and returns the comparison. Returns `None` if rollouts would prevent no
/// outage, or are already enabled.
pub(super) fn compare(
    EvaluatedCandidate { scenario, played, .. }: &EvaluatedCandidate,
    progress: SearchProgress<'_>,
) -> Option<RolloutComparison> {
    let before = scenario.one_sided_forecast(played.clone());
    let served = before.outages.iter().filter(|outages| outages.kind == "Deployment" && outages.remedy != Remedy::Replica);
    let served = served.filter(|outages| may_advise_label(&before, &outages.namespace));
    let wanted = BTreeSet::from_iter(served.clone().map(|outages| outages.namespace.clone()));
    let namespaces = &wanted - &scenario.given.rollout_namespaces;
    if wanted.is_empty() || (namespaces.is_empty() && scenario.config.rollouts) {
        return None;
    }
    let unread = served.filter(|outages| !scenario.given.deployments.contains_key(&(outages.namespace.clone(), outages.name.clone())));
    let unread = unread.map(|outages| format!("{}/{}", outages.namespace, outages.name)).collect();
    let mut labelled = scenario.clone();
    labelled.config.rollouts = true;
    labelled.given.rollout_namespaces.extend(wanted);
    let forecast = labelled.one_sided_forecast(play_with_progress(&labelled, &|day| progress(&format!("with rollouts: {day}"))));
    let [outages_before, outages_after] = [&before, &forecast].map(|forecast| forecast.sum(|pool| pool.with.outages.all()));
    (outages_after < outages_before).then_some(RolloutComparison { namespaces, outages_before, outages_after, unread, forecast })
}
