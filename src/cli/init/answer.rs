//! The answer of `init`, in the shape that JSON has.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::{
    changes::{self, Change},
    prices,
    rollouts::Rollouts,
    trial::{self, Tried},
    windows,
};
use crate::{
    api::time::Time,
    cli::{
        ExitCode,
        simulate::{advice, answers},
    },
    policy::{Policy, resolve::governing},
    world::scenario::{
        Scenario,
        forecast::{Forecast, PoolForecast},
        verdict,
    },
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    /// Apart from the exceptions.
    #[serde(rename = "safe")]
    pub is_safe: bool,
    pub policies: Vec<Value>,
    pub changes: Vec<Change>,
    /// Changes that keep consolidation in the windows. Nothing depends on them.
    pub offers: Vec<Change>,
    pub rollouts: Option<Rollouts>,
    pub rivals: Vec<Rival>,
    pub exceptions: Vec<Exception>,
    /// By pool.
    pub troubles: BTreeMap<String, String>,
    /// The safety that a pool gives up for its policy, by pool.
    pub prices: BTreeMap<String, String>,
    /// Windows that would end the troubles; `None` if there are none.
    pub better_windows: Option<Vec<Value>>,
    /// The three of `simulate`.
    pub answers: [answers::Answer; 3],
    #[serde(skip)]
    pub manifests: Vec<String>,
    #[serde(skip)]
    pub forecast: Forecast,
    #[serde(skip)]
    pub image_at: Option<Time>,
}

/// Trouble that no policy can help.
#[derive(Serialize)]
pub struct Exception {
    pub pool: String,
    pub kind: verdict::Exception,
    pub message: String,
}

/// A policy that exists, and that is in the way.
#[derive(Serialize)]
pub struct Rival {
    pub policy: String,
    pub outcome: Outcome,
    pub pools: Vec<String>,
    /// Whether a new policy has its other fields.
    #[serde(rename = "kept")]
    pub is_kept: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Wins,
    Ties,
    /// It has the name of a new one.
    Replaced,
}

impl Answer {
    pub fn exit_code(&self) -> ExitCode {
        if self.is_safe { ExitCode::Done } else { ExitCode::Failed }
    }

    pub fn of(
        tried: Tried,
        forecast: Forecast,
        better_windows: Option<Vec<Value>>,
        rollouts: Option<Rollouts>,
        existing: &BTreeMap<String, Policy>,
    ) -> Self {
        let rivals = rivals(&tried, existing);
        let mut answers = answers::answers(&forecast);
        answers[2].text = advice(&tried, &forecast, &rivals, better_windows.as_deref());
        let pools = forecast.pools.iter();
        let prices =
            tried.scenario.rules().iter().filter_map(|rule| Some((rule.pool.pool.metadata.name.clone(), prices::of(rule)?))).collect();
        Self {
            is_safe: forecast.is_safe(),
            policies: tried.policies.iter().filter_map(|policy| trial::object(policy).ok()).collect(),
            offers: offers(&tried.scenario, &forecast),
            rollouts,
            rivals,
            answers,
            exceptions: pools.clone().flat_map(exceptions).collect(),
            troubles: pools.filter_map(|pool| Some((pool.name.clone(), pool.verdict.trouble?.to_string()))).collect(),
            prices,
            changes: tried.changes,
            better_windows,
            manifests: tried.policies.into_iter().map(|policy| policy.yaml).collect(),
            forecast,
            image_at: tried.scenario.model.drift_at,
        }
    }
}

fn exceptions(pool: &PoolForecast) -> impl Iterator<Item = Exception> {
    pool.verdict.exceptions.iter().map(|(kind, message)| Exception { pool: pool.name.clone(), kind: *kind, message: message.clone() })
}

fn offers(scenario: &Scenario, forecast: &Forecast) -> Vec<Change> {
    let rules = scenario.rules();
    let consolidating = rules.iter().zip(&forecast.pools).filter(|(_, pool)| pool.consolidates);
    consolidating
        .filter_map(|(rule, _)| changes::consolidation(&rule.pool.pool, &rule.policy?.settings, &rule.schedule, scenario.from))
        .collect()
}

/// The forecast knows neither the changes that it has assumed, nor other windows.
fn advice(Tried { changes, .. }: &Tried, forecast: &Forecast, rivals: &[Rival], better_windows: Option<&[Value]>) -> String {
    if let Some(windows) = better_windows {
        let flags = Vec::from_iter(windows.iter().map(|window| format!("--window \"{}\"", windows::as_typed(window))));
        return format!("Run init again with these windows, which are enough: {}", flags.join(" "));
    }
    if !forecast.is_safe() {
        return "Raise expireAfter or maxAge, or replace the oldest nodes by `noderotation open` first: not even 12 hours on every day are enough."
            .into();
    }
    let changed = advice::names(forecast, |pool| changes.iter().any(|change| change.pool == pool.name));
    let steps = [
        (!changed.is_empty()).then(|| format!("Change the NodePool {changed} as shown below.")),
        rivals.iter().any(|rival| rival.outcome != Outcome::Replaced).then(|| "Delete the policies that are in the way.".into()),
    ];
    let steps = steps.into_iter().flatten().filter(|_| !forecast.needs_no_passes());
    let all = Vec::from_iter(steps.chain(advice::actions(forecast)));
    if all.is_empty() { "Nothing: apply the policies.".into() } else { all.join(" ") }
}

fn rivals(Tried { scenario, policies, .. }: &Tried, existing: &BTreeMap<String, Policy>) -> Vec<Rival> {
    let new = &scenario.policies;
    let mut all = existing.clone();
    all.extend(new.clone());
    let mut found: BTreeMap<(&str, Outcome), Vec<String>> = BTreeMap::new();
    for pool in scenario.pools.iter().map(|spec| &spec.pool.metadata) {
        let (ours, theirs): (Vec<&Policy>, Vec<&Policy>) =
            governing(&all, &pool.labels).into_iter().partition(|policy| new.contains_key(&policy.name));
        let outcome = if ours.is_empty() { Outcome::Wins } else { Outcome::Ties };
        theirs.into_iter().for_each(|policy| found.entry((&policy.name, outcome)).or_default().push(pool.name.clone()));
    }
    for written in policies {
        let differs = |(old, (_, new)): (&Policy, (String, Policy))| old.settings != new.settings || old.selector != new.selector;
        if existing.get(&written.name).zip(trial::as_read(written).ok()).is_some_and(differs) {
            found.insert((&written.name, Outcome::Replaced), written.pools.clone());
        }
    }
    let rival = |((policy, outcome), pools): ((&str, Outcome), Vec<String>)| {
        let mut heirs = policies.iter().filter(|written| written.pools.iter().any(|pool| pools.contains(pool)));
        Rival { is_kept: heirs.all(|written| written.follows.as_deref() == Some(policy)), policy: policy.into(), outcome, pools }
    };
    found.into_iter().map(rival).collect()
}
