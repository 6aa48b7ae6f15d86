//! The operator's changes to a simulated pool, as with `kubectl`.

use std::{collections::BTreeMap, sync::Arc};

use noderotation::{
    api::keys,
    effect::{Kind, Patch, Target},
    world::{history::Event, pool::PoolWorld},
};

pub trait Operator {
    /// Sets (`Some`) or removes (`None`) an annotation of the NodePool, a NodeClaim or a Node, as `kubectl annotate`
    /// does.
    fn annotate(&mut self, kind: Kind, name: &str, key: &str, value: Option<&str>);
    fn cordon(&mut self, node: &str, cordoned: bool);
    /// Changes `maxUnavailable` of a workload's PodDisruptionBudget.
    fn allow(&mut self, workload: &str, away: u32);
    /// Scales a workload. Surplus Pods of a Deployment end in their grace: first those that are not Ready, then the
    /// youngest. Of a StatefulSet the Pods with the highest ordinals end, and their volumes stay.
    fn scale(&mut self, index: usize, replicas: u32);
    /// Sets (`Some`) or removes (`None`) an annotation of a workload's Pod on this Node, if there is one.
    fn annotate_pod_on(&mut self, node: &str, key: &str, value: Option<&str>);
    /// Removes an annotation from all Pods of workloads.
    fn clear_pods_of(&mut self, key: &str);
    /// Deletes a workload's Pod on this Node, if there is one: its controller makes another.
    fn delete_pod_on(&mut self, node: &str);
    fn delete_claim(&mut self, claim: &str);
    /// Replaces the NodePool with its manifest, as `kubectl replace` does. Karpenter writes its hash again.
    fn replace_pool(&mut self);
    /// How many Pods of workloads are on a claim's Node.
    fn workload_pods_on(&self, claim: &str) -> usize;
}

impl Operator for PoolWorld {
    fn annotate(&mut self, kind: Kind, name: &str, key: &str, value: Option<&str>) {
        let target = Target { kind, namespace: String::new(), name: name.into() };
        let patch = match value {
            Some(value) => Patch::default().set(key.to_owned(), value),
            None => Patch::default().clear(key.to_owned()),
        };
        self.patch(&target, patch);
    }

    fn cordon(&mut self, node: &str, cordoned: bool) {
        let target = Target { kind: Kind::Node, namespace: String::new(), name: node.into() };
        self.patch(&target, Patch::default().cordon(cordoned));
    }

    fn allow(&mut self, workload: &str, away: u32) {
        let Some(workload) = self.workloads.iter_mut().find(|known| known.spec.name == workload) else { return };
        Arc::make_mut(&mut workload.spec).max_unavailable = Some(away);
        self.note_change();
    }

    fn scale(&mut self, index: usize, replicas: u32) {
        let spec = Arc::make_mut(&mut self.workloads[index].spec);
        let before = std::mem::replace(&mut spec.replicas, replicas);
        if spec.sticky {
            scale_set(self, index, before, replicas)
        } else {
            scale_deployment(self, index, before, replicas)
        }
        self.ask_karpenter();
        self.note_change();
    }

    fn annotate_pod_on(&mut self, node: &str, key: &str, value: Option<&str>) {
        if let Some(id) = pods_on(self, node).first() {
            self.annotate_pod(*id, key, value);
        }
    }

    fn clear_pods_of(&mut self, key: &str) {
        let pods: Vec<u32> = self.pods.iter().filter(|(_, pod)| pod.annotations.contains_key(key)).map(|(id, _)| id).collect();
        for id in pods {
            self.annotate_pod(id, key, None);
        }
    }

    fn delete_pod_on(&mut self, node: &str) {
        if let Some(pod) = pods_on(self, node).first() {
            self.end_pod(*pod, false);
            self.note_change();
        }
    }

    fn delete_claim(&mut self, claim: &str) {
        if let Some(id) = self.host_of.get(claim).copied() {
            self.tell(claim, Event::Deleted, String::new());
            self.delete(id);
        }
    }

    fn replace_pool(&mut self) {
        let name = self.name.clone();
        let pool = self.view.pools.get_mut(&name).unwrap();
        pool.metadata.annotations.retain(|key, _| key.starts_with(keys::HASH));
        pool.spec = self.spec.pool.spec.clone();
        self.patch(&Target { kind: Kind::NodePool, namespace: String::new(), name }, Patch::default());
    }

    fn workload_pods_on(&self, claim: &str) -> usize {
        pods_on(self, claim).len()
    }
}

fn scale_deployment(pool: &mut PoolWorld, index: usize, before: u32, replicas: u32) {
    for _ in before..replicas {
        pool.down_by(1);
        pool.new_pod(index, None);
    }
    let mut pods: Vec<(bool, u32)> = pool.workloads[index].pods.iter().filter_map(|id| Some((is_up(pool, *id)?, *id))).collect();
    pods.sort_unstable_by_key(|(up, id)| (*up, std::cmp::Reverse(*id)));
    for (_, id) in pods.into_iter().take(before.saturating_sub(replicas) as usize) {
        drop_pod(pool, id);
    }
}

fn scale_set(pool: &mut PoolWorld, index: usize, before: u32, replicas: u32) {
    let pods = pool.workloads[index].pods.iter();
    let pods: BTreeMap<u32, u32> = pods.filter_map(|id| Some((pool.pods.get(id)?.ordinal?, *id))).collect();
    for ordinal in before..replicas {
        pool.down_by(1);
        // One of this name that is still ending makes room first.
        if !pods.contains_key(&ordinal) {
            pool.new_pod(index, Some(ordinal));
        }
    }
    for id in (replicas..before).rev().filter_map(|ordinal| pods.get(&ordinal)) {
        match is_up(pool, *id) {
            Some(_) => drop_pod(pool, *id),
            // Its successor is wanted no more.
            None => pool.down_by(-1),
        }
    }
}

/// Whether a Pod is Ready; `None` for one that is ending.
fn is_up(pool: &PoolWorld, id: u32) -> Option<bool> {
    let pod = pool.object(id).filter(|pod| pod.metadata.deletion_timestamp.is_none())?;
    Some(pod.status?.phase.as_deref() == Some("Running"))
}

/// Ends a Pod that is wanted no more.
fn drop_pod(pool: &mut PoolWorld, id: u32) {
    let is_replaced = pool.pods[&id].ordinal.is_none();
    pool.end_pod(id, false);
    if is_replaced && let Some(successor) = pool.pending.last().copied() {
        pool.pod_gone(successor);
    }
    pool.down_by(-1);
}

/// The workloads' Pods on the Node of this name, or of this claim.
fn pods_on(pool: &PoolWorld, name: &str) -> Vec<u32> {
    let Some(host) = pool.host_of.get(name) else { return Vec::new() };
    let of_workloads = pool.workloads.iter().flat_map(|workload| &workload.pods);
    of_workloads.copied().filter(|id| pool.pods[id].host == Some(*host)).collect()
}
