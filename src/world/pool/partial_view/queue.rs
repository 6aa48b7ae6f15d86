//! The candidates of a pool that Karpenter rotates. Most of them share a tight budget with a node in flight. A pass
//! only skips those, so a partial View can do without them.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::{
    api::{
        marks::{Marks, Phase},
        time::Time,
    },
    candidates::is_opted_out,
    effect::{Effect, NodeWrite},
    rotation::{
        TAINTS_IN_A_PASS,
        step::{Planned, Step},
    },
    world::pool::{
        PoolWorld,
        host::{Host, Stage},
        pods,
    },
};

pub struct Queue<'a> {
    /// In the order of the census, unless one is asked for or has failed.
    pub candidates: Vec<&'a Host>,
    world: &'a PoolWorld,
    marks: &'a Marks,
}

impl<'a> Queue<'a> {
    pub fn of(world: &'a PoolWorld, due: &[&'a Host], marks: &'a Marks) -> Self {
        let recorded: FxHashSet<u32> = marks.claims.keys().filter_map(|claim| world.host_of.get(claim).copied()).collect();
        let is_idle = |host: &&Host| host.stage == Stage::Ready && !host.disrupted && !recorded.contains(&host.id);
        // Only candidates get the taint.
        let may_go = |host: &&Host| host.avoided || world.nodes.get(&host.node).is_some_and(|node| !is_opted_out(node));
        Self { candidates: due.iter().copied().filter(is_idle).filter(may_go).collect(), world, marks }
    }

    /// Those of the `looked_at` candidates that may start. `None` if a View needs all candidates. A node with a deadline
    /// before `last_chance` waits for no budget.
    pub fn free(&self, looked_at: &[&'a Host], last_chance: Time) -> Option<Vec<&'a Host>> {
        let is_tainted = self.first()?.avoided;
        if !is_tainted || self.marks.in_flight() == 0 || !self.is_in_order() {
            return None;
        }
        let used_up = self.used_up();
        let can_wait = |host: &Host| host.deadline.is_some_and(|deadline| last_chance <= deadline);
        let shares_budget = |host: &Host| self.ready_workloads(host).any(|workload| used_up.contains(&workload));
        let waits = |host: &Host| shares_budget(host) && can_wait(host);
        Some(looked_at.iter().copied().filter(|host| !waits(host)).collect())
    }

    /// A pass that takes all taints back shows that by this one.
    pub fn first(&self) -> Option<&'a Host> {
        self.candidates.first().copied()
    }

    /// The candidates that may get our taint in this pass, each with its index.
    pub fn untainted(&self) -> impl Iterator<Item = (usize, &'a Host)> {
        self.candidates.iter().copied().enumerate().filter(|(_, host)| !host.avoided).take(TAINTS_IN_A_PASS)
    }

    fn is_in_order(&self) -> bool {
        let PoolWorld { view, written, .. } = self.world;
        written.iter().all(|claim| self.marks.claims.contains_key(claim) || !view.claims[claim].metadata.is_annotated())
    }

    /// The workloads whose budgets allow no Pod beside those of the nodes that stay in flight.
    fn used_up(&self) -> FxHashSet<usize> {
        let PoolWorld { view, spec, workloads, .. } = self.world;
        let mut taken: FxHashMap<usize, u32> = FxHashMap::default();
        for (claim, mark) in &self.marks.claims {
            let is_marked = || mark.phase == Phase::Marked && view.claims[claim].is_marked();
            let Some(host) = self.world.host(claim).filter(|host| host.is_leaving() || is_marked()) else { continue };
            self.ready_workloads(host).for_each(|workload| *taken.entry(workload).or_default() += 1);
        }
        let has_grace = spec.pool.spec.template.spec.grace().is_some();
        let used_up = taken.into_iter().filter(|(workload, pods)| has_grace && *pods >= workloads[*workload].allowed());
        used_up.map(|(workload, _)| workload).collect()
    }

    /// One for each Ready Pod.
    fn ready_workloads(&self, host: &Host) -> impl Iterator<Item = usize> {
        let ready = self.world.workloads_on(host).iter().filter(|(_, phase)| *phase == pods::Phase::Ready);
        ready.map(|(workload, _)| *workload)
    }
}

impl PoolWorld {
    /// Turns the step of a short queue into that of the whole one. False if it can't. `untainted` are Nodes with their
    /// indices in the whole queue.
    pub(super) fn fit_to_all_candidates(&self, step: &mut Step, untainted: &BTreeMap<String, usize>) -> bool {
        let seen = &step.assessment;
        let policy = seen.policy.as_ref().and_then(|name| self.view.policies.get(name));
        let (Some(policy), Some(derivation), Some(window)) = (policy, seen.derivation, seen.window) else { return false };
        // Only the candidates for which the window has time get the taint.
        let tainted = usize::try_from(derivation.starts_in(window.end - self.now, &policy.settings)).unwrap_or_default();
        step.before.retain(|planned| match &planned.effect {
            Effect::Node(node, NodeWrite::Taint { is_due: true }) => untainted.get(node).is_none_or(|index| *index < tainted),
            _ => true,
        });
        let takes_taint_back = |planned: &Planned| matches!(planned.effect, Effect::Node(_, NodeWrite::Taint { is_due: false }));
        // With a workload that isn't back, rules count the due nodes.
        !step.before.iter().any(takes_taint_back) && seen.not_back == 0
    }
}
