//! The objects of a cluster at one moment, and the facts about it that no object shows.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chrono::TimeDelta;
use noderotation::world::models::{World, pods::Phase};
use noderotation_core::{
    api::{
        karpenter::{DRIFTED, Node, NodeClaim, NodePool},
        keys,
        pod::Pod,
        shared::Shared,
        time::{Time, from_api},
    },
    headroom::shares_pods,
    pods::{
        node_of, runs_to_completion,
        template::{Rules, refusal},
        volume_claims,
        workload::Workload,
    },
    policy::{Policy, Settings, resolve::governing},
    stored::{anchors::Anchor, slow_drains::SlowDrains},
    view::Volume,
};

/// The beginning of the names of the StatefulSets with local volumes.
pub const LOCAL: &str = "local-";

#[derive(Clone)]
pub struct Snapshot {
    pub now: Time,
    pub pools: Vec<Pool>,
    /// In the same order at each moment.
    pub services: Vec<Service>,
    /// The Pods of Jobs.
    pub jobs: Vec<Replica>,
    /// The Pods that belong to no service and to no Job.
    pub others: Vec<Replica>,
    /// The nodes that local volumes name, by their PersistentVolumeClaims.
    pub local_volumes: BTreeMap<String, String>,
    /// Whether `pauseWhile` has a result.
    pub is_incident: bool,
}

#[derive(Clone)]
pub struct Service {
    pub name: Workload,
    pub wanted: usize,
    /// The annotation of its Pod template that starts a rollout.
    pub moved_at: Option<String>,
    pub pods: Vec<Replica>,
}

#[derive(Clone)]
pub struct Replica {
    pub id: u32,
    pub object: Shared<Pod>,
    /// Ready, on a node that exists.
    pub is_serving: bool,
    /// It has a node, and is not Ready.
    pub is_starting: bool,
    pub is_ending: bool,
    pub is_on_bad_image: bool,
    /// When it completes, if it is a Job's Pod and has a node.
    pub finishes_at: Option<Time>,
}

#[derive(Clone, Default)]
pub struct Pool {
    pub object: Shared<NodePool>,
    /// The policies that match it best. More than one are a conflict.
    pub policies: Vec<Policy>,
    pub claims: Vec<Shared<NodeClaim>>,
    pub nodes: Arc<BTreeMap<String, Shared<Node>>>,
    pub placeholders: Vec<Shared<Pod>>,
    /// NodeClaims whose Pods may be evicted, and fit a new node.
    pub movable: BTreeSet<String>,
    /// NodeClaims with a Pod that fits no new node.
    pub pinned: BTreeSet<String>,
    /// NodeClaims on whose Nodes a DaemonSet never becomes Ready.
    pub failing_daemon_sets: BTreeSet<String>,
    /// NodeClaims whose drain is over. Karpenter no longer counts them.
    pub terminating: BTreeSet<String>,
    /// Whether no replacement can be expected, because launches or reads fail, or a Pod waits for its volume's zone.
    pub is_hindered: bool,
}

impl Snapshot {
    pub fn of(world: &World) -> Self {
        let pools = (0..world.pools.len()).map(|index| Pool::of(world, index)).collect();
        let services = world.workloads.iter().filter_map(|workload| {
            let pods = workload.pods.iter().map(|id| Replica::of(world, *id)).collect();
            Some(Service { name: workload.name.clone()?, wanted: workload.wanted as usize, moved_at: workload.moved_at.clone(), pods })
        });
        let unnamed = world.workloads.iter().filter(|workload| workload.name.is_none()).flat_map(|workload| &workload.pods);
        let (jobs, others) = unnamed.map(|id| Replica::of(world, *id)).partition(|pod| world.pods[&pod.id].template.behavior.job.is_some());
        let local_volumes = world.volumes.iter().filter_map(|((_, claim), volume)| Some((claim.clone(), hostname_of(volume)?))).collect();
        Self { now: world.now, pools, services: services.collect(), jobs, others, local_volumes, is_incident: false }
    }

    pub fn pods(&self) -> impl Iterator<Item = &Replica> {
        self.services.iter().flat_map(|service| &service.pods).chain(&self.jobs).chain(&self.others)
    }

    /// Returns the Pods on a NodeClaim's Node that aren't terminating.
    pub fn pods_on(&self, claim: &NodeClaim) -> impl Iterator<Item = &Replica> {
        self.pods().filter(|pod| pod.node().is_some() && pod.node() == claim.node() && !pod.is_ending)
    }

    pub fn pool(&self, name: &str) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.name() == name)
    }

    /// Returns the pool in which this one's replacement nodes launch.
    pub fn destination<'a>(&'a self, pool: &'a Pool) -> &'a Pool {
        pool.object.successor().and_then(|name| self.pool(name)).unwrap_or(pool)
    }

    /// Returns the other pools in which they may launch, because those share its Pods by weight.
    pub fn siblings<'a>(&'a self, pool: &'a Pool) -> impl Iterator<Item = &'a Pool> {
        self.pools.iter().filter(|other| shares_pods(&pool.object, &other.object))
    }

    pub fn with_siblings<'a>(&'a self, pool: &'a Pool) -> impl Iterator<Item = &'a Pool> {
        [pool].into_iter().chain(self.siblings(pool))
    }

    /// Returns the siblings whose new nodes would accept the Pods of this NodeClaim, and can have its required labels.
    pub fn siblings_for<'a>(&'a self, pool: &'a Pool, claim: &'a NodeClaim) -> impl Iterator<Item = &'a Pool> {
        self.siblings(pool).filter(move |sibling| {
            let mut required = pool.settings().into_iter().flat_map(|settings| &settings.required);
            let can_match =
                |key: &String| claim.metadata.labels.get(key.as_str()).is_none_or(|value| Rules::of(&sibling.object, key).allow(value));
            required.all(can_match) && self.pods_on(claim).all(|pod| refusal(&pod.object, &sibling.object, None).is_none())
        })
    }

    pub fn flights(&self) -> BTreeSet<&str> {
        self.pools.iter().flat_map(Pool::flights).collect()
    }
}

impl Service {
    pub fn serving(&self) -> impl Iterator<Item = &Replica> {
        self.pods.iter().filter(|pod| pod.is_serving)
    }
}

impl Replica {
    fn of(world: &World, id: u32) -> Self {
        let pod = &world.pods[&id];
        let started = pod.object.status.as_ref().and_then(|status| status.start_time.as_ref());
        Self {
            id,
            object: pod.object.clone(),
            is_serving: pod.phase == Phase::Ready && node_of(&pod.object).is_some_and(|node| world.host_of.contains_key(node)),
            is_starting: pod.phase == Phase::Starting,
            is_ending: pod.phase == Phase::Ending,
            is_on_bad_image: pod.phase == Phase::Starting && world.is_on_bad_image(id),
            finishes_at: pod.template.behavior.job.zip(started).map(|(work, started)| from_api(started) + TimeDelta::seconds(work)),
        }
    }

    pub fn has_local_volume(&self) -> bool {
        volume_claims(&self.object).any(is_local)
    }

    /// Whether a hard spread may keep it out of the zone of its volume.
    pub fn has_volume_and_hard_spread(&self) -> bool {
        let mut spreads = self.object.spec.iter().flat_map(|spec| spec.topology_spread_constraints.iter().flatten());
        volume_claims(&self.object).next().is_some() && spreads.any(|spread| spread.when_unsatisfiable == "DoNotSchedule")
    }

    pub fn allows_eviction(&self) -> bool {
        self.object.metadata.annotation(keys::MOVE) == Some(keys::BY_EVICTION)
    }

    pub fn is_protected(&self) -> bool {
        self.object.metadata.annotation(keys::DO_NOT_DISRUPT) == Some("true")
    }

    /// Whether it is protected, and would end by itself if it got work, like an idle CI runner.
    pub fn is_idle_runner(&self) -> bool {
        self.is_protected() && self.finishes_at.is_none() && runs_to_completion(&self.object)
    }

    pub fn node(&self) -> Option<&str> {
        node_of(&self.object)
    }
}

impl Pool {
    fn of(world: &World, index: usize) -> Self {
        let pool = &world.pools[index];
        let object = world.view.pools[&pool.name].clone();
        let claims = || world.view.claims.values().filter(|claim| claim.pool() == Some(&pool.name));
        let names = || claims().map(|claim| &claim.metadata.name);
        let placeholders = world.view.placeholders.values().filter(|pod| pod.metadata.label(keys::NODEPOOL_LABEL) == Some(&pool.name));
        Self {
            policies: governing(&world.view.policies, &object.metadata.labels).into_iter().cloned().collect(),
            object,
            claims: claims().cloned().collect(),
            nodes: Arc::clone(&pool.nodes),
            placeholders: placeholders.cloned().collect(),
            movable: names().filter(|claim| world.can_move_pods_of(claim)).cloned().collect(),
            pinned: names().filter(|claim| world.has_pinned_pod(claim)).cloned().collect(),
            failing_daemon_sets: names().filter(|claim| world.has_failing_daemon_sets(claim)).cloned().collect(),
            terminating: names().filter(|claim| world.is_terminating(claim)).cloned().collect(),
            is_hindered: world.may_launches_fail(index) || world.has_stranded_pod(index),
        }
    }

    pub fn name(&self) -> &str {
        &self.object.metadata.name
    }

    pub fn note(&self, key: &str) -> Option<&str> {
        self.object.metadata.annotation(key)
    }

    pub fn settings(&self) -> Option<&Settings> {
        self.policies.first().map(|policy| &policy.settings)
    }

    pub fn claim(&self, name: &str) -> Option<&NodeClaim> {
        self.claims().find(|claim| claim.metadata.name == name)
    }

    pub fn claims(&self) -> impl Iterator<Item = &NodeClaim> {
        self.claims.iter().map(|claim| &**claim)
    }

    pub fn anchors(&self) -> Vec<Anchor> {
        Anchor::all(&self.object.metadata)
    }

    pub fn is_anchored(&self, claim: &str) -> bool {
        Anchor::of(&self.object.metadata, claim).is_some()
    }

    /// The anchored NodeClaims that exist.
    pub fn anchored(&self) -> impl Iterator<Item = &NodeClaim> {
        self.anchors().into_iter().filter_map(|anchor| self.claim(&anchor.claim))
    }

    /// Those of them that don't only wait for their Jobs.
    pub fn in_slots(&self) -> impl Iterator<Item = &NodeClaim> {
        self.anchored().filter(|claim| !awaits_jobs(claim))
    }

    /// The rotations that the policy allows.
    pub fn max_surge(&self) -> usize {
        self.settings().map_or(1, |settings| settings.max_surge.count_in(self.size()).max(1))
    }

    /// The names of the NodeClaims that have a slot.
    pub fn flights(&self) -> BTreeSet<&str> {
        self.in_slots().map(|claim| claim.metadata.name.as_str()).collect()
    }

    /// The names of the NodeClaims whose drains have released their slots.
    pub fn slow_drains(&self) -> Vec<String> {
        SlowDrains::read(&self.object.metadata).claims.keys().cloned().collect()
    }

    /// The nodes of which `maxSurge` is a percentage.
    pub fn size(&self) -> usize {
        self.claims().filter(|claim| claim.is("Initialized") && !claim.metadata.is_deleting()).count()
    }
}

/// When Karpenter began its present command to replace a NodeClaim as drifted.
pub fn command_begun(claim: &NodeClaim) -> Option<Time> {
    claim.condition("DisruptionReason").filter(|command| command.reason == DRIFTED)?.last_transition_time
}

/// Whether the data of this PersistentVolumeClaim ends with its node, whatever passes make of its PersistentVolume.
pub fn is_local(claim: &str) -> bool {
    claim.strip_prefix("data-").is_some_and(|name| name.starts_with(LOCAL))
}

fn hostname_of(volume: &Volume) -> Option<String> {
    let (Volume::Bound { terms, .. } | Volume::Local { terms, .. }) = volume else { return None };
    let requirement = terms.first()?.match_expressions.iter().flatten().find(|requirement| requirement.key == keys::HOSTNAME_LABEL)?;
    requirement.values.as_ref()?.first().cloned()
}

/// Whether its node is only cordoned until its Jobs have finished.
pub fn awaits_jobs(claim: &NodeClaim) -> bool {
    let note = |key| claim.metadata.annotation(key);
    note(keys::STATE) == Some("pending") && note(keys::AWAITING_JOBS).is_some() && note(keys::AWAITING_JOBS) == note(keys::STARTED_AT)
}

pub fn is_leaving(claim: &NodeClaim) -> bool {
    claim.metadata.is_deleting() || claim.is("DisruptionReason")
}

pub fn is_tainted(node: &Node) -> bool {
    node.spec.taints.iter().any(|taint| taint.key == keys::DUE)
}

/// The NodeClaim for which a placeholder stands.
pub fn claim_of(placeholder: &Pod) -> &str {
    placeholder.metadata.annotation(keys::SURGE_FOR).unwrap_or_default()
}
