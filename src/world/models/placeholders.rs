//! Models placeholder Pods. They are scheduled like other Pods, but their objects are also in the View.

use noderotation_core::{
    api::{
        keys,
        pod::{Pod as Object, PodStatus},
        shared::Shared,
    },
    pods::{fit::untolerated, pinned_node},
    rotation::surge::pod::claim_of,
};

use super::{
    World,
    pod_template::pod_status,
    pods::{Owner, Phase, Pod},
};
use crate::world::fleet::PodBehavior;

impl World {
    /// Creates a pending placeholder Pod, and triggers the scheduler and Karpenter.
    pub fn add_placeholder(&mut self, mut object: Shared<Object>) {
        let name = object.metadata.name.clone();
        let serial = self.next_serial();
        object.metadata.uid = format!("pod-{serial}");
        object.metadata.resource_version = serial.to_string();
        object.status = Some(PodStatus { conditions: None, ..pod_status("Pending", false, self.now) });
        let own = object.metadata.label(keys::NODEPOOL_LABEL).and_then(|pool| self.view.pools.get(pool));
        let pool = &self.pools[own.and_then(|own| self.pool_named(&self.view.destination(own).metadata.name)).unwrap_or_default()];
        let affinity = object.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.node_affinity.as_ref());
        let is_repelled = untolerated(&pool.spec.pool.spec.template.spec.taints, Some(&object)).is_some();
        let pod = Pod {
            ignored: is_repelled || pinned_node(&object).is_some() || affinity.is_some_and(|affinity| pool.ignores(affinity)),
            home: claim_of(&object).and_then(|claim| self.host(claim)).map(|host| (host.pool, host.shape.clone())),
            is_replaced: false,
            ..Pod::new(Owner::Placeholder(name.clone()), &self.template(object.clone(), PodBehavior::default()))
        };
        self.view.placeholders.insert(name.clone(), object);
        let id = self.pods.push(pod);
        self.pending.push(id);
        self.placeholders.insert(name, id);
        self.request_scheduling();
        self.ask_karpenter();
        self.note_change();
    }

    /// Deletes a placeholder Pod immediately.
    pub fn remove_placeholder(&mut self, name: &str) {
        self.view.placeholders.remove(name);
        if let Some(id) = self.placeholders.remove(name) {
            self.pod_gone(id);
            self.note_change();
        }
    }

    /// Makes a scheduled placeholder Pod Running, or Failed if the simulated kubelet rejects it.
    pub(super) fn placeholder_started(&mut self, id: u32) {
        let Some(pod) = self.pods.get_mut(&id) else { return };
        let (Owner::Placeholder(name), Some((pool, _))) = (pod.owner.clone(), &pod.home) else { return };
        pod.phase = Phase::Ready;
        let mut started = pod_status("Running", true, self.now);
        if self.pools[*pool].fails(|model| model.one_in_refused, self.now) {
            self.release_from_host(id);
            started = PodStatus {
                phase: Some("Failed".into()),
                reason: Some("OutOfcpu".into()),
                message: Some("Node didn't have enough resource: cpu".into()),
                ..PodStatus::default()
            };
        }
        self.with_placeholder(&name, |pod| pod.status = Some(started));
    }

    /// Applies `change` to a placeholder's Pod object, and gives it a new version.
    pub(super) fn with_placeholder(&mut self, name: &str, change: impl FnOnce(&mut Object)) {
        let serial = self.next_serial();
        let Some(object) = self.view.placeholders.get_mut(name) else { return };
        change(object);
        object.metadata.resource_version = serial.to_string();
        if let Some(pod) = self.placeholders.get(name).and_then(|id| self.pods.get_mut(id)) {
            pod.object = object.clone();
        }
        self.note_change();
    }
}
