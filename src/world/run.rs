//! Advances simulated time: the models act, and real passes run. A pass is skipped while every NodePool is waiting, and
//! in a forecast also during [`idle`] time.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use chrono::{NaiveDate, TimeDelta};
use futures::FutureExt;
use noderotation_core::{
    api::time::{Time, later},
    rotation::{
        context::{Config, LookAhead},
        decide::{Decision, Schedules, schedules},
        report::estimate::HeldNodes,
        step::{Awaited, Step, Wait},
    },
};

use super::{
    client::FakeClient,
    models::{World, fact_cache::FactCache},
};
use crate::{
    cluster::Cluster,
    pass::{Look, alone, decide_for, decide_with_facts, take_step},
};

mod idle;

use idle::IdleTime;

/// The configuration and the schedule of the passes in a simulation.
#[derive(Debug)]
pub struct Passes {
    pub config: Config,
    /// The periods `[from, to)` in which no pass runs.
    pub outages: Vec<(Time, Time)>,
}

/// Runs the simulation until `until`, with passes if `passes` is set. Each pass reads its data on demand, as a real one
/// does.
pub fn run(world: &RefCell<World>, passes: Option<&Passes>, until: Time) {
    if let Some(passes) = passes {
        passes.run(world, until, wait_after, None, |_| {});
    }
    world.borrow_mut().advance(until);
}

/// Runs the simulation until `until` for a forecast, caching data between passes. The callback gets the time of each
/// pass, and then `until`.
pub fn run_reporting(world: &RefCell<World>, passes: Option<&Passes>, until: Time, on_progress: impl FnMut(Time)) {
    if let Some(passes) = passes {
        note_start(world, &passes.config).now_or_never();
        let kept = FactCache::new(&world.borrow());
        passes.run(world, until, wait_after, Some(kept), on_progress);
    }
    world.borrow_mut().advance(until);
}

/// Records what `plan` and `nodes` would report at the start: the findings on the pace of each NodePool in which something
/// other than the slots limits it, and the losses that hold its nodes. No pass may ever look at those nodes.
async fn note_start(world: &RefCell<World>, config: &Config) {
    let client = FakeClient(world);
    let Ok(view) = client.load().await else { return };
    let schedules = schedules(&view, client.now());
    let config = Config { look_ahead: LookAhead::OnlyPace, ..config.clone() };
    let mut look = decide_with_facts(&client, view, &config, &schedules).await;
    let names = Vec::from_iter(world.borrow().pools.iter().map(|pool| pool.name.clone()));
    for (index, name) in names.iter().enumerate() {
        let losses = find_losses(&client, &mut look, &config, name).await;
        let limited = look
            .decision
            .steps
            .get(name)
            .map(|step| &step.assessment)
            .filter(|seen| seen.derivation.is_some_and(|one| one.is_pace_limited));
        let pool = &mut world.borrow_mut().pools[index];
        pool.pace = limited.iter().flat_map(|seen| &seen.findings).filter(|finding| finding.code.is_only_a_pace()).cloned().collect();
        pool.losses = losses;
    }
}

/// Returns the losses that hold each NodeClaim of a NodePool, if it has a policy.
async fn find_losses(client: &FakeClient<'_>, look: &mut Look, config: &Config, pool: &str) -> BTreeMap<String, Vec<String>> {
    let is_governed = look.decision.steps.get(pool).is_some_and(|step| step.assessment.governed);
    let staying = look.view.claims_of(pool).filter(|claim| is_governed && !claim.is_leaving());
    let (claims, mut holds) = (Vec::from_iter(staying.map(|claim| claim.metadata.name.clone())), HeldNodes::new());
    while let needs = look.basis(config).add_holds(pool, &claims, &mut holds)
        && !needs.is_empty()
    {
        client.read(&mut look.view, &needs).await;
    }
    holds.into_iter().filter_map(|(claim, held)| Some((claim, held?.losses))).collect()
}

impl Passes {
    /// Runs passes at their cadence until `until`, skipping those that would do nothing. `wait_after` returns what a
    /// NodePool waits for after a step.
    pub(super) fn run(
        &self,
        world: &RefCell<World>,
        until: Time,
        wait_after: fn(&Step) -> Wait,
        kept: Option<FactCache>,
        mut on_progress: impl FnMut(Time),
    ) {
        let mut decider = Decider { world, config: &self.config, calendar: None, kept };
        let mut waits = BTreeMap::new();
        // These NodePools may have bookkeeping left. It starts no pass, but the next one does it.
        let mut have_written = BTreeSet::new();
        let mut idle: Option<IdleTime> = None;
        let mut now = self.next(world.borrow().now);
        while now <= until {
            world.borrow_mut().advance(now);
            idle.take_if(|idle| idle.is_outdated(&world.borrow()));
            world.borrow_mut().keep_unfinished(&mut waits);
            if waits.len() < world.borrow().pools.len() {
                // Without a cache, each pass decides all NodePools. Tests compare both ways.
                let is_skipped = |pool: &&String| decider.kept.is_some() && !have_written.contains(*pool);
                let waiting = Vec::from_iter(waits.keys().filter(is_skipped).map(String::as_str));
                if !idle.as_mut().is_some_and(|idle| idle.includes(now, self.config.cadence, |at| decider.decide_at(at, &waiting))) {
                    let decision = decider.decide_at(now, &waiting);
                    carry_out(world, &decision).now_or_never();
                    let writing = decision.steps.iter().filter(|(_, step)| step.writes().next().is_some());
                    have_written = writing.map(|(pool, _)| pool.clone()).collect();
                    waits.extend(decision.steps.iter().map(|(pool, step)| (pool.clone(), wait_after(step))));
                    idle = IdleTime::after(&decision, &waits, &world.borrow(), until);
                    on_progress(now);
                }
            }
            now = self.next(later(now, TimeDelta::seconds(1)));
        }
        on_progress(until);
    }

    /// Returns the time of the first pass at or after `moment`, skipping the periods in which no pass runs.
    fn next(&self, moment: Time) -> Time {
        let mut next = tick(self.config.cadence, moment);
        for (from, to) in &self.outages {
            if *from <= next && next < *to {
                next = tick(self.config.cadence, *to);
            }
        }
        next
    }
}

/// Decides the passes of one simulation, and keeps what they have in common.
struct Decider<'a> {
    world: &'a RefCell<World>,
    config: &'a Config,
    /// The window schedules, which are the same for a whole UTC day.
    calendar: Option<(NaiveDate, Schedules)>,
    kept: Option<FactCache>,
}

impl Decider<'_> {
    /// Returns what a pass at this time would decide for the cluster as it is now, except for the `waiting` NodePools.
    fn decide_at(&mut self, at: Time, waiting: &[&str]) -> Decision {
        let now = std::mem::replace(&mut self.world.borrow_mut().now, at);
        let mut view = self.world.borrow().view.clone();
        if let Some(kept) = &mut self.kept {
            view.facts = kept.take(&mut self.world.borrow_mut());
        }
        self.calendar.take_if(|(day, _)| *day != at.date_naive());
        let (_, schedules) = self.calendar.get_or_insert_with(|| (at.date_naive(), schedules(&view, at)));
        // Simulated clusters answer at once.
        let look = decide_for(&FakeClient(self.world), view, self.config, schedules, &|_| true, waiting).now_or_never();
        self.world.borrow_mut().now = now;
        let Some(Look { view, decision, .. }) = look else { return Decision::default() };
        if let Some(kept) = &mut self.kept {
            kept.keep(view, &decision);
        }
        decision
    }
}

/// Performs the writes of a simulated pass, and records its Events.
async fn carry_out(world: &RefCell<World>, decision: &Decision) {
    let client = FakeClient(world);
    for planned in &decision.sweep {
        alone(&client, planned).await;
    }
    for step in decision.steps.values() {
        take_step(&client, step).await;
    }
    world.borrow_mut().schedule();
}

/// Returns what a NodePool waits for after this step. After bookkeeping writes, any change ends the wait, because more
/// bookkeeping may follow.
pub(super) fn wait_after(step: &Step) -> Wait {
    let wait = step.wait.clone();
    if step.before.is_empty() || wait.on == Awaited::Slot { wait } else { Wait { on: Awaited::Pool, ..wait } }
}

/// Rounds `moment` up to the next multiple of `cadence`, in whole seconds: the time at which the CronJob starts a pass.
pub fn tick(cadence: TimeDelta, moment: Time) -> Time {
    let cadence = cadence.num_seconds().max(1);
    let behind = moment.timestamp().rem_euclid(cadence);
    later(moment, TimeDelta::seconds(if behind == 0 { 0 } else { cadence - behind }))
}
