//! Records outages: periods in which a workload has no Ready Pod. DaemonSets and Pods that run to completion don't
//! count.

use noderotation_core::{api::deployment::OptIn, rotation::rollouts::obstacle_of_pod};

use super::{
    World,
    pods::{Owner, Workload},
};
use crate::world::history::{Remedy, WorkloadOutage};

impl World {
    /// Records an outage if the Pod `id`, which has to leave its node, was the last Ready Pod of its workload.
    pub(super) fn record_outage(&mut self, id: u32) {
        let Some(pod) = self.pods.get(&id).filter(|pod| pod.is_replaced) else { return };
        let (Owner::Workload(index), Some(host)) = (&pod.owner, pod.host.and_then(|host| self.hosts.get(host))) else { return };
        let workload = &self.workloads[*index];
        let is_served = || workload.ready > 0 || self.workloads.iter().any(|other| other.ready > 0 && back_each_other_up(workload, other));
        if let Some(name) = workload.name.clone().filter(|_| !is_served()) {
            let outage = WorkloadOutage { at: self.now, claim: host.claim.clone(), workload: name, remedy: self.remedy(workload) };
            self.pools[host.pool].outages.push(outage);
        }
    }

    /// Returns the change that would prevent this workload's outages: spreading its Pods, a rollout, or another
    /// replica.
    fn remedy(&self, workload: &Workload) -> Remedy {
        let name = workload.name.as_ref().filter(|name| name.kind() == "Deployment");
        let deployment = name.and_then(|name| self.deployment(name.namespace(), name.name()));
        let may_roll_out = deployment.is_some_and(|deployment| deployment.obstacle(OptIn::Label).is_none());
        if workload.wanted > 1 {
            Remedy::Spread
        } else if may_roll_out && obstacle_of_pod(&workload.template.object).is_none() {
            Remedy::Rollout
        } else {
            Remedy::Replica
        }
    }
}

/// Whether two workloads are parts of one application, such as one StatefulSet per zone: they share a PDB, their kind
/// and their identifying label. A PDB alone proves nothing, since it may cover a whole namespace.
fn back_each_other_up(one: &Workload, other: &Workload) -> bool {
    let Some((name, other_name)) = one.name.as_ref().zip(other.name.as_ref()) else { return false };
    let shares_budget = one.template.budgets.iter().any(|budget| other.template.budgets.contains(budget));
    shares_budget && name.kind() == other_name.kind() && name.label().is_some() && name.label() == other_name.label()
}
