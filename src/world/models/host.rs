//! Hosts: a NodeClaim with its Node, as the models know them.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use k8s_openapi::api::core::v1::Taint;

use super::{
    by_id::ById,
    shape::{Labels, Shape},
};
use crate::{
    api::{karpenter::NodeClaim, pod::Pod, shared::Shared, time::Time},
    world::size::Size,
};

/// The stages of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Karpenter has made the NodeClaim.
    Claimed,
    Launched,
    Registered,
    Ready,
}

impl Stage {
    pub fn of(claim: &NodeClaim) -> Self {
        match claim.node() {
            Some(_) if claim.is("Initialized") => Self::Ready,
            Some(_) => Self::Registered,
            None => Self::Launched,
        }
    }
}

/// A NodeClaim and the Node it becomes.
#[derive(Debug, Clone)]
pub(super) struct Host {
    /// The index of its pool.
    pub pool: usize,
    pub claim: String,
    pub node: String,
    pub shape: Shape,
    pub labels: Labels,
    /// Without those of a disruption.
    pub taints: Vec<Taint>,
    /// The Pods that were given with it and never move. `None`: it has copies of the DaemonSets' Pods of its shape.
    pub residents: Option<Vec<Shared<Pod>>>,
    pub capacity: Size,
    /// The room for Pods beside the DaemonSets.
    pub room: Size,
    pub used: Size,
    pub stage: Stage,
    pub cordoned: bool,
    /// Whether it has a `PreferNoSchedule` taint. Karpenter plans no Pod for it then.
    pub avoided: bool,
    /// Whether Karpenter has begun to replace it.
    pub disrupted: bool,
    /// Whether its kubelet has stopped after the Node was Ready.
    pub lost: bool,
    /// Whether only the grace period ends its drain.
    pub hangs: bool,
    pub deleting: Option<Time>,
    /// Whether its Pods are gone, and the instance ends.
    pub ending: bool,
    /// Whether a Pod of it was deleted by force.
    pub forced: bool,
    /// Pods whose eviction their budgets refused: how often, and when it is tried again.
    pub refused: BTreeMap<u32, (usize, Time)>,
    pub pods: BTreeSet<u32>,
}

impl Host {
    /// One that has just been claimed.
    pub fn new(pool: usize, claim: &str, node: &str, shape: Shape, capacity: Size, usable: Size) -> Self {
        Self {
            pool,
            claim: claim.into(),
            node: node.into(),
            labels: shape.of_node.clone(),
            taints: Vec::new(),
            residents: None,
            capacity,
            room: usable - shape.reserved,
            shape,
            used: Size::default(),
            stage: Stage::Claimed,
            cordoned: false,
            avoided: false,
            disrupted: false,
            lost: false,
            hangs: false,
            deleting: None,
            ending: false,
            forced: false,
            refused: BTreeMap::new(),
            pods: BTreeSet::new(),
        }
    }

    pub fn free(&self) -> Size {
        self.room - self.used
    }

    /// Whether it is neither cordoned, lost nor leaving.
    pub fn is_open(&self) -> bool {
        !self.cordoned && !self.lost && !self.is_leaving()
    }

    pub fn is_leaving(&self) -> bool {
        self.disrupted || self.deleting.is_some()
    }

    /// Whether the scheduler may use it.
    pub fn takes_pods(&self) -> bool {
        self.stage == Stage::Ready && self.is_open()
    }
}

/// The hosts by id, with sums for each pool.
#[derive(Debug, Clone)]
pub(super) struct Hosts {
    by_id: ById<Host>,
    pools: Vec<Sums>,
}

/// Sums over the hosts of a pool, and their order by free room.
#[derive(Debug, Clone, Default)]
struct Sums {
    len: usize,
    /// For each [`Offer`], those that are open, by the cpu that is left.
    open: [BTreeMap<i64, BTreeSet<u32>>; 3],
    leaving: BTreeSet<u32>,
    /// The capacity of those that are not leaving.
    staying: Size,
    budgeted: Budgeted,
}

/// The hosts that the NodePool's budgets count: those that are initialized, until their instance ends.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Budgeted {
    /// A share is taken of these.
    pub nodes: usize,
    /// Those of them that are leaving or not Ready.
    pub unavailable: usize,
}

impl Hosts {
    pub fn in_pools(pools: usize) -> Self {
        Self { by_id: ById::default(), pools: vec![Sums::default(); pools] }
    }

    pub fn get(&self, id: u32) -> Option<&Host> {
        self.by_id.get(&id)
    }

    /// The oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u32, &Host)> {
        self.by_id.iter()
    }

    pub fn len(&self, pool: usize) -> usize {
        self.pools[pool].len
    }

    /// The capacity of those that are not leaving, and how many they are.
    pub fn staying(&self, pool: usize) -> (Size, usize) {
        let sums = &self.pools[pool];
        (sums.staying, sums.len - sums.leaving.len())
    }

    pub fn budgeted(&self, pool: usize) -> Budgeted {
        self.pools[pool].budgeted
    }

    pub fn leaving(&self) -> impl Iterator<Item = &Host> {
        self.pools.iter().flat_map(|sums| &sums.leaving).filter_map(|id| self.by_id.get(id))
    }

    /// Those that take Pods and have so much cpu left: the one with the most first, then the oldest. Avoided ones
    /// come last.
    pub fn open(&self, pool: usize, cpu: i64) -> impl Iterator<Item = (u32, &Host)> {
        let open = &self.pools[pool].open;
        let rooms = [Offer::Ready, Offer::Avoided].into_iter().flat_map(move |offer| open[offer as usize].range(cpu..).rev());
        rooms.flat_map(|(_, alike)| alike).filter_map(|id| Some((*id, self.by_id.get(id)?)))
    }

    /// The oldest one from `first` on that is open, has so much cpu left, and `fits`.
    pub fn oldest(&self, pool: usize, cpu: i64, first: u32, fits: impl Fn(u32, &Host) -> bool) -> Option<u32> {
        let mut oldest = None;
        for (_, alike) in [Offer::Ready, Offer::Coming].into_iter().flat_map(|offer| self.pools[pool].open[offer as usize].range(cpu..)) {
            let mut older = alike.range(first..).copied().take_while(|id| oldest.is_none_or(|oldest| *id < oldest));
            oldest = older.find(|id| self.get(*id).is_some_and(|host| fits(*id, host))).or(oldest);
        }
        oldest
    }

    pub fn push(&mut self, host: Host) -> u32 {
        self.pools[host.pool].count(self.by_id.next_id(), Counted::of(&host));
        self.by_id.push(host)
    }

    pub fn remove(&mut self, id: u32) -> Option<Box<Host>> {
        let host = self.by_id.remove(&id)?;
        self.pools[host.pool].discount(id, Counted::of(&host));
        Some(host)
    }

    pub fn take_changed(&mut self) -> BTreeSet<u32> {
        self.by_id.take_changed()
    }

    /// Changes a host; `None` if there is none.
    pub fn change<T>(&mut self, id: u32, change: impl FnOnce(&mut Host) -> T) -> Option<T> {
        let host = self.by_id.get_mut(&id)?;
        let before = Counted::of(host);
        let changed = change(host);
        let after = Counted::of(host);
        if before != after {
            self.pools[host.pool].discount(id, before);
            self.pools[host.pool].count(id, after);
        }
        Some(changed)
    }

    /// Brings a host to a stage.
    pub fn advance(&mut self, id: u32, stage: Stage) -> Option<&Host> {
        self.change(id, |host| host.stage = stage)?;
        self.get(id)
    }
}

impl Sums {
    fn count(&mut self, id: u32, host: Counted) {
        self.len += 1;
        self.budgeted.nodes += usize::from(host.budgeted);
        self.budgeted.unavailable += usize::from(host.uses_budget());
        if host.leaving {
            self.leaving.insert(id);
        } else {
            self.staying += host.capacity;
        }
        if let Some(cpu) = host.free {
            self.open[host.offer as usize].entry(cpu).or_default().insert(id);
        }
    }

    fn discount(&mut self, id: u32, host: Counted) {
        self.len -= 1;
        self.budgeted.nodes -= usize::from(host.budgeted);
        self.budgeted.unavailable -= usize::from(host.uses_budget());
        if host.leaving {
            self.leaving.remove(&id);
        } else {
            self.staying -= host.capacity;
        }
        if let Some(cpu) = host.free
            && let Entry::Occupied(mut alike) = self.open[host.offer as usize].entry(cpu)
        {
            alike.get_mut().remove(&id);
            if alike.get().is_empty() {
                alike.remove();
            }
        }
    }
}

/// Karpenter plans with ready and coming hosts. The scheduler uses ready ones, then avoided ones.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Offer {
    Ready,
    Coming,
    Avoided,
}

/// The part of a host that sums and order depend on.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Counted {
    capacity: Size,
    leaving: bool,
    lost: bool,
    budgeted: bool,
    offer: Offer,
    /// The cpu that is left on one that is open.
    free: Option<i64>,
}

impl Counted {
    fn of(host: &Host) -> Self {
        Self {
            capacity: host.capacity,
            leaving: host.is_leaving(),
            lost: host.lost,
            budgeted: host.stage == Stage::Ready && !host.ending,
            offer: match host {
                Host { avoided: true, .. } => Offer::Avoided,
                Host { stage: Stage::Ready, .. } => Offer::Ready,
                _ => Offer::Coming,
            },
            free: host.is_open().then(|| host.room.cpu - host.used.cpu),
        }
    }

    fn uses_budget(self) -> bool {
        self.budgeted && (self.leaving || self.lost)
    }
}
