//! Assembles the result of `init`, whose fields are also its JSON output.

use std::collections::{BTreeMap, BTreeSet};

use noderotation_core::policy::{Policy, resolve::governing};
use serde::Serialize;
use serde_json::Value;

use super::{
    candidate,
    candidate::EvaluatedCandidate,
    changes,
    changes::PoolChange,
    installation::Installation,
    rollouts::RolloutComparison,
    tradeoffs,
    unserved::{self, Cause, Service},
};
use crate::{
    cli::exit::ExitCode,
    world::{
        fleet::LeftOut,
        scenario::{
            forecast::{Forecast, PoolForecast},
            verdict,
        },
    },
};

/// The generated policies, the NodePool changes that they need, and their forecast.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InitResult {
    /// Whether every node is safe, apart from `exceptions`.
    #[serde(rename = "safe")]
    pub is_safe: bool,
    pub policies: Vec<Value>,
    /// The NodePool changes that the forecast assumes.
    pub changes: Vec<PoolChange>,
    /// Optional changes of disruption budgets and limits.
    pub offers: Vec<PoolChange>,
    pub rollouts: Option<RolloutComparison>,
    pub rivals: Vec<InterferingPolicy>,
    pub exceptions: Vec<PoolException>,
    /// What lets a node expire because a drain would lose it, each with the change that ends its hold.
    pub losses: Vec<String>,
    /// The reason why each unsafe NodePool is unsafe, by name.
    pub troubles: BTreeMap<String, String>,
    /// The safeguards that each NodePool gives up under its policy, by name.
    pub prices: BTreeMap<String, String>,
    /// Windows under which every NodePool would be safe. `None` if they aren't needed or none were found.
    pub better_windows: Option<Vec<Value>>,
    pub left_out: Vec<LeftOut>,
    /// Why the result may not hold for what is deployed: a kustomization was not built.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_built: Option<String>,
    /// The installation that `--dir` asks for. Its files are only written if every node is safe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub installation: Option<Installation>,
    /// The step for each NodePool that can't launch nodes, by name.
    #[serde(skip)]
    pub repairs: BTreeMap<String, String>,
    /// Whether placeholders can serve no NodePool, so that there is nothing to install.
    #[serde(skip)]
    pub serves_none: bool,
    /// The unsafe NodePools that would be left to Karpenter if no existing policy governed them.
    #[serde(skip)]
    pub excludable: Vec<String>,
    /// The policies as commented YAML.
    #[serde(skip)]
    pub manifests: Vec<String>,
    #[serde(skip)]
    pub forecast: Forecast,
}

/// The output of `-o json`.
#[derive(Serialize)]
pub(super) struct InitJson<'a> {
    #[serde(flatten)]
    pub answer: &'a InitResult,
    /// The verdict, the cost and the next steps of the report.
    pub answers: [String; 3],
}

/// A problem in a NodePool that no policy can solve.
#[derive(Serialize)]
pub(super) struct PoolException {
    pub pool: String,
    pub kind: verdict::Exception,
    pub message: String,
}

/// An existing policy that interferes with the generated ones.
#[derive(Serialize)]
pub(super) struct InterferingPolicy {
    pub policy: String,
    pub outcome: Interference,
    pub pools: Vec<String>,
    /// Whether the generated policies keep those of its fields that `init` doesn't choose.
    #[serde(rename = "kept")]
    pub is_kept: bool,
}

/// What happens to an existing policy when the generated ones are applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Interference {
    /// It is more specific, so it still applies.
    Wins,
    /// It is equally specific, so the two conflict.
    Ties,
    /// A generated policy with the same name overwrites it.
    Replaced,
    /// The generated policies take all of its NodePools.
    Unused,
}

impl InitResult {
    /// Returns success if the generated policies keep every node safe, and failure otherwise.
    pub(super) fn exit_code(&self) -> ExitCode {
        if self.is_safe { ExitCode::Done } else { ExitCode::Failed }
    }

    /// Assembles the result from the best candidate and its forecast. `existing` are the policies that were read.
    pub(super) fn new(
        best: EvaluatedCandidate,
        forecast: Forecast,
        better_windows: Option<Vec<Value>>,
        rollouts: Option<RolloutComparison>,
        existing: &BTreeMap<String, Policy>,
    ) -> Self {
        let pools = forecast.pools.iter();
        let rules = best.scenario.rules();
        let prices = rules.iter().zip(&best.services);
        let prices =
            prices.filter_map(|(rule, service)| Some((rule.pool.pool.metadata.name.clone(), tradeoffs::describe(rule, *service)?)));
        let (prices, repairs, excludable) = (prices.collect(), repairs(&best), excludable(&best, existing));
        Self {
            is_safe: forecast.is_safe(),
            policies: best.policies.iter().filter_map(|policy| candidate::parse_yaml(policy).ok()).collect(),
            offers: optional_changes(&best, &forecast),
            rollouts,
            rivals: interfering_policies(&best, existing),
            exceptions: pools.clone().flat_map(exceptions).collect(),
            losses: pools.clone().flat_map(|pool| pool.losses.clone()).collect(),
            troubles: pools.filter_map(|pool| Some((pool.name.clone(), pool.verdict.trouble?.to_string()))).collect(),
            prices,
            excludable,
            changes: best.changes,
            better_windows,
            left_out: forecast.left_out.clone(),
            not_built: forecast.not_built.clone(),
            installation: None,
            repairs,
            serves_none: best.services.iter().any(|service| matches!(service, Service::Refused(_))),
            manifests: best.policies.into_iter().map(|policy| policy.yaml).collect(),
            forecast,
        }
    }
}

/// Returns the NodePool's problems that no policy can solve, such as Pods that block a drain.
fn exceptions(pool: &PoolForecast) -> impl Iterator<Item = PoolException> {
    pool.verdict.exceptions.iter().map(|(kind, message)| PoolException { pool: pool.name.clone(), kind: *kind, message: message.clone() })
}

/// Returns the step for each unsafe NodePool that is static, or whose Pods overflow, so that higher limits may not help.
fn repairs(EvaluatedCandidate { scenario, services, scores, .. }: &EvaluatedCandidate) -> BTreeMap<String, String> {
    let rules = scenario.rules();
    let unsafe_pools =
        scenario.pools.iter().map(|spec| &*spec.pool).zip(services).zip(scores).filter(|(_, score)| score.verdict.trouble.is_some());
    let steps = unsafe_pools.filter_map(|((pool, service), score)| {
        let name = &pool.metadata.name;
        let step = if service.cause() == Some(Cause::Static) {
            format!("NodePool {name} is static, so no replacement node can launch. Move its Pods to a NodePool without spec.replicas.")
        } else {
            let remedy = unserved::remedy_for_overflow(pool, &rules).filter(|_| score.lacks_room)?;
            format!("NodePool {name} has no room for a replacement node. {remedy}.")
        };
        Some((name.clone(), step + " Then run init again."))
    });
    steps.collect()
}

fn excludable(
    EvaluatedCandidate { scenario, services, scores, .. }: &EvaluatedCandidate,
    existing: &BTreeMap<String, Policy>,
) -> Vec<String> {
    let all = Vec::from_iter(scenario.pools.iter().map(|spec| &**spec.unchanged.as_ref().unwrap_or(&spec.pool)));
    let pools = all.iter().zip(services).zip(scores);
    let advised = pools.filter(|((_, service), score)| matches!(service, Service::Advised(_)) && score.verdict.trouble.is_some());
    let governed = advised.map(|((pool, _), _)| pool).filter(|pool| !governing(existing, &pool.metadata.labels).is_empty());
    governed.filter(|pool| unserved::can_be_excluded(pool, &all)).map(|pool| pool.metadata.name.clone()).collect()
}

/// Returns the optional changes for the NodePools that consolidate outside the windows, are static, are at their limits, or
/// keep their drifted nodes.
fn optional_changes(EvaluatedCandidate { scenario, services, .. }: &EvaluatedCandidate, forecast: &Forecast) -> Vec<PoolChange> {
    let rules = scenario.rules();
    // All generated policies have the same windows.
    let Some(schedule) = rules.iter().find(|rule| rule.policy.is_some()).map(|rule| &rule.schedule) else { return Vec::new() };
    let consolidating = rules.iter().zip(&forecast.pools).filter(|(rule, pool)| pool.consolidates && rule.policy.is_some());
    let with_cause = |cause| scenario.pools.iter().zip(services).filter(move |(_, service)| service.cause() == Some(cause));
    // Pods that overflow would take the new room.
    let full = with_cause(Cause::Full).filter(|(spec, _)| unserved::remedy_for_overflow(&spec.pool, &rules).is_none());
    consolidating
        .filter_map(|(rule, _)| changes::restrict_consolidation(&rule.pool.pool, schedule, scenario.from))
        .chain(with_cause(Cause::Static).filter_map(|(spec, _)| changes::restrict_drift(&spec.pool, schedule, scenario.from)))
        .chain(full.filter_map(|(spec, _)| changes::raise_limits(spec)))
        .chain(rules.iter().filter_map(|rule| changes::replace_kept_nodes(rule.pool, &rule.policy?.settings)))
        .collect()
}

/// Returns the existing policies that would override or conflict with the generated ones, or that those overwrite or
/// leave without a NodePool.
fn interfering_policies(
    EvaluatedCandidate { scenario, policies, .. }: &EvaluatedCandidate,
    existing: &BTreeMap<String, Policy>,
) -> Vec<InterferingPolicy> {
    let new = &scenario.policies;
    let mut all = existing.clone();
    all.extend(new.clone());
    let mut found: BTreeMap<(&str, Interference), Vec<String>> = BTreeMap::new();
    for pool in scenario.pools.iter().map(|spec| &spec.pool.metadata) {
        let (generated, others): (Vec<&Policy>, Vec<&Policy>) =
            governing(&all, &pool.labels).into_iter().partition(|policy| new.contains_key(&policy.name));
        let outcome = if generated.is_empty() { Interference::Wins } else { Interference::Ties };
        others.into_iter().for_each(|policy| found.entry((&policy.name, outcome)).or_default().push(pool.name.clone()));
    }
    let in_use = BTreeSet::from_iter(found.keys().map(|(policy, _)| *policy).chain(new.keys().map(String::as_str)));
    for pool in scenario.pools.iter().map(|spec| &spec.unchanged.as_ref().unwrap_or(&spec.pool).metadata) {
        for policy in governing(existing, &pool.labels).into_iter().filter(|policy| !in_use.contains(policy.name.as_str())) {
            found.entry((&policy.name, Interference::Unused)).or_default().push(pool.name.clone());
        }
    }
    for written in policies {
        let differs = |(old, (_, new)): (&Policy, (String, Policy))| old.settings != new.settings || old.selector != new.selector;
        if existing.get(&written.name).zip(candidate::parse_policy(written).ok()).is_some_and(differs) {
            found.insert((&written.name, Interference::Replaced), written.pools.clone());
        }
    }
    let rival = |((policy, outcome), pools): ((&str, Interference), Vec<String>)| {
        let mut heirs = policies.iter().filter(|written| written.pools.iter().any(|pool| pools.contains(pool)));
        InterferingPolicy {
            is_kept: heirs.all(|written| written.replaces.as_deref() == Some(policy)),
            policy: policy.into(),
            outcome,
            pools,
        }
    };
    found.into_iter().map(rival).collect()
}
