//! Builds a fleet to simulate from the objects of a cluster. Missing objects and fields are filled in plausibly, and
//! each assumption is reported.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
};

use chrono::TimeDelta;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use noderotation_core::{
    api::{
        deployment::Deployments,
        karpenter::{Node, NodeClaim, NodePool},
        keys,
        pod::Pod,
        scale::{MinReady, Scales},
        shared::Shared,
        time::Time,
    },
    headroom::overflow,
    pods::{eviction::is_waited_for, is_completed, node_of, pod_name, template::Rules},
    view::Volume,
};

use super::invent::{DAEMONS, INSTANCE, Numbers, fitting};
use crate::world::{
    fleet::{Given, GivenNode, LeftOut, PoolSpec, WorkloadSpec},
    size::Size,
};

mod nodes;
mod workloads;

use nodes::is_rotation_state;
use workloads::assumption_about;

/// The objects that were read from a cluster or from files.
#[derive(Debug, Clone, Default)]
pub(crate) struct Objects {
    pub pools: BTreeMap<String, Shared<NodePool>>,
    pub claims: BTreeMap<String, Shared<NodeClaim>>,
    pub nodes: BTreeMap<String, Shared<Node>>,
    pub pods: Vec<Shared<Pod>>,
    /// The volumes, by namespace and name of the PersistentVolumeClaim.
    pub volumes: BTreeMap<(String, String), Volume>,
    /// The desired replicas of workloads, by namespace.
    pub scales: BTreeMap<String, Scales>,
    pub min_ready: MinReady,
    pub deployments: Deployments,
    /// The namespaces whose label opts their Deployments in to rollouts.
    pub rollout_namespaces: BTreeSet<String>,
    /// PodDisruptionBudgets; `None` if they are unknown.
    pub budgets: Option<Vec<PodDisruptionBudget>>,
    /// The Nodes whose Pods are known; `None` for all. A node is missing here if its Pods are over a size limit.
    pub sampled: Option<BTreeSet<String>>,
    /// The objects and lists that can't be read, each with the reason.
    pub left_out: Vec<String>,
}

/// The initial state of a forecast.
#[derive(Debug)]
pub(crate) struct Fleet {
    /// The NodePools, sorted by name.
    pub pools: Vec<PoolSpec>,
    pub given: Given,
    /// Assumptions, as sentences.
    pub assumed: Vec<String>,
}

/// What-if values that override `expireAfter` and `terminationGracePeriod` of all objects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LifetimeOverrides {
    pub expire_after: Option<String>,
    pub grace: Option<String>,
}

impl Objects {
    /// Returns whether there is no NodePool, NodeClaim, or Node of a NodePool.
    pub(crate) fn is_empty(&self) -> bool {
        self.pools.is_empty()
            && self.claims.is_empty()
            && !self.nodes.values().any(|node| node.metadata.label(keys::NODEPOOL_LABEL).is_some())
    }

    /// Converts the objects to the initial state of a forecast at `from`. Fills in what is missing from `numbers`, and
    /// applies the lifetime overrides.
    pub(crate) fn fleet(mut self, numbers: &Numbers, instead: &LifetimeOverrides, from: Time) -> Fleet {
        let mut assumed = Vec::new();
        self.normalize();
        self.synthesize_missing_objects(&mut assumed);
        // The current ages say nothing about a what-if lifetime.
        if instead.expire_after.is_none() {
            assumed.splice(..0, self.pools.values().filter_map(|pool| self.young_nodes_caveat(pool, from)));
        }
        if *instead != LifetimeOverrides::default() {
            let templates = self.pools.values_mut().map(|pool| &mut pool.spec.template.spec);
            for spec in templates.chain(self.claims.values_mut().map(|claim| &mut claim.spec)) {
                spec.expire_after = instead.expire_after.clone().or(spec.expire_after.take());
                spec.termination_grace_period = instead.grace.clone().or(spec.termination_grace_period.take());
            }
        }
        let mut pools: Vec<PoolSpec> = self.pools.values().map(|pool| self.pool_spec(pool, from)).collect();
        assumed.extend(self.stuck_drain_assumption(from));
        let left_out = self.left_out.iter().cloned().map(LeftOut::Unread).chain(self.expired_claims(from)).collect();
        if self.claims.is_empty() {
            assumed.extend(self.make_up_nodes(&mut pools, numbers, from));
        }
        let given = if self.pods.is_empty() {
            let count = numbers.pods_per_node;
            assumed.push(format!("the input has no Pods: assuming {count} per node (--pods-per-node)"));
            pools.iter_mut().for_each(|pool| self.make_up_pods(pool, numbers));
            Given { lacks_pods: true, ..Given::default() }
        } else {
            self.give_pods(&mut pools, numbers, from, &mut assumed)
        };
        let starting = pools.iter().flat_map(|pool| &pool.given).filter(|given| given.is_starting(from));
        assumed.extend(assumption_about(
            "NodeClaims that are still launching become Ready",
            starting.map(|given| given.claim.metadata.name.clone()).collect(),
        ));
        Fleet { pools, given: Given { left_out, ..given }, assumed }
    }

    /// Removes the differences between a cluster and a dump of it: the order of the objects, and completed Pods.
    fn normalize(&mut self) {
        self.pods.retain(|pod| !is_completed(pod));
        self.pods.sort_by_cached_key(|pod| (pod.metadata.namespace.clone(), pod.metadata.name.clone()));
        if let Some(budgets) = &mut self.budgets {
            budgets.sort_by_cached_key(|budget| (budget.metadata.namespace.clone(), budget.metadata.name.clone()));
        }
    }

    /// Counts the NodeClaims that the forecast leaves out because they expired before `from`. Returns `None` if there
    /// are none.
    fn expired_claims(&self, from: Time) -> Option<LeftOut> {
        let claims = self
            .claims
            .values()
            .filter(|claim| claim.pool().is_some() && has_expired(claim, from) && !is_stuck_after_expiration(claim, from))
            .count();
        let newest = self.claims.values().filter_map(|claim| claim.metadata.creation_timestamp).max()?;
        (claims > 0).then_some(LeftOut::Expired { claims, newest })
    }

    /// Returns a sentence that lists the expired NodeClaims whose drain is assumed to remain stuck, if there are any.
    fn stuck_drain_assumption(&self, from: Time) -> Option<String> {
        let message = |claim: &Shared<NodeClaim>| {
            let on_node = self.pods.iter().filter(|pod| node_of(pod).is_some() && node_of(pod) == claim.node());
            match on_node.filter(|pod| is_waited_for(pod, from)).map(|pod| pod_name(pod)).min() {
                Some(pod) => format!("{} with Pod {pod}", claim.metadata.name),
                None => claim.metadata.name.clone(),
            }
        };
        let hanging = self.claims.values().filter(|claim| claim.pool().is_some() && is_stuck_after_expiration(claim, from));
        assumption_about("expired NodeClaims whose drain is stuck remain stuck", hanging.map(message).collect())
    }

    fn all_pools(&self) -> Vec<&NodePool> {
        self.pools.values().map(Deref::deref).collect()
    }

    /// Generates nodes for NodePools when the input has no NodeClaims, and returns the assumptions as sentences.
    fn make_up_nodes(&self, pools: &mut [PoolSpec], numbers: &Numbers, from: Time) -> Vec<String> {
        let (all, mut assumed) = (self.all_pools(), Vec::new());
        for (index, pool) in pools.iter_mut().enumerate() {
            let (count, capacity, why) = fitting(&pool.pool, numbers.nodes.div_ceil(all.len()), overflow(&pool.pool, &all));
            assumed.extend(why);
            pool.instances = vec![capacity];
            pool.nodes = numbers.nodes(&pool.pool, (index, all.len()), count, capacity, pool.zones.len(), from);
        }
        let count: usize = pools.iter().map(PoolSpec::size).sum();
        let nodes = if count == 1 { "1 node".into() } else { format!("{count} nodes of evenly spread ages") };
        assumed.insert(0, format!("the input has no NodeClaims: assuming {nodes} (--nodes)"));
        assumed
    }

    /// Generates workloads that fill a NodePool's nodes. Their Pods select that NodePool, unless weights let Pods
    /// overflow from or to it.
    fn make_up_pods(&self, pool: &mut PoolSpec, numbers: &Numbers) {
        let shares_pods = |other: &Shared<NodePool>| other.takes_overflow_of(&pool.pool) || pool.pool.takes_overflow_of(other);
        let selects_pool = !self.pools.values().any(shares_pods);
        let capacity = pool.instances.first().copied().unwrap_or_default();
        let workloads = numbers.workloads(&pool.pool.metadata.name, pool.size(), capacity, false);
        pool.workloads = workloads.into_iter().map(|workload| WorkloadSpec { selects_pool, ..workload }).collect();
        pool.daemons = DAEMONS;
    }

    /// Returns a caveat if all nodes of a NodePool are young although the NodePool is not. Then consolidation, drift or
    /// spot interruptions end them early, which the forecast does not simulate.
    fn young_nodes_caveat(&self, pool: &NodePool, from: Time) -> Option<String> {
        let (name, life) = (&pool.metadata.name, pool.spec.template.spec.expire_after()?);
        let claims = self.claims.values().filter(|claim| claim.pool() == Some(name));
        let ages: Vec<TimeDelta> = claims.filter_map(|claim| Some(from - claim.metadata.creation_timestamp?)).collect();
        let oldest = *ages.iter().max()?;
        let is_new = pool.metadata.creation_timestamp.is_some_and(|created| from - created < oldest * 2);
        let is_rotated = pool.metadata.stamp(keys::LAST_ROTATION_AT).time().is_some_and(|last| from - last < life);
        // With evenly spread ages, fewer than one in a hundred NodePools would be this young.
        let share = oldest.as_seconds_f64() / life.as_seconds_f64();
        let is_young = (0.0..0.5).contains(&share) && share.powi(i32::try_from(ages.len()).ok()?) < 0.01;
        (is_young && !is_new && !is_rotated).then(|| {
            let [oldest, life] = [oldest, life].map(|span| match (span.num_minutes() + 59) / 60 {
                ..=1 => "an hour".to_owned(),
                hours @ 2..48 => format!("{hours} hours"),
                hours => format!("{} days", (hours + 23) / 24),
            });
            format!(
                "no node of NodePool {name} is older than {oldest}, although nodes expire after {life}. If Karpenter keeps replacing \
                 them that early, few will ever expire, so the figures of this forecast are an upper bound"
            )
        })
    }

    /// Synthesizes missing NodeClaims from Nodes and missing NodePools from NodeClaims, and adds these assumptions.
    fn synthesize_missing_objects(&mut self, assumed: &mut Vec<String>) {
        if self.claims.is_empty() {
            let of_pools = self.nodes.values().filter(|node| node.metadata.label(keys::NODEPOOL_LABEL).is_some());
            let claims: BTreeMap<String, Shared<NodeClaim>> =
                of_pools.map(|node| (node.metadata.name.clone(), self.synthesize_claim(node).into())).collect();
            if !claims.is_empty() {
                assumed.push(
                    "the input has no NodeClaims: assuming that they are as old as their Nodes, and have their NodePool's expireAfter"
                        .into(),
                );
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
            assumed.push(format!("the input has no NodePool {name}: assuming that it matches its NodeClaims and has no limits"));
            self.pools.insert(name, pool.into());
        }
    }

    /// Synthesizes a NodeClaim for a Node, with the spec of its NodePool's template.
    fn synthesize_claim(&self, node: &Node) -> NodeClaim {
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

    /// Builds the initial state of one NodePool from its unexpired NodeClaims and their Nodes, without any rotation in
    /// progress.
    fn pool_spec(&self, given: &Shared<NodePool>, from: Time) -> PoolSpec {
        let mut pool = given.clone();
        pool.metadata.annotations.retain(|key, _| !is_rotation_state(key));
        if pool.reconciling_until(from).is_some() {
            pool.status.conditions.clear();
        }
        let all: Vec<&Shared<NodeClaim>> = self.claims.values().filter(|claim| claim.pool() == Some(&pool.metadata.name)).collect();
        let living = all.iter().filter(|claim| !has_expired(claim, from));
        let given: Vec<GivenNode> =
            living.map(|claim| nodes::prepare_node(claim, claim.node().and_then(|node| self.nodes.get(node)))).collect();
        let mut instances: Vec<Size> = given.iter().map(|node| node.capacity).collect();
        instances.sort_unstable_by_key(|size| (size.cpu, size.memory, size.pods, size.devices));
        instances.dedup();
        let mut zones = Vec::new();
        if given.is_empty() {
            instances.push(Size::instance(INSTANCE.0, INSTANCE.1));
            zones.extend(Rules::of(&pool, keys::ZONE_LABEL).choices().cloned());
            zones.extend(zones.is_empty().then(|| "zone-a".into()));
        }
        let hanging = all.iter().filter(|claim| is_stuck_after_expiration(claim, from)).map(|claim| &claim.metadata);
        let hanging = hanging.map(|meta| (meta.name.clone(), meta.creation_timestamp.unwrap_or_default())).collect();
        PoolSpec { pool, instances, zones, given, hanging, start: median_launch_time(&all), ..PoolSpec::default() }
    }
}

/// Returns whether a NodeClaim has expired at `from`.
fn has_expired(claim: &NodeClaim, from: Time) -> bool {
    claim.deadline().is_some_and(|deadline| deadline <= from)
}

/// Whether a NodeClaim has expired, and has been terminating for more than an hour at `from`.
fn is_stuck_after_expiration(claim: &NodeClaim, from: Time) -> bool {
    has_expired(claim, from) && claim.metadata.deletion_timestamp.is_some_and(|deleted| from - deleted > TimeDelta::hours(1))
}

/// Returns the median time from a NodeClaim's creation to its initialization, rounded up to 30 seconds, if any
/// NodeClaim shows it.
fn median_launch_time(claims: &[&Shared<NodeClaim>]) -> Option<TimeDelta> {
    let start = |claim: &&Shared<NodeClaim>| {
        let initialized = claim.condition("Initialized")?;
        Some((initialized.last_transition_time? - claim.metadata.creation_timestamp?).num_seconds()).filter(|seconds| *seconds > 0)
    };
    let mut starts: Vec<i64> = claims.iter().filter_map(start).collect();
    starts.sort_unstable();
    starts.get(starts.len() / 2).map(|median| TimeDelta::seconds((median + 29) / 30 * 30))
}
