//! Builds the table that compares the cluster today, with noderotation, and with rollouts.

use noderotation_core::api::time::duration_in_words;

use crate::{
    cli::{calendar::Calendar, screen::counted},
    world::{
        history::Event,
        scenario::{
            forecast::{Drifted, Fate, Forecast, PoolForecast},
            verdict::Exception,
        },
    },
};

const WITHOUT_PODS: &str = "Outages and forced drains are unknown. To include your workloads and PDBs, use the cluster itself, or \
                            the `kubectl get` command in `noderotation simulate --help`.";

/// The example has no next step that would explain its last column.
const ABOUT_ROLLOUTS: &str = "With rollouts, a single replica that opts in gets its new Pod before the drain. A StatefulSet can't \
                              (docs/workloads.md).";

pub(crate) struct Comparison {
    /// The heading of each column of figures.
    pub columns: Vec<&'static str>,
    pub rows: Vec<ComparisonRow>,
    /// The rows that `-o wide` and the page add.
    pub further_rows: Vec<ComparisonRow>,
    /// Sentences that explain the figures.
    pub notes: Vec<String>,
}

pub(crate) struct ComparisonRow {
    pub name: &'static str,
    pub figures: Vec<usize>,
}

/// Builds the table of expirations, drains, moved Pods and outages, with its explanatory notes.
pub(super) fn compare(forecast: &Forecast, with_rollouts: Option<&Forecast>, calendar: Calendar) -> Comparison {
    let fates = |forecast: &Forecast, side: fn(&PoolForecast) -> Fate| Vec::from_iter(forecast.pools.iter().map(side));
    let mut sides = vec![("Today", fates(forecast, |pool| pool.without)), ("With noderotation", fates(forecast, |pool| pool.with))];
    sides.extend(with_rollouts.map(|forecast| ("With rollouts", fates(forecast, |pool| pool.with))));
    let row =
        |name, figure: &dyn Fn(&[Fate]) -> usize| ComparisonRow { name, figures: sides.iter().map(|(_, fates)| figure(fates)).collect() };
    let sum = |name, figure: fn(&Fate) -> usize| row(name, &|fates| fates.iter().map(figure).sum());
    let most = |name, figure: fn(&Fate) -> u32| row(name, &|fates| fates.iter().map(figure).max().unwrap_or_default() as usize);
    let forced = Some(sum("Drains ended by force", |fate| fate.forced)).filter(|row| row.figures.iter().any(|drains| *drains > 0));
    let has_pods = !forecast.lacks_pods;
    let rows = [
        Some(sum("Expirations", |fate| fate.expired)),
        Some(sum("Drains", |fate| fate.ended)),
        forced,
        Some(sum("Pods moved outside windows", |fate| fate.moved.outside)),
        has_pods.then(|| sum("Outages inside windows", |fate| fate.outages.inside)),
        has_pods.then(|| sum("Outages outside windows", |fate| fate.outages.outside)),
    ];
    let further_rows = vec![
        sum("Pods moved inside windows", |fate| fate.moved.inside),
        most("Most Pods down, inside windows", |fate| fate.most_down.inside),
        most("Most Pods down, outside windows", |fate| fate.most_down.outside.max(fate.most_down.before)),
    ];
    let about_outages = if has_pods { "An outage is a time in which a workload has no Ready Pod." } else { WITHOUT_PODS };
    let about_rollouts = (forecast.is_example && with_rollouts.is_some()).then(|| ABOUT_ROLLOUTS.into());
    let notes = [Some(about_outages.into()), about_rollouts, late_moves_note(forecast), oldest_node_note(forecast)];
    // The NodePool disruption budget of `replaceDrifted` keeps Karpenter from replacing any node.
    let drift = forecast
        .drift
        .iter()
        .filter(|drifted| drifted.last.is_some() || drifted.replace_drifted)
        .map(|drifted| drift_setting_note(drifted, calendar));
    Comparison {
        columns: sides.iter().map(|(name, _)| *name).collect(),
        rows: rows.into_iter().flatten().collect(),
        further_rows,
        notes: notes.into_iter().flatten().chain(drift).collect(),
    }
}

/// Returns a note that explains why Pods move outside the windows, unless the verdict or an expiration already does.
fn late_moves_note(forecast: &Forecast) -> Option<String> {
    let moving = Vec::from_iter(forecast.pools.iter().filter(|pool| pool.with.moved.outside > 0));
    let has_drifted = |pool: &PoolForecast| forecast.timeline.iter().any(|entry| entry.pool == pool.name && entry.event == Event::Drifted);
    let of_karpenter = [Exception::BuiltInDrift, Exception::StaticPool, Exception::LeftToKarpenter];
    let has_own_drift =
        |pool: &PoolForecast| of_karpenter.iter().any(|kind| pool.verdict.exceptions.contains_key(kind)) && has_drifted(pool);
    if moving.is_empty() || moving.iter().any(|pool| pool.with.expired > 0 || pool.verdict.trouble.is_some() || has_own_drift(pool)) {
        return None;
    }
    let under_way = if moving.iter().any(|pool| pool.has_leaving_nodes) { "are in progress now or " } else { "" };
    Some(format!("With noderotation, Pods move outside the windows in drains that {under_way}outlast their window."))
}

/// Returns a note with the highest age that a node reaches, and whether it exceeds `maxAge`.
fn oldest_node_note(forecast: &Forecast) -> Option<String> {
    let oldest = forecast.pools.iter().filter_map(|pool| pool.oldest).max()?;
    let is_too_old = forecast.pools.iter().any(|pool| pool.oldest > pool.max_age);
    let limit = if is_too_old { "Some nodes exceed maxAge" } else { "No node exceeds maxAge" };
    Some(format!("{limit}: the oldest reaches {}.", duration_in_words(oldest)))
}

/// Returns a note that says how many drifted nodes are replaced inside and outside windows under one drift setting.
fn drift_setting_note(drifted: &Drifted, calendar: Calendar) -> String {
    let last = drifted.last.map(|last| format!(", the last on {}", calendar.date_time(last))).unwrap_or_default();
    let nodes = counted(drifted.in_window, "drifted node", "drifted nodes");
    let setting = if drifted.replace_drifted { "With replaceDrifted, noderotation" } else { "Without replaceDrifted, Karpenter" };
    format!("{setting} replaces {nodes} inside windows and {} outside{last}.", drifted.elsewhere)
}
