//! Keeps the answers about Pods that passes ask for again and again.

use super::{
    PoolWorld,
    host::Host,
    pods::{Owner, Phase, Pod},
};
use crate::{api::shared::Shared, pods::on_node::OnNode};

impl PoolWorld {
    /// For each change of a Pod that a pass could see.
    pub(super) fn pod_mut(&mut self, id: u32) -> Option<&mut Pod> {
        let pod = self.pods.get_mut(&id)?;
        if let Some(host) = pod.host {
            self.hosts.reset_shown(host);
        }
        if let Owner::Workload(workload) = pod.owner
            && std::mem::take(&mut self.workloads[workload].is_counted)
        {
            self.uncounted.push(workload);
        }
        Some(pod)
    }

    /// The workload and the phase of each Pod, without placeholders.
    pub(super) fn workloads_on<'a>(&self, host: &'a Host) -> &'a [(usize, Phase)] {
        let of = |id| match *self.pods.get(id)? {
            Pod { owner: Owner::Workload(workload), phase, .. } => Some((workload, phase)),
            Pod { owner: Owner::Placeholder(_), .. } => None,
        };
        host.shown.workloads.get_or_init(|| host.pods.iter().filter_map(of).collect())
    }

    /// The same as [`Self::objects_on`].
    pub(super) fn shown_on(&self, host: &Host) -> Shared<OnNode> {
        let objects = || self.objects_on(&host.node).into_iter().collect();
        // Placeholders are stored elsewhere, and the object of an ending Pod has the time.
        let steady = self.workloads_on(host).iter().filter(|(_, phase)| *phase != Phase::Ending);
        if steady.count() == host.pods.len() { host.shown.objects.get_or_init(objects).clone() } else { objects() }
    }
}
