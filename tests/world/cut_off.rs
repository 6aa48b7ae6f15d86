//! Passes that reach a limit at a random point of their reads, each beside the complete pass over the same cluster.

mod failed_read;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
};

use chrono::TimeDelta;
use futures::FutureExt;
use noderotation::{
    cluster::{Cluster, Failure},
    pass::{Look, carry_out, decide_with_facts},
    world::models::pod_fault::{FaultyNodes, Symptom},
};
use noderotation_core::{
    api::{
        keys,
        time::{Time, later},
    },
    effect::{ClaimWrite, DeploymentWrite, Effect, Outcome, PoolWrite},
    pods::workload::Workload,
    rotation::{
        context::{Config, Recording},
        decide::Allowance,
        notice::Notice,
        step::Step,
    },
    stored::moved::Moved,
    view::{Need, Unread, View},
};
use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use crate::{
    halts::{failing, night_of},
    night::Night,
    scenario::{Scenario, begin},
};

const LIMIT: &str = "the limit of the test was reached";

/// A cluster that lets a pass read only so many lists of tenants' objects. Those of one round arrive in a random order.
struct Limited<'a> {
    night: &'a Night,
    limit: usize,
    used: Cell<usize>,
    rng: RefCell<Pcg64Mcg>,
}

impl Cluster for Limited<'_> {
    fn now(&self) -> Time {
        self.night.now()
    }

    async fn load(&self) -> Result<View, Failure> {
        self.night.load().await
    }

    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>) {
        let mut needs = Vec::from_iter(needs);
        needs.shuffle(&mut *self.rng.borrow_mut());
        for need in needs {
            let is_limited = !matches!(need, Need::NodesOfPool(_) | Need::Node(_) | Need::DryRun(_));
            if is_limited && self.used.replace(self.used.get() + 1) >= self.limit {
                view.facts.failed.insert(need.clone(), Unread::Postponed(LIMIT.into()));
            } else {
                self.night.pool().answer(need, &mut view.facts);
            }
        }
    }

    fn allowance(&self) -> Allowance {
        match self.limit.checked_sub(self.used.get()) {
            None => Allowance::Spent(LIMIT.into()),
            Some(left) if left <= self.limit / 5 => Allowance::Reserve,
            Some(_) => Allowance::Plenty,
        }
    }

    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure> {
        self.night.apply(effect).await
    }

    async fn publish(&self, _: &[Notice]) {}

    async fn write_status(&self, _: &str, _: &str, _: &Value) -> Result<(), Failure> {
        Ok(())
    }
}

/// Decides a pass with at most so many reads, and returns it with the number that it wanted.
fn look(night: &Night, limit: usize) -> (Look, usize) {
    let rng = Pcg64Mcg::seed_from_u64(night.now().timestamp().unsigned_abs()).into();
    let cluster = Limited { night, limit, used: Cell::new(0), rng };
    let config = Config { history: Some(Recording { last_look: None }), ..night.config.clone() };
    let view = night.pool().view.clone();
    (decide_with_facts(&cluster, view, &config, &night.schedules).now_or_never().unwrap(), cluster.used.get())
}

/// Applies a pass, and lets a minute go by.
fn play(night: &Night, look: Look) {
    carry_out(night, 1, look).now_or_never().unwrap();
    night.pool().schedule();
    let next = later(night.now(), TimeDelta::minutes(1));
    night.pool().advance(next);
}

/// The NodePool `web` as a step leaves it.
#[derive(Debug)]
struct After {
    is_halted: bool,
    watched: BTreeSet<Workload>,
    broken: BTreeSet<Workload>,
    /// The NodeClaims that the step starts or drains.
    disrupted: BTreeSet<String>,
    /// The NodeClaims that it drains, and the Deployments whose rollouts it starts.
    moved: BTreeSet<String>,
}

impl After {
    fn new(look: &Look, step: Option<&Step>) -> Self {
        let pool = &look.view.pools["web"];
        let mut moved = Moved::of(&pool.metadata).unwrap();
        let stored_drains = BTreeSet::from_iter(moved.drains.keys().cloned());
        let mut disrupted = BTreeSet::new();
        let mut moves = BTreeSet::new();
        for planned in step.into_iter().flat_map(Step::writes) {
            if let Effect::Claim(name, ClaimWrite::Delete { .. })
            | Effect::Deployment { name, write: DeploymentWrite::RollOut { .. }, .. } = &planned.effect
            {
                moves.insert(name.clone());
            }
            match &planned.effect {
                Effect::Pool(_, PoolWrite::Note { key: keys::MOVED, to, .. }) => {
                    moved = serde_json::from_str(to.as_deref().unwrap_or("{}")).unwrap()
                }
                Effect::Pool(_, PoolWrite::Anchor { claim, .. }) | Effect::Claim(claim, ClaimWrite::Delete { .. }) => {
                    disrupted.insert(claim.clone());
                }
                _ => {}
            }
        }
        // A workload that has just recovered can run on the node that starts next. That entry continues no watch.
        moved.drains.retain(|claim, _| stored_drains.contains(claim));
        let lists = moved.watches.iter().map(|watch| &watch.workloads).chain(moved.drains.values().map(|drained| &drained.workloads));
        Self {
            is_halted: moved.canary.verdict.halt().is_some(),
            watched: lists.flat_map(|list| list.iter()).map(|(workload, _)| workload.clone()).collect(),
            broken: moved.watches.iter().flat_map(|watch| watch.counted()).cloned().collect(),
            disrupted,
            moved: moves,
        }
    }
}

/// A night on which new nodes turn bad at some time. The seed chooses the slots.
fn bad_night(seed: u64, rng: &mut Pcg64Mcg) -> Scenario {
    let singles = Vec::from_iter((0..8).map(|_| rng.random_range(2..=3)));
    let symptom = if rng.random() { Symptom::NeverReady } else { Symptom::Crash { up: 300 } };
    let mut scenario = failing(&singles, 2300, symptom, FaultyNodes::New);
    scenario.pod_fault.as_mut().unwrap().period.start = later(begin(), TimeDelta::minutes(rng.random_range(115..135)));
    scenario.pools[0].pool.spec.disruption = json!({"budgets": [{"nodes": "100%"}]});
    let settings = match seed % 4 {
        0 => json!({"surge": {"cooldownAfter": "0s"}}),
        1 => json!({"surge": {"maxSurge": 2}}),
        2 => json!({"surge": {"maxSurge": 3, "cooldownAfter": "0s"}}),
        _ => json!({"surge": {"maxSurge": 2, "cooldownAfter": "0s"}}),
    };
    json_patch::merge(&mut scenario.policy, &settings);
    scenario
}

#[test]
fn a_pass_that_is_cut_off_ends_no_halt_loses_no_watch_and_disrupts_nothing_more() {
    let (mut in_halts, mut in_flight, mut in_searches) = (0, 0, 0);
    for seed in 0..200 / control_plane::one_in(25) as u64 {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let night = night_of(bad_night(seed, &mut rng));
        for _ in 0..80 {
            let (complete, reads) = look(&night, usize::MAX);
            let (cut, _) = look(&night, rng.random_range(0..reads.max(1)));
            let step = &cut.decision.steps["web"];
            let [before, whole, part] = [None, Some(&complete.decision.steps["web"]), Some(step)].map(|step| After::new(&cut, step));
            let case = format!("seed {seed} at {}: {}\n{before:?}\n{whole:?}\n{part:?}", cut.now, step.detail);
            assert!(!(before.is_halted && whole.is_halted) || (part.is_halted && step.assessment.are_nodes_bad), "{case}");
            assert!((&before.watched & &whole.watched).is_subset(&part.watched), "{case}");
            assert!((&before.broken & &whole.broken).is_subset(&part.broken), "{case}");
            assert!(part.broken.is_subset(&(&before.broken | &whole.broken)), "{case}");
            assert!(part.disrupted.is_subset(&whole.disrupted), "{case}");
            if step.assessment.limit_reached.is_some() {
                in_halts += usize::from(before.is_halted);
                in_flight += usize::from(step.assessment.flights().next().is_some());
                in_searches += usize::from(step.error.is_none());
            }
            play(&night, if rng.random_ratio(1, 4) { cut } else { complete });
        }
    }
    assert!(in_halts > 50 && in_flight > 20 && in_searches > 10, "{in_halts} in halts, {in_flight} in flight, {in_searches} in searches");
}
