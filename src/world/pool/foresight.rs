//! The facts that the next pass will ask for. Each question would cost it one more decision.

use rustc_hash::FxHashMap;

use super::{
    PoolWorld,
    host::{Host, Stage},
    pods::Tightness,
};
use crate::{
    api::{karpenter::NodeClaim, marks::Marks, shared::Shared},
    pods::workload::{Replicas, Workload},
    rotation::{
        FIRST_DRIFTED,
        surge::pod::{PlaceholderState, claim_of},
    },
    view::{Facts, NO_NODE, Need},
};

impl PoolWorld {
    /// The facts about the placeholder and these candidates.
    pub(super) fn foreseen<'a>(&'a self, judged: impl Iterator<Item = &'a Host>) -> Facts {
        let mut facts = Facts::default();
        judged.for_each(|host| self.add_host(host, Tightness::Shared, &mut facts));
        for (name, pod) in self.view.placeholders.iter().take(1) {
            let PlaceholderState::Running { node } = PlaceholderState::of(Some(pod)) else {
                self.answer(&Need::EventsAbout(name.clone()), &mut facts);
                self.add_newest_node(self.hosts.iter().rev().map(|(_, host)| host).take(1), &mut facts);
                continue;
            };
            let old = claim_of(pod).and_then(|claim| self.host(claim));
            old.into_iter().chain(self.host(&node)).for_each(|host| self.add_host(host, Tightness::Shared, &mut facts));
        }
        facts
    }

    /// The same with the marks in flight, and the newest of the `seen` Nodes.
    pub(super) fn foreseen_for_marks<'a>(&self, marks: &Marks, judged: &[&Host], seen: impl Iterator<Item = &'a Host>) -> Facts {
        let mut facts = self.foreseen(judged.iter().copied());
        self.add_unbound_pods(&mut facts);
        // A drain that goes on matters only to candidates, which may share a budget with it.
        let is_read = |host: &&Host| !judged.is_empty() || host.deleting.is_none() || host.ending;
        let in_flight = marks.claims.iter().filter(|(_, mark)| mark.is_in_flight()).filter_map(|(claim, _)| self.host(claim));
        // Such a budget comes with the candidate.
        in_flight.filter(is_read).for_each(|host| self.add_host(host, Tightness::UsedUp, &mut facts));
        self.add_newest_node(seen, &mut facts);
        facts
    }

    /// The same for the whole View, with the drifted nodes that go first.
    pub fn foreseen_for_all(&self, marks: &Marks, urgent: &[&Shared<NodeClaim>]) -> Facts {
        let drifted = self.drift.hosts.iter().filter_map(|(since, id)| Some((self.hosts.get(*id)?, since)));
        let mut drifted = Vec::from_iter(drifted.map(|(host, since)| (!host.is_leaving(), since, host.claim.as_str())));
        drifted.sort_unstable();
        let drifted = drifted.into_iter().map(|(.., claim)| claim).take(FIRST_DRIFTED);
        let judged = urgent.iter().map(|claim| claim.metadata.name.as_str()).chain(drifted).filter_map(|claim| self.host(claim));
        let newest = self.hosts.iter().rev().map(|(_, host)| host).find(|host| host.stage >= Stage::Registered);
        let mut facts = self.foreseen_for_marks(marks, &Vec::from_iter(judged), newest.into_iter());
        self.answer(&Need::NodesOfPool(self.name.clone()), &mut facts);
        facts
    }

    /// Brings the counts of all workloads up to date.
    pub fn recount(&mut self, counts: &mut FxHashMap<Workload, Replicas>) {
        while let Some(index) = self.uncounted.pop() {
            let mut replicas = Replicas::default();
            self.count_pods_of(index, &mut replicas);
            let workload = &mut self.workloads[index];
            workload.is_counted = true;
            counts.extend(workload.name.clone().map(|name| (name, replicas)));
        }
    }

    /// Each start looks at them.
    pub(super) fn add_unbound_pods(&self, facts: &mut Facts) {
        facts.pods_on.insert(NO_NODE.into(), self.objects_on(NO_NODE).into_iter().collect());
    }

    fn add_host(&self, host: &Host, tightness: Tightness, facts: &mut Facts) {
        if host.deleting.is_none() {
            self.add_node_of(host, facts);
        }
        self.add_pods_on(&host.node, tightness, facts);
    }

    fn add_newest_node<'a>(&self, hosts: impl Iterator<Item = &'a Host>, facts: &mut Facts) {
        let newest = hosts.filter(|host| host.stage >= Stage::Registered).max_by_key(|host| host.id);
        newest.into_iter().for_each(|host| self.add_node_of(host, facts));
    }

    fn add_node_of(&self, host: &Host, facts: &mut Facts) {
        facts.nodes.insert(host.node.clone(), self.nodes.get(&host.node).cloned());
    }
}
