//! Plays one simulated cluster with its faults and its operator, and lets all judges read its history.

mod alone;
mod known_losses;
pub mod losses;
mod missed_passes;
mod moving;
mod pairs;
mod scorecard;
mod seeds;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
};

use chrono::TimeDelta;
use noderotation::{
    cluster::Cluster,
    pass::PoolOutcome,
    world::{
        history::Event,
        models::{World, pods::Phase},
        run::tick,
    },
};
use noderotation_core::{
    api::{
        karpenter::NodeClaim,
        keys,
        time::{Time, later, to_annotation},
    },
    effect::Kind,
    pods::node_of,
    rotation::{blocker_table::BlockerKind, notice::Notice},
};
use serde_json::json;

use crate::{
    databases::Operators,
    defects::Defect,
    faulty_cluster::FaultyCluster,
    judges::{history::History, objections},
    ledger::{Ledger, anchor, history},
    noise::Kubelets,
    operator::Operator,
    outcomes,
    outcomes::Exception,
    rollout_troubles,
    scenario::{Meddling, Scenario, begin, policies},
};

/// The result of a simulated cluster.
pub struct Told {
    /// Violated invariants.
    pub wrong: Vec<String>,
    /// Every write.
    pub log: Vec<String>,
    pub rotations: u64,
    /// The time and the words of each write, whether it landed or not.
    pub attempted: Vec<(Time, String)>,
    pub notices: Vec<Notice>,
    /// Each case that the judges of outcomes let pass, with its description.
    pub exceptions: Vec<(Exception, String)>,
    pub price: Price,
    /// The holds that each of the scenario's observed NodeClaims has had.
    pub holds: BTreeMap<String, BTreeSet<BlockerKind>>,
    /// The database of each switchover or restart by its operator.
    pub interruptions: Vec<String>,
    pub history: History,
    /// The cluster at the end.
    pub world: World,
    /// What each pass has pushed, with its time.
    pub pushed: Vec<(Time, Vec<PoolOutcome>)>,
}

/// The cost of a world, in nodes.
#[derive(Debug, Default, Clone, Copy)]
pub struct Price {
    pub expired: usize,
    pub launched: usize,
    pub at_the_end: usize,
}

/// A scenario from its beginning to its end.
pub fn play(scenario: &Scenario, defect: Option<Defect>, fault_at: Option<(u64, crate::faults::Fault)>) -> Told {
    let mut cluster = FaultyCluster::new(scenario, fault_at);
    cluster.defect = defect;
    let mut player = Player {
        cluster,
        scenario,
        policy: scenario.policy.clone(),
        generation: 1,
        agenda: scenario.meddling.clone(),
        waiting: Vec::new(),
        stopped_until: begin(),
        kubelets: Kubelets::new(&scenario.noise),
        operators: Operators::new(&scenario.databases),
    };
    let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| player.play()));
    let cluster = player.cluster;
    let (attempted, notices) = (cluster.attempted.into_inner(), cluster.told.into_inner());
    let mut ledger = cluster.ledger.into_inner();
    ledger.wrong.extend(objections(&cluster.history.borrow()));
    ledger.wrong.extend(rollout_troubles::objections(&notices));
    let is_healthy = scenario.is_healthy && scenario.pod_fault.is_none();
    let cases = outcomes::cases(&cluster.history.borrow(), is_healthy);
    ledger.wrong.extend(cases.iter().filter(|case| case.exception.is_none()).map(|case| case.words.clone()));
    let exceptions = cases.into_iter().filter_map(|case| Some((case.exception?, case.words))).collect();
    let count = |event| cluster.world.borrow().history.iter().filter(|entry| entry.event == event).count();
    let price =
        Price { expired: count(Event::Expired), launched: count(Event::Launched), at_the_end: cluster.world.borrow().view.claims.len() };
    ledger.log.extend(history(&cluster.world.borrow()));
    if panicked.is_err() {
        ledger.wrong.push("(0) it panicked".into());
    }
    Told {
        wrong: ledger.wrong,
        log: ledger.log,
        rotations: ledger.rotations,
        attempted,
        notices,
        exceptions,
        price,
        holds: cluster.holds.into_inner(),
        interruptions: player.operators.interruptions,
        history: cluster.history.into_inner(),
        world: cluster.world.into_inner(),
        pushed: cluster.pushed.into_inner(),
    }
}

struct Player<'a> {
    cluster: FaultyCluster,
    scenario: &'a Scenario,
    policy: serde_json::Value,
    generation: i64,
    /// The operator's next deeds, so many seconds after the next rotation has begun.
    waiting: Vec<(i64, Meddling)>,
    /// The operator's next deeds, with their time.
    agenda: Vec<(Time, Meddling)>,
    /// No pass runs before then.
    stopped_until: Time,
    kubelets: Kubelets<'a>,
    operators: Operators<'a>,
}

impl Player<'_> {
    fn play(&mut self) {
        let end = later(begin(), self.scenario.length);
        let calm_from = later(begin(), self.scenario.trouble);
        // Nothing starts in the last hours, so that what is in flight can come to its end.
        let mut last_start = Some(later(end, TimeDelta::hours(-8)));
        let mut wake = Some(begin());
        let mut mended = false;
        let mut last_pass = begin();
        loop {
            let now = self.cluster.now();
            self.operate_databases();
            if self.cluster.take_changed() {
                wake = Some(now);
            }
            let pass = wake.map(|wake| tick(self.cluster.config.cadence, wake.max(now).max(self.stopped_until)));
            let deed = self.agenda.iter().map(|(at, _)| now.max(*at)).min();
            let moments =
                [pass, self.cluster.next_due(), deed, self.kubelets.next, self.operators.next(), last_start.map(|at| at.max(now))];
            let Some(next) = moments.into_iter().flatten().min().filter(|next| *next <= end) else { break };
            self.cluster.advance(next);
            let previous = tick(self.cluster.config.cadence, next) - self.cluster.config.cadence;
            if previous > last_pass && previous >= self.stopped_until {
                self.cluster.skip_pass(previous);
            }
            if next >= calm_from && !std::mem::replace(&mut mended, true) {
                self.cluster.one_in_faults.set(0);
                self.mend();
                self.waiting.clear();
                self.agenda.retain(|(_, what)| *what != Meddling::HangInFlight);
                self.agenda.iter_mut().filter(|(_, what)| matches!(what, Meddling::Heal(_))).for_each(|(at, _)| *at = next);
            }
            self.meddle(next);
            self.make_noise(next);
            self.follow(next);
            if last_start.take_if(|at| *at <= next).is_some() {
                self.policy["suspend"] = json!(true);
                self.govern(true);
            }
            if pass != Some(next) || next < self.stopped_until {
                continue;
            }
            last_pass = next;
            let report = self.cluster.pass();
            let again = later(self.cluster.now(), TimeDelta::seconds(1));
            // After its own writes the next pass follows at once.
            let wrote = self.cluster.take_changed();
            wake = if wrote || report.failed() { Some(again) } else { report.wake_at.map(|wake| wake.max(again)) };
            if !self.cluster.ledger.borrow().wrong.is_empty() {
                return;
            }
        }
        self.cluster.advance(end);
        self.cluster.ledger.borrow_mut().rest(&self.cluster.world.borrow());
        self.uninstall();
    }

    fn uninstall(&mut self) {
        self.govern(false);
        for _ in 0..4 {
            self.cluster.advance(later(self.cluster.now(), self.cluster.config.cadence));
            self.cluster.pass();
        }
    }

    /// The operator deletes Nodes that never became Ready, frees drains, and removes protections from Pods.
    fn mend(&mut self) {
        let mut world = self.cluster.world.borrow_mut();
        let dead = |claim: &&NodeClaim| claim.is("Registered") && !claim.is("Ready") && !claim.metadata.is_deleting();
        let dead: Vec<String> =
            world.view.claims.values().map(Deref::deref).filter(dead).map(|claim| claim.metadata.name.clone()).collect();
        dead.iter().for_each(|claim| world.delete_claim(claim));
        Vec::from_iter(world.view.claims.keys().cloned()).iter().for_each(|claim| world.hang_drain(claim, false));
        world.clear_pods_of(keys::DO_NOT_DISRUPT);
    }

    fn meddle(&mut self, now: Time) {
        for (_, what) in self.agenda.extract_if(.., |(at, _)| *at <= now).collect::<Vec<_>>() {
            self.do_it(now, &what);
        }
    }

    fn operate_databases(&mut self) {
        if !self.scenario.databases.is_empty() {
            self.operators.act(&mut self.cluster.world.borrow_mut());
            self.cluster.watch();
        }
    }

    fn make_noise(&mut self, now: Time) {
        if self.kubelets.next.is_some_and(|next| next <= now) {
            let world = &mut self.cluster.world.borrow_mut();
            let schedule = self.cluster.history.borrow().schedule(&world.view.policies["weekly"].settings, now);
            self.kubelets.act(world, &schedule);
        }
    }

    /// Plans the end of a deed, in place of an end that was planned earlier.
    fn end_in(&mut self, minutes: i64, end: Meddling) {
        self.agenda.retain(|(_, what)| *what != end);
        self.agenda.push((later(self.cluster.now(), TimeDelta::minutes(minutes)), end));
    }

    /// If a rotation has begun, plans the deeds that waited for one.
    fn follow(&mut self, now: Time) {
        let world = self.cluster.world.borrow();
        if !self.waiting.is_empty() && world.pools.iter().any(|pool| in_flight(&world, &pool.name).is_some()) {
            self.agenda.extend(self.waiting.drain(..).map(|(seconds, what)| (later(now, TimeDelta::seconds(seconds)), what)));
        }
    }

    fn govern(&mut self, governed: bool) {
        self.generation += 1;
        let policies = if governed { policies(&self.policy, self.generation) } else { Default::default() };
        self.cluster.world.borrow_mut().view.policies = policies.into();
        self.cluster.world.borrow_mut().note_change();
    }

    fn set_incident(&mut self, is_incident: bool) {
        self.cluster.is_incident = is_incident;
        self.cluster.world.borrow_mut().note_change();
    }

    fn do_it(&mut self, now: Time, what: &Meddling) {
        self.cluster.ledger.borrow_mut().log.push(format!("{} the operator: {what:?}", to_annotation(now)));
        match *what {
            Meddling::Ungovern(minutes) => {
                self.govern(false);
                self.end_in(minutes, Meddling::Govern);
            }
            Meddling::Suspend(is_suspended) => {
                self.policy["suspend"] = json!(is_suspended);
                self.govern(self.agenda.iter().all(|(_, what)| *what != Meddling::Govern));
                if is_suspended {
                    self.policy["suspend"] = json!(false);
                    self.end_in(20 * 60, Meddling::Govern);
                }
            }
            Meddling::Govern => self.govern(true),
            Meddling::InFlight(seconds, ref what) => self.waiting.push((seconds, (**what).clone())),
            Meddling::Quota(minutes) | Meddling::DeletePlaceholders(Some(minutes)) => {
                self.cluster.rule(|rules| rules.is_full = true);
                self.end_in(minutes, Meddling::LiftQuota);
            }
            Meddling::LiftQuota => self.cluster.rule(|rules| rules.is_full = false),
            Meddling::Limit(limits, minutes) => {
                self.cluster.rule(|rules| rules.limits = Some(limits));
                self.end_in(minutes, Meddling::LiftLimit);
            }
            Meddling::LiftLimit => self.cluster.rule(|rules| rules.limits = None),
            Meddling::StopPasses(minutes) => {
                self.stopped_until = later(now, TimeDelta::minutes(minutes));
                self.cluster.history.borrow_mut().lapse();
                self.cluster.rule(|_| ());
            }
            Meddling::Incident(minutes) => {
                self.set_incident(true);
                self.end_in(minutes, Meddling::EndIncident);
            }
            Meddling::EndIncident => self.set_incident(false),
            Meddling::Crash(ref workload, minutes) => {
                let crashed = self.cluster.world.borrow_mut().crash_pod_of(workload);
                crashed.into_iter().for_each(|pod| self.end_in(minutes, Meddling::Heal(pod)));
            }
            Meddling::Heal(pod) => self.cluster.world.borrow_mut().set_ready(pod, true),
            Meddling::RefusePods(ref workload) => self.cluster.world.borrow_mut().refuse_pods_of(workload),
            Meddling::ScaleUp(workload, more) => self.cluster.world.borrow_mut().scale_up(workload, more),
            Meddling::NewAmiIn(pool) => self.cluster.world.borrow_mut().change_template(pool),
            Meddling::Follow(ref runbook) => runbook.follow(&mut self.cluster.world.borrow_mut()),
            Meddling::ReplacePool => self.cluster.history.borrow_mut().wipe(),
            _ => {}
        }
        for pool in 0..self.scenario.pools.len() {
            meddle_with(&mut self.cluster.world.borrow_mut(), pool, &mut self.cluster.ledger.borrow_mut(), now, what);
        }
        self.cluster.watch();
    }
}

/// A claim that a pass or Karpenter is replacing.
fn in_flight(world: &World, pool: &str) -> Option<String> {
    let by_karpenter = || world.view.claims_of(pool).find(|claim| claim.is("DisruptionReason"));
    anchor(world, pool).map(str::to_owned).or_else(|| Some(by_karpenter()?.metadata.name.clone()))
}

/// Does the operator's deed to one pool; `None` if the pool lacks the object.
pub fn meddle_with(world: &mut World, pool: usize, ledger: &mut Ledger, now: Time, what: &Meddling) -> Option<()> {
    let name = world.pools[pool].name.clone();
    let claims: Vec<String> = world.view.claims_of(&name).map(|claim| claim.metadata.name.clone()).collect();
    let nodes: Vec<String> = world.pools[pool].nodes.keys().cloned().collect();
    // On a Node with our marks, the owner of a value is unknown.
    let unmarked = |index: usize| nodes.get(index).filter(|node| !world.view.marked.contains_key(*node));
    match *what {
        Meddling::Freeze(minutes) => {
            world.annotate(Kind::NodePool, &name, keys::FREEZE, Some(&to_annotation(later(now, TimeDelta::minutes(minutes)))))
        }
        Meddling::Open(minutes) => {
            let [from, until] = [now, later(now, TimeDelta::minutes(minutes))].map(to_annotation);
            world.annotate(Kind::NodePool, &name, keys::OPEN, Some(&format!("{from}/{until}")))
        }
        Meddling::Cordon(index, cordoned) => {
            let node = unmarked(index)?;
            world.cordon(node, cordoned);
            ledger.operator.entry(node.clone()).or_default().1 = cordoned;
        }
        Meddling::Protect(index, value) => {
            let node = unmarked(index)?;
            world.annotate(Kind::Node, node, keys::DO_NOT_DISRUPT, value);
            ledger.operator.entry(node.clone()).or_default().0 = value.map(str::to_owned);
        }
        Meddling::Delete(index) => world.delete_claim(claims.get(index)?),
        Meddling::DeleteInFlight => world.delete_claim(&in_flight(world, &name)?),
        Meddling::Abort => {
            let claim = anchor(world, &name)?.to_owned();
            world.annotate(Kind::NodePool, &name, keys::ABORT, Some(&claim));
        }
        Meddling::Ask(index) => world.annotate(Kind::NodeClaim, claims.get(index)?, keys::ROTATE_REQUESTED, Some(&to_annotation(now))),
        // A broken freeze or successor would hold the world.
        Meddling::Spoil(kind, index, key, value) if ![keys::FREEZE, keys::SUCCESSOR].contains(&key) => {
            let object = match kind {
                Kind::NodePool => &name,
                Kind::NodeClaim => claims.get(index)?,
                _ => nodes.get(index)?,
            };
            world.annotate(kind, object, key, Some(value));
        }
        Meddling::DeletePlaceholders(_) => world.view.placeholders.clone().keys().for_each(|name| world.remove_placeholder(name)),
        Meddling::DeletePod(index) => world.delete_pod_on(nodes.get(index)?),
        Meddling::Scale(index, replicas) => world.scale(pool, index, replicas),
        Meddling::Deploy(index) => world.deploy(index),
        Meddling::ProtectPod(index, value) => world.annotate_pod_on(nodes.get(index)?, keys::DO_NOT_DISRUPT, value),
        Meddling::Restart => world.annotate(Kind::NodePool, &name, keys::RESTART_REQUESTED, Some(&to_annotation(now))),
        Meddling::Successor(successor) if successor != Some(&name) => world.annotate(Kind::NodePool, &name, keys::SUCCESSOR, successor),
        Meddling::ChangeTemplate => world.change_template(pool),
        Meddling::Lose(index) => world.lose_node(nodes.get(index)?),
        Meddling::Hang(index) => world.hang_drain(claims.get(index)?, true),
        Meddling::HangInFlight => world.hang_drain(&in_flight(world, &name)?, true),
        Meddling::ReplacePool => world.replace_pool(pool),
        Meddling::MoveBack => {
            let failing = world.pods.iter().filter(|(_, pod)| pod.phase == Phase::Starting && !pod.is_placeholder());
            let failing = Vec::from_iter(failing.filter_map(|(id, pod)| Some((id, node_of(&pod.object)?.to_owned()))));
            for (_, node) in &failing {
                let index = nodes.iter().position(|own| own == node)?;
                meddle_with(world, pool, ledger, now, &Meddling::Cordon(index, true))?;
            }
            failing.into_iter().for_each(|(id, _)| world.end_pod(id, true));
        }
        _ => {}
    }
    Some(())
}
