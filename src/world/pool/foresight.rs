//! The facts that the next pass will ask for. Each question would cost it one more decision.

use super::{PoolWorld, host::Host, pods::Owner};
use crate::{
    api::{karpenter::NodeClaim, keys, shared::Shared},
    pods::workload::Replicas,
    rotation::surge::pod::{PlaceholderState, claim_of},
    view::{Facts, NO_NODE, Need},
};

impl PoolWorld {
    /// The facts about the placeholder, the drains in the record of moved workloads, and these candidates.
    pub fn foreseen(&self, urgent: &[&Shared<NodeClaim>]) -> Facts {
        self.foreseen_with(urgent.iter().filter_map(|claim| self.host(claim.node()?)), Vec::new())
    }

    /// A pass reads the Nodes and the Pods of `judged` hosts, and counts the workloads of `counted` ones.
    pub(super) fn foreseen_with<'a>(&'a self, judged: impl Iterator<Item = &'a Host>, mut counted: Vec<&'a Host>) -> Facts {
        let mut facts = Facts::default();
        let mut needs = vec![Need::NodesOfPool(self.name.clone()), Need::PodsOn(NO_NODE.into())];
        let mut judged = Vec::from_iter(judged);
        for (name, pod) in self.view.placeholders.iter().take(1) {
            let PlaceholderState::Running { node } = PlaceholderState::of(Some(pod)) else {
                needs.push(Need::EventsAbout(name.clone()));
                needs.extend(self.hosts.iter().next_back().map(|(_, newest)| Need::Node(newest.node.clone())));
                continue;
            };
            let old = claim_of(pod).and_then(|claim| self.host(claim));
            judged.extend(old.into_iter().chain(self.host(&node)));
            counted.extend(old);
        }
        needs.extend(judged.iter().flat_map(|host| [Need::Node(host.node.clone()), Need::PodsOn(host.node.clone())]));
        needs.iter().for_each(|need| self.answer(need, &mut facts));

        let drained = self.drained.values().flatten().copied();
        let mut workloads: Vec<usize> = counted.iter().flat_map(|host| self.workloads_on(host)).chain(drained).collect();
        workloads.sort_unstable();
        workloads.dedup();
        let count = |index: usize| {
            let mut replicas = Replicas::default();
            self.count_pods_of(index, &mut replicas);
            Some((self.workloads[index].name.clone()?, replicas))
        };
        facts.pods_of = workloads.into_iter().filter_map(count).collect();
        facts
    }

    /// Notes the workloads of a host whose drain begins, if passes will wait for them.
    pub(super) fn note_drain(&mut self, id: u32) {
        let Some(host) = self.hosts.get(id).filter(|host| self.moved_record().contains(&host.claim)) else { return };
        self.drained.insert(host.claim.clone(), self.workloads_on(host).collect());
    }

    pub(super) fn forget_drains(&mut self) {
        let mut drained = std::mem::take(&mut self.drained);
        drained.retain(|claim, _| self.host_of.contains_key(claim) || self.moved_record().contains(claim));
        self.drained = drained;
    }

    fn moved_record(&self) -> &str {
        self.view.pools.get(&self.name).and_then(|pool| pool.metadata.annotation(keys::MOVED)).unwrap_or_default()
    }

    fn workloads_on(&self, host: &Host) -> impl Iterator<Item = usize> {
        host.pods.iter().filter_map(|id| match self.pods.get(id)?.owner {
            Owner::Workload(workload) => Some(workload),
            Owner::Placeholder(_) => None,
        })
    }
}
