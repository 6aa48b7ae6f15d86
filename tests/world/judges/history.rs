//! A cluster's snapshots in their order, with the passes that read and wrote them.

use std::{cell::RefCell, collections::BTreeMap, ops::Range, sync::Arc};

use chrono::{NaiveDate, TimeDelta};
use noderotation::{
    report::metrics::{METRICS, Source},
    world::size::Size,
};
use noderotation_core::{
    api::{
        karpenter::NodeClaim,
        keys,
        time::{Time, later},
    },
    candidates::Rules,
    policy::Settings,
    rotation::{context::Config, step::Assessment},
    schedule::window::Schedule,
};

use super::snapshot::{Pool, Snapshot, awaits_jobs, claim_of, is_tainted};

pub struct History {
    pub cadence: TimeDelta,
    pub max_in_flight: Option<usize>,
    pub has_rollouts: bool,
    /// Whether somebody falsifies the objects. Then passes can't know their own rotations, and can't count.
    pub is_forged: bool,
    pub moments: Vec<Moment>,
    pub passes: Vec<Pass>,
    pub reaps: Vec<Reap>,
    /// The moments after which a NodePool was replaced, and lost our annotations.
    pub wipes: Vec<usize>,
    /// The moment that the last whole pass read. `None` after a lapse.
    watcher: Option<usize>,
    last_lapse: Option<usize>,
    schedules: RefCell<Vec<(NaiveDate, Settings, Arc<Schedule>)>>,
}

pub struct Moment {
    pub cluster: Snapshot,
    /// The number of the pass whose write has led to it.
    pub writer: Option<usize>,
    /// The moment that the last pass read, if that pass was whole and passes go on.
    pub watcher: Option<usize>,
}

pub struct Pass {
    /// Index of the moment at which it listed the NodeClaims.
    pub read: usize,
    /// The time of its decision. That is later only if the cluster has moved during the pass.
    pub decided: Time,
    pub starts: Vec<Start>,
    pub has_written: bool,
    /// What it has pushed about each pool.
    pub gauges: BTreeMap<String, Gauges>,
    /// Whether it has ended, and met no fault.
    pub is_whole: bool,
}

/// A new node that a pass has deleted as unused.
pub struct Reap {
    /// The last moment before the deletion.
    pub moment: usize,
    pub claim: String,
    /// The name that its Node has or would get.
    pub node: String,
    /// The Pods that ran on it or waited for it.
    pub pods: Vec<u32>,
    /// The newest Pod of the cluster when the pass began to read those that could need the node.
    pub newest_pod_at_read: u32,
}

/// The metrics of one pool that the judges read.
#[derive(Clone, Copy, Default)]
pub struct Gauges {
    pub is_halted: bool,
    pub has_workloads_down: bool,
    pub has_held_nodes: bool,
    /// Whether an alert says that due nodes can't be replaced, or names the workload that keeps them.
    pub alerts_on_due_nodes: bool,
}

impl Gauges {
    pub fn of(pool: &Assessment) -> Self {
        let is_set = |name: &str| {
            let source = METRICS.iter().find(|metric| metric.name == name).unwrap().source;
            matches!(source, Source::PoolGauge(read) if read(pool) > 0.0)
        };
        Self {
            is_halted: is_set("noderotation_new_nodes_bad"),
            has_workloads_down: is_set("noderotation_workloads_down"),
            has_held_nodes: is_set("noderotation_held"),
            alerts_on_due_nodes: ["held", "needs_repair", "new_nodes_bad", "workloads_not_back"]
                .iter()
                .any(|name| is_set(&format!("noderotation_{name}"))),
        }
    }
}

impl Pass {
    pub fn gauges_of(&self, pool: &str) -> Gauges {
        self.gauges.get(pool).copied().unwrap_or_default()
    }
}

/// A write that begins something.
#[derive(Debug)]
pub struct Start {
    pub pool: String,
    /// The NodeClaim; the Node of a taint.
    pub name: String,
    pub kind: StartKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartKind {
    Anchor,
    /// The attempt of a node that has waited for its Jobs, and so has an anchor.
    AfterJobs,
    Taint,
    /// A placeholder for the anchored NodeClaim, with its requests.
    Surge(Size),
}

impl StartKind {
    /// Whether it needs a slot of `maxSurge`.
    pub fn needs_surge_slot(self) -> bool {
        matches!(self, Self::Anchor | Self::AfterJobs)
    }
}

impl History {
    pub fn new(config: &Config, cluster: Snapshot) -> Self {
        let mut history = Self {
            cadence: config.cadence,
            max_in_flight: config.max_in_flight,
            has_rollouts: config.rollouts,
            is_forged: false,
            moments: Vec::new(),
            passes: Vec::new(),
            reaps: Vec::new(),
            wipes: Vec::new(),
            watcher: None,
            last_lapse: None,
            schedules: RefCell::default(),
        };
        history.watch(cluster);
        history
    }

    /// Others have changed the cluster.
    pub fn watch(&mut self, cluster: Snapshot) {
        self.moments.push(Moment { cluster, writer: None, watcher: self.watcher });
    }

    /// Returns the number of the pass.
    pub fn begin_pass(&mut self, cluster: Snapshot) -> usize {
        let decided = cluster.now;
        self.watch(cluster);
        self.passes.push(Pass {
            read: self.last(),
            decided,
            starts: Vec::new(),
            has_written: false,
            gauges: BTreeMap::new(),
            is_whole: false,
        });
        self.passes.len() - 1
    }

    /// A pass lists the NodeClaims only now, after the cluster has moved.
    pub fn read_late(&mut self, pass: usize, cluster: Snapshot) {
        self.watch(cluster);
        self.passes[pass].read = self.last();
    }

    /// A pass has changed the cluster since the last moment.
    pub fn wrote(&mut self, pass: usize, cluster: Snapshot) {
        let before = &self.moments[self.last()].cluster;
        let started = cluster.pools.iter().filter_map(|after| Some(starts(before.pool(after.name())?, after)));
        self.passes[pass].starts.extend(started.flatten());
        self.passes[pass].has_written = true;
        self.watch(cluster);
        self.moments.last_mut().unwrap().writer = Some(pass);
    }

    pub fn end_pass(&mut self, pass: usize) {
        let pass = &mut self.passes[pass];
        pass.is_whole = self.last_lapse < Some(pass.read);
        self.watcher = pass.is_whole.then_some(pass.read);
        self.moments.last_mut().unwrap().watcher = self.watcher;
    }

    /// A pass has met a fault, or passes stop.
    pub fn lapse(&mut self) {
        self.last_lapse = Some(self.last());
        self.watcher = None;
        self.moments.last_mut().unwrap().watcher = None;
    }

    /// A NodePool is about to lose our annotations.
    pub fn wipe(&mut self) {
        self.wipes.push(self.last());
        self.lapse();
    }

    /// Whether passes lose their records among these moments: by a wipe, by a vandal, or with the policy.
    pub fn forgets(&self, moments: Range<usize>) -> bool {
        let is_ungoverned = |moment: &Moment| moment.cluster.pools.iter().any(|pool| pool.policies.is_empty());
        self.is_forged || self.wipes.iter().any(|wipe| moments.contains(wipe)) || self.moments[moments].iter().any(is_ungoverned)
    }

    pub fn last(&self) -> usize {
        self.moments.len() - 1
    }

    pub fn read_by(&self, pass: &Pass) -> &Snapshot {
        &self.moments[pass.read].cluster
    }

    pub fn pool_names(&self) -> impl Iterator<Item = &str> {
        self.moments[0].cluster.pools.iter().map(Pool::name)
    }

    /// Each moment of one pool, with its index.
    pub fn of_pool<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (usize, &'a Pool)> {
        self.moments.iter().enumerate().filter_map(move |(index, moment)| Some((index, moment.cluster.pool(name)?)))
    }

    /// Whether no later window opens in time for a whole rotation of this NodeClaim.
    pub fn is_last_chance(&self, pool: &Pool, claim: &NodeClaim, at: Time) -> bool {
        let Some(settings) = pool.settings() else { return false };
        let schedule = self.schedule(settings, at);
        let next = schedule.next_start(at).unwrap_or(later(at, self.cadence * 2));
        Rules::new(&pool.object, settings, &schedule, self.cadence, at).latest_start(claim).is_some_and(|latest| latest < next)
    }

    /// A schedule takes long to compute, and holds for a day.
    pub fn schedule(&self, settings: &Settings, at: Time) -> Arc<Schedule> {
        let mut known = self.schedules.borrow_mut();
        let is_same = |other: &Settings| other.windows == settings.windows && other.blackouts == settings.blackouts;
        if let Some((.., schedule)) = known.iter().find(|(day, other, _)| *day == at.date_naive() && is_same(other)) {
            return Arc::clone(schedule);
        }
        let schedule = Arc::new(Schedule::from_settings(settings, at));
        known.push((at.date_naive(), settings.clone(), Arc::clone(&schedule)));
        schedule
    }
}

fn starts(before: &Pool, after: &Pool) -> Vec<Start> {
    let mut found = Vec::new();
    let mut note = |name: &str, kind| found.push(Start { pool: after.name().into(), name: name.into(), kind });
    for anchor in after.anchors().iter().filter(|anchor| !before.is_anchored(&anchor.claim)) {
        note(&anchor.claim, StartKind::Anchor);
    }
    for claim in after.in_slots().filter(|claim| claim.metadata.annotation(keys::STATE) == Some("pending")) {
        if before.claim(&claim.metadata.name).is_some_and(awaits_jobs) {
            note(&claim.metadata.name, StartKind::AfterJobs);
        }
    }
    for (name, _) in after.nodes.iter().filter(|(_, node)| is_tainted(node)) {
        if before.nodes.get(name).is_some_and(|node| !is_tainted(node)) {
            note(name, StartKind::Taint);
        }
    }
    for pod in after.placeholders.iter().filter(|pod| before.placeholders.iter().all(|old| old.metadata.name != pod.metadata.name)) {
        note(claim_of(pod), StartKind::Surge(Size::requested_by(pod)));
    }
    found
}
