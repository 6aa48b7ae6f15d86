//! Time passes in pools: the models act, and a pass runs whenever it could do something.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, PoisonError},
};

use chrono::{NaiveDate, TimeDelta};
use futures::FutureExt;
use rustc_hash::FxHashMap;

use super::pool::{Part, PoolWorld, door::PoolDoor, is_final};
use crate::{
    api::{
        encoded::Encoded,
        marks::Marks,
        state::anchor,
        time::{Time, later},
    },
    candidates::soonest,
    pass::{Look, decided_with, take_step},
    pods::workload::{Replicas, Workload},
    policy::{Policy, Way},
    rotation::{
        admit,
        context::Config,
        decide::{Decision, Schedules},
        records::{self, Records},
        step::{Action, Awaited, Step, Wait},
    },
    schedule::window::Schedule,
    view::{Facts, View},
};

#[derive(Debug)]
pub struct Passes {
    pub config: Config,
    /// When no pass runs: `[from, to)`.
    pub outages: Vec<(Time, Time)>,
    /// The policies' schedules, shared by all pools.
    pub calendar: Calendar,
}

/// Schedules by policy and UTC day: pools ask for the same ones again and again.
#[derive(Debug, Default)]
pub struct Calendar(Mutex<HashMap<(String, NaiveDate), Arc<Schedule>>>);

impl Calendar {
    fn at(&self, view: &View, now: Time) -> Schedules {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let of = |policy: &Policy| {
            let schedule = known.entry((policy.name.clone(), now.date_naive()));
            (policy.name.clone(), Arc::clone(schedule.or_insert_with(|| Arc::new(Schedule::under(&policy.settings, now)))))
        };
        view.policies.values().map(of).collect()
    }
}

/// Runs pools until then; all begin at the same moment. They share the passes, and with them the limit on rotations in
/// flight.
pub fn run(pools: &[RefCell<PoolWorld>], passes: Option<&Passes>, until: Time) {
    run_reporting(pools, passes, until, |_| {});
}

/// The same. With passes, `reached` gets the time of each one, and the end.
pub fn run_reporting(pools: &[RefCell<PoolWorld>], passes: Option<&Passes>, until: Time, reached: impl FnMut(Time)) {
    if let Some(passes) = passes {
        passes.run(pools, until, true, reached);
    }
    for pool in pools {
        pool.borrow_mut().advance(until);
    }
}

/// A pool between two passes.
struct Watched<'a> {
    pool: &'a RefCell<PoolWorld>,
    /// When a pass could do something there; `None` for never.
    next: Option<Time>,
    /// The moment after the last pass.
    earliest: Time,
    /// The wait of the last step. Only shortcuts use more of it than its time.
    wait: Wait,
    /// Whether the last pass completed a rotation, and the next may still fall into its cooldown.
    has_completed: bool,
    /// The most NodeClaims that a pass has seen. More may bring a finding.
    most_claims: usize,
    /// The [`next_edge`] after the last pass over all NodeClaims. Only blackouts and drift need it.
    edge: Option<Time>,
    known: Known,
}

/// The things that a pass over a pool can take from the last one.
#[derive(Default)]
struct Known {
    /// The UTC day of the schedules.
    day: Option<NaiveDate>,
    schedules: Schedules,
    records: Records,
    replicas: FxHashMap<Workload, Replicas>,
}

impl Known {
    fn update(&mut self, pool: &mut PoolWorld, calendar: &Calendar) {
        let today = Some(pool.now.date_naive());
        if std::mem::replace(&mut self.day, today) != today {
            self.schedules = calendar.at(&pool.view, pool.now);
        }
        match self.records.get_mut(&pool.name).zip(pool.view.pools.get(&pool.name)) {
            Some((records, object)) => records.update(&object.metadata),
            None => self.records = records::read(&pool.view),
        }
        pool.recount(&mut self.replicas);
    }
}

impl Watched<'_> {
    /// After a pass without a step, only a change brings the next one.
    fn idle(&mut self) {
        self.earliest = later(self.pool.borrow().now, TimeDelta::seconds(1));
        self.next = None;
        self.wait = Wait::default();
    }

    /// Takes up the wait of a step that was just taken. Bookkeeping may bring more of it, so a pass looks again.
    fn follow(&mut self, step: Step, shortcuts: bool) {
        self.idle();
        if shortcuts {
            self.known.records.values_mut().for_each(|records| records.expect(&step));
        } else {
            self.known = Known::default();
        }
        let needs_place = step.wait.on == Awaited::Place;
        self.next = if needs_place { Some(self.earliest) } else { step.wait.until.map(|until| until.max(self.earliest)) };
        self.has_completed = step.action == Action::Complete && step.wait.on != Awaited::Nothing;
        if shortcuts && step.before.iter().all(is_final) {
            self.wait = step.wait;
        }
    }

    /// Whether the next pass must see all NodeClaims.
    fn needs_all(&self, now: Time) -> bool {
        self.pool.borrow().view.claims.len() > self.most_claims || self.edge.is_some_and(|edge| edge <= now)
    }
}

impl Passes {
    /// Without `shortcuts`, each change brings a pass over all NodeClaims. The history is the same.
    pub(super) fn run(&self, pools: &[RefCell<PoolWorld>], until: Time, shortcuts: bool, mut reached: impl FnMut(Time)) {
        let watch = |pool| Watched {
            pool,
            next: Some(Time::MIN_UTC),
            earliest: Time::MIN_UTC,
            wait: Wait::default(),
            has_completed: false,
            most_claims: 0,
            edge: None,
            known: Known::default(),
        };
        let mut watched: Vec<Watched<'_>> = pools.iter().map(watch).collect();
        watched.iter_mut().for_each(|watched| watched.next = self.wait(watched, until));
        while let Some(now) = watched.iter().filter_map(|watched| watched.next).min() {
            let mut due: Vec<&mut Watched<'_>> = watched.iter_mut().filter(|watched| watched.next == Some(now)).collect();
            let in_flight = self.config.max_in_flight.map_or(0, |_| pools.iter().map(|pool| in_flight_in(&pool.borrow())).sum());
            // Simulated clusters answer at once.
            self.pass(&mut due, in_flight, shortcuts).now_or_never();
            due.into_iter().for_each(|watched| watched.next = self.wait(watched, until));
            reached(now);
        }
        reached(until);
    }

    /// Runs a pool up to the next pass that could do something there, at its time or after a change. `None` if there is
    /// none before `until`.
    fn wait(&self, watched: &mut Watched<'_>, until: Time) -> Option<Time> {
        let mut pass = watched.next.map(|wake| self.next(wake.max(watched.pool.borrow().now)));
        loop {
            if watched.pool.borrow_mut().take_changed() {
                let next = self.next(watched.pool.borrow().now.max(watched.earliest));
                if watched.wait.on != Awaited::Nothing || watched.needs_all(next) {
                    pass = Some(next);
                }
            }
            let next = soonest(pass, watched.pool.borrow().next_due()).filter(|next| *next <= until)?;
            watched.pool.borrow_mut().advance(next);
            if pass == Some(next) {
                let end = watched.pool.borrow().end_of(&watched.wait);
                let Some(wake) = end.filter(|_| !watched.needs_all(next)) else { return pass };
                watched.pool.borrow_mut().take_changed();
                (pass, watched.has_completed) = (Some(self.next(wake)), false);
            }
        }
    }

    /// The first pass at or after this moment.
    fn next(&self, moment: Time) -> Time {
        let mut next = tick(self.config.cadence, moment);
        for (from, to) in &self.outages {
            if *from <= next && next < *to {
                next = tick(self.config.cadence, *to);
            }
        }
        next
    }

    /// One pass over these pools.
    async fn pass(&self, pools: &mut [&mut Watched<'_>], in_flight: usize, shortcuts: bool) {
        let (mut sweeps, mut steps) = (Vec::with_capacity(pools.len()), BTreeMap::new());
        for watched in pools.iter_mut() {
            let mut decision = self.decide(watched, in_flight, shortcuts).await;
            steps.append(&mut decision.steps);
            sweeps.push(decision.sweep);
        }
        let Some(now) = pools.first().map(|watched| watched.pool.borrow().now) else { return };
        admit::max_in_flight(&mut steps, now, &self.config, in_flight);
        for (watched, sweep) in pools.iter_mut().zip(sweeps) {
            let name = watched.pool.borrow().name.clone();
            let Some(mut step) = steps.remove(&name) else {
                watched.idle();
                continue;
            };
            // Each write of the sweep stands alone, too.
            step.before.splice(..0, sweep);
            take_step(&PoolDoor(watched.pool), &step).await;
            watched.pool.borrow_mut().schedule();
            watched.follow(step, shortcuts);
        }
    }

    /// Decides on one pool: on a partial View, if that is enough.
    async fn decide(&self, watched: &mut Watched<'_>, in_flight: usize, shortcuts: bool) -> Decision {
        let pool = watched.pool;
        let (now, is_rotating) = (pool.borrow().now, is_rotating(&pool.borrow()));
        let elsewhere = if in_flight > 0 { in_flight - in_flight_in(&pool.borrow()) } else { 0 };
        pool.borrow_mut().view.outside.in_flight = elsewhere;
        let needs_all = watched.needs_all(now);
        let known = &mut watched.known;
        known.update(&mut pool.borrow_mut(), &self.calendar);
        let marks = known.records.values().next().map(|records| records.marks.clone()).unwrap_or_default();
        let may_start = !is_rotating && !watched.has_completed;
        watched.most_claims = watched.most_claims.max(pool.borrow().view.claims.len());
        // With marks, rules count the NodeClaims that they don't see.
        let has_marks = pool.borrow().view.policies.values().any(|policy| policy.settings.by == Way::Karpenter);
        let parts = [Part::FreeCandidates, Part::DueClaims].into_iter().filter(|_| has_marks);
        let parts = parts.chain((!needs_all).then_some(Part::Rotation { may_start }));
        for part in parts.filter(|_| shortcuts) {
            if let Some(decision) = self.decide_on(part, pool, &marks, known).await {
                return decision;
            }
        }
        if pool.borrow().view.policies.values().any(|policy| policy.settings.has_queue()) {
            watched.edge = known.schedules.values().filter_map(|schedule| next_edge(schedule, now)).min();
        }
        let facts = pool.borrow().foreseen_for_all(&marks, &pool.borrow().urgent(may_start));
        self.look(pool, facts, known).await
    }

    /// `None` if this part isn't enough.
    async fn decide_on(&self, part: Part, pool: &RefCell<PoolWorld>, marks: &Encoded<Marks>, known: &mut Known) -> Option<Decision> {
        let mut partial = pool.borrow().partial_view(part, marks, &known.schedules, &self.config)?;
        pool.borrow_mut().swap_view(&mut partial);
        let mut decision = self.look(pool, std::mem::take(&mut partial.facts), known).await;
        pool.borrow_mut().swap_view(&mut partial);
        let step = decision.steps.values_mut().next()?;
        pool.borrow().accepts(part, &partial, step).then_some(decision)
    }

    /// Decides on the View of a pool, which lends it meanwhile.
    async fn look(&self, pool: &RefCell<PoolWorld>, facts: Facts, known: &mut Known) -> Decision {
        let facts = Facts { pods_of: std::mem::take(&mut known.replicas), ..facts };
        let view = View { facts, ..std::mem::take(&mut pool.borrow_mut().view) };
        let Look { mut view, decision, .. } = decided_with(&known.records, &PoolDoor(pool), view, &self.config, &known.schedules).await;
        known.replicas = std::mem::take(&mut view.facts).pods_of;
        pool.borrow_mut().view = view;
        decision
    }
}

/// The next end of a window: each claim has one chance less then. Or the next start of a window in a blackout: passes
/// wait for its end only if they have seen it.
fn next_edge(schedule: &Schedule, now: Time) -> Option<Time> {
    let window = schedule.occurrences.iter().find(|window| now < window.end)?;
    Some(if now < window.start && schedule.blackouts.touch(window) { window.start } else { window.end })
}

fn is_rotating(pool: &PoolWorld) -> bool {
    pool.view.pools.values().any(|pool| anchor(&pool.metadata).is_some())
}

fn in_flight_in(pool: &PoolWorld) -> usize {
    pool.view.pools.values().map(|object| admit::in_flight_in(&pool.view, object)).sum()
}

/// The first moment at or after this one at which a pass starts: each cadence, in whole seconds, as a CronJob counts.
pub fn tick(cadence: TimeDelta, moment: Time) -> Time {
    let cadence = cadence.num_seconds().max(1);
    let behind = moment.timestamp().rem_euclid(cadence);
    later(moment, TimeDelta::seconds(if behind == 0 { 0 } else { cadence - behind }))
}
