//! Most passes have to do with a few NodeClaims, however large the pool. They are decided on a partial View.
//! A decision that the other NodeClaims could change is thrown away, and made again on the whole View.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chrono::TimeDelta;

use super::{PoolWorld, pods::Phase};
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        shared::Shared,
        state::retry_count,
        time::{Time, later},
    },
    candidates::Rules,
    effect::{Effect, PoolWrite},
    pods::node_of,
    policy::{Way, resolve::governing},
    rotation::{
        decide::Schedules,
        notice::Notice,
        step::{Action, Planned, Start, Step},
    },
    schedule::window::Occurrence,
    view::{Facts, Need},
    world::history::is_open,
};

/// A start on a partial View passes over no more held nodes than this. Every pass looks at that many candidates.
const HELD: usize = 40;
/// A pass looks at no more candidates.
const CANDIDATES: usize = 100;

type Claims = BTreeMap<String, Shared<NodeClaim>>;

impl PoolWorld {
    /// The NodeClaims that passes or operators have written on, those that came during the attempt in flight, and the
    /// placeholder's. If a rotation `may_start`, the most urgent ones, too. `None` if that can't be enough.
    pub fn partial_view(&self, may_start: bool) -> Option<(Claims, Facts)> {
        if self.view.policies.values().any(|policy| policy.settings.uses_drift()) || self.has(keys::RESTART_REQUESTED) {
            return None;
        }
        let claim = |name: &String| self.view.claims.get(name);
        let claim_on = |node: &String| claim(&self.host(node)?.claim);
        let written = self.written.iter().filter_map(claim);
        let attempts = written.clone().filter(|claim| !claim.metadata.is_deleting());
        let started = attempts.filter_map(|claim| claim.metadata.stamp(keys::STARTED_AT).time()).min();
        let is_new = |claim: &&Shared<NodeClaim>| started.is_some() && claim.metadata.creation_timestamp > started;
        let hosts = self.view.placeholders.values().filter_map(|pod| claim_on(pod.spec.as_ref()?.node_name.as_ref()?));
        // Under blackouts or `maxAge`, all claims decide whether one is due.
        let has_queue = self.view.policies.values().any(|policy| policy.settings.has_queue());
        if has_queue && (may_start || !hosts.clone().all(|host| is_new(&host))) {
            return None;
        }
        let new = self.hosts.iter().rev().filter_map(|(_, host)| claim(&host.claim)).take_while(is_new);
        // An attempt cordons nodes that never became Ready.
        let new = new.chain(self.hosts.unready().filter_map(|host| claim(&host.claim)));
        // No new node is reaped while another one leaves.
        let new = new.chain(self.hosts.leaving().filter_map(|host| claim(&host.claim)));
        let urgent = self.urgent(may_start);
        let facts = self.foreseen(&urgent);
        let marked = self.view.marked.keys().filter_map(claim_on);
        let claims = written.chain(new).chain(hosts).chain(urgent).chain(marked);
        Some(self.reduced_to(claims.map(|claim| &claim.metadata.name), facts))
    }

    /// The same for a pool that Karpenter rotates: the NodeClaims that are due, the next one, and those that come or go.
    pub fn partial_view_for_marks(&self, schedules: &Schedules, cadence: TimeDelta) -> Option<(Claims, Facts)> {
        let pool = self.view.pools.get(&self.name)?;
        let policy =
            *governing(&self.view.policies, &pool.metadata.labels).first().filter(|policy| policy.settings.by == Way::Karpenter)?;
        let needs_all = [keys::RESTART_REQUESTED, keys::DRIFT_WATCH, keys::ACTIVE_ROTATION].into_iter().any(|key| self.has(key));
        let counts_nodes = pool.spec.limits.as_ref().is_some_and(|limits| limits.contains_key("nodes"));
        if needs_all || counts_nodes || !self.is_uniform || policy.settings.has_queue() {
            return None;
        }
        let rules = Rules::new(pool, &policy.settings, schedules.get(&policy.name)?, cadence, self.now);
        let age = rules.derivation(self.view.claims.values().next()?).age_threshold?;
        let due = self.by_deadline.iter().take_while(|(_, created, _)| *created <= Some(later(self.now, -age))).count();
        let oldest = self.by_deadline.iter().take(due + 1).map(|(.., claim)| claim);
        let longest = TimeDelta::seconds(self.model.launch.end() + self.model.register.end());
        let newest =
            self.by_deadline.iter().rev().take_while(|(_, created, _)| *created >= Some(self.now - longest)).map(|(.., claim)| claim);
        let nodes = self.view.placeholders.values().filter_map(|pod| node_of(pod)).chain(self.view.marked.keys().map(String::as_str));
        let ids = nodes.filter_map(|node| self.host_of.get(node)).chain(self.drift.hosts.iter().map(|(_, id)| id));
        let hosts = ids.filter_map(|id| self.hosts.get(*id)).chain(self.hosts.leaving()).chain(self.hosts.unready());
        let names = oldest.chain(newest).chain(&self.written).chain(hosts.map(|host| &host.claim));
        let places = policy.settings.at_once.of(self.by_deadline.len()).saturating_sub(self.written.len());
        Some(self.reduced_to(names, self.foreseen_for_marks(due, places)))
    }

    /// These NodeClaims, and the facts with no other Nodes of the pool than theirs.
    fn reduced_to<'a>(&self, names: impl Iterator<Item = &'a String>, mut facts: Facts) -> (Claims, Facts) {
        let names = BTreeSet::from_iter(names);
        let claims: Claims = names.into_iter().filter_map(|name| Some((name.clone(), self.view.claims.get(name)?.clone()))).collect();
        let nodes = claims.values().filter_map(|claim| self.nodes.get_key_value(claim.node()?));
        let nodes = nodes.map(|(name, node)| (name.clone(), node.clone())).collect();
        facts.nodes_of_pool.insert(self.name.clone(), Arc::new(nodes));
        (claims, facts)
    }

    /// The facts about marks that wait, the candidates, the nodes whose budgets these may share, drains that are over, and
    /// the newest Node.
    fn foreseen_for_marks(&self, due: usize, places: usize) -> Facts {
        let is_waiting = |claim: &&String| self.host(claim).is_some_and(|host| !host.disrupted && host.deleting.is_none());
        let waiting = self.written.iter().filter(is_waiting);
        let due = self.by_deadline.iter().take(due).map(|(.., claim)| claim);
        let next: Vec<&String> = due.filter(|claim| !self.written.contains(*claim)).take(self.candidates_read(places)).collect();
        let in_flight = self.written.iter().filter(|_| !next.is_empty());
        let drained = self.hosts.leaving().filter(|host| host.ending).map(|host| &host.claim);
        let names: BTreeSet<&String> = waiting.chain(in_flight).chain(drained).chain(next.iter().copied()).collect();
        let claims = names.into_iter().filter_map(|claim| self.view.claims.get(claim));
        let mut facts = self.foreseen(&Vec::from_iter(claims));
        let newest = self.by_deadline.iter().rev().find_map(|(.., claim)| self.view.claims.get(claim)?.node());
        if let Some(node) = newest {
            self.answer(&Need::Node(node.into()), &mut facts);
        }
        facts
    }

    /// A window begins with one node. After it, most candidates wait for a budget, so a pass reads them all.
    fn candidates_read(&self, places: usize) -> usize {
        if places == 0 || !is_open(&self.windows, self.now) {
            0
        } else if self.has_rotated_since(self.windows.iter().rfind(|window| window.start <= self.now)) {
            CANDIDATES
        } else {
            usize::from(self.written.is_empty())
        }
    }

    fn has_rotated_since(&self, window: Option<&Occurrence>) -> bool {
        let rotated = self.view.pools.get(&self.name).and_then(|pool| pool.metadata.stamp(keys::LAST_ROTATION_AT).time());
        window.is_some_and(|window| Some(window.start) <= rotated)
    }

    /// The NodeClaims with the first deadlines, up to the first one that nothing holds. Empty if nothing may start.
    /// Those that a budget holds are left out once a pass has told of one.
    pub fn urgent(&self, may_start: bool) -> Vec<&Shared<NodeClaim>> {
        let may_go = |id: &u32| {
            self.may_evict(*id) && self.protection(*id).is_none() && self.pods.get(id).is_some_and(|pod| pod.phase != Phase::Ending)
        };
        let pods = |claim: &String| self.host(claim).into_iter().flat_map(|host| &host.pods);
        let is_refused = |id: &u32| !self.may_evict(*id) && self.pods.get(id).is_some_and(|pod| pod.phase == Phase::Ready);
        let is_told = self.conditions.contains_key(Reason::NodeHeld.about().name);
        let first =
            self.by_deadline.iter().map(|(.., claim)| claim).take(if may_start && is_open(&self.windows, self.now) { HELD } else { 0 });
        let count = first.clone().position(|claim| pods(claim).all(may_go)).map_or(0, |held| held + 1);
        first
            .take(count)
            .filter(|claim| !(is_told && pods(claim).any(is_refused)))
            .filter_map(|claim| self.view.claims.get(claim))
            .collect()
    }

    /// Whether the whole View would have given this step of a partial View. Its findings are taken out: they count claims.
    pub fn accepts(&self, step: &mut Step) -> bool {
        let seen = &step.assessment;
        step.events.retain(|notice| seen.findings.iter().all(|finding| finding.code.name() != notice.reason));
        let is_most_urgent = |start: &Start| {
            let free = self.urgent(true).pop().filter(|free| retry_count(&free.metadata) == 0);
            free.is_some_and(|free| start.candidate.claim == free.metadata.name)
        };
        let is_same = match step.action {
            Action::AwaitSurge | Action::Drain | Action::AwaitDrain => seen.in_flight.is_some(),
            Action::Complete | Action::Expire | Action::Rollback => seen.in_flight.is_some(),
            Action::Gated => seen.gates.iter().any(|gate| gate.until.is_some()),
            Action::Start => step.start.as_ref().is_some_and(is_most_urgent),
            _ => false,
        };
        // Only the first notice of each reason is kept.
        let is_known = |notice: &Notice| self.conditions.contains_key(notice.reason);
        // A window with a rotation is not missed, whatever else was due.
        let is_settled = |planned: &Planned| {
            matches!(planned.effect, Effect::Pool(_, PoolWrite::SettleWindows { .. }))
                && self.has_rotated_since(self.windows.iter().rfind(|window| window.end <= self.now))
        };
        is_same && step.before.iter().all(|planned| is_settled(planned) || is_about_pods(planned)) && step.events().all(is_known)
    }

    fn has(&self, key: &str) -> bool {
        self.view.pools.values().any(|pool| pool.metadata.annotation(key).is_some())
    }
}

/// Whether a write only keeps the record of moved workloads.
pub fn is_about_pods(planned: &Planned) -> bool {
    matches!(planned.effect, Effect::Pool(_, PoolWrite::Note { key: keys::MOVED, .. }))
}

/// The place of a claim among the candidates that nobody has asked for.
pub(super) fn place(claim: &NodeClaim) -> (Time, Option<Time>, String) {
    (claim.deadline().unwrap_or(Time::MAX_UTC), claim.metadata.creation_timestamp, claim.metadata.name.clone())
}
