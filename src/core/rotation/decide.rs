//! Decides the steps of all NodePools from the View, in four stages.
//!
//! | Stage | Question | Answer |
//! |---|---|---|
//! | `observe` | What is the state of the NodePool? | A `PoolState`, which never changes afterwards |
//! | `select` | Can this candidate start? | A `Choice`. `plan` asks for one candidate at a time |
//! | `plan` | Which writes follow? | The NodePool's [`Step`] |
//! | `admit` | Does the cluster have a slot for it? | The same steps, some without their start |

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

pub use crate::rotation::context::Schedules;
use crate::{
    api::{karpenter::NodeClaim, time::Time},
    rotation::{
        context::{Config, LookAhead, PoolContext},
        postponement,
        records::{self, Records},
        slots::cluster,
        stages::{
            admit::admit,
            observe::observe,
            plan::{Plan, plan},
            standstill, sweep,
        },
        step::{Action, Planned, Step},
    },
    schedule::window::Schedule,
    view::{Missing, Need, View},
};

mod queue;

pub use queue::Allowance;
use queue::{Place, Queue};

/// Everything that a pass has decided for the cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Decision {
    /// The writes that remove leftovers of earlier rotations. Each is independent of the others.
    pub sweep: Vec<Planned>,
    /// One step per NodePool.
    pub steps: BTreeMap<String, Step>,
    /// The error of each NodePool that has no step, usually about an object that can't be read.
    pub errors: BTreeMap<String, String>,
    /// The reads from the API server that steps still need. Perform them, then decide again.
    pub needs: BTreeSet<Need>,
}

/// Computes the schedule of each policy in the View.
pub fn schedules(view: &View, now: Time) -> Schedules {
    view.policies.values().map(|policy| (policy.name.clone(), Arc::new(Schedule::from_settings(&policy.settings, now)))).collect()
}

/// A number of rounds of reads that is enough to decide about one node. A pass has no such limit.
pub const ROUNDS: usize = 24;

/// Decides the next step of every NodePool. One whose rotations need data which the View lacks gets an error instead, and
/// one whose search does starts only nodes that it has checked.
pub fn decide(view: &View, now: Time, config: &Config, schedules: &Schedules) -> Decision {
    let records = records::read(view);
    let mut draft = Draft::new(&records, view, config, schedules, &|_| true);
    draft.update(view, now);
    draft.finish(view, now)
}

/// A decision whose facts are still being read, for a few NodePools at a time.
pub struct Draft<'a> {
    records: &'a Records,
    config: &'a Config,
    schedules: &'a Schedules,
    /// Whether a command shows this NodePool. The others get no preview.
    is_selected: &'a (dyn Fn(&str) -> bool + Sync),
    in_flight: usize,
    /// The plan of each NodePool with the writes that it adds to the sweep, or its error.
    plans: BTreeMap<String, Result<(Vec<Planned>, Plan), String>>,
    queue: Queue,
    /// The NodePools whose facts were requested last.
    outdated: Vec<String>,
}

impl<'a> Draft<'a> {
    pub fn new(
        records: &'a Records,
        view: &View,
        config: &'a Config,
        schedules: &'a Schedules,
        is_selected: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Self {
        let in_flight = cluster::in_flight(records, config);
        let outdated = view.pools.keys().cloned().collect();
        Self { records, config, schedules, is_selected, in_flight, plans: BTreeMap::new(), queue: Queue::default(), outdated }
    }

    /// Leaves out NodePools that are known to be waiting. They get no step.
    pub fn skip(&mut self, pools: &[&str]) {
        self.outdated.retain(|pool| !pools.contains(&pool.as_str()));
    }

    /// Decides the NodePools whose facts have just been read, or at first all of them.
    pub fn update(&mut self, view: &View, now: Time) {
        let claims = claims_by_pool(view);
        for name in std::mem::take(&mut self.outdated) {
            // A panic in one NodePool must not stop the others.
            let plan = catch_unwind(AssertUnwindSafe(|| self.plan_pool(view, now, &claims, &name)));
            let bug = |panic: Box<dyn Any + Send>| format!("this is a bug in noderotation, please report it: {}", panic_message(&*panic));
            self.plans.insert(name, plan.map_err(bug).flatten());
        }
    }

    /// Returns the facts to read before the next update, or `None` if the decision can be finished.
    pub fn next_needs(&mut self, allowance: Allowance, now: Time) -> Option<BTreeSet<Need>> {
        let (pools, needs) = self.queue.next_round(allowance, postponement::pass_number(now, self.config.cadence))?;
        self.outdated = pools;
        Some(needs)
    }

    /// Applies the limits of the whole cluster to the plans, and adds the sweep.
    pub fn finish(self, view: &View, now: Time) -> Decision {
        let mut decision = Decision { needs: self.queue.needs(), ..Decision::default() };
        let mut steps = BTreeMap::new();
        for (name, plan) in self.plans {
            match plan {
                Ok((restores, Plan { mut step, intent, deferred })) => {
                    let limit = self.queue.limit_of(&name).or_else(|| view.why_postponed(&deferred).map(str::to_owned));
                    report_limit(&mut step, limit);
                    decision.sweep.extend(restores);
                    steps.insert(name, (step, intent));
                }
                Err(error) => drop(decision.errors.insert(name, error)),
            }
        }
        admit(&mut steps, view, now, self.config, self.in_flight);
        decision.steps = steps.into_iter().map(|(name, (step, _))| (name, step)).collect();
        for pool in view.unreadable.iter().filter(|broken| broken.kind == "NodePool") {
            let error = format!("NodePool {}: {}", pool.name, pool.why);
            decision.errors.insert(pool.name.clone(), error);
        }
        decision.sweep.extend(sweep::sweep(view, self.records, now));
        decision
    }

    /// Plans the step of one NodePool, and queues the reads that it still needs.
    fn plan_pool(&mut self, view: &View, now: Time, claims: &ClaimsByPool<'_>, name: &str) -> Result<(Vec<Planned>, Plan), String> {
        let is_selected = (self.is_selected)(name);
        let config = if is_selected { self.config } else { &Config { look_ahead: LookAhead::Nowhere, ..self.config.clone() } };
        let claims = claims.get(name).map_or(&[][..], Vec::as_slice);
        let new_context =
            || PoolContext::new((view, now, config), (&view.pools[name], claims), self.records, self.schedules, self.in_flight);
        let context = new_context();
        let place = Place::of(&context, is_selected);
        let planned = observe(&context).and_then(|state| Missing::both(sweep::revert_orphaned_rollouts(&context), plan(context, state)));
        match planned {
            Ok((restores, plan)) => {
                self.queue.add(view, name, place.for_search(), &plan.deferred);
                Ok((restores, plan))
            }
            Err(mut missing) => {
                let failure = view.failure(missing.clone()).ok();
                let rollback = failure.and_then(|why| missing.defer(standstill::roll_back(new_context(), &why))?);
                self.queue.add(view, name, place, &missing);
                let plan = rollback.or_else(|| Some(standstill::plan(new_context(), view.why_postponed(&missing)?)));
                Ok((Vec::new(), plan.ok_or_else(|| describe_missing(view, &missing))?))
            }
        }
    }
}

/// Notes in a step which limit has ended its reads. If that has postponed a start, its description says so.
fn report_limit(step: &mut Step, limit: Option<String>) {
    let Some(limit) = limit else { return };
    if step.assessment.postponed_for.is_some() {
        let postponed = format!("the search for a node to replace is postponed: {limit}");
        step.detail = if step.action == Action::Idle { postponed } else { format!("{}; {postponed}", step.detail) };
    }
    step.assessment.limit_reached = Some(limit);
}

type ClaimsByPool<'a> = BTreeMap<&'a str, Vec<&'a NodeClaim>>;

fn claims_by_pool(view: &View) -> ClaimsByPool<'_> {
    let mut claims = ClaimsByPool::new();
    for claim in view.claims.values() {
        claims.entry(claim.pool().unwrap_or_default()).or_default().push(claim);
    }
    claims
}

/// Returns the error of a NodePool that needs data which the View lacks.
fn describe_missing(view: &View, Missing(missing): &Missing) -> String {
    let why = |need: &Need| match view.facts.failed.get(need) {
        Some(why) => format!("{need}: {why}"),
        None => format!("{need}: no answer"),
    };
    missing.iter().map(why).collect::<Vec<_>>().join("; ")
}

/// Returns the text of a panic's payload.
fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    text.unwrap_or("no panic message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_of_a_panic_is_reported() {
        let text = |panics: fn()| panic_message(std::panic::catch_unwind(panics).unwrap_err().as_ref()).to_owned();
        assert_eq!(text(|| panic!("it is broken")), "it is broken");
        assert_eq!(text(|| panic!("it is broken {} times", 7)), "it is broken 7 times");
    }
}
