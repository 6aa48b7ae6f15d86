//! The operator's changes to the simulated cluster, as with `kubectl`.

use std::cmp::Reverse;

use noderotation::world::{
    fleet::NAMESPACE,
    history::Event,
    models::{
        World,
        pods::{Phase, Workload},
    },
};
use noderotation_core::{
    api::{keys, pod::Pod},
    effect::{Kind, Patch, Target},
};

pub trait Operator {
    /// Sets (`Some`) or removes (`None`) an annotation of the NodePool, a NodeClaim or a Node, as `kubectl annotate`
    /// does.
    fn annotate(&mut self, kind: Kind, name: &str, key: &str, value: Option<&str>);
    fn cordon(&mut self, node: &str, cordoned: bool);
    /// Changes `maxUnavailable` of a workload's PodDisruptionBudget.
    fn allow(&mut self, workload: &str, away: u32);
    /// Scales a workload of a pool. Surplus Pods of a Deployment end in their grace: first those that are not Ready, then the
    /// youngest. Of a StatefulSet the Pods with the highest ordinals end, and their volumes stay.
    fn scale(&mut self, pool: usize, index: usize, replicas: u32);
    /// Adds replicas to a Deployment that has no rollout in progress.
    fn scale_up(&mut self, workload: &str, more: u32);
    /// Replaces all Pods of a workload: by a rolling update if it is a Deployment, and otherwise all at once.
    fn deploy(&mut self, index: usize);
    /// Sets (`Some`) or removes (`None`) an annotation of a workload's Pod on this Node, if there is one.
    fn annotate_pod_on(&mut self, node: &str, key: &str, value: Option<&str>);
    /// Removes an annotation from all Pods of workloads.
    fn clear_pods_of(&mut self, key: &str);
    /// Deletes a workload's Pod on this Node, if there is one: its controller makes another.
    fn delete_pod_on(&mut self, node: &str);
    /// Makes the youngest Ready Pod of a workload unready, and returns its number.
    fn crash_pod_of(&mut self, workload: &str) -> Option<u32>;
    /// Lets no further Pod of a workload be created, as a quota does.
    fn refuse_pods_of(&mut self, workload: &str);
    fn delete_claim(&mut self, claim: &str);
    /// Replaces the NodePool with its manifest, as `kubectl replace` does. Karpenter writes its hash again.
    fn replace_pool(&mut self, index: usize);
}

impl Operator for World {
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
        self.set_max_unavailable(NAMESPACE, workload, away.cast_signed());
    }

    fn scale(&mut self, pool: usize, index: usize, replicas: u32) {
        let selects_pool = |index: &usize| {
            let selector = self.workloads[*index].template.object.spec.as_ref().and_then(|spec| spec.node_selector.as_ref());
            selector.and_then(|selector| selector.get(keys::NODEPOOL_LABEL)).is_none_or(|name| *name == self.pools[pool].name)
        };
        let of_pool: Vec<usize> = (0..self.workloads.len()).filter(selects_pool).collect();
        let Some(&index) = of_pool.get(index % of_pool.len().max(1)) else { return };
        let Workload { wanted, template, pods, .. } = self.workloads[index].clone();
        if template.keeps_name() {
            let named = |ordinal: u32| pods.iter().copied().find(|id| self.pods[id].object.metadata.name.ends_with(&format!("-{ordinal}")));
            let surplus: Vec<u32> = (replicas..wanted).filter_map(named).collect();
            surplus.into_iter().for_each(|id| self.remove_replica(id));
            for ordinal in wanted..replicas {
                let template = self.template(member(&template.object, ordinal).into(), template.behavior.clone());
                self.add_replica(index, &template);
            }
        } else {
            let mut living: Vec<u32> = pods.into_iter().filter(|id| self.pods[id].phase != Phase::Ending).collect();
            living.sort_unstable_by_key(|id| (self.pods[id].phase == Phase::Ready, Reverse(*id)));
            living.into_iter().take(wanted.saturating_sub(replicas) as usize).for_each(|id| self.remove_replica(id));
            for _ in wanted..replicas {
                self.add_replica(index, &template);
            }
            resume_rollout(self, index);
        }
        self.ask_karpenter();
        self.note_change();
    }

    fn scale_up(&mut self, workload: &str, more: u32) {
        let index = index_of(self, workload);
        let template = self.workloads[index].template.clone();
        for _ in 0..more {
            self.add_replica(index, &template);
        }
        self.ask_karpenter();
        self.note_change();
    }

    fn deploy(&mut self, index: usize) {
        let Workload { name: Some(name), pods, .. } = self.workloads[index].clone() else { return };
        if name.kind() == "Deployment" {
            let target = Target { kind: Kind::Deployment, namespace: name.namespace().into(), name: name.name().into() };
            self.patch(&target, Patch::default().template(Some(format!("version of {}", self.now))));
        } else {
            pods.into_iter().for_each(|pod| self.end_pod(pod, false));
        }
        self.note_change();
    }

    fn annotate_pod_on(&mut self, node: &str, key: &str, value: Option<&str>) {
        if let Some(id) = pods_on(self, node).first() {
            self.annotate_pod(*id, key, value);
        }
    }

    fn clear_pods_of(&mut self, key: &str) {
        let pods: Vec<u32> = self
            .pods
            .iter()
            .filter(|(_, pod)| !pod.is_placeholder() && pod.object.metadata.annotation(key).is_some())
            .map(|(id, _)| id)
            .collect();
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

    fn crash_pod_of(&mut self, workload: &str) -> Option<u32> {
        let pods = &self.workloads[index_of(self, workload)].pods;
        let youngest = pods.iter().copied().rfind(|id| self.pods[id].phase == Phase::Ready)?;
        self.set_ready(youngest, false);
        Some(youngest)
    }

    fn refuse_pods_of(&mut self, workload: &str) {
        let index = index_of(self, workload);
        self.workloads[index].is_refused = true;
    }

    fn delete_claim(&mut self, claim: &str) {
        if let Some(id) = self.host_of.get(claim).copied() {
            self.record_event(id, Event::Deleted, String::new());
            self.delete(id);
        }
    }

    fn replace_pool(&mut self, index: usize) {
        let name = self.pools[index].name.clone();
        let pool = self.view.pools.get_mut(&name).unwrap();
        pool.metadata.annotations.retain(|key, _| key.starts_with(keys::HASH));
        pool.spec = self.pools[index].spec.pool.spec.clone();
        self.patch(&Target { kind: Kind::NodePool, namespace: String::new(), name }, Patch::default());
    }
}

fn index_of(world: &World, workload: &str) -> usize {
    world.workloads.iter().position(|known| known.name.as_ref().is_some_and(|name| name.name() == workload)).unwrap()
}

/// The Pod of a StatefulSet with this ordinal, after its first one.
fn member(first: &Pod, ordinal: u32) -> Pod {
    let renumbered = |name: &str| format!("{}-{ordinal}", name.trim_end_matches("-0"));
    let mut pod = first.clone();
    pod.metadata.name = renumbered(&pod.metadata.name);
    let volumes = pod.spec.iter_mut().flat_map(|spec| spec.volumes.iter_mut().flatten());
    volumes.filter_map(|volume| volume.persistent_volume_claim.as_mut()).for_each(|claim| claim.claim_name = renumbered(&claim.claim_name));
    pod
}

/// Creates the Pods that a rollout still lacks, and ends surplus ones. A quota that blocked it has room once the
/// Deployment has scaled.
fn resume_rollout(world: &mut World, index: usize) {
    let Workload { name: Some(name), moved_at: Some(moved_at), .. } = world.workloads[index].clone() else { return };
    let target = Target { kind: Kind::Deployment, namespace: name.namespace().into(), name: name.name().into() };
    world.patch(&target, Patch::default().template(Some(moved_at)));
}

/// The workloads' Pods on the Node of this name, or of this claim.
fn pods_on(pool: &World, name: &str) -> Vec<u32> {
    let Some(host) = pool.host_of.get(name) else { return Vec::new() };
    let of_workloads = pool.workloads.iter().flat_map(|workload| &workload.pods);
    of_workloads.copied().filter(|id| pool.pods[id].host == Some(*host)).collect()
}
