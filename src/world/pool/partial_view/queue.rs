//! The candidates of a pool that Karpenter rotates. Most of them share a tight budget with a node in flight. A pass
//! only skips those, so a partial View can do without them.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::{
    api::{
        marks::{Marks, Phase},
        time::Time,
    },
    candidates::is_opted_out,
    effect::{Effect, NodeWrite},
    rotation::{
        select::IN_A_PASS,
        step::{Planned, Step},
    },
    world::pool::{
        PoolWorld,
        host::{Host, Stage},
        pods::{self, Owner, Pod},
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
        let recorded = ids(marks.claims.keys().filter_map(|claim| world.host(claim)));
        let is_idle = |host: &&Host| host.stage == Stage::Ready && !host.disrupted && !recorded.contains(&host.id);
        // Only candidates get the taint.
        let may_go = |host: &&Host| host.avoided || world.nodes.get(&host.node).is_some_and(|node| !is_opted_out(node));
        Self { candidates: due.iter().copied().filter(is_idle).filter(may_go).collect(), world, marks }
    }

    /// The candidates for a View that has the `seen` hosts anyway: those that may start, those that lack the taint, and
    /// the first. `None` if it needs them all. A node with a deadline before `last_chance` waits for no budget.
    pub fn needed(&self, looked_at: &[&Host], seen: &[&Host], last_chance: Time) -> Option<Vec<&'a Host>> {
        // A pass that takes all taints back shows that by this one.
        let first = *self.candidates.first().filter(|first| first.avoided)?;
        if self.marks.in_flight() == 0 || !self.is_in_order() {
            return None;
        }
        let used_up = self.used_up();
        let can_wait = |host: &Host| self.world.view.claims[&host.claim].deadline().is_some_and(|deadline| last_chance <= deadline);
        let can_all_wait = can_wait(first);
        let shares_budget = |host: &Host| self.ready_workloads(host).any(|workload| used_up.contains(&workload));
        let waits = |host: &Host| shares_budget(host) && (can_all_wait || can_wait(host));

        let looked_at = ids(looked_at.iter().copied());
        let seen = ids(seen.iter().copied().chain([first]));
        let mut needed = Vec::new();
        for &host in &self.candidates {
            let is_seen = !host.avoided || seen.contains(&host.id);
            let is_looked_at = looked_at.contains(&host.id);
            // In the short queue it would get a turn that it hasn't in the whole one.
            if is_seen && !is_looked_at && !waits(host) {
                return None;
            }
            if is_seen || (is_looked_at && !waits(host)) {
                needed.push(host);
            }
        }
        Some(needed).filter(|needed| needed.len() <= IN_A_PASS)
    }

    /// The place of the last candidate without our taint, counted from 1; 0 if all have it.
    pub fn last_untainted(&self) -> usize {
        self.candidates.iter().rposition(|host| !host.avoided).map_or(0, |index| index + 1)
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
        host.pods.iter().filter_map(|id| match self.world.pods.get(id)? {
            Pod { owner: Owner::Workload(workload), phase: pods::Phase::Ready, .. } => Some(*workload),
            _ => None,
        })
    }
}

fn ids<'a>(hosts: impl Iterator<Item = &'a Host>) -> FxHashSet<u32> {
    hosts.map(|host| host.id).collect()
}

impl PoolWorld {
    /// Whether the whole queue would have given this step of a short one.
    pub(super) fn is_same_with_all_candidates(&self, step: &Step, last_untainted: usize) -> bool {
        let seen = &step.assessment;
        let policy = seen.policy.as_ref().and_then(|name| self.view.policies.get(name));
        let (Some(policy), Some(derivation), Some(window)) = (policy, seen.derivation, seen.window) else { return false };
        // Only the candidates for which the window has time get the taint.
        let tainted = usize::try_from(derivation.starts_in(window.end - self.now, &policy.settings)).unwrap_or_default();
        let takes_taint_back = |planned: &Planned| matches!(planned.effect, Effect::Node(_, NodeWrite::Taint { is_due: false }));
        // With a workload that isn't back, rules count the due nodes.
        last_untainted <= tainted && !step.before.iter().any(takes_taint_back) && seen.not_back == 0
    }
}
