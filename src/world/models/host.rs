//! Stores hosts, each a NodeClaim with its Node, and indexes them by NodePool and free CPU.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::OnceLock,
};

use k8s_openapi::api::core::v1::Taint;
use noderotation_core::{
    api::{karpenter::NodeClaim, pod::Pod, shared::Shared, time::Time},
    pods::fit::untolerated,
};

use super::{
    by_id::ById,
    shape::{Labels, Shape},
};
use crate::world::size::Size;

/// The stages of a node's launch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LaunchStage {
    /// Karpenter has created the NodeClaim.
    Claimed,
    Launched,
    Registered,
    Ready,
}

impl LaunchStage {
    /// Returns the launch stage that a NodeClaim's status shows.
    pub(super) fn from_claim(claim: &NodeClaim) -> Self {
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
    /// The index of its NodePool.
    pub pool: usize,
    pub claim: String,
    pub node: String,
    pub shape: Shape,
    pub labels: Labels,
    /// The Node's taints, except those that a disruption adds.
    pub taints: Vec<Taint>,
    /// Its Pods from the input that never move. If `None`, it runs copies of its shape's DaemonSet Pods.
    pub residents: Option<Vec<Shared<Pod>>>,
    /// Caches those copies. They only change if the DaemonSets fail.
    pub healthy_daemons: OnceLock<Vec<Shared<Pod>>>,
    pub capacity: Size,
    /// The allocatable resources minus the requests of the DaemonSets.
    pub room: Size,
    pub used: Size,
    pub stage: LaunchStage,
    pub cordoned: bool,
    /// Whether it has a `PreferNoSchedule` taint. Karpenter then plans no Pod for it.
    pub avoided: bool,
    /// Whether Karpenter has started to replace it.
    pub disrupted: bool,
    /// Whether its kubelet has stopped after the Node was Ready.
    pub lost: bool,
    /// Whether its drain is stuck until the grace period ends.
    pub hangs: bool,
    pub deleting: Option<Time>,
    /// Whether its Pods are gone, and the instance is terminating.
    pub ending: bool,
    /// Whether one of its Pods was forcibly deleted.
    pub forced: bool,
    /// The Pods whose eviction was rejected, each with the number of attempts and the time of the next one.
    pub refused: BTreeMap<u32, (usize, Time)>,
    pub pods: BTreeSet<u32>,
}

impl Host {
    /// Creates an empty host whose NodeClaim has just been created.
    pub(super) fn new(pool: usize, claim: &str, node: &str, shape: Shape, capacity: Size, usable: Size) -> Self {
        Self {
            pool,
            claim: claim.into(),
            node: node.into(),
            labels: shape.of_node.clone(),
            taints: Vec::new(),
            residents: None,
            healthy_daemons: OnceLock::new(),
            capacity,
            room: usable - shape.reserved,
            shape,
            used: Size::default(),
            stage: LaunchStage::Claimed,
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

    /// Returns the resources that are still available for Pods.
    pub(super) fn free(&self) -> Size {
        self.room - self.used
    }

    /// Whether the host is neither cordoned, unreachable nor being removed.
    pub(super) fn is_open(&self) -> bool {
        !self.cordoned && !self.lost && !self.is_leaving()
    }

    /// Whether Karpenter is replacing the host, or its NodeClaim is being deleted.
    pub(super) fn is_leaving(&self) -> bool {
        self.disrupted || self.deleting.is_some()
    }

    /// Whether the scheduler may place Pods on the host.
    pub(super) fn takes_pods(&self) -> bool {
        self.stage == LaunchStage::Ready && self.is_open()
    }
}

/// All hosts by ID, with totals for each NodePool.
#[derive(Debug, Clone)]
pub(super) struct Hosts {
    by_id: ById<Host>,
    pools: Vec<Sums>,
}

/// The totals of a NodePool's hosts, and their index by free CPU.
#[derive(Debug, Clone, Default)]
struct Sums {
    len: usize,
    /// For each [`Availability`], the IDs of the hosts that can take Pods, by free CPU.
    open: [BTreeMap<i64, BTreeSet<u32>>; 3],
    leaving: BTreeSet<u32>,
    /// The total capacity of the hosts that are not being removed.
    staying: Size,
    budgeted: Budgeted,
    /// The taints that all its hosts so far have had.
    common_taints: Option<Vec<Taint>>,
}

/// The numbers of hosts that count for a NodePool's disruption budgets: those that are initialized and not terminating.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Budgeted {
    /// The number of nodes from which a percentage is calculated.
    pub nodes: usize,
    /// How many of those nodes are being removed or are not Ready.
    pub unavailable: usize,
}

impl Hosts {
    /// Creates an empty collection for this number of NodePools.
    pub(super) fn in_pools(pools: usize) -> Self {
        Self { by_id: ById::default(), pools: vec![Sums::default(); pools] }
    }

    pub(super) fn get(&self, id: u32) -> Option<&Host> {
        self.by_id.get(&id)
    }

    /// Iterates over the hosts with their IDs, oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (u32, &Host)> {
        self.by_id.iter()
    }

    /// Returns the number of hosts in a NodePool.
    pub(super) fn len(&self, pool: usize) -> usize {
        self.pools[pool].len
    }

    /// Returns the total capacity and the number of a NodePool's hosts that are not being removed.
    pub(super) fn staying(&self, pool: usize) -> (Size, usize) {
        let sums = &self.pools[pool];
        (sums.staying, sums.len - sums.leaving.len())
    }

    /// Returns the node counts that the NodePool's disruption budgets are applied to.
    pub(super) fn budgeted(&self, pool: usize) -> Budgeted {
        self.pools[pool].budgeted
    }

    /// Returns the hosts of all NodePools that Karpenter is replacing or deleting.
    pub(super) fn leaving(&self) -> impl Iterator<Item = &Host> {
        self.pools.iter().flat_map(|sums| &sums.leaving).filter_map(|id| self.by_id.get(id))
    }

    /// Whether all hosts of a NodePool have a taint that the Pod doesn't tolerate.
    pub(super) fn repel(&self, pool: usize, pod: &Pod) -> bool {
        untolerated(self.pools[pool].common_taints.as_deref().unwrap_or_default(), Some(pod)).is_some()
    }

    /// Returns a NodePool's schedulable hosts with at least `cpu` millicores free: the emptiest first, then the oldest.
    /// Hosts with a `PreferNoSchedule` taint come last.
    pub(super) fn open(&self, pool: usize, cpu: i64) -> impl Iterator<Item = (u32, &Host)> {
        let open = &self.pools[pool].open;
        let rooms = [Availability::Ready, Availability::Avoided].into_iter().flat_map(move |offer| open[offer as usize].range(cpu..).rev());
        rooms.flat_map(|(_, alike)| alike).filter_map(|id| Some((*id, self.by_id.get(id)?)))
    }

    /// Returns the oldest Ready or starting host with an ID of at least `first` that can take Pods, has `cpu`
    /// millicores free, and satisfies `fits`.
    pub(super) fn oldest(&self, pool: usize, cpu: i64, first: u32, fits: impl Fn(u32, &Host) -> bool) -> Option<u32> {
        let mut oldest = None;
        for (_, alike) in
            [Availability::Ready, Availability::Coming].into_iter().flat_map(|offer| self.pools[pool].open[offer as usize].range(cpu..))
        {
            let mut older = alike.range(first..).copied().take_while(|id| oldest.is_none_or(|oldest| *id < oldest));
            oldest = older.find(|id| self.get(*id).is_some_and(|host| fits(*id, host))).or(oldest);
        }
        oldest
    }

    /// Adds a host and returns its ID.
    pub(super) fn push(&mut self, host: Host) -> u32 {
        self.pools[host.pool].common_taints.get_or_insert_with(|| host.taints.clone()).retain(|taint| host.taints.contains(taint));
        self.pools[host.pool].add(self.by_id.next_id(), Counted::from_host(&host));
        self.by_id.push(host)
    }

    pub(super) fn remove(&mut self, id: u32) -> Option<Box<Host>> {
        let host = self.by_id.remove(&id)?;
        self.pools[host.pool].remove(id, Counted::from_host(&host));
        Some(host)
    }

    /// Returns the IDs of the hosts that were added, removed or changed since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<u32> {
        self.by_id.take_changed()
    }

    /// Applies `change` to a host and updates its NodePool's sums. Returns the closure's result, or `None` if the host
    /// does not exist.
    pub(super) fn change<T>(&mut self, id: u32, change: impl FnOnce(&mut Host) -> T) -> Option<T> {
        let host = self.by_id.get_mut(&id)?;
        let before = Counted::from_host(host);
        let changed = change(host);
        let after = Counted::from_host(host);
        if before != after {
            self.pools[host.pool].remove(id, before);
            self.pools[host.pool].add(id, after);
        }
        Some(changed)
    }

    /// Sets the launch stage of a host, and returns the host.
    pub(super) fn advance(&mut self, id: u32, stage: LaunchStage) -> Option<&Host> {
        self.change(id, |host| host.stage = stage)?;
        self.get(id)
    }
}

impl Sums {
    /// Adds a host to its NodePool's sums and to the index by free CPU.
    fn add(&mut self, id: u32, host: Counted) {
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

    /// Removes a host from its NodePool's sums and from the index by free CPU.
    fn remove(&mut self, id: u32, host: Counted) {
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

/// How a host can receive Pods. Karpenter plans with `Ready` and `Coming` hosts. The scheduler uses `Ready` ones, then
/// `Avoided` ones.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Availability {
    Ready,
    Coming,
    Avoided,
}

/// The properties of a host that the totals and indexes depend on.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Counted {
    capacity: Size,
    leaving: bool,
    lost: bool,
    budgeted: bool,
    offer: Availability,
    /// The free CPU, or `None` if the host is cordoned, unreachable or being removed.
    free: Option<i64>,
}

impl Counted {
    /// Extracts the counted properties of a host.
    fn from_host(host: &Host) -> Self {
        Self {
            capacity: host.capacity,
            leaving: host.is_leaving(),
            lost: host.lost,
            budgeted: host.stage == LaunchStage::Ready && !host.ending,
            offer: match host {
                Host { avoided: true, .. } => Availability::Avoided,
                Host { stage: LaunchStage::Ready, .. } => Availability::Ready,
                _ => Availability::Coming,
            },
            free: host.is_open().then(|| host.room.cpu - host.used.cpu),
        }
    }

    /// Whether the host counts as disrupted in its NodePool's disruption budgets.
    fn uses_budget(self) -> bool {
        self.budgeted && (self.leaving || self.lost)
    }
}
