//! Decides the steps of all NodePools from the View, in four stages.
//!
//! | Stage | Question | Answer |
//! |---|---|---|
//! | `observe` | What is the state of the NodePool? | A `PoolState`, which never changes afterwards |
//! | `select` | Which method replaces this candidate? | A `Choice`. `plan` asks for one candidate at a time |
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
        context::{Config, PoolContext},
        records::{self, Records},
        slots::cluster,
        stages::{
            admit::admit,
            observe::observe,
            plan::{plan, waits},
            sweep,
        },
        step::{Planned, Step},
    },
    schedule::window::Schedule,
    view::{Missing, Need, View},
};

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

/// The maximum number of rounds in which a pass reads missing facts and decides again.
pub const ROUNDS: usize = 24;

/// Decides the next step of every NodePool. One that needs data which the View lacks gets an error instead.
pub fn decide(view: &View, now: Time, config: &Config, schedules: &Schedules) -> Decision {
    decide_with(&records::read(view), view, now, config, schedules)
}

/// Decides the next step of every NodePool like [`decide`], but reuses the stored state already parsed into `records`.
pub fn decide_with(records: &Records, view: &View, now: Time, config: &Config, schedules: &Schedules) -> Decision {
    let in_flight = cluster::in_flight(view, records, config);
    let claims = claims_by_pool(view);
    let mut decision = Decision::default();
    let context_of = |name: &str| {
        let claims = claims.get(name).map_or(&[][..], Vec::as_slice);
        PoolContext::new((view, now, config), (&view.pools[name], claims), records, schedules, in_flight)
    };
    let mut steps = BTreeMap::new();
    for name in view.pools.keys() {
        let step = || {
            let context = context_of(name);
            let (state, waits) = (observe(&context)?, waits::search(&context, context_of)?);
            Missing::both(sweep::revert_orphaned_rollouts(&context), plan(context, state, waits))
        };
        // A panic in one NodePool must not stop the others.
        match catch_unwind(AssertUnwindSafe(step)) {
            Ok(Ok((restores, step))) => {
                decision.sweep.extend(restores);
                steps.insert(name.clone(), step);
            }
            Ok(Err(missing)) => decision.request_facts(view, name, missing),
            Err(panic) => decision.report_bug(name, panic.as_ref()),
        }
    }
    admit(&mut steps, view, now, config, in_flight);
    decision.steps = steps.into_iter().map(|(name, (step, _))| (name, step)).collect();
    for pool in view.unreadable.iter().filter(|broken| broken.kind == "NodePool") {
        let error = format!("NodePool {}: {}", pool.name, pool.why);
        decision.errors.insert(pool.name.clone(), error);
    }
    decision.sweep.extend(sweep::sweep(view, records, now));
    decision
}

fn claims_by_pool(view: &View) -> BTreeMap<&str, Vec<&NodeClaim>> {
    let mut claims: BTreeMap<&str, Vec<&NodeClaim>> = BTreeMap::new();
    for claim in view.claims.values() {
        claims.entry(claim.pool().unwrap_or_default()).or_default().push(claim);
    }
    claims
}

impl Decision {
    /// Records an error for a NodePool that needs data which the View lacks, and requests each read that has not failed
    /// yet.
    fn request_facts(&mut self, view: &View, pool: &str, Missing(missing): Missing) {
        let failed = &view.facts.failed;
        let why = |need: &Need| match failed.get(need) {
            Some(why) => format!("{need}: {why}"),
            None => format!("{need}: still not read after {ROUNDS} rounds of API requests"),
        };
        let error = missing.iter().map(why).collect::<Vec<_>>().join("; ");
        self.errors.insert(pool.into(), error);
        self.needs.extend(missing.into_iter().filter(|need| !failed.contains_key(need)));
    }

    /// Records a panic as the NodePool's error.
    fn report_bug(&mut self, pool: &str, panic: &(dyn Any + Send)) {
        let error = format!("this is a bug in noderotation, please report it: {}", panic_message(panic));
        self.errors.insert(pool.into(), error);
    }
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
