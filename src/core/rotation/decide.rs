//! From the View to the steps: the sweep, then one step per NodePool.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    panic::AssertUnwindSafe,
    sync::Arc,
};

use super::{
    assess, drift,
    gates::at_most,
    held,
    karpenter::{self, Followed},
    placeholder::{self, shortage},
    restart,
    scene::{Config, Scene},
    step::{Assessment, Drift, Gate, GateCode, Move, Planned, Step},
    turns, windows,
};
use crate::{
    api::{
        karpenter::{NodeClaim, NodePool},
        marks::Marks,
        state::anchor,
        time::Time,
    },
    candidates::{Candidate, soonest, urgency},
    effect::{ClaimWrite, Effect},
    policy::{Policy, Way},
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
    let in_flight = config.max_in_flight.map_or(0, |_| in_flight(view) + view.in_flight_elsewhere);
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
    Decision { sweep: placeholder::sweep(view, now), steps, errors, needs }
}

fn step(scene: &Scene<'_>) -> Result<Step, Missing> {
    let mut seen = assess::assess(scene)?;
    placeholder::flight::observe(scene, &mut seen);
    let endless = drift::endless::watch(scene, &mut seen);
    let followed = karpenter::follow(scene, &mut seen)?;
    let (mut next, ahead) = Missing::both(rotate(scene, &seen, &followed), placeholder::ahead::launch(scene, &followed.marks))?;
    held::look_ahead(scene, &seen, &mut next)?;
    next.conditions.extend(assess::conditions(scene, &seen));
    let mut aside = Vec::from_iter(scene.policy.map_or(Ok(None), |policy| windows::settlement(scene, policy, &seen))?);
    let mut beside = [drift::budgets(scene, &mut seen), followed.beside, ahead, endless, restart::progress(scene)];
    // The budget closes first, and opens last: Karpenter begins at once.
    beside.rotate_left(usize::from(seen.drift == Drift::Open));
    for Move { effects, conditions, wake_at, .. } in beside {
        aside.extend(effects);
        next.conditions.extend(conditions);
        next.wake_at = soonest(next.wake_at, wake_at);
    }
    Ok(Step::new(seen, aside, next))
}

/// Goes on with the rotation by placeholder, or starts by the policy's way.
fn rotate(scene: &Scene<'_>, seen: &Assessment, followed: &Followed) -> Result<Move, Missing> {
    let by_placeholder = |candidate: &_, claim: &_| placeholder::start(scene, candidate, claim);
    let start = || match (turns::closed(scene, seen)?, scene.settings().by) {
        (Some(closed), _) => Ok(closed),
        (None, Way::Placeholder) if seen.marked.is_empty() => turns::first(scene, seen, turns::looked_at(scene, seen), &by_placeholder),
        (None, Way::Placeholder | Way::Karpenter) => karpenter::next(scene, seen, followed, &by_placeholder),
    };
    let Some(claim) = scene.anchor() else { return start() };
    let mut next = placeholder::next(scene, seen, claim)?;
    // The wait for a held node may take days, and must not stop a large pool.
    if scene.settings().by == Way::Karpenter && placeholder::needs_no_node(scene, &next, claim) {
        let mut marks = start()?;
        next.effects.append(&mut marks.effects);
        (next.starts, next.wake_at) = (marks.starts.take(), soonest(next.wake_at, marks.wake_at));
        next.absorb(marks);
    }
    Ok(next)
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
    let mut left = max.saturating_sub(in_flight);
    for (pool, candidate) in starts {
        let Some(step) = steps.get_mut(&pool) else { continue };
        let marks = step.effects.iter().filter(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::Mark { .. }))).count();
        if let Some(rest) = left.checked_sub(marks.max(1)) {
            left = rest;
            continue;
        }
        let detail =
            format!("{}: more urgent candidates of other pools take the places that are left for {}", at_most(max), candidate.claim);
        step.hold_back(Gate::new(GateCode::MaxInFlight, detail));
    }
}

/// The rotations in flight in the pools of a View.
pub fn in_flight(view: &View) -> usize {
    let of = |pool: &NodePool| usize::from(anchor(&pool.metadata).is_some()) + Marks::of(&pool.metadata).unwrap_or_default().in_flight();
    view.pools.values().map(|pool| of(pool)).sum()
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
