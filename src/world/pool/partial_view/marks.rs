//! The partial View of a pool that Karpenter rotates: the NodeClaims that are due, the next one, and those that come or go.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use super::{Part, Partial, queue::Queue};
use crate::{
    api::{keys, marks::Marks, time::later},
    candidates::Rules,
    pods::node_of,
    policy::{Settings, Way, resolve::governing},
    rotation::{context::Config, decide::Schedules, select},
    world::{
        history::is_open,
        pool::{PoolWorld, host::Host},
    },
};

impl PoolWorld {
    /// `None` if such a View can't be enough.
    pub(super) fn partial_view_for_marks(&self, part: Part, marks: &Marks, schedules: &Schedules, config: &Config) -> Option<Partial> {
        // Rules for rollouts count the due nodes.
        if part == Part::FreeCandidates && (config.rollouts || !is_open(&self.windows, self.now)) {
            return None;
        }
        let pool = self.view.pools.get(&self.name)?;
        let policy =
            *governing(&self.view.policies, &pool.metadata.labels).first().filter(|policy| policy.settings.by == Way::Karpenter)?;
        let needs_all = [keys::RESTART_REQUESTED, keys::DRIFT_WATCH, keys::ACTIVE_ROTATION].into_iter().any(|key| self.has(key));
        let counts_nodes = pool.spec.limits.as_ref().is_some_and(|limits| limits.contains_key("nodes"));
        if needs_all || counts_nodes || !self.is_uniform || policy.settings.has_queue() {
            return None;
        }
        let rules = Rules::new(pool, &policy.settings, schedules.get(&policy.name)?, config.cadence, self.now);
        let derivation = rules.derivation(self.view.claims.values().next()?);
        let born = later(self.now, -derivation.age_threshold?);
        let mut by_age = self.by_deadline.iter().filter_map(|((_, created, _), id)| Some((*created, self.hosts.get(*id)?))).peekable();
        let due = Vec::from_iter(std::iter::from_fn(|| Some(by_age.next_if(|(created, _)| *created < Some(born))?.1)));
        let queue = Queue::of(self, &due, marks);
        let mut hosts = self.changing();
        hosts.extend(by_age.next().map(|(_, next)| next));
        let mut judged = Vec::from_iter(select::in_this_pass(&queue.candidates, self.now, config.cadence).copied());
        let mut untainted = BTreeMap::new();
        let mut without_turn = BTreeSet::new();
        if part == Part::FreeCandidates {
            let next_window = rules.schedule.next_start(self.now).filter(|_| !rules.schedule.always_open)?;
            judged = queue.free(&judged, later(next_window, derivation.t_rot))?;
            untainted.extend(queue.untainted().map(|(index, host)| (host.node.clone(), index)));
            hosts.extend(queue.first().into_iter().chain(queue.untainted().map(|(_, host)| host)));
            let is_skipped = |host: &&&Host| !marks.claims.contains_key(&host.claim) && judged.iter().all(|free| free.id != host.id);
            without_turn.extend(hosts.iter().filter(is_skipped).map(|host| host.claim.clone()));
            hosts.extend(&judged);
        } else {
            hosts.extend(due);
            hosts.extend(self.view.marked.keys().filter_map(|node| self.host(node)));
        }
        hosts.sort_unstable_by_key(|host| host.id);
        hosts.dedup_by_key(|host| host.id);
        judged.truncate(self.candidates_read(&policy.settings, marks));
        let facts = self.foreseen_for_marks(marks, &judged, hosts.iter().copied());
        let partial = self.reduced_to(hosts.into_iter().filter_map(|host| self.view.claims.get(&host.claim)), facts);
        Some(Partial { outside: self.view.claims.len() - partial.claims.len(), untainted, without_turn, ..partial })
    }

    /// The hosts that come or go, that passes have written on, or that have a placeholder.
    fn changing(&self) -> Vec<&Host> {
        let longest = TimeDelta::seconds(self.model.launch.end() + self.model.register.end());
        let newest = self.by_deadline.keys().rev().take_while(|(_, created, _)| *created >= Some(self.now - longest));
        let claims = newest.map(|(.., claim)| claim).chain(&self.written).chain(&self.protected).map(String::as_str);
        let names = claims.chain(self.view.placeholders.values().filter_map(|pod| node_of(pod)));
        let drifted = self.drift.hosts.iter().filter_map(|(_, id)| self.hosts.get(*id));
        names.filter_map(|name| self.host(name)).chain(drifted).chain(self.hosts.leaving()).chain(self.hosts.unready()).collect()
    }

    /// A window begins with one node. After it, a pass reads all that it looks at.
    fn candidates_read(&self, settings: &Settings, marks: &Marks) -> usize {
        let gone = marks.claims.keys().filter(|claim| !self.host_of.contains_key(*claim)).count();
        if marks.in_flight() >= settings.at_once.of(self.by_deadline.len()) + gone || !is_open(&self.windows, self.now) {
            0
        } else if gone > 0 || self.has_rotated_since(self.windows.iter().rfind(|window| window.start <= self.now)) {
            usize::MAX
        } else {
            usize::from(marks.in_flight() == 0)
        }
    }
}
