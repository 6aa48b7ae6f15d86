//! Parses the state that is stored in the annotations of all NodePools. Rules look across NodePools, so a pass does
//! this once.

pub(crate) mod flights;

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, OnceLock},
};

use crate::{
    api::{
        karpenter::{NodeClaim, NodePool},
        keys,
        meta::Meta,
        shared::Shared,
        time::Time,
    },
    pods::workload::Workload,
    rotation::records::flights::Index,
    stored::{
        anchors::Anchor,
        encoded::Encoded,
        history::{History, Unsolved},
        moved::{Drained, Moved},
        rejections::Rejections,
        slow_drains::SlowDrains,
        totals::Totals,
        watch::Watch,
    },
    view::View,
};

/// The parsed annotations of all NodePools, with indexes over them.
pub struct Records {
    /// The annotations of each NodePool, by its name.
    pub pools: BTreeMap<String, OfPool>,
    /// The baselines of all drains that have begun, by workload.
    pub(super) baselines: BTreeMap<Workload, Vec<Baseline>>,
    /// The Pod counts and times from [`Moved::earlier`], by workload.
    pub(super) earlier: BTreeMap<Workload, Vec<(usize, Time)>>,
    /// Karpenter's Nodes, and which of them are being replaced.
    pub(super) nodes: Index,
    /// The rejected dry runs that earlier passes stored, by the name of the NodePool.
    pub(super) rejections: BTreeMap<String, Rejections>,
    /// The history of each NodePool that has one. It is large, so each part is only parsed when a rule asks for it.
    histories: BTreeMap<String, ParsedHistory>,
    /// The NodeClaims of each NodePool. They are only indexed if a NodePool needs those of another.
    claims: OnceLock<BTreeMap<String, Vec<Shared<NodeClaim>>>>,
}

#[derive(Default)]
struct ParsedHistory {
    history: OnceLock<Option<History>>,
    unsolved: OnceLock<Unsolved>,
}

/// The parsed annotations of one NodePool.
pub struct OfPool {
    /// The rotations, oldest first.
    pub anchors: Vec<Anchor>,
    /// How many of them have a slot. They come first, and the others only wait for their Jobs.
    pub taken_slots: usize,
    /// The drains that have released their slot.
    pub slow_drains: Encoded<SlowDrains>,
    /// The workloads that drains have moved, and the canary.
    pub moved: Encoded<Moved>,
    /// The counters, or `None` if they can't be parsed.
    pub totals: Option<Totals>,
}

/// The number of Ready Pods that a workload had before one drain.
pub struct Baseline {
    pub workload: Workload,
    /// The NodeClaim that is drained.
    pub claim: Arc<str>,
    pub ready: usize,
    /// When the Pods were counted.
    pub since: Time,
    /// When a pass first found the NodeClaim gone.
    pub ended: Option<Time>,
}

/// Parses and indexes the annotations of all NodePools.
pub fn read(view: &View) -> Records {
    let pools: BTreeMap<String, OfPool> =
        view.pools.iter().map(|(name, pool)| (name.clone(), OfPool::read(view, &pool.metadata))).collect();
    let begun = pools.values().flat_map(|stored| &stored.moved.drains).filter(|(claim, _)| view.has_drain_begun(claim));
    let mut baselines: BTreeMap<Workload, Vec<_>> = BTreeMap::new();
    for baseline in begun.flat_map(|(claim, drained)| Baseline::all_of(claim, drained)) {
        baselines.entry(baseline.workload.clone()).or_default().push(baseline);
    }
    let mut earlier: BTreeMap<Workload, Vec<_>> = BTreeMap::new();
    for entry in pools.values().flat_map(|stored| &stored.moved.earlier) {
        earlier.entry(entry.workload.clone()).or_default().push((entry.pods, entry.at));
    }
    let nodes = flights::collect(view, |pool| pools.get(pool).map(|stored| (&stored.anchors[..], &*stored.slow_drains)));
    let rejecting = view.pools.iter().filter(|(_, pool)| pool.metadata.annotation(keys::REJECTIONS).is_some());
    let rejections = rejecting.map(|(name, pool)| (name.clone(), Rejections::read(&pool.metadata))).collect();
    let recording = view.pools.iter().filter(|(_, pool)| pool.metadata.annotation(keys::HISTORY).is_some());
    let histories = recording.map(|(name, _)| (name.clone(), ParsedHistory::default())).collect();
    Records { pools, baselines, earlier, nodes, rejections, histories, claims: OnceLock::new() }
}

impl Records {
    /// Returns the names of the NodeClaims that are being rotated, in all NodePools.
    pub fn anchored(&self) -> impl Iterator<Item = &str> {
        self.pools.values().flat_map(|stored| &stored.anchors).map(|anchor| anchor.claim.as_str())
    }

    /// Returns the NodeClaims of a NodePool, sorted by name. Unlike the View, it doesn't search all NodeClaims each time.
    pub(super) fn claims_of(&self, view: &View, pool: &str) -> Vec<&NodeClaim> {
        let index = self.claims.get_or_init(|| {
            let mut index: BTreeMap<String, Vec<_>> = BTreeMap::new();
            for claim in view.claims.values() {
                index.entry(claim.pool().unwrap_or_default().into()).or_default().push(claim.clone());
            }
            index
        });
        index.get(pool).into_iter().flatten().map(|claim| &**claim).collect()
    }

    /// Returns the stored history of this NodePool; `None` if it is absent or invalid.
    pub(super) fn history_of(&self, pool: &NodePool) -> Option<&History> {
        self.histories.get(&pool.metadata.name)?.history.get_or_init(|| History::of(&pool.metadata)).as_ref()
    }

    /// Returns the unsolved problems in the stored history of this NodePool.
    pub(super) fn unsolved_of(&self, pool: &NodePool) -> &Unsolved {
        static NONE: LazyLock<Unsolved> = LazyLock::new(Unsolved::default);
        let Some(parsed) = self.histories.get(&pool.metadata.name) else { return &NONE };
        parsed.unsolved.get_or_init(|| Unsolved::of(&pool.metadata))
    }

    /// Returns the watched workloads of all NodePools.
    pub(super) fn watches(&self) -> impl Iterator<Item = &Watch> {
        self.pools.values().flat_map(|stored| &stored.moved.watches)
    }

    /// Whether a move has broken this workload, even if it was unhealthy before.
    pub(super) fn is_broken(&self, workload: &Workload) -> bool {
        self.watches().any(|watch| watch.is_broken() && watch.pods_of(workload).is_some())
    }

    /// Whether this workload was healthy before a rotation that may have moved it, and has not recovered since.
    pub(super) fn is_in_doubt(&self, view: &View, workload: &Workload) -> bool {
        let may_have_moved = |stored: &OfPool, claim: &str| view.has_drain_begun(claim) || !stored.is_anchored(claim);
        let mut drains =
            self.pools.values().flat_map(|stored| stored.moved.drains.iter().filter(|(claim, _)| may_have_moved(stored, claim)));
        drains.any(|(_, drained)| drained.whole_before().any(|own| own == workload))
            || self.watches().any(|watch| watch.pods_of(workload).is_some() && !watch.ill.contains(workload))
    }
}

impl OfPool {
    /// Whether this NodeClaim is being rotated.
    pub fn is_anchored(&self, claim: &str) -> bool {
        self.anchors.iter().any(|anchor| anchor.claim == claim)
    }

    /// Parses the rotation state from a NodePool's annotations.
    fn read(view: &View, pool: &Meta) -> Self {
        let is_wait = |anchor: &Anchor| view.claims.get(&anchor.claim).is_some_and(|claim| claim.awaits_jobs());
        let (waits, in_slots): (Vec<_>, Vec<_>) = Anchor::all(pool).into_iter().partition(is_wait);
        Self {
            taken_slots: in_slots.len(),
            anchors: [in_slots, waits].concat(),
            slow_drains: SlowDrains::read(pool),
            moved: Moved::read(pool),
            totals: Totals::of(pool).ok(),
        }
    }
}

impl Baseline {
    /// Returns one baseline (the Ready Pod count before the drain) for each workload of this drain.
    pub fn all_of<'a>(claim: &str, drained: &'a Drained) -> impl Iterator<Item = Self> + use<'a> {
        let claim = Arc::from(claim);
        drained.workloads.iter().map(move |(workload, ready)| Self {
            workload: workload.clone(),
            claim: Arc::clone(&claim),
            ready: *ready,
            since: drained.since,
            ended: drained.ended,
        })
    }
}
