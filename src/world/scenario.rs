//! Defines the input of a forecast, a fleet under some policies, and simulates it with and without noderotation. The
//! result is a [`Forecast`].

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chrono::WeekdaySet;
use noderotation_core::{
    api::{
        budget,
        time::{Time, format_duration},
        zone::Zone,
    },
    policy::{
        Policy,
        drift::{is_forbidden, with_drift_budget},
        resolve::governing,
    },
    rotation::{context::Config, notice::Notice},
    schedule::{
        derive::Derivation,
        findings::Finding,
        window::{Occurrence, Schedule},
    },
    stored::totals::Totals,
};

use super::{
    fleet::{Given, Model, PoolSpec, seconds},
    history::{Condition, Entry, Event, MostDown, Moved, WorkloadOutage},
    models::{World, pool::Pool},
    run::{Passes, run_reporting},
};

pub(crate) mod budgets;
pub(crate) mod forecast;
pub(crate) mod invent;
pub(crate) mod objects;
pub(crate) mod outages;
pub(crate) mod periods;
pub(crate) mod verdict;

use forecast::{Daily, Drifted, Fate, Forecast, PoolForecast};

/// A progress callback, which gets the number of simulated days each time it grows.
pub(crate) type OnDay<'a> = &'a (dyn Fn(usize) + Sync);

/// The complete input of a forecast.
#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    /// The NodePools, sorted by name.
    pub pools: Vec<PoolSpec>,
    pub given: Given,
    pub policies: BTreeMap<String, Policy>,
    pub model: Model,
    /// The flags of passes.
    pub config: Config,
    pub from: Time,
    pub until: Time,
    /// The seed of all random draws.
    pub seed: u64,
    /// The periods `[from, to)` in which no pass runs.
    pub outages: Vec<(Time, Time)>,
    /// Assumptions, as sentences.
    pub assumed: Vec<String>,
}

/// The result of simulating one NodePool, with or without passes.
#[derive(Clone, Default)]
pub(crate) struct Played {
    pub history: Vec<Entry>,
    pub conditions: BTreeMap<&'static str, Condition>,
    pub pace: Vec<Finding>,
    pub held: BTreeMap<String, Notice>,
    pub losses: BTreeMap<String, Vec<String>>,
    pub totals: Totals,
    pub most_down: MostDown,
    pub moved: Moved,
    /// The outages of workloads during the run.
    pub outages: Vec<WorkloadOutage>,
}

/// A NodePool with its policy and its schedule.
pub(crate) struct Rule<'a> {
    pub pool: &'a PoolSpec,
    /// The policies that match it with equal specificity, if there are several.
    pub tied: Vec<&'a Policy>,
    /// The policy, if exactly one governs the NodePool.
    pub policy: Option<&'a Policy>,
    pub schedule: Arc<Schedule>,
    /// The periods in which rotations can start: windows minus blackouts.
    pub open: Arc<Vec<Occurrence>>,
    /// The schedule figures, such as the age threshold, calculated with the durations that the simulation uses.
    pub derivation: Derivation,
}

impl Played {
    /// Extracts the result of each NodePool from a finished simulation.
    fn from_world(world: World) -> Vec<Self> {
        let mut histories: BTreeMap<String, Vec<Entry>> = BTreeMap::new();
        world.history.into_iter().for_each(|entry| histories.entry(entry.pool.clone()).or_default().push(entry));
        let played = |pool: Pool| Self {
            totals: world.view.pools.get(&pool.name).and_then(|object| Totals::of(&object.metadata).ok()).unwrap_or_default(),
            history: histories.remove(&pool.name).unwrap_or_default(),
            conditions: pool.conditions,
            pace: pool.pace,
            held: pool.held,
            losses: pool.losses,
            most_down: pool.most_down,
            moved: pool.moved,
            outages: pool.outages,
        };
        world.pools.into_iter().map(played).collect()
    }
}

impl Scenario {
    /// Simulates the NodePools with and without noderotation, and returns the comparison. The result is deterministic.
    pub(crate) fn play(&self, on_day: OnDay<'_>) -> Forecast {
        self.forecast(self.play_with_passes(on_day), self.play_without_passes())
    }

    /// Simulates the cluster with noderotation, and returns the result of each NodePool.
    pub(crate) fn play_with_passes(&self, on_day: OnDay<'_>) -> Vec<Played> {
        self.play_pools(&self.rules(), Some(&self.passes()), on_day)
    }

    /// Simulates the cluster without noderotation, and returns the result of each NodePool.
    pub(crate) fn play_without_passes(&self) -> Vec<Played> {
        self.play_pools(&self.rules(), None, &|_| ())
    }

    /// Whether the run without noderotation is the same for another scenario of the same fleet.
    pub(crate) fn has_same_baseline(&self, other: &Self) -> bool {
        let inputs = |scenario: &Self| {
            let of_pool = |Rule { open, derivation, .. }| (open, derivation.provisioning_estimate(), derivation.drain_estimate);
            (scenario.seed, scenario.until, scenario.model.drift_at, Vec::from_iter(scenario.rules().into_iter().map(of_pool)))
        };
        inputs(self) == inputs(other)
    }

    /// Builds a forecast from the run with noderotation alone, which decides the verdicts. All figures of the other run
    /// are zero.
    pub(crate) fn one_sided_forecast(&self, with: Vec<Played>) -> Forecast {
        self.forecast(with, vec![Played::default(); self.pools.len()])
    }

    /// Builds the forecast from the results of the runs with and without noderotation.
    pub(crate) fn forecast(&self, with: Vec<Played>, without: Vec<Played>) -> Forecast {
        let rules = self.rules();
        let drift = Vec::from_iter(self.count_drifted(&rules, &with));
        let played = rules.iter().zip(with.into_iter().zip(without));
        let forecasts = played.map(|(rule, (with, without))| PoolForecast::of(self, rule, with, without));
        Forecast { drift, ..Forecast::of(self, forecasts.collect()) }
    }

    /// Simulates the scenario with every window open daily, and returns how many nodes end and expire. Returns `None`
    /// if the windows are already daily.
    pub(crate) fn with_daily_windows(&self, on_day: OnDay<'_>) -> Option<Daily> {
        let mut daily = self.clone();
        let windows = daily.policies.values_mut().flat_map(|policy| &mut policy.settings.windows);
        windows.for_each(|window| window.days = WeekdaySet::ALL);
        if daily.policies == self.policies {
            return None;
        }
        let (rules, played) = (daily.rules(), daily.play_with_passes(on_day));
        let fates = played.iter().zip(&rules).map(|(played, rule)| Fate::from_run(played, &rule.open, self.from, 0));
        Some(fates.fold(Daily::default(), |sum, fate| Daily { ended: sum.ended + fate.ended, expired: sum.expired + fate.expired }))
    }

    /// Compares when drifted nodes are replaced after a template change: without `replaceDrifted`, and with it and the drift
    /// budget. `forecast` must be that of this scenario.
    pub(crate) fn drift(&self, forecast: &Forecast, on_day: OnDay<'_>) -> Vec<Drifted> {
        let Some(&as_they_are) = forecast.drift.first() else { return Vec::new() };
        let is_set = self.policies.values().any(|policy| policy.settings.replace_drifted);
        let mut other = self.clone();
        other.policies.values_mut().for_each(|policy| policy.settings.replace_drifted = !is_set);
        for spec in other.pools.iter_mut().filter(|spec| !is_set && !is_forbidden(&spec.pool)) {
            spec.pool.spec.disruption["budgets"] = with_drift_budget(&spec.pool).into();
        }
        let otherwise = other.count_drifted(&other.rules(), &other.play_with_passes(on_day)).unwrap_or_default();
        let (without, with) = if is_set { (otherwise, as_they_are) } else { (as_they_are, otherwise) };
        vec![without, Drifted { replace_drifted: true, ..with }]
    }

    /// Counts the nodes that were replaced for drift, inside and outside of windows. Returns `None` if the scenario has
    /// no template change.
    fn count_drifted(&self, rules: &[Rule<'_>], histories: &[Played]) -> Option<Drifted> {
        let changed_at = self.model.drift_at?;
        let mut sum = Drifted::default();
        for (Rule { policy, open, .. }, played) in rules.iter().zip(histories) {
            let by_placeholder = policy.is_some_and(|policy| policy.settings.replace_drifted);
            let mut new = BTreeSet::new();
            for entry in &played.history {
                let is_later = entry.at >= changed_at;
                match entry.event {
                    Event::Launched if is_later => drop(new.insert(&entry.claim)),
                    Event::Drifted => sum.add(entry.at, open),
                    Event::Draining if by_placeholder && is_later && !new.contains(&entry.claim) => sum.add(entry.at, open),
                    _ => {}
                }
            }
        }
        Some(sum)
    }

    /// Returns the cluster-wide limit on concurrent rotations, or `None` if it is unset or the NodePools could never
    /// exceed it.
    pub(crate) fn limit(&self) -> Option<usize> {
        let has_several = |policy: &Policy| policy.settings.replace_drifted || policy.settings.allows_several();
        self.config.max_in_flight.filter(|max| *max < self.pools.len() || self.policies.values().any(has_several))
    }

    /// Returns the settings of the simulated passes.
    fn passes(&self) -> Passes {
        Passes { config: self.config.clone(), outages: self.outages.clone() }
    }

    /// Builds the simulated cluster in its initial state, for the run with passes or for the one without.
    fn world(&self, rules: &[Rule<'_>], has_passes: bool) -> World {
        let pool = |Rule { pool, open, derivation, .. }: &Rule<'_>| {
            let model = self.model.expecting(pool.start.unwrap_or(derivation.provisioning_estimate()), derivation.drain_estimate);
            let mut spec = (*pool).clone();
            if let Some(unchanged) = spec.unchanged.take().filter(|_| !has_passes) {
                spec.pool = unchanged;
            }
            // Without noderotation, the NodePool has none of the disruption budgets that an earlier version left.
            if !has_passes && budget::has_ours(&spec.pool) {
                spec.pool.spec.disruption["budgets"] = budget::of_others(&spec.pool).into();
            }
            Pool::new(spec, Arc::new(model), self.seed).under(Arc::clone(open))
        };
        World::new(rules.iter().map(pool).collect(), &self.given, &self.policies, self.from)
    }

    /// Simulates the whole period, with passes if `passes` is set, and returns the result of each NodePool.
    fn play_pools(&self, rules: &[Rule<'_>], passes: Option<&Passes>, on_day: OnDay<'_>) -> Vec<Played> {
        let world = RefCell::new(self.world(rules, passes.is_some()));
        let mut days = 0;
        let on_progress = |now: Time| {
            let played = usize::try_from((now - self.from).num_days()).unwrap_or_default();
            if std::mem::replace(&mut days, played) < played {
                on_day(played);
            }
        };
        // The forecast already contains everything that passes would log.
        tracing::subscriber::with_default(tracing::subscriber::NoSubscriber::default(), || {
            run_reporting(&world, passes, self.until, on_progress)
        });
        Played::from_world(world.into_inner())
    }

    /// Returns sentences that state the assumed node startup and drain times. NodePools with the same times share one.
    pub(crate) fn expected_times(&self) -> Vec<String> {
        let mut pools: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for Rule { pool, derivation, .. } in self.rules() {
            let (start, source) = match pool.start {
                Some(start) => (start, "measured from its NodeClaims"),
                None => (derivation.provisioning_estimate(), "provisioningEstimate"),
            };
            let [start, drain] = [start, derivation.drain_estimate].map(format_duration);
            let times = format!("a new node is Ready after about {start} ({source}), and a drain takes at least {drain} (drainEstimate)");
            pools.entry(times).or_default().push(&pool.pool.metadata.name);
        }
        let is_one = pools.len() == 1;
        pools.into_iter().map(|(times, pools)| if is_one { times } else { format!("{}: {times}", pools.join(", ")) }).collect()
    }

    /// Returns each NodePool together with its governing policy and its windows.
    pub(crate) fn rules(&self) -> Vec<Rule<'_>> {
        let schedule = |policy: &Policy| Arc::new(Schedule::from_settings(&policy.settings, self.from));
        let schedules: BTreeMap<&str, Arc<Schedule>> =
            self.policies.values().map(|policy| (policy.name.as_str(), schedule(policy))).collect();
        self.pools.iter().map(|pool| self.rule(pool, &schedules)).collect()
    }

    /// Resolves one NodePool's governing policy, its windows within the forecast, and its schedule figures.
    fn rule<'a>(&'a self, pool: &'a PoolSpec, schedules: &BTreeMap<&str, Arc<Schedule>>) -> Rule<'a> {
        let governing = governing(&self.policies, &pool.pool.metadata.labels);
        let (policy, tied) = if let [policy] = governing[..] { (Some(policy), Vec::new()) } else { (None, governing) };
        let schedule = policy.and_then(|policy| schedules.get(policy.name.as_str())).cloned().unwrap_or_default();
        let is_played = |open: &Occurrence| open.end > self.from && open.start < self.until;
        let known = schedule.occurrences.iter().copied().filter(is_played);
        let open = known.flat_map(|known| schedule.blackouts.left_of(known)).filter(is_played).collect();

        let mut settings = policy.map(|policy| policy.settings.clone()).unwrap_or_default();
        settings.provisioning_estimate = pool.start.or(settings.provisioning_estimate);
        if self.model.drain > 0 {
            settings.drain_estimate = Some(seconds(self.model.drain));
        }
        let derivation = Derivation::of_pool(&settings, &schedule, &pool.pool, pool.size(), self.config.cadence);
        Rule { pool, tied, policy, schedule, open: Arc::new(open), derivation }
    }

    /// Returns the time zone of the first window of the first policy, or UTC if there is no window.
    pub(crate) fn zone(&self) -> Zone {
        self.policies.values().find_map(|policy| policy.settings.windows.first()).map_or(Zone::UTC, |window| window.timezone)
    }
}

#[cfg(test)]
mod tests;
