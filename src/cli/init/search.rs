//! Searches for the least disruptive settings that keep every node safe. [`super::candidate`] forecasts each candidate.

use std::collections::VecDeque;

use super::{
    candidate::{EvaluatedCandidate, Score, SearchProgress, evaluate, prepare},
    choice::{self, Chosen},
    input::PolicyInput,
    unserved,
};
use crate::{
    cli::simulate::whatif,
    world::scenario::{Rule, Scenario},
};

/// How well a setting works for its NodePool, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    Unsafe,
    Slow,
    Good,
}

/// The state of the search for one NodePool.
struct PoolSearch {
    /// The setting that is being evaluated.
    current: Chosen,
    /// The remaining settings, fastest last.
    faster: VecDeque<Chosen>,
    /// The number of nodes that the NodePool's disruption budget allows at a time. Only an unsafe NodePool may exceed
    /// it.
    budget: usize,
    /// The least disruptive setting with the best grade so far. A faster one with the same grade gains nothing.
    best: (Grade, Chosen),
    /// The number of unsafe nodes under the fastest setting. It is only measured for an unsafe NodePool.
    unsafe_at_fastest: Option<usize>,
}

/// Runs forecasts and caches them, so that no combination of settings is simulated twice.
struct CandidateCache<'a> {
    fleet: &'a Scenario,
    input: &'a PolicyInput,
    progress: SearchProgress<'a>,
    evaluated: Vec<(Vec<Chosen>, EvaluatedCandidate)>,
}

/// Raises each NodePool's concurrency until that no longer helps, and returns the best policies with their forecast.
pub(super) fn find_best(fleet: &Scenario, policy_input: &PolicyInput, progress: SearchProgress<'_>) -> Result<EvaluatedCandidate, String> {
    let mut cache = CandidateCache { fleet, input: policy_input, progress, evaluated: Vec::new() };
    let mut searches = begin_searches(&mut cache)?;
    loop {
        let scores = cache.scores(searches.iter().map(|search| search.current).collect())?;
        try_fastest(&mut searches, &scores, &mut cache)?;
        let mut is_faster = false;
        for (search, score) in searches.iter_mut().zip(&scores) {
            is_faster |= search.advance(score);
        }
        if !is_faster {
            let best = cache.evaluate(searches.iter().map(|search| search.best.1).collect())?;
            return Ok(cache.evaluated.swap_remove(best).1);
        }
    }
}

/// Returns the scenario of the candidate with which the search begins.
pub(super) fn first_scenario(fleet: &Scenario, policy_input: &PolicyInput) -> Result<Scenario, String> {
    let chosen = Vec::from_iter(initial_searches(fleet, policy_input, &[])?.iter().map(|search| search.current));
    Ok(prepare(fleet, &chosen, policy_input)?.scenario)
}

/// Returns whether the forecast keeps every node safe under the recommended concurrency settings or the fastest ones.
/// It evaluates at most two candidates.
pub(super) fn is_any_safe(fleet: &Scenario, policy_input: &PolicyInput, progress: SearchProgress<'_>) -> Result<bool, String> {
    let mut cache = CandidateCache { fleet, input: policy_input, progress, evaluated: Vec::new() };
    let mut searches = begin_searches(&mut cache)?;
    let scores = cache.scores(searches.iter().map(|search| search.current).collect())?;
    if searches.iter().zip(&scores).any(|(search, score)| score.unsafe_nodes > 0 && search.untried_fastest(score).is_none()) {
        return Ok(false);
    }
    try_fastest(&mut searches, &scores, &mut cache)?;
    Ok(cache.evaluated.iter().any(|(_, candidate)| candidate.is_safe()))
}

/// Returns the search state of each NodePool after a first forecast. Only that shows whether the Pods of a full NodePool can
/// use the room of another one.
fn begin_searches(cache: &mut CandidateCache<'_>) -> Result<Vec<PoolSearch>, String> {
    let scores = cache.scores(initial_searches(cache.fleet, cache.input, &[])?.iter().map(|search| search.current).collect())?;
    let confined = cache.fleet.pools.iter().zip(scores).filter(|(_, score)| score.verdict.trouble.is_some() && score.lacks_room);
    initial_searches(cache.fleet, cache.input, &Vec::from_iter(confined.map(|(spec, _)| spec.pool.metadata.name.clone())))
}

/// Returns the initial search state of each NodePool, starting at the setting that the findings recommend.
fn initial_searches(fleet: &Scenario, input: &PolicyInput, confined: &[String]) -> Result<Vec<PoolSearch>, String> {
    let mut plain = whatif::policy_with_windows(input.windows.clone())?;
    plain.settings.max_age = input.max_age;
    let fleet = Scenario { policies: [(plain.name.clone(), plain)].into(), ..fleet.clone() };
    let rules = fleet.rules();
    let search = |(rule, service): (&Rule<'_>, _)| {
        let mut faster = VecDeque::from(choice::settings_to_try(rule, service, input));
        let now = faster.pop_front()?;
        let budget = choice::general_budget(&rule.pool.pool, rule.pool.size());
        Some(PoolSearch { current: now, faster, budget, best: (Grade::Unsafe, now), unsafe_at_fastest: None })
    };
    Ok(rules.iter().zip(unserved::decide(&rules, input, confined)).filter_map(search).collect())
}

/// Forecasts each unsafe NodePool once with its highest concurrency, and records in `searches` how many nodes remain
/// unsafe. This shows whether more concurrency can help.
fn try_fastest(searches: &mut [PoolSearch], scores: &[Score], cache: &mut CandidateCache<'_>) -> Result<(), String> {
    let fastest = Vec::from_iter(searches.iter().zip(scores).map(|(search, score)| search.untried_fastest(score)));
    // If no NodePool has one, these are the current settings, whose result is cached.
    let scores = cache.scores(searches.iter().zip(&fastest).map(|(search, fastest)| fastest.unwrap_or(search.current)).collect())?;
    for ((search, score), _) in searches.iter_mut().zip(scores).zip(fastest).filter(|(_, fastest)| fastest.is_some()) {
        search.unsafe_at_fastest = Some(score.unsafe_nodes);
    }
    Ok(())
}

impl PoolSearch {
    /// Returns the setting with the highest concurrency if the NodePool is unsafe, and that setting is untested and
    /// might help.
    fn untried_fastest(&self, score: &Score) -> Option<Chosen> {
        let may_help = score.unsafe_nodes > 0 && !score.has_fatal_finding && self.unsafe_at_fastest.is_none();
        self.faster.back().copied().filter(|_| may_help)
    }

    /// Grades the current setting by its `score`, and moves on to the next higher concurrency if that can help. Returns
    /// whether it moved on.
    fn advance(&mut self, score: &Score) -> bool {
        let grade = match score.verdict.trouble {
            Some(_) => Grade::Unsafe,
            None if score.is_slow => Grade::Slow,
            None => Grade::Good,
        };
        if grade > self.best.0 {
            self.best = (grade, self.current);
        }
        let is_wanted = |faster: &mut Chosen| match grade {
            Grade::Unsafe => self.unsafe_at_fastest.is_some_and(|lost| lost < score.unsafe_nodes),
            Grade::Slow => faster.choice.is_some_and(|choice| choice.max_surge as usize <= self.budget),
            Grade::Good => false,
        };
        self.faster.pop_front_if(is_wanted).inspect(|faster| self.current = *faster).is_some()
    }
}

impl CandidateCache<'_> {
    /// Returns how safe and how fast each NodePool is under these settings, running the forecast if it isn't cached.
    fn scores(&mut self, chosen: Vec<Chosen>) -> Result<Vec<Score>, String> {
        self.evaluate(chosen).map(|index| self.evaluated[index].1.scores.clone())
    }

    /// Runs the forecast for these settings unless it is cached, and returns its index in the cache.
    fn evaluate(&mut self, chosen: Vec<Chosen>) -> Result<usize, String> {
        if let Some(index) = self.evaluated.iter().position(|(known, _)| *known == chosen) {
            return Ok(index);
        }
        let (number, paces) = (self.evaluated.len() + 1, choice::describe_concurrency(&chosen));
        let candidate = evaluate(self.fleet, &chosen, self.input, &|day| (self.progress)(&format!("#{number} ({paces}): {day}")))?;
        self.evaluated.push((chosen, candidate));
        Ok(self.evaluated.len() - 1)
    }
}
