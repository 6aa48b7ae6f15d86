//! Causes one kind of trouble in a mixed cluster. It stands in for the kubelets, so that Pods show why they aren't Ready.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::NAMESPACE,
    models::{World, pods::Phase},
};
use noderotation_core::{
    api::{
        karpenter::{DRIFTED, NodeClaim},
        keys,
        time::Time,
    },
    pods::node_of,
};
use serde_json::{Value, json};

use crate::{mixed, mixed::minute, night::Night, operator::Operator, scenario::begin};

/// More seconds than a night has.
const NEVER: i64 = 1_000_000;
/// The minute at which an owner deploys, or deletes its failing Pods.
const OWNER_ACTS: i64 = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    AmiBreaksAll,
    AmiBreaksStatefulSets,
    /// The same, and one Deployment of each node needs that node's StatefulSet. Its owner moves it to an old node.
    DatabaseFails,
    /// The container images of the single replicas on the first nodes have left their registry.
    MissingImage,
    /// One Deployment of each node gets a version that crashes.
    BadDeploy,
    InstancesNeverJoin,
}

impl Cause {
    pub fn is_bad_ami(self) -> bool {
        matches!(self, Self::AmiBreaksAll | Self::AmiBreaksStatefulSets | Self::DatabaseFails)
    }
}

pub struct Trouble {
    pub cause: Cause,
    pub pinned_at: Option<Time>,
}

impl Trouble {
    /// Returns a night in which all nodes are due, and have drifted because of a new AMI.
    pub fn night(&self, seed: u64, rollouts: bool) -> Night {
        let mut scenario = mixed::cluster_of_at_most(10, seed, [1, 3][usize::from(seed % 2 == 1)]);
        mixed::make_all_due(&mut scenario);
        scenario.config.rollouts = rollouts;
        scenario.model.compares_hashes = false;
        if self.cause == Cause::InstancesNeverJoin {
            scenario.model.register = NEVER..=NEVER;
        }
        for workload in scenario.pools[0].placed.iter_mut().map(|placed| &mut placed.workload) {
            workload.ready_after = NEVER..=NEVER;
            workload.is_deployment |= workload.moves_by.take().is_some();
        }
        scenario.pools[1].pool.spec.disruption = scenario.pools[0].pool.spec.disruption.clone();
        // Real names are random, so those of the new NodeClaims must not always come first.
        if seed.is_multiple_of(2) {
            scenario.pools[0].nodes.iter_mut().for_each(|node| node.claim.insert_str(0, "old-"));
        }
        let night = Night::of(&scenario);
        night.pool().rollout_namespaces.extend(rollouts.then(|| NAMESPACE.into()));
        set_drifted(&mut night.pool(), is_old);
        night
    }

    /// Pins the AMI of the old nodes, unless that has been done.
    pub fn pin(&mut self, world: &mut World) {
        if self.pinned_at.is_none() {
            self.pinned_at = Some(world.now);
            set_drifted(world, |claim| !is_old(claim));
        }
    }

    /// Does what the kubelets and the owners of workloads do now.
    pub fn act(&self, world: &mut World) {
        if world.now == minute(OWNER_ACTS) {
            self.act_as_owners(world);
        }
        for index in 0..world.workloads.len() {
            for id in world.workloads[index].pods.clone() {
                let Some(pod) = world.pods.get(&id).filter(|pod| matches!(pod.phase, Phase::Starting | Phase::Ready)) else { continue };
                if pod.phase == Phase::Starting
                    && pod.object.metadata.creation_timestamp.is_some_and(|created| world.now - created < TimeDelta::seconds(20))
                {
                    continue;
                }
                let waiting = self.failure(world, name_of(world, index), id);
                world.set_ready(id, waiting.is_none());
                if let Some(pod) = world.pods.get_mut(&id) {
                    let containers = waiting.map(|waiting| serde_json::from_value(json!([{"state": {"waiting": waiting}}])).unwrap());
                    pod.object.status.get_or_insert_default().container_statuses = containers;
                }
            }
        }
    }

    fn act_as_owners(&self, world: &mut World) {
        for index in Vec::from_iter((0..world.workloads.len()).filter(|index| node_of_first_app(name_of(world, *index)).is_some())) {
            match self.cause {
                Cause::BadDeploy => world.deploy(index),
                Cause::DatabaseFails if world.workloads[index].ready == 0 => move_to_old_node(world, index),
                _ => {}
            }
        }
    }

    /// Returns what the container of this Pod waits for, or `None` if it is Ready.
    fn failure(&self, world: &World, workload: &str, id: u32) -> Option<Value> {
        let pod = &world.pods[&id].object;
        let host = world.view.claims.values().find(|claim| claim.node() == node_of(pod))?;
        let has_new_ami = !is_old(host) && self.pinned_at.is_none_or(|pinned| host.metadata.creation_timestamp <= Some(pinned));
        let is_broken_database = has_new_ami && workload.starts_with("db-");
        let fails = match self.cause {
            Cause::AmiBreaksAll => has_new_ami,
            Cause::AmiBreaksStatefulSets => is_broken_database,
            Cause::DatabaseFails => {
                is_broken_database || node_of_first_app(workload).is_some_and(|node| down(world).contains(&format!("db-{node}")))
            }
            Cause::MissingImage => {
                ["db-0", "db-1", "app-1-0", "app-2-0"].contains(&workload) && pod.metadata.creation_timestamp > Some(begin())
            }
            Cause::BadDeploy => pod.metadata.annotation(keys::MOVED_AT).is_some_and(|stamp| stamp.starts_with("version")),
            Cause::InstancesNeverJoin => false,
        };
        match self.cause {
            _ if !fails => None,
            Cause::MissingImage => {
                Some(json!({"reason": "ImagePullBackOff", "message": format!("Back-off pulling image \"{workload}:1\"")}))
            }
            _ => Some(json!({"reason": "CrashLoopBackOff"})),
        }
    }
}

/// Returns the workloads without a Ready Pod.
pub fn down(world: &World) -> Vec<String> {
    (0..world.workloads.len()).filter(|index| world.workloads[*index].ready == 0).map(|index| name_of(world, index).into()).collect()
}

fn name_of(world: &World, workload: usize) -> &str {
    world.workloads[workload].name.as_ref().unwrap().name()
}

/// Returns the number of the node on which this workload began, if it is that node's first Deployment.
fn node_of_first_app(workload: &str) -> Option<&str> {
    workload.strip_prefix("app-")?.strip_suffix("-0")
}

pub fn is_old(claim: &NodeClaim) -> bool {
    claim.metadata.creation_timestamp < Some(begin())
}

fn set_drifted(world: &mut World, has_drifted: fn(&NodeClaim) -> bool) {
    let drifted = json!({"type": DRIFTED, "status": "True", "lastTransitionTime": world.now});
    for claim in world.view.claims.values_mut().filter(|claim| claim.pool() == Some("web")) {
        claim.status.conditions.retain(|condition| condition.kind != DRIFTED);
        if has_drifted(claim) {
            claim.status.conditions.push(serde_json::from_value(drifted.clone()).unwrap());
        }
    }
}

/// Deletes the Pods of a workload while only the old nodes of `web` can take their successors.
fn move_to_old_node(world: &mut World, workload: usize) {
    let others = world.view.claims.values().filter(|claim| !is_old(claim) || claim.pool() != Some("web"));
    let others = Vec::from_iter(others.filter_map(|claim| claim.node().map(str::to_owned)));
    others.iter().for_each(|node| world.cordon(node, true));
    world.workloads[workload].pods.clone().into_iter().for_each(|pod| world.end_pod(pod, true));
    world.schedule();
    others.iter().for_each(|node| world.cordon(node, false));
}
