//! One pool whose nodes are all due, shortly before its window from 02:00 to 04:00.

use std::{
    cell::{Cell, RefCell, RefMut},
    collections::BTreeSet,
};

use chrono::TimeDelta;
use futures::FutureExt;
use noderotation::{
    cluster::{Cluster, Failure},
    pass::{carry_out, decide_with_facts},
    world::{client::FakeClient, history::Event, models::World},
};
use noderotation_core::{
    api::{
        keys,
        time::{Time, later},
    },
    effect::{Effect, Kind, Outcome},
    rotation::{
        context::Config,
        decide::{Schedules, schedules},
        notice::Notice,
        step::Assessment,
    },
    stored::totals::Totals,
    view::{Need, View},
};
use serde_json::{Value, json};

use crate::{
    judges::snapshot::is_tainted,
    operator::Operator,
    scenario::{Scenario, begin, pool},
};

pub struct Night {
    pub world: RefCell<World>,
    pub config: Config,
    pub schedules: Schedules,
    pub notices: RefCell<Vec<Notice>>,
    pub writes: Cell<usize>,
    pub node_patches: Cell<usize>,
    /// The pass that makes this write dies right after it.
    pub dies_after: usize,
    pub refuses: fn(&Effect) -> bool,
    /// The writes that get a server error.
    pub fails: fn(&Effect) -> bool,
}

/// How the NodePool's rotations have ended.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Outcomes {
    pub successes: u64,
    pub failures: u64,
    pub expirations: u64,
}

impl Outcomes {
    /// Returns so many successes, and nothing else.
    pub fn of_successes(successes: u64) -> Self {
        Self { successes, ..Self::default() }
    }
}

/// Gives each node one Pod that needs a node of its own.
pub fn fill(scenario: &mut Scenario) {
    let pool = &mut scenario.pools[0];
    pool.workloads.truncate(1);
    pool.workloads[0].replicas = u32::try_from(pool.nodes.len()).unwrap();
    pool.workloads[0].request.cpu = 5000;
    pool.workloads[0].max_unavailable = None;
}

pub fn limit(scenario: &mut Scenario, resource: &str, amount: usize) {
    scenario.pools[0].pool.spec.limits = Some([(resource.to_owned(), json!(amount))].into());
}

/// Returns the part of a policy that gives a NodePool so many slots, without a cooldown.
pub fn slots(max_surge: impl Into<Value>) -> Value {
    json!({"surge": {"maxSurge": max_surge.into(), "cooldownAfter": "0s"}})
}

impl Night {
    pub fn new(nodes: usize, policy: &Value, change: impl FnOnce(&mut Scenario)) -> Self {
        let mut scenario = Scenario { pools: vec![pool("web", nodes, "336h", Some("1h"), 0)], ..Scenario::quiet() };
        let window =
            json!({"timezone": "UTC", "days": ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"], "start": "02:00", "end": "04:00"});
        scenario.policy = json!({"nodePoolSelector": {}, "maintenanceWindows": [window], "ageThreshold": "10h"});
        json_patch::merge(&mut scenario.policy, policy);
        scenario.pools[0].pool.spec.disruption = json!({"budgets": [{"nodes": "100%"}]});
        change(&mut scenario);
        Self::of(&scenario)
    }

    pub fn of(scenario: &Scenario) -> Self {
        let world = scenario.world();
        world.borrow_mut().advance(later(begin(), TimeDelta::minutes(110)));
        let (schedules, config) = (schedules(&world.borrow().view, begin()), scenario.config.clone());
        Self {
            world,
            config,
            schedules,
            notices: RefCell::default(),
            writes: Cell::new(0),
            node_patches: Cell::new(0),
            dies_after: usize::MAX,
            refuses: |_| false,
            fails: |_| false,
        }
    }

    pub fn pool(&self) -> RefMut<'_, World> {
        self.world.borrow_mut()
    }

    pub fn note(&self, key: &str, value: Option<&str>) {
        self.pool().annotate(Kind::NodePool, "web", key, value);
    }

    pub fn pass(&self) -> Assessment {
        let pass =
            async { carry_out(self, 1, decide_with_facts(self, self.load().await.unwrap(), &self.config, &self.schedules).await).await };
        let seen = pass.now_or_never().unwrap().pools.remove("web").map(|pool| pool.assessment).unwrap_or_default();
        assert!(!seen.unjudged);
        self.pool().schedule();
        seen
    }

    /// Runs passes until this time of the day.
    pub fn until(&self, time: &str) {
        self.each_minute(time, || ());
    }

    pub fn each_minute(&self, time: &str, mut before_the_pass: impl FnMut()) {
        while self.now().format("%R").to_string() != time {
            let next = later(self.now(), TimeDelta::minutes(1));
            self.pool().advance(next);
            before_the_pass();
            self.pass();
        }
    }

    /// The NodeClaims that were there at the beginning, and still are.
    pub fn old_claims(&self) -> Vec<String> {
        let pool = self.pool();
        let old = pool.view.claims.iter().filter(|(_, claim)| claim.metadata.creation_timestamp <= Some(begin()));
        old.map(|(name, _)| name.clone()).collect()
    }

    /// The most NodeClaims that the pool had at once.
    pub fn most_claims(&self) -> usize {
        let pool = self.pool();
        let mut claims = pool.view.claims.len();
        let mut most = claims;
        for entry in pool.history.iter().rev() {
            match entry.event {
                Event::Launched => claims -= 1,
                Event::Gone | Event::LaunchFailed => claims += 1,
                _ => {}
            }
            most = most.max(claims);
        }
        most
    }

    pub fn tainted(&self) -> usize {
        self.pool().pools[0].nodes.values().filter(|node| is_tainted(node)).count()
    }

    pub fn outcomes(&self) -> Outcomes {
        let outcomes = Totals::of(&self.pool().view.pools["web"].metadata).unwrap().outcomes;
        Outcomes { successes: outcomes.success, failures: outcomes.failure, expirations: outcomes.expired }
    }

    pub fn times(&self, event: Event) -> Vec<String> {
        self.pool().history.iter().filter(|entry| entry.event == event).map(|entry| entry.at.format("%R").to_string()).collect()
    }

    pub fn count(&self, event: Event) -> usize {
        self.times(event).len()
    }

    pub fn told(&self, reason: &str, words: &str) -> usize {
        self.notices.borrow().iter().filter(|notice| notice.reason == reason && notice.message.contains(words)).count()
    }

    /// The outcomes. Nothing of a rotation may be left, and each drain must be one success.
    #[track_caller]
    pub fn settled(&self) -> Outcomes {
        let (replaced, outcomes) = (self.count(Event::Draining) + self.count(Event::Drifted), self.outcomes());
        let pool = self.pool();
        let meta = &pool.view.pools["web"].metadata;
        assert_eq!(meta.annotation(keys::MARKS), None);
        assert!(pool.view.claims.values().all(|claim| claim.metadata.annotation(keys::HASH) == meta.annotation(keys::HASH)));
        assert!(pool.pools[0].nodes.values().all(|node| node.spec.taints.is_empty() && node.metadata.label(keys::DUE).is_none()));
        assert!(pool.view.placeholders.is_empty() && pool.view.marked.is_empty());
        assert_eq!(outcomes.successes, replaced as u64);
        outcomes
    }
}

impl Cluster for Night {
    fn now(&self) -> Time {
        self.pool().now
    }

    async fn load(&self) -> Result<View, Failure> {
        Ok(self.pool().view.clone())
    }

    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>) {
        FakeClient(&self.world).read(view, needs).await;
    }

    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure> {
        if (self.refuses)(effect) {
            return Ok(Outcome::Refused { status: 403, words: "no".into() });
        }
        if (self.fails)(effect) {
            return Err(Failure::Call { attempted: effect.to_string(), why: "HTTP 500".into() });
        }
        let outcome = FakeClient(&self.world).apply(effect).await?;
        if matches!((effect, &outcome), (Effect::Node(..), Outcome::Landed { .. })) {
            self.node_patches.update(|count| count + 1);
        }
        if matches!(outcome, Outcome::Landed { .. }) && self.writes.replace(self.writes.get() + 1) + 1 == self.dies_after {
            return Err(Failure::Interrupted("its next write".into()));
        }
        Ok(outcome)
    }

    async fn publish(&self, notices: &[Notice]) {
        self.notices.borrow_mut().extend_from_slice(notices);
    }

    async fn write_status(&self, _: &str, _: &str, _: &Value) -> Result<(), Failure> {
        Ok(())
    }
}
