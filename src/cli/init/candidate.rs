//! Evaluates one candidate of the search: generates its policies, and forecasts them with and without a new node image.

use std::collections::BTreeSet;

use chrono::{NaiveTime, TimeDelta};
use noderotation_core::{
    api::{
        events::Reason,
        time::{Time, later},
    },
    policy::{Policy, read, resolve::governing},
    schedule::{findings::Level, window::Schedule},
};
use serde_json::Value;

use super::{
    changes,
    changes::PoolChange,
    choice::Chosen,
    input::PolicyInput,
    policies,
    policies::GeneratedPolicy,
    selectors::NO_POLICY,
    unserved,
    unserved::{Cause, Service},
};
use crate::{
    cli::simulate::{advice::is_about_blackout, threads::side_by_side},
    world::{
        history::{Event, is_open},
        scenario::{
            Played, Rule, Scenario,
            forecast::{Forecast, PoolForecast},
            verdict::{AFTER_WINDOW, Exception, Trouble, Verdict},
        },
    },
};

/// The minimum and maximum length of a forecast in days. It should outlast the nodes launched with the new image.
const DAYS: (i64, i64) = (30, 70);
/// The earliest and latest day of the forecast on which the new node image arrives.
const IMAGE_DAYS: (i64, i64) = (3, 30);

/// A callback that displays a line of progress.
pub(super) type SearchProgress<'a> = &'a (dyn Fn(&str) + Sync);

/// A candidate before its forecasts.
pub(super) struct Candidate {
    policies: Vec<GeneratedPolicy>,
    changes: Vec<PoolChange>,
    /// The names of the suspended policies, which the scenario resumes.
    suspended: Vec<String>,
    pub scenario: Scenario,
    image_at: Time,
}

/// A candidate's policies, the NodePool changes that they need, and their forecast results.
pub(super) struct EvaluatedCandidate {
    pub policies: Vec<GeneratedPolicy>,
    pub changes: Vec<PoolChange>,
    /// The changed fleet under these policies. It has a new node image, unless it is only unsafe without one.
    pub scenario: Scenario,
    /// The simulation of `scenario` with noderotation. The search doesn't need the baseline.
    pub played: Vec<Played>,
    /// How each NodePool is treated.
    pub services: Vec<Service>,
    /// One score for each NodePool.
    pub scores: Vec<Score>,
}

/// The result for one NodePool, combined from the forecasts with and without a new node image.
#[derive(Clone)]
pub(super) struct Score {
    pub verdict: Verdict,
    /// The number of nodes that make the NodePool unsafe.
    pub unsafe_nodes: usize,
    /// Whether a finding stops all rotations, as when the windows are too rare for the lifetime.
    pub has_fatal_finding: bool,
    /// Whether its limits keep nodes from being replaced.
    pub lacks_room: bool,
    /// Whether that, a blackout or `spec.replicas` does, so that other windows don't help.
    pub has_other_cause: bool,
    /// Whether rolling out the new node image takes more than a week and more than two windows.
    pub is_slow: bool,
}

impl EvaluatedCandidate {
    /// Returns whether no NodePool has a problem that other settings or windows could solve, such as expiring nodes.
    pub(super) fn is_safe(&self) -> bool {
        self.scores.iter().all(|score| score.verdict.trouble.is_none())
    }

    /// Whether some NodePools are unsafe, and time may be all that each of them lacks.
    pub(super) fn lacks_time(&self) -> bool {
        !self.is_safe() && !self.scores.iter().any(|score| score.verdict.trouble.is_some() && score.has_other_cause)
    }

    /// Returns the complete forecast, with this run without noderotation. Its verdicts cover the cases
    /// with and without a new node image.
    pub(super) fn complete_forecast(&self, baseline: Vec<Played>) -> Forecast {
        let mut forecast = self.scenario.forecast(self.played.clone(), baseline);
        // Other settings for drift are not compared.
        forecast.drift.clear();
        for ((pool, score), service) in forecast.pools.iter_mut().zip(&self.scores).zip(&self.services) {
            pool.verdict = score.verdict.clone();
            pool.needs_no_passes |= service.is_left_to_karpenter();
            // The changes and offers of `init` have the remedy for a static NodePool.
            pool.drift_remedy.take_if(|_| service.cause() == Some(Cause::Static));
        }
        forecast
    }
}

/// A simulated scenario with its forecast.
struct SimulatedScenario {
    scenario: Scenario,
    played: Vec<Played>,
    forecast: Forecast,
}

impl SimulatedScenario {
    /// Simulates the scenario with noderotation, and summarizes it as a forecast. `services` has one entry for each NodePool.
    fn play(scenario: Scenario, services: &[Service], progress: SearchProgress<'_>) -> Self {
        let played = play_with_progress(&scenario, progress);
        let mut forecast = scenario.one_sided_forecast(played.clone());
        let rules = scenario.rules();
        for ((pool, rule), service) in forecast.pools.iter_mut().zip(&rules).zip(services) {
            pool.verdict = unserved::verdict(std::mem::take(&mut pool.verdict), *service, rule, &rules);
        }
        Self { forecast, scenario, played }
    }
}

/// Simulates the scenario with noderotation, and reports each day to `progress`.
pub(super) fn play_with_progress(scenario: &Scenario, progress: SearchProgress<'_>) -> Vec<Played> {
    let days = (scenario.until - scenario.from).num_days();
    let on_day = |day: usize| progress(&format!("day {day} of {days}"));
    on_day(0);
    scenario.play_with_passes(&on_day)
}

/// Generates the policies for `chosen`, and their scenario with a new node image.
pub(super) fn prepare(fleet: &Scenario, chosen: &[Chosen], input: &PolicyInput) -> Result<Candidate, String> {
    let policies = policies::generate(&Vec::from_iter(fleet.pools.iter().map(|spec| &*spec.pool)), chosen, input);
    let mut scenario = Scenario { policies: policies.iter().map(parse_policy).collect::<Result<_, _>>()?, ..fleet.clone() };
    let resume = |policy: &mut Policy| std::mem::take(&mut policy.settings.suspend).then(|| policy.name.clone());
    let suspended = Vec::from_iter(scenario.policies.values_mut().filter_map(resume));
    let changes = apply_pool_changes(&mut scenario, &policies);
    let image_day = image_day(&scenario);
    scenario.until = later(scenario.from, TimeDelta::days(forecast_days(&scenario, image_day)));
    let image_at = time_outside_windows(&scenario, image_day);
    scenario.model.drift_at = Some(image_at);
    Ok(Candidate { policies, changes, suspended, scenario, image_at })
}

/// Generates the policies for `chosen`, forecasts them with and without a new node image, and scores each NodePool.
pub(super) fn evaluate(
    fleet: &Scenario,
    chosen: &[Chosen],
    input: &PolicyInput,
    progress: SearchProgress<'_>,
) -> Result<EvaluatedCandidate, String> {
    let Candidate { policies, changes, suspended, scenario, image_at } = prepare(fleet, chosen, input)?;
    // A new image replaces all nodes, which hides whether they would otherwise expire.
    let calm = Scenario { seed: scenario.seed.wrapping_add(1), model: fleet.model.clone(), ..scenario.clone() };
    let services = Vec::from_iter(chosen.iter().map(|chosen| chosen.service));
    let (with_image, without_image) =
        side_by_side(|| SimulatedScenario::play(scenario, &services, progress), || SimulatedScenario::play(calm, &services, &|_| ()));

    let replaces_drifted =
        |pool: &PoolForecast| pool.policy.as_ref().is_some_and(|policy| with_image.scenario.policies[policy].settings.replace_drifted);
    let slow =
        with_image.forecast.pools.iter().map(|pool| replaces_drifted(pool) && is_image_rollout_slow(&with_image.forecast, pool, image_at));
    let slow = Vec::from_iter(slow);
    let is_unsafe_only_without = with_image.forecast.is_safe() && !without_image.forecast.is_safe();
    let (shown, other) = if is_unsafe_only_without { (without_image, with_image) } else { (with_image, without_image) };
    let pools = shown.forecast.pools.iter().zip(&other.forecast.pools).zip(slow).zip(&services);
    let scores = pools.map(|(((pool, other), is_slow), service)| {
        let lacks_room = lacks_headroom(pool) || lacks_headroom(other) || service.cause() == Some(Cause::Full);
        Score {
            verdict: joint_verdict(pool, other, &suspended),
            unsafe_nodes: unsafe_node_count(pool) + unsafe_node_count(other),
            has_fatal_finding: pool.findings.iter().any(|finding| finding.code.level() == Level::Fatal),
            lacks_room,
            has_other_cause: lacks_room || is_blacked_out(pool) || service.cause() == Some(Cause::Static),
            is_slow,
        }
    });
    Ok(EvaluatedCandidate { policies, changes, scores: scores.collect(), services, scenario: shown.scenario, played: shown.played })
}

fn lacks_headroom(pool: &PoolForecast) -> bool {
    pool.conditions.iter().any(|condition| condition.reason == Reason::InsufficientHeadroom.about().name)
}

/// Whether a blackout within the forecast leaves the NodePool's nodes too few windows.
pub(super) fn is_blacked_out(pool: &PoolForecast) -> bool {
    pool.findings.iter().any(|finding| is_about_blackout(pool, finding))
}

/// Merges a NodePool's safety verdicts from the forecasts with and without a new node image, and adds an exception if
/// its policy is suspended.
fn joint_verdict(pool: &PoolForecast, other: &PoolForecast, suspended_policies: &[String]) -> Verdict {
    let mut verdict = pool.verdict.clone();
    verdict.add(&other.verdict);
    if pool.policy.as_ref().is_some_and(|policy| suspended_policies.contains(policy)) {
        verdict.exceptions.insert(Exception::Suspended, "Its policy stays suspended. The forecast assumes that you resume it.".into());
    }
    verdict
}

/// Returns the number of nodes that make the NodePool unsafe: they expire, exceed `maxAge` or drift outside windows.
fn unsafe_node_count(pool: &PoolForecast) -> usize {
    match pool.verdict.trouble {
        None => 0,
        Some(Trouble::DriftOutside(nodes) | Trouble::Expired(nodes) | Trouble::TooOld(nodes)) => nodes,
        // A finding puts the whole pool at risk.
        Some(Trouble::Finding(_) | Trouble::NoLaunches | Trouble::NoRoom) => pool.nodes.max(1),
    }
}

/// Returns whether a node with the old image is still drained over a week and two windows after `image_at`. Held nodes
/// don't count, because more concurrency doesn't help them.
fn is_image_rollout_slow(forecast: &Forecast, pool: &PoolForecast, image_at: Time) -> bool {
    let second_window = pool.windows.iter().filter(|window| window.start > image_at).nth(1);
    let in_time = later(image_at, TimeDelta::weeks(1)).max(second_window.map_or(image_at, |window| later(window.end, AFTER_WINDOW)));
    let entries = |event| forecast.timeline.iter().filter(move |entry| entry.pool == pool.name && entry.event == event);
    let new = BTreeSet::from_iter(entries(Event::Launched).filter(|entry| entry.at >= image_at).map(|entry| &entry.claim));
    entries(Event::Draining).any(|entry| entry.at > in_time && !new.contains(&entry.claim) && !pool.held.contains_key(&entry.claim))
}

/// Parses a generated policy's YAML into a JSON object.
pub(super) fn parse_yaml(policy: &GeneratedPolicy) -> Result<Value, String> {
    serde_saphyr::from_str(&policy.yaml).map_err(|error| format!("the generated policy {} is not valid YAML: {error}", policy.name))
}

/// Parses a generated policy as a pass would read it, and returns it with its name.
pub(super) fn parse_policy(written: &GeneratedPolicy) -> Result<(String, Policy), String> {
    Ok((written.name.clone(), Policy { uid: written.name.clone(), generation: 1, ..read::policy(&parse_yaml(written)?) }))
}

/// Applies the labels and disruption budgets that the policies need to the scenario's NodePools, and returns these
/// changes.
fn apply_pool_changes(scenario: &mut Scenario, policies: &[GeneratedPolicy]) -> Vec<PoolChange> {
    let mut all = Vec::new();
    for spec in &mut scenario.pools {
        spec.unchanged = Some(spec.pool.clone());
        let written = policies.iter().find(|written| written.pools.contains(&spec.pool.metadata.name));
        let policy = written.map(|written| &scenario.policies[&written.name]);
        if governing(&scenario.policies, &spec.pool.metadata.labels) != policy.as_slice() {
            all.push(changes::add_policy_label(&mut spec.pool, written.map_or(NO_POLICY, |written| &written.name)));
        }
        if let Some(Policy { settings, .. }) = policy {
            all.extend(changes::adjust_budgets(&mut spec.pool, settings, &Schedule::from_settings(settings, scenario.from), scenario.from));
        }
    }
    all
}

/// Returns the day of the forecast on which a new node image would be hardest to handle: just before the median node of
/// the largest NodePool is due.
///
/// Karpenter replaces drifted nodes in the order in which they drifted, not oldest first (Karpenter's
/// `pkg/controllers/disruption/drift.go`).
fn image_day(scenario: &Scenario) -> i64 {
    let middle_is_due = |rule: &Rule<'_>| {
        let mut created = Vec::from_iter(rule.pool.claims().map(|(_, created)| created));
        created.sort();
        let due = later(*created.get(created.len() / 2)?, rule.derivation.age_threshold?);
        Some((created.len(), due))
    };
    let largest = scenario.rules().iter().filter_map(middle_is_due).max();
    largest.map_or(0, |(_, due)| (due - scenario.from).num_days()).clamp(IMAGE_DAYS.0, IMAGE_DAYS.1)
}

/// Returns noon on this day of the forecast, or the next hour at which no window is open.
fn time_outside_windows(scenario: &Scenario, day: i64) -> Time {
    let (zone, rules) = (scenario.zone(), scenario.rules());
    let about = later(scenario.from, TimeDelta::days(day - 1));
    let noon = zone.local(about).date_naive().and_time(NaiveTime::MIN) + TimeDelta::hours(12);
    let noon = zone.instants(noon).map_or(about, |(noon, _)| noon);
    let mut hours = (0..24).map(|hours| later(noon, TimeDelta::hours(hours)));
    hours.find(|at| rules.iter().all(|rule| !is_open(&rule.open, *at))).unwrap_or(noon)
}

/// Returns the length of the forecast in days: the longest node lifetime plus a week after `image_day`, within `DAYS`.
fn forecast_days(scenario: &Scenario, image_day: i64) -> i64 {
    let life = |rule: &Rule<'_>| rule.derivation.expire_after.into_iter().chain(rule.derivation.max_age).min();
    let longest = scenario.rules().iter().filter_map(life).max().unwrap_or_default();
    (image_day + longest.num_days() + 7).clamp(DAYS.0, DAYS.1)
}
