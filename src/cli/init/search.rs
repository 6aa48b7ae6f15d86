//! The search for the mildest settings that keep every node safe.

use std::{collections::BTreeSet, iter::Peekable, vec::IntoIter};

use chrono::{NaiveTime, TimeDelta};
use serde_json::Value;

use super::{
    changes::{self, Change},
    choice::{self, Chosen, Pace},
    policies::{self, Wish, Written},
};
use crate::{
    api::time::{Time, later},
    cli::simulate::whatif,
    policy::{Policy, read, resolve::governing},
    schedule::{findings::Level, window::Schedule},
    world::{
        history::{Event, is_open},
        scenario::{
            Rule, Scenario,
            forecast::{Forecast, PoolForecast},
            verdict::{AFTER_WINDOW, Exception},
        },
    },
};

/// The days of a forecast, at least and at most. It lasts until the nodes of the new image have had their end, too.
const DAYS: (i64, i64) = (30, 70);
/// The day of the new image, at the earliest and at the latest.
const IMAGE_DAYS: (i64, i64) = (3, 30);

pub type Progress<'a> = &'a (dyn Fn(&str) + Sync);

/// Policies, with the changes that they need, and their proof.
pub struct Tried {
    pub policies: Vec<Written>,
    pub changes: Vec<Change>,
    /// The fleet after the changes, under these policies. It has a new image, unless the trouble comes only without one.
    pub scenario: Scenario,
    /// The forecast of `scenario`. Its verdicts hold with a new image and without.
    pub forecast: Forecast,
    /// The pools in which the new image takes more than a week, and more than two windows.
    pub slow: BTreeSet<String>,
}

/// The result of a choice for its pool, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    Unsafe,
    Slow,
    Good,
}

/// The search for one pool.
struct Search {
    now: Chosen,
    faster: Peekable<IntoIter<Chosen>>,
    /// Only an expiry is a reason for more nodes at a time.
    budget: usize,
    /// The mildest choice with the best grade so far. A faster one with the same grade has a price, and no gain.
    best: (Grade, Chosen),
}

pub fn best(fleet: &Scenario, wish: &Wish, progress: Progress<'_>) -> Result<Tried, String> {
    let (searches, tried) = speed_up(fleet, wish, progress)?;
    if searches.iter().all(|search| search.best.1 == search.now) {
        return Ok(tried);
    }
    try_out(fleet, &Vec::from_iter(searches.iter().map(|search| search.best.1)), wish, progress)
}

pub fn is_any_safe(fleet: &Scenario, wish: &Wish, progress: Progress<'_>) -> bool {
    speed_up(fleet, wish, progress).is_ok_and(|(_, tried)| tried.forecast.is_safe())
}

/// Each begins with the choice of the findings.
fn begin(fleet: &Scenario, wish: &Wish) -> Result<Vec<Search>, String> {
    let mut plain = whatif::under(wish.windows.clone())?;
    plain.settings.max_age = wish.max_age;
    let fleet = Scenario { policies: [(plain.name.clone(), plain)].into(), ..fleet.clone() };
    let pools = Vec::from_iter(fleet.pools.iter().map(|spec| &*spec.pool));
    let search = |rule: &Rule<'_>| {
        let mut faster = choice::tries(rule, &pools).into_iter().peekable();
        let now = faster.next()?;
        Some(Search { now, faster, budget: choice::general_budget(&rule.pool.pool, rule.pool.size()), best: (Grade::Unsafe, now) })
    };
    Ok(fleet.rules().iter().filter_map(search).collect())
}

/// A pool that a forecast finds wanting gets a faster choice, as long as there is one.
fn speed_up(fleet: &Scenario, wish: &Wish, progress: Progress<'_>) -> Result<(Vec<Search>, Tried), String> {
    let mut searches = begin(fleet, wish)?;
    loop {
        let tried = try_out(fleet, &Vec::from_iter(searches.iter().map(|search| search.now)), wish, progress)?;
        let mut is_faster = false;
        for (search, pool) in searches.iter_mut().zip(&tried.forecast.pools) {
            is_faster |= search.go_on(pool, &tried);
        }
        if !is_faster {
            return Ok((searches, tried));
        }
    }
}

impl Search {
    /// Grades the present choice. Returns whether a faster one follows.
    fn go_on(&mut self, pool: &PoolForecast, tried: &Tried) -> bool {
        let grade = match pool.verdict.trouble {
            Some(_) => Grade::Unsafe,
            None if tried.slow.contains(&pool.name) => Grade::Slow,
            None => Grade::Good,
        };
        if grade > self.best.0 {
            self.best = (grade, self.now);
        }
        let is_wanted = |faster: &Chosen| match grade {
            // No speed helps if the windows are too rare for the lifetime.
            Grade::Unsafe => pool.findings.iter().all(|finding| finding.code.level() != Level::Fatal),
            Grade::Slow => matches!(faster.choice.pace, Pace::MaxSurge(slots) if slots as usize <= self.budget),
            Grade::Good => false,
        };
        self.faster.next_if(is_wanted).inspect(|faster| self.now = *faster).is_some()
    }
}

/// Whether an old node still goes after a week, and after two windows. No speed helps a node that is held.
fn is_slow(forecast: &Forecast, pool: &PoolForecast, image_at: Time) -> bool {
    let second_window = pool.windows.iter().filter(|window| window.start > image_at).nth(1);
    let in_time = later(image_at, TimeDelta::weeks(1)).max(second_window.map_or(image_at, |window| later(window.end, AFTER_WINDOW)));
    let entries = |event| forecast.timeline.iter().filter(move |entry| entry.pool == pool.name && entry.event == event);
    let new = BTreeSet::from_iter(entries(Event::Launched).filter(|entry| entry.at >= image_at).map(|entry| &entry.claim));
    entries(Event::Draining).any(|entry| entry.at > in_time && !new.contains(&entry.claim) && !pool.held.contains_key(&entry.claim))
}

fn try_out(fleet: &Scenario, chosen: &[Chosen], wish: &Wish, progress: Progress<'_>) -> Result<Tried, String> {
    let policies = policies::write(&Vec::from_iter(fleet.pools.iter().map(|spec| &*spec.pool)), chosen, wish);
    let mut scenario = Scenario { policies: policies.iter().map(as_read).collect::<Result<_, _>>()?, ..fleet.clone() };
    let resume = |policy: &mut Policy| std::mem::take(&mut policy.settings.suspend).then(|| policy.name.clone());
    let suspended = Vec::from_iter(scenario.policies.values_mut().filter_map(resume));
    let changes = change_pools(&mut scenario, &policies);
    let image_day = image_day(&scenario);
    let days = days(&scenario, image_day);
    scenario.until = later(scenario.from, TimeDelta::days(days));
    // A new image makes all nodes young, and so hides how the pool fares without one.
    let calm = Scenario { seed: scenario.seed.wrapping_add(1), ..scenario.clone() };
    let image_at = by_day(&scenario, image_day);
    scenario.model.drift_at = Some(image_at);
    let names = Vec::from_iter(policies.iter().map(|policy| policy.name.as_str())).join(", ");
    let mut without_image = None;
    let mut forecast = std::thread::scope(|scope| {
        scope.spawn(|| without_image = Some(calm.play(&|_| ())));
        scenario.play(&|day| progress(&format!("{day} of {days} days are simulated, under {names}")))
    });
    // Other settings for drift are not compared.
    forecast.drift.clear();
    let replaces = |pool: &PoolForecast| pool.policy.as_ref().is_some_and(|policy| scenario.policies[policy].settings.replace_drifted);
    let slow = forecast.pools.iter().filter(|pool| replaces(pool) && is_slow(&forecast, pool, image_at));
    let slow = slow.map(|pool| pool.name.clone()).collect();
    if let Some(mut other) = without_image {
        if forecast.is_safe() && !other.is_safe() {
            (scenario, forecast, other) = (calm, other, forecast);
        }
        forecast.pools.iter_mut().zip(&other.pools).for_each(|(pool, other)| pool.verdict.add(&other.verdict));
    }
    for pool in forecast.pools.iter_mut().filter(|pool| pool.policy.as_ref().is_some_and(|policy| suspended.contains(policy))) {
        pool.verdict.exceptions.insert(Exception::Suspended, "Its policy stays suspended. The forecast is for the time after that.".into());
    }
    Ok(Tried { policies, changes, scenario, forecast, slow })
}

pub fn object(policy: &Written) -> Result<Value, String> {
    serde_saphyr::from_str(&policy.yaml).map_err(|error| format!("the policy {} can't be written: {error}", policy.name))
}

pub fn as_read(written: &Written) -> Result<(String, Policy), String> {
    Ok((written.name.clone(), Policy { uid: written.name.clone(), generation: 1, ..read::policy(&object(written)?) }))
}

fn change_pools(scenario: &mut Scenario, policies: &[Written]) -> Vec<Change> {
    let mut all = Vec::new();
    for written in policies {
        let policy = &scenario.policies[&written.name];
        let schedule = Schedule::under(&policy.settings, scenario.from);
        for spec in scenario.pools.iter_mut().filter(|spec| written.pools.contains(&spec.pool.metadata.name)) {
            spec.unchanged = Some(spec.pool.clone());
            if governing(&scenario.policies, &spec.pool.metadata.labels) != [policy] {
                all.push(changes::label(&mut spec.pool, &written.name));
            }
            let nodes = spec.size();
            all.extend(changes::budgets(&mut spec.pool, nodes, &policy.settings, &schedule));
        }
    }
    all
}

/// A new image is worst just before the middle node of the largest pool is due: Karpenter takes drifted nodes one by
/// one, and not the oldest first.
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

/// Noon of this day of the forecast, or the next hour at which no window is open.
fn by_day(scenario: &Scenario, day: i64) -> Time {
    let (zone, rules) = (scenario.zone(), scenario.rules());
    let about = later(scenario.from, TimeDelta::days(day - 1));
    let noon = zone.local(about).date_naive().and_time(NaiveTime::MIN) + TimeDelta::hours(12);
    let noon = zone.instants(noon).map_or(about, |(noon, _)| noon);
    let mut hours = (0..24).map(|hours| later(noon, TimeDelta::hours(hours)));
    hours.find(|at| rules.iter().all(|rule| !is_open(&rule.open, *at))).unwrap_or(noon)
}

fn days(scenario: &Scenario, image_day: i64) -> i64 {
    let life = |rule: &Rule<'_>| rule.derivation.expire_after.into_iter().chain(rule.derivation.max_age).min();
    let longest = scenario.rules().iter().filter_map(life).max().unwrap_or_default();
    (image_day + longest.num_days() + 7).clamp(DAYS.0, DAYS.1)
}
