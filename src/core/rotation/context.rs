//! One pool's part of the View, with its policy: the input of every stage.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock},
};

use chrono::TimeDelta;

use crate::{
    api::{
        anchors::{Anchor, aborted},
        events::Reason,
        karpenter::{NodeClaim, NodePool},
        keys,
        marks::Marks,
        meta::Stamp,
        time::{Time, later},
    },
    candidates::{Around, Backlog, Candidate, Census, Excess, Rules},
    effect::Effect,
    pods::workload::Workload,
    policy::{Policy, Settings, Way, resolve::governing},
    rotation::{
        notice::{Notice, Regarding},
        records::{Baseline, OfPool, Records},
        step::Planned,
    },
    schedule::{
        derive::Derivation,
        once,
        window::{Occurrence, Schedule},
    },
    view::{Missing, View},
};

/// The schedule of each policy, by name. It is computed once for all pools and rounds of a pass.
pub type Schedules = BTreeMap<String, Arc<Schedule>>;

/// The flags of a pass that decisions depend on.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// The time between passes.
    pub cadence: TimeDelta,
    /// The image, namespace and the like of placeholders.
    pub placeholder: PlaceholderSettings,
    /// Whether a start is rehearsed by dry run before anything is touched.
    pub rehearse: bool,
    /// How many rotations may be in flight in the cluster; `None` for no limit.
    pub max_in_flight: Option<usize>,
    /// Whether Deployments may be read, and moved by a rollout.
    pub rollouts: bool,
    /// Whether `do-not-disrupt` may be removed from Pods that have opted in.
    pub drains: bool,
    pub look_ahead: LookAhead,
    /// `None` for forecasts and commands, which keep no history.
    pub history: Option<Recording>,
}

impl Config {
    /// The longest time between two passes that is no gap. A Pod may take minutes to start.
    pub fn longest_pause(&self) -> TimeDelta {
        (self.cadence * 3).max(TimeDelta::minutes(5))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recording {
    /// When a pass last brought the histories of all pools up to date.
    pub last_look: Option<Time>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlaceholderSettings {
    pub namespace: String,
    pub image: String,
    pub pull_secrets: Vec<String>,
    pub priority_class: String,
}

/// Pools whose held nodes are looked for although nothing starts. Passes save these requests; `plan POOL` and `status`
/// tell the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LookAhead {
    Nowhere,
    /// The same, but the limit on the pace of each pool is looked for. The other two include that.
    OnlyPace,
    In(String),
    Everywhere,
}

pub struct PoolContext<'a> {
    pub view: &'a View,
    pub now: Time,
    pub config: &'a Config,
    pub pool: &'a NodePool,
    /// The pool's NodeClaims, by name.
    pub claims: &'a [&'a NodeClaim],
    pub tied: Vec<&'a Policy>,
    /// The governing policy. In a conflict it is the first by name, so that a drain is still followed.
    pub policy: Option<&'a Policy>,
    /// The schedule of this policy.
    pub schedule: &'a Schedule,
    /// The window for once, also after its end.
    pub once: Option<Occurrence>,
    /// The census of the claims, if a policy governs the pool.
    pub census: Option<Census>,
    /// Rotations in flight in the whole cluster. They are counted only under a limit.
    pub in_flight: usize,
    /// The rotations by placeholder, the oldest first.
    pub anchors: &'a [Anchor],
    /// Empty if the record can't be read.
    pub marks: &'a Marks,
    pub(super) stored: &'a OfPool,
    /// Those of all pools.
    pub(super) records: &'a Records,
    /// By the template of the pool.
    pub derivation: Derivation,
    /// The nodes of which a share is taken. A node and its replacement count as one.
    pub size: usize,
    pub backlog: Backlog,
    /// Only a safeguard needs it, and it takes the Pods of many nodes.
    pub(super) out_of_time: OnceCell<Result<Excess, Missing>>,
}

impl<'a> PoolContext<'a> {
    /// Resolves the policy of the pool and takes the census.
    pub(super) fn new(
        (view, now, config): (&'a View, Time, &'a Config),
        (pool, claims): (&'a NodePool, &'a [&'a NodeClaim]),
        records: &'a Records,
        schedules: &'a Schedules,
        in_flight: usize,
    ) -> Self {
        let governing = governing(&view.policies, &pool.metadata.labels);
        let policy = governing.first().copied();
        let tied = if governing.len() > 1 { governing } else { Vec::new() };
        static NEVER: LazyLock<Schedule> = LazyLock::new(Schedule::default);
        let schedule = policy.and_then(|policy| schedules.get(&policy.name)).map_or(&*NEVER, AsRef::as_ref);
        let stored = &records.pools[&pool.metadata.name];
        let (anchors, marks) = (&stored.anchors, &stored.marks);
        let settings = settings_of(policy);
        let rules = Rules::new(pool, settings, schedule, config.cadence, now);
        let nodes = view.facts.nodes_of_pool.get(&pool.metadata.name).map(AsRef::as_ref);
        let around = Around { nodes, anchors, marks };
        let census = policy.map(|_| rules.census(claims, around));
        let size = claims.iter().filter(|claim| claim.is("Initialized") && !claim.metadata.is_deleting()).count();
        let staying = if settings.allows_several() { size - replacements(anchors, claims) } else { size };
        let derivation = Derivation::of_pool(settings, schedule, pool, staying, config.cadence);
        let backlog = census.as_ref().map(|census| Backlog::of(&rules, &derivation, census, claims)).unwrap_or_default();
        Self {
            view,
            now,
            config,
            pool,
            claims,
            tied,
            policy,
            schedule,
            once: once::of(&pool.metadata),
            census,
            in_flight,
            anchors,
            marks,
            stored,
            records,
            derivation,
            size,
            backlog,
            out_of_time: OnceCell::new(),
        }
    }

    pub fn name(&self) -> &'a str {
        &self.pool.metadata.name
    }

    /// The workloads that drains have moved in any pool, by the stored records.
    pub fn moved_workloads(&self) -> impl Iterator<Item = &'a Workload> {
        let by_workload = self.records.baselines.chunk_by(|(_, one), (_, other)| one.workload == other.workload);
        by_workload.map(|alike| &alike[0].1.workload)
    }

    /// Those of this pool come first.
    pub fn baselines_of(&self, workload: &Workload) -> impl Iterator<Item = &'a Baseline> {
        let all = &self.records.baselines;
        let first = all.partition_point(|(_, baseline)| baseline.workload < *workload);
        let alike = all[first..].iter().take_while(move |(_, baseline)| baseline.workload == *workload);
        let own = alike.clone().filter(|(pool, _)| **pool == *self.name());
        let others = alike.filter(|(pool, _)| **pool != *self.name());
        own.chain(others).map(|(_, baseline)| baseline)
    }

    /// The eligible NodeClaims, the most urgent first.
    pub fn candidates(&self) -> &[Candidate] {
        self.census.as_ref().map_or(&[], |census| &census.candidates)
    }

    /// The nodes that `atOnce` allows.
    pub fn at_once(&self) -> usize {
        self.settings().at_once.of(self.size.max(1))
    }

    /// The slots for rotations by placeholder.
    pub fn max_surge(&self) -> usize {
        match self.settings().by {
            Way::Placeholder => usize::try_from(self.derivation.at_once).unwrap_or(1),
            Way::Karpenter => 1,
        }
    }

    /// Whether a rotation by placeholder may have others of this pool beside it, also after `maxSurge` was lowered.
    pub fn has_several(&self) -> bool {
        self.settings().allows_several() || self.anchors.len() > 1
    }

    /// The NodeClaims that are drifted without a mark.
    pub fn drifted(&self) -> impl Iterator<Item = &'a NodeClaim> + use<'a> {
        self.claims.iter().copied().filter(|claim| claim.drifted_at().is_some())
    }

    /// Marks that wait without a record. They are taken back, but Karpenter may begin with them in the same moment.
    pub fn unrecorded_marks(&self) -> impl Iterator<Item = &'a NodeClaim> {
        let is_recorded =
            |claim: &NodeClaim| self.marks.claims.get(&claim.metadata.name).is_some_and(|mark| mark.uid == claim.metadata.uid);
        self.claims.iter().copied().filter(move |claim| claim.is_marked() && !claim.is_leaving() && !is_recorded(claim))
    }

    /// An Event about the pool.
    pub fn notice(&self, reason: Reason, message: String) -> Notice {
        Notice::new(reason, Regarding::pool(&self.pool.metadata), self.name(), message)
    }

    /// An Event about one of its claims.
    pub fn notice_on(&self, claim: &NodeClaim, reason: Reason, message: String) -> Notice {
        Notice::new(reason, Regarding::claim(&claim.metadata), self.name(), message)
    }

    /// A write without which the rotation can go on, or end.
    pub fn dispensable(&self, effect: Effect) -> Planned {
        let target = effect.target();
        let message = format!("{target} was left unchanged, because the API server rejected the write");
        Planned::new(effect).dispensable(self.notice(Reason::CleanupRefused, message).on(target.name))
    }

    pub fn is_anchored(&self, claim: &str) -> bool {
        self.stored.is_anchored(claim)
    }

    /// The NodeClaims that the anchors name, as far as the pool has them.
    pub fn anchored(&self) -> impl Iterator<Item = &'a NodeClaim> {
        self.anchors.iter().filter_map(|anchor| self.claim(&anchor.claim))
    }

    /// By the stored state, for both ways.
    pub fn is_in_flight(&self, claim: &str) -> bool {
        self.is_anchored(claim) || self.marks.has_in_flight(claim)
    }

    /// Whether an operator has asked for the end of this claim's rotation.
    pub fn is_aborted(&self, claim: &str) -> bool {
        aborted(&self.pool.metadata).any(|name| name == claim)
    }

    pub fn claim(&self, name: &str) -> Option<&'a NodeClaim> {
        let index = self.claims.binary_search_by(|claim| claim.metadata.name.as_str().cmp(name));
        index.ok().map(|index| self.claims[index])
    }

    /// Whether a claim is past its trigger, even if something else holds it.
    pub fn is_due(&self, claim: &str) -> bool {
        self.census.as_ref().is_some_and(|census| census.triggered.contains(claim))
    }

    /// Whether the policy allows a deletion without a surge, and no surge would be in time for this claim's deadline.
    pub fn may_fall_back(&self, claim: &NodeClaim) -> bool {
        self.settings().forceful_fallback && self.rules().latest_start(claim).is_some_and(|latest| latest < self.now)
    }

    /// The pool's claim that became this Node.
    pub fn claim_on(&self, node: &str) -> Option<&'a NodeClaim> {
        self.claims.iter().copied().find(|claim| claim.node() == Some(node))
    }

    /// The Nodes that are protected for the rotation of this claim. An admission policy may forbid our label on them.
    pub fn nodes_for(&self, claim: &str) -> BTreeSet<&'a str> {
        let of_pool = self.view.facts.nodes_of_pool.get(self.name()).into_iter().flat_map(|nodes| nodes.iter());
        let nodes = self.view.marked.iter().chain(of_pool);
        nodes.filter(|(_, node)| node.metadata.annotation(keys::SURGE_FOR) == Some(claim)).map(|(name, _)| name.as_str()).collect()
    }

    /// The NodeClaim for whose rotation this Node is protected.
    pub fn owner_of(&self, node: &str) -> Option<&'a str> {
        let of_pool = || self.view.facts.nodes_of_pool.get(self.name())?.get(node);
        self.view.marked.get(node).or_else(of_pool)?.metadata.annotation(keys::SURGE_FOR)
    }

    /// The policy's settings; defaults if no policy governs the pool.
    pub fn settings(&self) -> &'a Settings {
        settings_of(self.policy)
    }

    pub fn rules(&self) -> Rules<'a> {
        Rules::new(self.pool, self.settings(), self.schedule, self.config.cadence, self.now)
    }

    /// The window that is open now: one of the policy, the one for once, or both together.
    pub fn window(&self) -> Option<Occurrence> {
        let once = self.once.filter(|once| (once.start..once.end).contains(&self.now));
        let both = |one: Occurrence, other: Occurrence| Occurrence { start: one.start.min(other.start), end: one.end.max(other.end) };
        self.schedule.open_at(self.now).into_iter().chain(once).reduce(both)
    }

    /// Its part between blackouts in which now lies.
    pub fn open_part(&self) -> Option<Occurrence> {
        self.schedule.blackouts.left_of(self.window()?).into_iter().find(|part| (part.start..part.end).contains(&self.now))
    }

    /// The open time from then on, with that of the window for once before the next regular one.
    pub fn open_from(&self, from: Time) -> impl Iterator<Item = Occurrence> {
        let next = self.schedule.open_from(from).next().map_or(Time::MAX_UTC, |next| next.start);
        let once = self.once.map(|once| Occurrence { start: once.start.max(from), end: once.end.min(next) });
        once.into_iter().flat_map(|once| self.schedule.blackouts.left_of(once)).chain(self.schedule.open_from(from))
    }

    /// The freeze that holds now. One that can't be read lasts until the operator mends it.
    pub fn freeze(&self) -> Stamp {
        match self.pool.metadata.stamp(keys::FREEZE) {
            Stamp::At(until) if until <= self.now => Stamp::Absent,
            freeze => freeze,
        }
    }

    /// The latest instant that a stamp may name: ahead by the skew between two API servers. A later one comes from a
    /// wrong clock and can't be used.
    pub fn horizon(&self) -> Time {
        later(self.now, self.config.cadence)
    }

    /// The end of a pause that began at this stamp of the pool; `None` if it does not hold.
    pub fn pause(&self, key: &str, length: TimeDelta) -> Option<Time> {
        let since = self.pool.metadata.stamp(key).time()?;
        let until = later(since, length);
        (since <= self.horizon() && self.now < until).then_some(until)
    }
}

/// The new nodes that stand beside their old ones. A share would grow with them.
fn replacements(anchors: &[Anchor], claims: &[&NodeClaim]) -> usize {
    let staying = || claims.iter().filter(|claim| claim.is("Initialized") && !claim.metadata.is_deleting());
    let old = staying().filter(|claim| anchors.iter().any(|anchor| anchor.claim == claim.metadata.name));
    let starts = Vec::from_iter(old.filter_map(|claim| claim.metadata.stamp(keys::STARTED_AT).time()));
    let Some(first) = starts.iter().min() else { return 0 };
    staying().filter(|claim| claim.is_for_placeholder() && claim.metadata.creation_timestamp >= Some(*first)).count().min(starts.len())
}

fn settings_of(policy: Option<&Policy>) -> &Settings {
    static UNSET: LazyLock<Settings> = LazyLock::new(Settings::default);
    policy.map_or(&UNSET, |policy| &policy.settings)
}
