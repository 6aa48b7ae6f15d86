//! A fleet from the objects of a cluster. Missing objects and fields are made up plausibly, and each assumption is
//! told.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
};

use chrono::TimeDelta;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use super::invent::{DAEMONS, INSTANCE, Numbers, fitting};
use crate::{
    api::{
        budget::{self, Nodes},
        karpenter::{Node, NodeClaim, NodePool},
        keys,
        pod::Pod,
        shared::Shared,
        time::{Time, to_annotation},
    },
    pods::is_daemonset,
    world::{
        fleet::{Edits, NodeSpec, PoolSpec},
        size::Size,
    },
};

mod workloads;

use workloads::Workloads;

#[derive(Debug, Clone, Default)]
pub struct Objects {
    pub pools: BTreeMap<String, Shared<NodePool>>,
    pub claims: BTreeMap<String, Shared<NodeClaim>>,
    pub nodes: BTreeMap<String, Shared<Node>>,
    pub pods: Vec<Pod>,
    /// PodDisruptionBudgets; `None` if they are unknown.
    pub budgets: Option<Vec<PodDisruptionBudget>>,
    /// The Nodes whose Pods are known; `None` for all.
    pub sampled: Option<BTreeSet<String>>,
}

/// Lifetimes to try instead of those that the objects have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Instead {
    pub expire_after: Option<String>,
    pub grace: Option<String>,
}

impl Objects {
    /// Whether no NodePool, NodeClaim or node of a NodePool is among them.
    pub fn is_empty(&self) -> bool {
        self.pools.is_empty()
            && self.claims.is_empty()
            && !self.nodes.values().any(|node| node.metadata.label(keys::NODEPOOL_LABEL).is_some())
    }

    /// The pools, by name, and the assumptions.
    pub fn fleet(mut self, numbers: &Numbers, instead: &Instead, from: Time) -> (Vec<PoolSpec>, Vec<String>) {
        let mut assumed = Vec::new();
        self.complete(&mut assumed);
        // The ages show nothing about a lifetime that is only tried.
        if instead.expire_after.is_none() {
            assumed.splice(..0, self.pools.values().filter_map(|pool| self.stays_young(pool, from)));
        }
        for spec in
            self.pools.values_mut().map(|pool| &mut pool.spec.template.spec).chain(self.claims.values_mut().map(|claim| &mut claim.spec))
        {
            spec.expire_after = instead.expire_after.clone().or(spec.expire_after.take());
            spec.termination_grace_period = instead.grace.clone().or(spec.termination_grace_period.take());
        }
        let is_bare = self.claims.is_empty();
        let about_nodes = assumed.len();
        if self.pods.is_empty() {
            let count = numbers.pods_per_node;
            assumed.push(format!("there is no Pod in what was given: {count} on each node are assumed (--pods-per-node)"));
        } else if self.budgets.is_none() {
            let most = numbers.max_unavailable;
            assumed.push(format!(
                "there is no PodDisruptionBudget in what was given: every workload is taken to let {most} of its Pods be down (--max-unavailable)"
            ));
        }
        if let Some(sampled) = &self.sampled {
            let (known, all) = (sampled.len(), self.claims.len());
            assumed.push(format!("the Pods of {known} of {all} nodes were read: the others are taken to be like them"));
        }
        let mut workloads = Workloads::new(&self, numbers, from);
        let share = numbers.nodes.div_ceil(self.pools.len().max(1));
        let names: Vec<String> = self.pools.keys().cloned().collect();
        let mut late = 0;
        let pools = names.iter().enumerate().filter_map(|(index, name)| {
            let mut pool = self.pool(name, &mut workloads, from, &mut late)?;
            if is_bare {
                let (count, capacity, why) = fitting(&pool.pool, share);
                assumed.extend(why);
                pool.instances = vec![capacity];
                pool.nodes = numbers.nodes(&pool.pool, (index, names.len()), count, capacity, pool.zones.len(), from);
            }
            if self.pods.is_empty() {
                let capacity = pool.instances.first().copied()?;
                pool.workloads = numbers.workloads(name, pool.nodes.len(), capacity, false);
            }
            Some(pool)
        });
        let pools: Vec<PoolSpec> = pools.collect();
        if is_bare {
            let count: usize = pools.iter().map(|pool| pool.nodes.len()).sum();
            let nodes = if count == 1 { "1 node is".into() } else { format!("{count} nodes of all ages are") };
            assumed.insert(about_nodes, format!("there is no NodeClaim in what was given: {nodes} assumed (--nodes)"));
        }
        assumed.extend(workloads.assumed());
        if late > 0 {
            let at = to_annotation(from);
            assumed.push(format!("{late} NodeClaims have passed their deadline by {at} and are left out: --from takes an earlier time"));
        }
        (pools, assumed)
    }

    /// Tells of a pool whose nodes are all young, though the pool is not. Consolidation, drift or spot interruptions end
    /// them early, and the forecast plays none of these.
    fn stays_young(&self, pool: &NodePool, from: Time) -> Option<String> {
        let (name, life) = (&pool.metadata.name, pool.spec.template.spec.expire_after()?);
        let claims = self.claims.values().filter(|claim| claim.pool() == Some(name));
        let ages: Vec<TimeDelta> = claims.filter_map(|claim| Some(from - claim.metadata.creation_timestamp?)).collect();
        let oldest = *ages.iter().max()?;
        let is_new = pool.metadata.creation_timestamp.is_some_and(|created| from - created < oldest * 2);
        let is_rotated = pool.metadata.stamp(keys::LAST_ROTATION_AT).time().is_some_and(|last| from - last < life);
        // Nodes of all ages are this young in fewer than one of a hundred pools.
        let share = oldest.as_seconds_f64() / life.as_seconds_f64();
        let is_young = (0.0..0.5).contains(&share) && share.powi(i32::try_from(ages.len()).ok()?) < 0.01;
        (is_young && !is_new && !is_rotated).then(|| {
            let [oldest, life] = [oldest, life].map(|span| match (span.num_minutes() + 59) / 60 {
                ..=1 => "an hour".to_owned(),
                hours @ 2..48 => format!("{hours} hours"),
                hours => format!("{} days", (hours + 23) / 24),
            });
            format!(
                "no node of {name} is older than {oldest}, though they may live for {life}. If Karpenter goes on replacing them that early, \
                 few will ever expire: the numbers below are the most that can happen"
            )
        })
    }

    /// Makes up missing NodeClaims from Nodes, and missing NodePools from NodeClaims.
    fn complete(&mut self, assumed: &mut Vec<String>) {
        if self.claims.is_empty() {
            let of_pools = self.nodes.values().filter(|node| node.metadata.label(keys::NODEPOOL_LABEL).is_some());
            let claims: BTreeMap<String, Shared<NodeClaim>> =
                of_pools.map(|node| (node.metadata.name.clone(), self.claim_of(node).into())).collect();
            if !claims.is_empty() {
                assumed.push("there is no NodeClaim in what was given: they are taken to be as old as their Nodes, and to expire as their NodePool says".into());
            }
            self.claims = claims;
        }
        let named: BTreeSet<String> = self.claims.values().filter_map(|claim| claim.pool().map(str::to_owned)).collect();
        for name in named.into_iter().filter(|name| !self.pools.contains_key(name)).collect::<Vec<_>>() {
            let mut pool = NodePool::default();
            pool.metadata.name.clone_from(&name);
            if let Some(claim) = self.claims.values().find(|claim| claim.pool() == Some(&name)) {
                pool.spec.template.spec = claim.spec.clone();
            }
            assumed.push(format!("there is no NodePool {name} in what was given: it is taken to be like its NodeClaims, without limits"));
            self.pools.insert(name, pool.into());
        }
    }

    fn claim_of(&self, node: &Node) -> NodeClaim {
        let mut claim = NodeClaim::default();
        claim.metadata.name.clone_from(&node.metadata.name);
        claim.metadata.creation_timestamp = node.metadata.creation_timestamp;
        claim.metadata.labels.clone_from(&node.metadata.labels);
        claim.status.node_name = Some(node.metadata.name.clone());
        if let Some(pool) = claim.pool().and_then(|pool| self.pools.get(pool)) {
            claim.spec = pool.spec.template.spec.clone();
        } else {
            claim.spec.fill_defaults();
        }
        claim
    }

    fn pool(&self, name: &str, workloads: &mut Workloads<'_>, from: Time, late: &mut usize) -> Option<PoolSpec> {
        let mut pool = self.pools.get(name)?.clone();
        // Drift that is held back stays so until the first pass.
        let closed = budget::has_ours(&pool).then(|| budget::for_drift(Nodes::Count(0)));
        let budgets: Vec<_> = budget::of_others(&pool).into_iter().chain(closed).collect();
        pool.spec.disruption = serde_json::json!({"budgets": budgets});
        pool.metadata.annotations.retain(|key, _| !is_ours(key));
        let all: Vec<&NodeClaim> = self.claims.values().map(Deref::deref).filter(|claim| claim.pool() == Some(name)).collect();
        let claims: Vec<&NodeClaim> = all.iter().copied().filter(|claim| claim.deadline().is_none_or(|deadline| deadline > from)).collect();
        *late += all.len() - claims.len();
        let zones = self.zones(&pool, &claims);
        let nodes: Vec<NodeSpec> = claims.iter().map(|claim| self.node(claim, &zones)).collect();
        let mut instances: Vec<Size> = nodes.iter().map(|node| node.capacity).collect();
        instances.sort_unstable_by_key(|size| (size.cpu, size.memory));
        instances.dedup();
        if instances.is_empty() {
            instances.push(Size::instance(INSTANCE.0, INSTANCE.1));
        }
        let daemons = nodes.iter().filter_map(|node| workloads.by_node.get(node.node.as_str())).map(|pods| daemons(pods));
        let daemons = daemons.max_by_key(|size| (size.cpu, size.memory)).unwrap_or(DAEMONS);
        let edits = claims.iter().map(|claim| self.edits(claim)).collect();
        let placed = workloads.on(&nodes);
        let start = usual_start(&all);
        Some(PoolSpec { pool, instances, zones, daemons, nodes, workloads: Vec::new(), placed, edits, start })
    }

    fn zones(&self, pool: &NodePool, claims: &[&NodeClaim]) -> Vec<String> {
        let zones: BTreeSet<String> = claims.iter().filter_map(|claim| self.zone(claim)).collect();
        let mut requirements = pool.spec.template.spec.requirements.iter();
        let required = requirements.find(|rule| rule.key == keys::ZONE_LABEL && rule.operator == "In" && !rule.values.is_empty());
        if zones.is_empty() { required.map_or(vec!["zone-a".into()], |rule| rule.values.clone()) } else { zones.into_iter().collect() }
    }

    fn zone(&self, claim: &NodeClaim) -> Option<String> {
        let on_claim = claim.metadata.label(keys::ZONE_LABEL);
        let on_node = claim.node().and_then(|node| self.nodes.get(node)).and_then(|node| node.metadata.label(keys::ZONE_LABEL));
        on_claim.or(on_node).map(str::to_owned)
    }

    fn node(&self, claim: &NodeClaim, zones: &[String]) -> NodeSpec {
        let node = claim.node().unwrap_or(&claim.metadata.name).to_owned();
        let usable = Size::of_raw(&claim.status.allocatable);
        let reported = self.nodes.get(&node).map(|node| Size::of_raw(&node.status.allocatable)).unwrap_or_default();
        let usable = if usable.cpu > 0 { usable } else { reported };
        let mut capacity = Size::of_raw(&claim.status.capacity);
        if usable.cpu > 0 {
            // The capacity that a provider reports can be too small for the room that Pods have.
            let least = Size::with_allocatable(usable);
            capacity = Size { pods: least.pods, ..capacity.max(least) };
        }
        if capacity.cpu <= 0 || capacity.memory <= 0 {
            capacity = Size::instance(INSTANCE.0, INSTANCE.1);
        }
        if capacity.pods == 0 {
            capacity.pods = Size::instance(1, 1).pods;
        }
        let zone = self.zone(claim).and_then(|zone| zones.iter().position(|known| *known == zone)).unwrap_or_default();
        NodeSpec {
            claim: claim.metadata.name.clone(),
            node,
            created: claim.metadata.creation_timestamp.unwrap_or_default(),
            expire_after: claim.spec.expire_after.clone(),
            grace: claim.spec.termination_grace_period.clone(),
            capacity,
            zone,
        }
    }

    /// An operator's changes. Those of passes are left out: the forecast begins with no rotation in flight.
    fn edits(&self, claim: &NodeClaim) -> Edits {
        let node = claim.node().and_then(|node| self.nodes.get(node));
        let meta = node.map(|node| node.metadata.clone()).unwrap_or_default();
        let is_frozen_by_us = meta.annotations.contains_key(keys::DO_NOT_DISRUPT_OWNED);
        let is_from_pass = |key: &str| is_ours(key) || (is_frozen_by_us && key == keys::DO_NOT_DISRUPT);
        let mut on_claim = (*claim.metadata.annotations).clone();
        on_claim.retain(|key, _| !is_from_pass(key) && ![keys::HASH, keys::HASH_VERSION].contains(&key.as_ref()));
        on_claim.extend(claim.drifted_at().map(|_| (keys::HASH.into(), "earlier".to_owned())));
        let cordoned = node.is_some_and(|node| node.spec.unschedulable) && !meta.annotations.contains_key(keys::CORDONED);
        let mut on_node = (*meta.annotations).clone();
        on_node.retain(|key, _| !is_from_pass(key));
        let deleting = claim.metadata.is_deleting();
        Edits { claim: claim.metadata.name.clone(), on_claim, on_node, cordoned, deleting }
    }
}

/// The median time from a NodeClaim to its Ready node, in whole half minutes.
fn usual_start(claims: &[&NodeClaim]) -> Option<TimeDelta> {
    let start = |claim: &&NodeClaim| {
        let initialized = claim.condition("Initialized")?;
        Some((initialized.last_transition_time? - claim.metadata.creation_timestamp?).num_seconds()).filter(|seconds| *seconds > 0)
    };
    let mut starts: Vec<i64> = claims.iter().filter_map(start).collect();
    starts.sort_unstable();
    starts.get(starts.len() / 2).map(|median| TimeDelta::seconds((median + 29) / 30 * 30))
}

fn daemons(pods: &[&Pod]) -> Size {
    pods.iter().filter(|pod| is_daemonset(pod)).fold(Size::default(), |sum, pod| sum + Size::requested_by(pod))
}

fn is_ours(key: &str) -> bool {
    key.starts_with(keys::PREFIX) && ![keys::FREEZE, keys::ROTATE_REQUESTED, keys::RESTART_REQUESTED].contains(&key)
}
