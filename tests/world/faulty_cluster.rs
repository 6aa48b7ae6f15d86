//! The world as the cluster of passes, with faults: processes die, answers are lost, and others write in between.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
};

use chrono::{NaiveDate, TimeDelta};
use futures::FutureExt;
use noderotation::{
    cluster::{Cluster, Failure},
    pass::{Look, PassReport, PoolOutcome, carry_out, decide_with_facts},
    world::models::World,
};
use noderotation_core::{
    api::{
        pod::Pod,
        query::QueryResult,
        time::{Time, later},
    },
    effect::{ClaimWrite, Effect, Fresh, Kind, Outcome, PlaceholderWrite, Verdict, apply, apply_for_dry_run},
    policy::Policy,
    rotation::{
        blocker_table::BlockerKind,
        context::{Config, Recording},
        decide::{Schedules, schedules},
        notice::Notice,
        report::{estimate::Basis, history::digest::Digest},
        testing::holds_of,
    },
    view::{Answer, NO_NODE, Need, Unread, View},
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;

use crate::{
    admission::Admission,
    defects::Defect,
    faults::{FAULTS, Fault},
    judges::{
        history::{Gauges, History, Reap},
        snapshot::Snapshot,
    },
    ledger::Ledger,
    motion::Motion,
    refused::{Refusal, WORDS},
    rollout_troubles,
    scenario::Scenario,
};

const WHY: &str = "the world's fault";

/// The world, and the faults of passes over it.
pub struct FaultyCluster {
    pub world: RefCell<World>,
    pub ledger: RefCell<Ledger>,
    pub history: RefCell<History>,
    /// The history's number of the pass under way.
    recorded: Cell<Option<usize>>,
    /// Whether a pass could see something new.
    changed: Cell<bool>,
    /// The Ready Pods at the history's last moment.
    ready_pods: Cell<u32>,
    pub config: Config,
    admission: Admission,
    /// Whether `pauseWhile` has a result.
    pub is_incident: bool,
    /// Schedules take longer than all the rest of a pass, and change only with the day and the policies.
    schedules: RefCell<(NaiveDate, BTreeMap<String, Policy>, Schedules)>,
    pub defect: Option<Defect>,
    /// A write that is refused for ever, also by dry run.
    refusal: Option<Refusal>,
    unread: Vec<(String, Unread)>,
    /// The holds that each observed NodeClaim has had.
    pub holds: RefCell<BTreeMap<String, BTreeSet<BlockerKind>>>,
    /// Everything that passes told.
    pub told: RefCell<Vec<Notice>>,
    pub digests: RefCell<Vec<Digest>>,
    /// The source of each pass's metrics, with its time.
    pub pushed: RefCell<Vec<(Time, Vec<PoolOutcome>)>>,
    /// The Lease keeps it in a cluster.
    last_look: Cell<Option<Time>>,
    /// One write in so many meets a fault.
    pub one_in_faults: Cell<u32>,
    /// The fault at the write of this number.
    fault_at: Cell<Option<(u64, Fault)>>,
    /// The time and the words of each write, whether it landed or not.
    pub attempted: RefCell<Vec<(Time, String)>>,
    dead: Cell<bool>,
    serial: Cell<u32>,
    pass: Cell<u32>,
    rng: RefCell<Pcg64Mcg>,
    motion: Option<RefCell<Motion>>,
    reads: RefCell<Reads>,
}

#[derive(PartialEq)]
enum Request {
    Read,
    Write,
}

/// When the pass under way has read the cluster.
#[derive(Default, Clone)]
struct Reads {
    begun: Time,
    /// The newest Pod of the cluster when the pass read the Pods of a node, by node.
    newest_pod: BTreeMap<String, u32>,
}

impl FaultyCluster {
    pub fn new(scenario: &Scenario, fault_at: Option<(u64, Fault)>) -> Self {
        let world = scenario.world();
        let mut history = History::new(&scenario.config, Snapshot::of(&world.borrow()));
        history.is_forged = scenario.vandal;
        let ledger = Ledger::of(&world.borrow(), scenario.vandal, scenario.calm && fault_at.is_none());
        Self {
            ledger: ledger.into(),
            history: history.into(),
            recorded: Cell::new(None),
            changed: Cell::new(true),
            ready_pods: Cell::new(0),
            world,
            config: scenario.config.clone(),
            schedules: RefCell::default(),
            admission: Admission::default(),
            is_incident: false,
            defect: None,
            refusal: scenario.refusal,
            unread: scenario.unread.clone(),
            holds: RefCell::new(scenario.observed.iter().map(|claim| (claim.clone(), BTreeSet::new())).collect()),
            told: RefCell::default(),
            digests: RefCell::default(),
            pushed: RefCell::default(),
            last_look: Cell::new(None),
            one_in_faults: Cell::new(scenario.one_in_faults),
            fault_at: Cell::new(fault_at),
            attempted: RefCell::default(),
            dead: Cell::new(false),
            serial: Cell::new(0),
            pass: Cell::new(0),
            rng: RefCell::new(Pcg64Mcg::seed_from_u64(scenario.seed ^ 0xFA01)),
            motion: scenario.is_moving.then(|| Motion::new(scenario.seed).into()),
            reads: RefCell::default(),
        }
    }

    /// Lets the models act until then. The history gets each change.
    pub fn advance(&self, until: Time) {
        // Karpenter only launches a node for a pending Pod after the scheduler has failed to place it.
        self.world.borrow_mut().schedule();
        loop {
            let next = self.next_due().map_or(until, |due| due.min(until));
            self.world.borrow_mut().advance(next);
            self.watch();
            if next == until {
                return;
            }
        }
    }

    /// Lets a moving cluster act until the next request of the pass arrives.
    fn await_request(&self, request: Request) {
        let Some(motion) = &self.motion else { return };
        let Some(arrival) = motion.borrow_mut().next_request(&mut self.world.borrow_mut(), self.reads.borrow().begun) else { return };
        // Karpenter then acts on the first writes before the pass has made the others.
        if request == Request::Write {
            self.history.borrow_mut().lapse();
        }
        self.advance(arrival);
        self.ledger.borrow_mut().may_read(&self.world.borrow());
    }

    /// Replaces one of the lists with which a pass begins by a later one.
    fn list_later(&self, kind: Kind, view: &mut View) {
        self.await_request(Request::Read);
        let now = &self.world.borrow().view;
        match kind {
            Kind::NodePool => view.pools = now.pools.clone(),
            Kind::NodeClaim => view.claims = now.claims.clone(),
            Kind::Pod => view.placeholders = now.placeholders.clone(),
            _ => view.marked = now.marked.clone(),
        }
        if let Some(pass) = self.recorded.get().filter(|_| kind == Kind::NodeClaim) {
            self.history.borrow_mut().read_late(pass, self.snapshot());
        }
    }

    /// Adds a moment to the history if anything has changed. A Pod that becomes Ready changes its budget.
    pub fn watch(&self) {
        let ready_pods = self.world.borrow().workloads.iter().map(|workload| workload.ready).sum();
        let has_changed = self.world.borrow_mut().take_changed();
        if self.ready_pods.replace(ready_pods) != ready_pods || has_changed {
            self.changed.set(true);
            self.history.borrow_mut().watch(self.snapshot());
        }
    }

    fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot { is_incident: self.is_incident, ..Snapshot::of(&self.world.borrow()) };
        let is_hindered = self.admission.is_full || self.admission.limits.is_some() || !self.unread.is_empty();
        snapshot.pools.iter_mut().for_each(|pool| pool.is_hindered |= is_hindered);
        snapshot
    }

    pub fn next_due(&self) -> Option<Time> {
        self.world.borrow().next_due()
    }

    pub fn take_changed(&self) -> bool {
        self.watch();
        self.changed.take()
    }

    /// Changes the admission of placeholders, which a pass could notice.
    pub fn rule(&mut self, change: impl FnOnce(&mut Admission)) {
        change(&mut self.admission);
        self.world.borrow_mut().note_change();
    }

    /// Another process does one pass, and the ledger checks it.
    pub fn pass(&self) -> PassReport {
        self.dead.set(false);
        let is_refused = self.config.rehearse && self.admission.admit(Pod::default()).is_err();
        self.ledger.borrow_mut().begin(&self.world.borrow(), is_refused);
        let report = self.process();
        self.ledger.borrow_mut().end(&report, &self.world.borrow());
        if report.failed() {
            self.history.borrow_mut().lapse();
        }
        if let Some(pass) = self.recorded.take() {
            let gauges = report.pools.iter().map(|(name, pool)| (name.clone(), Gauges::of(&pool.assessment)));
            self.history.borrow_mut().passes[pass].gauges = gauges.collect();
            self.pushed.borrow_mut().push((self.now(), report.pools.values().cloned().collect()));
            self.history.borrow_mut().end_pass(pass);
        }
        self.advance(self.now());
        report
    }

    /// A real pass would have run at this time, and found nothing to do.
    pub fn skip_pass(&self, at: Time) {
        self.last_look.set(Some(at));
    }

    fn process(&self) -> PassReport {
        self.serial.update(|serial| serial + 1);
        self.pass.set(self.serial.get());
        self.reads.replace(Reads { begun: self.now(), ..Reads::default() });
        self.recorded.set(Some(self.history.borrow_mut().begin_pass(self.snapshot())));
        let pass = async {
            let (view, day) = (self.load().await.unwrap(), self.now().date_naive());
            if !matches!(&*self.schedules.borrow(), (then, policies, _) if *then == day && *policies == *view.policies) {
                self.schedules.replace((day, view.policies.clone().into_inner(), schedules(&view, self.now())));
            }
            let schedules = self.schedules.borrow().2.clone();
            let now = self.now();
            let history = self.config.history.map(|_| Recording { last_look: self.last_look.get() });
            let look = decide_with_facts(self, view, &Config { history, ..self.config.clone() }, &schedules).await;
            if let Some(pass) = self.recorded.get() {
                self.history.borrow_mut().passes[pass].decided = look.now;
            }
            self.record_holds(&look);
            let report = carry_out(self, 1, look).await;
            if !report.is_history_behind {
                self.last_look.set(Some(now));
            }
            self.digests.borrow_mut().extend(report.digests.clone());
            report
        };
        pass.now_or_never().expect("nothing in the world waits")
    }

    fn record_holds(&self, look: &Look) {
        for (claim, holds) in self.holds.borrow_mut().iter_mut() {
            let mut view = look.view.clone();
            holds.extend(loop {
                match holds_of(Basis { view: &view, ..look.basis(&self.config) }, claim) {
                    Ok(found) => break found,
                    Err(missing) => self.read(&mut view, &missing.0).now_or_never().unwrap(),
                }
            });
        }
    }

    fn rival(&self) {
        let (ours, faults, at) = (self.pass.get(), self.one_in_faults.take(), self.fault_at.take());
        let (recorded, reads) = (self.recorded.get(), self.reads.take());
        self.process();
        self.reads.replace(reads);
        self.recorded.set(recorded);
        self.pass.set(ours);
        self.one_in_faults.set(faults);
        self.fault_at.set(at);
    }

    fn store(&self, effect: &Effect) -> Outcome {
        if let Some(defect) = self.defect
            && defect.swallows(effect)
        {
            return Outcome::Already;
        }
        let id = format!("pass-{}", self.pass.get());
        if let Some(defect) = self.defect {
            defect.prepares(effect, &mut self.world.borrow_mut());
        }
        let reap = self.as_reap(effect);
        let admitted = self.admitted(effect, &self.world.borrow());
        let outcome = match admitted {
            Ok(effect) => rollout_troubles::perform(&mut self.world.borrow_mut(), &effect, &id),
            Err((status, words)) => Outcome::Refused { status, words },
        };
        if let Some(defect) = self.defect {
            defect.spoils(effect, &outcome, &mut self.world.borrow_mut());
        }
        if matches!(outcome, Outcome::Refused { .. }) {
            self.ledger.borrow_mut().refused(effect);
            self.history.borrow_mut().lapse();
        }
        if let Outcome::Landed { before, after } = &outcome {
            self.ledger.borrow_mut().landed(effect, before.as_deref(), after.as_ref(), &self.world.borrow());
            self.history.borrow_mut().reaps.extend(reap);
            if let Some(pass) = self.recorded.get() {
                self.history.borrow_mut().wrote(pass, self.snapshot());
            }
        }
        outcome
    }

    /// Describes an effect that is about to delete a new node as unused.
    fn as_reap(&self, effect: &Effect) -> Option<Reap> {
        let Effect::Claim(claim, ClaimWrite::Reap { .. }) = effect else { return None };
        let (world, reads) = (self.world.borrow(), self.reads.borrow());
        let (node, _) = world.host_of.iter().find(|(name, host)| *name != claim && world.host_of.get(claim) == Some(host))?;
        let newest_pods = [node, NO_NODE].into_iter().filter_map(|node| reads.newest_pod.get(node).copied());
        Some(Reap {
            moment: self.history.borrow().last(),
            claim: claim.clone(),
            node: node.clone(),
            pods: world.pods_that_need(claim),
            newest_pod_at_read: newest_pods.min().unwrap_or(u32::MAX),
        })
    }

    /// The effect with the placeholder that admission makes of the one it creates.
    fn admitted(&self, effect: &Effect, world: &World) -> Result<Effect, (u16, String)> {
        let verdict = apply_for_dry_run(effect, world.fresh(&effect.target()).as_ref(), "nobody");
        if let Some(refusal) = self.refusal.as_ref().filter(|refusal| writes(&verdict) && (refusal.meets)(effect)) {
            return Err((refusal.status, WORDS.into()));
        }
        if writes(&verdict) && rollout_troubles::is_rejected(effect) {
            return Err((422, WORDS.into()));
        }
        let mut effect = effect.clone();
        if let (Effect::Placeholder(PlaceholderWrite::Create { pod, .. }), Verdict::Create(_)) = (&mut effect, verdict) {
            *pod = self.admission.admit(Pod::clone(pod))?.into();
        }
        Ok(effect)
    }

    /// The API server's answer to a dry run.
    fn answer_dry_run(&self, effect: &Effect) -> Answer {
        match self.admitted(effect, &self.world.borrow()) {
            Ok(Effect::Placeholder(PlaceholderWrite::Create { pod, .. })) => Answer::Agreed { after: Some(Box::new(Fresh::Pod(pod))) },
            Ok(_) => Answer::Agreed { after: None },
            Err((status, words)) => Answer::Refused { status, words },
        }
    }

    /// Whether this effect would write, as far as can be told without doing it.
    fn is_write(&self, effect: &Effect) -> bool {
        let fresh = self.world.borrow().fresh(&effect.target());
        writes(&apply(effect, fresh.as_ref(), "nobody"))
    }

    fn alive(&self) -> Result<(), Failure> {
        if self.dead.get() { Err(Failure::Interrupted(WHY.into())) } else { Ok(()) }
    }

    fn fault(&self, effect: &Effect) -> Option<Fault> {
        self.attempted.borrow_mut().push((self.now(), effect.to_string()));
        let write = self.attempted.borrow().len() as u64;
        if let Some((at, fault)) = self.fault_at.get()
            && at == write
        {
            return Some(fault);
        }
        let count = self.one_in_faults.get();
        let mut rng = self.rng.borrow_mut();
        (count > 0 && rng.random_ratio(1, count)).then(|| FAULTS[rng.random_range(0..FAULTS.len())])
    }
}

impl Cluster for FaultyCluster {
    fn now(&self) -> Time {
        self.world.borrow().now
    }

    async fn load(&self) -> Result<View, Failure> {
        let mut view = self.world.borrow().view.clone();
        if let Some(motion) = &self.motion {
            let mut lists = [Kind::NodePool, Kind::NodeClaim, Kind::Pod, Kind::Node];
            motion.borrow_mut().shuffle(&mut lists);
            lists.into_iter().for_each(|kind| self.list_later(kind, &mut view));
        }
        if let Some(defect) = self.defect {
            defect.deceives(&mut view);
        }
        Ok(view)
    }

    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>) {
        let mut needs = Vec::from_iter(needs);
        if let Some(motion) = &self.motion {
            motion.borrow_mut().shuffle(&mut needs);
        }
        for need in needs {
            self.await_request(Request::Read);
            if let Need::PodsOn(node) = need {
                let newest = self.world.borrow().pods.iter().next_back().map(|(id, _)| id);
                self.reads.borrow_mut().newest_pod.insert(node.clone(), newest.unwrap_or_default());
            }
            match need {
                _ if let Some((_, why)) = self.unread.iter().find(|(end, _)| need.to_string().ends_with(end)) => {
                    view.facts.failed.insert(need.clone(), why.clone());
                }
                Need::DryRun(dry_run) => drop(view.facts.dry_runs.insert(dry_run.clone(), self.answer_dry_run(&dry_run.0))),
                Need::Query(query) if self.is_incident => {
                    view.facts.queries.insert(query.clone(), QueryResult::Found { series: 1, names: "Outage".into() });
                }
                _ => self.world.borrow().answer(need, &mut view.facts),
            }
        }
        rollout_troubles::add_conditions(&mut view.facts);
        if let Some(defect) = self.defect {
            defect.misreads(view);
        }
    }

    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure> {
        self.alive()?;
        self.await_request(Request::Write);
        let fault = self.is_write(effect).then(|| self.fault(effect)).flatten();
        if fault.is_some() {
            self.history.borrow_mut().lapse();
        }
        let failed = || Err(Failure::Call { attempted: effect.to_string(), why: WHY.into() });
        match fault {
            Some(Fault::DieBefore) => self.dead.set(true),
            Some(Fault::Fail) => return failed(),
            Some(Fault::Refuse) => {
                self.ledger.borrow_mut().refused(effect);
                return Ok(Outcome::Refused { status: 403, words: WHY.into() });
            }
            Some(Fault::Rival) => self.rival(),
            Some(Fault::Stall) => self.advance(later(self.now(), TimeDelta::seconds(90))),
            _ => {}
        }
        self.alive()?;
        let outcome = self.store(effect);
        match fault {
            Some(Fault::DieAfter) => self.dead.set(true),
            Some(Fault::LoseAnswer) => return failed(),
            // A real client recognises its own write: by its signature, its UID or the placeholder's name.
            Some(Fault::Repeat) if let second @ (Outcome::Landed { .. } | Outcome::Refused { .. }) = self.store(effect) => {
                return Ok(second);
            }
            _ => {}
        }
        self.alive().map(|()| outcome)
    }

    async fn publish(&self, notices: &[Notice]) {
        if !self.dead.get() {
            self.told.borrow_mut().extend_from_slice(notices);
            self.ledger.borrow_mut().told(notices, self.defect == Some(Defect::AnnounceTwice));
        }
    }

    async fn write_status(&self, _policy: &str, _version: &str, _status: &serde_json::Value) -> Result<(), Failure> {
        self.alive()
    }
}

fn writes(verdict: &Verdict) -> bool {
    matches!(verdict, Verdict::Patch(_) | Verdict::Create(_) | Verdict::Delete { .. })
}
