//! Time passes in pools: the models act, and a pass runs whenever it could do something.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, PoisonError},
};

use chrono::{NaiveDate, TimeDelta};
use futures::FutureExt;

use super::pool::{PoolWorld, door::PoolDoor, rest::Started};
use crate::{
    api::{
        state::anchor,
        time::{Time, later},
    },
    candidates::soonest,
    pass::{Look, decided, take_step},
    policy::Policy,
    rotation::{
        decide,
        decide::{Decision, Schedules, grant},
        scene::Config,
        step::{GateCode, Step},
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
    if let Some(passes) = passes {
        passes.run(pools, until, true);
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
    /// Whether no change of Karpenter's can give a pass work before then.
    is_asleep: bool,
    /// Whether the last pass completed a rotation. A cooldown mostly follows.
    has_completed: bool,
    started: Option<Started>,
    /// The most NodeClaims that a pass has seen. More may bring a finding.
    most_claims: usize,
    /// The [`next_edge`] after the last pass over all NodeClaims. Only blackouts and drift need it.
    edge: Option<Time>,
    schedules: Option<(NaiveDate, Schedules)>,
}

impl Watched<'_> {
    /// Whether the next pass must see all NodeClaims.
    fn needs_all(&self, now: Time) -> bool {
        self.pool.borrow().view.claims.len() > self.most_claims || self.edge.is_some_and(|edge| edge <= now)
    }
}

impl Passes {
    /// Without `shortcuts`, each change brings a pass over all NodeClaims. The history is the same.
    pub(super) fn run(&self, pools: &[RefCell<PoolWorld>], until: Time, shortcuts: bool) {
        let watch = |pool| Watched {
            pool,
            next: Some(Time::MIN_UTC),
            is_asleep: false,
            has_completed: false,
            started: None,
            most_claims: 0,
            edge: None,
            schedules: None,
        };
        let mut watched: Vec<Watched<'_>> = pools.iter().map(watch).collect();
        watched.iter_mut().for_each(|watched| watched.next = self.wait(watched, until));
        while let Some(now) = watched.iter().filter_map(|watched| watched.next).min() {
            let mut due: Vec<&mut Watched<'_>> = watched.iter_mut().filter(|watched| watched.next == Some(now)).collect();
            let in_flight = self.config.max_in_flight.map_or(0, |_| pools.iter().map(|pool| decide::in_flight(&pool.borrow().view)).sum());
            // Simulated clusters answer at once.
            self.pass(&mut due, in_flight, shortcuts).now_or_never();
            due.into_iter().for_each(|watched| watched.next = self.wait(watched, until));
        }
    }

    /// Runs a pool up to the next pass that could do something there, at its time or after a change. `None` if there is
    /// none before `until`.
    fn wait(&self, watched: &mut Watched<'_>, until: Time) -> Option<Time> {
        let mut pass = watched.next.map(|wake| self.next(wake.max(watched.pool.borrow().now)));
        loop {
            if watched.pool.borrow_mut().take_changed() {
                let next = self.next(watched.pool.borrow().now);
                if !watched.is_asleep || watched.needs_all(next) {
                    pass = Some(next);
                }
            }
            let next = soonest(pass, watched.pool.borrow().next_due()).filter(|next| *next <= until)?;
            watched.pool.borrow_mut().advance(next);
            if pass == Some(next) {
                let started = watched.started.as_ref().filter(|_| !watched.needs_all(next));
                let Some(wake) = started.and_then(|started| watched.pool.borrow().rests_until(started)) else { return pass };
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
        grant(&mut steps, in_flight, &self.config);
        for (watched, sweep) in pools.iter_mut().zip(sweeps) {
            let (door, mut step) = (PoolDoor(watched.pool), steps.get_mut(&watched.pool.borrow().name));
            let aside = step.as_ref().map(|step| step.aside.len());
            if let Some(step) = &mut step {
                // Each write of the sweep stands alone, too.
                step.aside.splice(..0, sweep);
                take_step(&door, step).await;
            }
            let (mut pool, step) = (watched.pool.borrow_mut(), step.as_deref());
            pool.schedule();
            if let Some(step) = step.filter(|step| shortcuts && step.starts.is_some()) {
                watched.started = pool.started(step);
            }
            watched.has_completed = step.is_some_and(|step| step.action.code == "complete");
            watched.is_asleep = shortcuts && aside == Some(0) && step.is_some_and(|step| pool.waits_for_time(step));
            let at_once = (pool.take_changed() && !watched.is_asleep) || step.is_some_and(is_held);
            let soonest = later(pool.now, TimeDelta::seconds(1));
            watched.next = if at_once { Some(soonest) } else { step.and_then(|step| step.wake_at).map(|wake| wake.max(soonest)) };
        }
    }

    /// Decides on one pool: on an excerpt of its View, if that is enough.
    async fn decide(&self, watched: &mut Watched<'_>, in_flight: usize, shortcuts: bool) -> Decision {
        let pool = watched.pool;
        let (now, is_rotating) = (pool.borrow().now, is_rotating(&pool.borrow()));
        let elsewhere = if in_flight > 0 { in_flight - decide::in_flight(&pool.borrow().view) } else { 0 };
        pool.borrow_mut().view.in_flight_elsewhere = elsewhere;
        let needs_all = watched.needs_all(now);
        watched.schedules.take_if(|(day, _)| *day != now.date_naive());
        let (_, schedules) = watched.schedules.get_or_insert_with(|| (now.date_naive(), self.calendar.at(&pool.borrow().view, now)));
        let may_start = !is_rotating && !watched.has_completed;
        let for_marks = (shortcuts && !needs_all).then(|| pool.borrow().excerpt_for_marks(schedules, self.config.cadence)).flatten();
        let left_out = for_marks.as_ref().map(|(claims, _)| pool.borrow().view.claims.len() - claims.len());
        let excerpt = for_marks.or_else(|| (shortcuts && !needs_all).then(|| pool.borrow().excerpt(may_start))?);
        if let Some((claims, facts)) = excerpt {
            pool.borrow_mut().view.claims_left_out = left_out.unwrap_or(0);
            let all = std::mem::replace(&mut pool.borrow_mut().view.claims, claims);
            let mut decision = self.look(pool, facts, schedules).await;
            pool.borrow_mut().view.claims = all;
            pool.borrow_mut().view.claims_left_out = 0;
            if left_out.is_some() || decision.steps.values_mut().next().is_some_and(|step| pool.borrow().accepts(step)) {
                return decision;
            }
        }
        watched.most_claims = watched.most_claims.max(pool.borrow().view.claims.len());
        let has_edges = |policy: &Policy| policy.settings.uses_drift() || !policy.settings.blackouts.is_empty();
        if pool.borrow().view.policies.values().any(has_edges) {
            watched.edge = schedules.values().filter_map(|schedule| next_edge(schedule, now)).min();
        }
        let facts = pool.borrow().foreseen(&pool.borrow().urgent(may_start));
        self.look(pool, facts, schedules).await
    }

    /// Decides on the View of a pool, which lends it meanwhile.
    async fn look(&self, pool: &RefCell<PoolWorld>, facts: Facts, schedules: &Schedules) -> Decision {
        let view = View { facts, ..std::mem::take(&mut pool.borrow_mut().view) };
        let Look { view, decision, .. } = decided(&PoolDoor(pool), view, &self.config, schedules).await;
        pool.borrow_mut().view = View { facts: Facts::default(), ..view };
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

/// Whether the limit on rotations in flight keeps a pool from a start. Nobody tells the pool when a place is free: it
/// looks again in the next pass.
fn is_held(step: &Step) -> bool {
    let seen = &step.assessment;
    seen.window.is_some() && !seen.candidates.is_empty() && seen.gates.iter().any(|gate| gate.code == GateCode::MaxInFlight)
}

/// The first moment at or after this one at which a pass starts: each cadence, in whole seconds, as a CronJob counts.
pub fn tick(cadence: TimeDelta, moment: Time) -> Time {
    let cadence = cadence.num_seconds().max(1);
    let behind = moment.timestamp().rem_euclid(cadence);
    later(moment, TimeDelta::seconds(if behind == 0 { 0 } else { cadence - behind }))
}
