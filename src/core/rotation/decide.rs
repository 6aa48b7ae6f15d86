//! From the View to the steps: the sweep, then one step per NodePool.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    panic::AssertUnwindSafe,
    sync::Arc,
};

use super::{
    assess,
    gates::at_most,
    held,
    placeholder::{self, shortage},
    scene::{Config, Scene},
    step::{Gate, GateCode, Planned, Step},
    sweep::sweep,
    turns, windows,
};
use crate::{
    api::{karpenter::NodeClaim, state::anchor, time::Time},
    candidates::{Candidate, urgency},
    policy::Policy,
    schedule::window::Schedule,
    view::{Missing, Need, View},
};

#[derive(Debug, Clone, PartialEq)]
pub struct Decision {
    /// The sweep's writes, each on its own.
    pub sweep: Vec<Planned>,
    /// One step per NodePool.
    pub steps: BTreeMap<String, Step>,
    /// The reason of each pool without a step: an object or a fact that can't be read.
    pub errors: BTreeMap<String, String>,
    /// Facts that steps still need. Read them, then decide again.
    pub needs: BTreeSet<Need>,
}

/// The schedule of each policy, by name. It is computed once for all pools and rounds of a pass.
pub type Schedules = BTreeMap<String, Arc<Schedule>>;

pub fn schedules(view: &View, now: Time) -> Schedules {
    view.policies.values().map(|policy| (policy.name.clone(), Arc::new(Schedule::under(&policy.settings, now)))).collect()
}

/// How often a pass reads facts at most.
pub const ROUNDS: usize = 24;

/// Decides the whole pass. A pool whose facts are missing has an error in place of a step.
pub fn decide(view: &View, now: Time, config: &Config, schedules: &Schedules) -> Decision {
    let in_flight = in_flight(view);
    let mut claims: BTreeMap<&str, Vec<&NodeClaim>> = BTreeMap::new();
    for claim in view.claims.values() {
        claims.entry(claim.pool().unwrap_or_default()).or_default().push(claim);
    }
    let never = Schedule::default();
    let schedule = |policy: Option<&Policy>| policy.and_then(|policy| schedules.get(&policy.name)).map_or(&never, AsRef::as_ref);
    let (mut steps, mut errors, mut needs) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
    for (name, pool) in &view.pools {
        let claims = claims.get(name.as_str()).map_or(&[][..], Vec::as_slice);
        let step = || step(&Scene::new((view, now, config), (pool, claims), schedule, in_flight));
        // One pool's bug must not stop the others.
        match std::panic::catch_unwind(AssertUnwindSafe(step)) {
            Ok(Ok(step)) => drop(steps.insert(name.clone(), step)),
            Ok(Err(Missing(missing))) => {
                errors.insert(name.clone(), unanswered(view, &missing));
                needs.extend(missing.into_iter().filter(|need| !view.facts.failed.contains_key(need)));
            }
            Err(panic) => {
                errors.insert(name.clone(), format!("a bug in this program, please report it: {}", words(panic.as_ref())));
            }
        }
    }
    shortage::hold_back(&mut steps, view, now);
    grant(&mut steps, in_flight, config);
    for unreadable in view.unreadable.iter().filter(|unreadable| unreadable.kind == "NodePool") {
        errors.insert(unreadable.name.clone(), format!("NodePool {}: {}", unreadable.name, unreadable.why));
    }
    Decision { sweep: sweep(view, now), steps, errors, needs }
}

fn step(scene: &Scene<'_>) -> Result<Step, Missing> {
    let seen = assess::assess(scene)?;
    let mut next = match scene.anchor() {
        Some(claim) => placeholder::next(scene, &seen, claim)?,
        None => match turns::closed(scene, &seen)? {
            Some(closed) => closed,
            None => turns::first(scene, &seen, &|candidate, claim| placeholder::start(scene, candidate, claim))?,
        },
    };
    held::look_ahead(scene, &seen, &mut next)?;
    next.conditions.extend(assess::conditions(scene, &seen));
    let aside = match scene.policy {
        Some(policy) => windows::settlement(scene, policy, &seen)?,
        None => None,
    };
    Ok(Step::new(seen, aside.into_iter().collect(), next))
}

fn words(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    text.unwrap_or("no words")
}

fn unanswered(view: &View, missing: &BTreeSet<Need>) -> String {
    let why = |need: &Need| {
        view.facts.failed.get(need).map_or_else(|| format!("{need}: not read in {ROUNDS} rounds"), |why| format!("{need}: {why}"))
    };
    missing.iter().map(why).collect::<Vec<_>>().join("; ")
}

/// Grants places to the most urgent starts; the others wait for a later pass. If pools are decided one by one, call it
/// again with the steps of all.
pub fn grant(steps: &mut BTreeMap<String, Step>, in_flight: usize, config: &Config) {
    let Some(max) = config.max_in_flight else { return };
    let mut starts: Vec<(String, Candidate)> = steps.iter().filter_map(|(pool, step)| Some((pool.clone(), step.starts.clone()?))).collect();
    starts.sort_by(|(pool_a, a), (pool_b, b)| urgency(a).cmp(&urgency(b)).then_with(|| pool_a.cmp(pool_b)));
    for (pool, candidate) in starts.into_iter().skip(max.saturating_sub(in_flight)) {
        let Some(step) = steps.get_mut(&pool) else { continue };
        let detail =
            format!("{}: more urgent candidates of other pools take the places that are left for {}", at_most(max), candidate.claim);
        step.hold_back(Gate::new(GateCode::MaxInFlight, detail));
    }
}

fn in_flight(view: &View) -> usize {
    let here = view.pools.values().filter(|pool| anchor(&pool.metadata).is_some()).count();
    here + view.in_flight_elsewhere
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_a_panic_are_told() {
        let told = |panics: fn()| words(std::panic::catch_unwind(panics).unwrap_err().as_ref()).to_owned();
        assert_eq!(told(|| panic!("it is broken")), "it is broken");
        assert_eq!(told(|| panic!("it is broken {} times", 7)), "it is broken 7 times");
    }
}
