//! Most passes have to do with a few NodeClaims, however large the pool. They are decided on a partial View.
//! A decision that the other NodeClaims could change is thrown away, and made again on the whole View.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{PoolWorld, pods::Phase};
use crate::{
    api::{
        encoded::Encoded,
        events::Reason,
        karpenter::{Node, NodeClaim},
        keys,
        marks::Marks,
        shared::Shared,
        state::retry_count,
        time::Time,
    },
    candidates::Bucket,
    effect::{Effect, PoolWrite},
    rotation::{
        context::Config,
        decide::Schedules,
        notice::Notice,
        step::{Action, Planned, Start, Step},
    },
    schedule::window::Occurrence,
    view::Facts,
    world::history::is_open,
};

mod marks;
mod queue;

/// A start on a partial View passes over no more held nodes than this. Every pass looks at that many candidates.
const HELD: usize = 40;

type Claims = BTreeMap<String, Shared<NodeClaim>>;

/// The kinds of partial Views.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// With marks: of the due NodeClaims, only those that may start.
    FreeCandidates,
    /// With marks: all that are due.
    DueClaims,
    /// By placeholder.
    Rotation { may_start: bool },
}

#[derive(Default)]
pub struct Partial {
    claims: Claims,
    marked: BTreeMap<String, Shared<Node>>,
    pub facts: Facts,
    /// The NodeClaims that a decision counts without seeing them.
    outside: usize,
    is_uncounted: bool,
    without_turn: BTreeSet<String>,
    /// The last of [`PoolWorld::urgent`].
    first_free: Option<Shared<NodeClaim>>,
    /// The Nodes of [`queue::Queue::untainted`].
    untainted: BTreeMap<String, usize>,
}

impl PoolWorld {
    /// `None` if this part can't be enough.
    pub fn partial_view(&self, part: Part, marks: &Encoded<Marks>, schedules: &Schedules, config: &Config) -> Option<Partial> {
        match part {
            Part::FreeCandidates | Part::DueClaims if marks.is_broken() => None,
            Part::FreeCandidates | Part::DueClaims => self.partial_view_for_marks(part, marks, schedules, config),
            Part::Rotation { may_start } => self.partial_view_for_placeholder(may_start),
        }
    }

    /// Whether the whole View would have given this step of a partial View.
    pub fn accepts(&self, part: Part, partial: &Partial, step: &mut Step) -> bool {
        match part {
            Part::FreeCandidates => self.fit_to_all_candidates(step, &partial.untainted),
            Part::DueClaims => true,
            Part::Rotation { .. } => self.accepts_for_placeholder(step, partial),
        }
    }

    /// The NodeClaims that passes or operators have written on, those that came during the attempt in flight, and the
    /// placeholder's. If a rotation `may_start`, the most urgent ones, too.
    fn partial_view_for_placeholder(&self, may_start: bool) -> Option<Partial> {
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
        let mut facts = self.foreseen(urgent.iter().filter_map(|claim| self.host(&claim.metadata.name)));
        if may_start {
            self.add_unbound_pods(&mut facts);
        }
        let marked = self.view.marked.keys().filter_map(claim_on);
        let first_free = urgent.last().copied().cloned();
        let partial = self.reduced_to(written.chain(new).chain(hosts).chain(urgent).chain(marked), facts);
        Some(Partial { is_uncounted: true, first_free, ..partial })
    }

    /// These NodeClaims, with no other Nodes of the pool than theirs.
    fn reduced_to<'a>(&self, claims: impl Iterator<Item = &'a Shared<NodeClaim>>, facts: Facts) -> Partial {
        let mut partial = Partial { facts, ..Partial::default() };
        let mut nodes = BTreeMap::new();
        for claim in claims {
            let is_new = partial.claims.insert(claim.metadata.name.clone(), claim.clone()).is_none();
            // No rule looks at the Node of a mark that drains.
            let is_read = |node: &&str| !(claim.metadata.is_deleting() && claim.is_marked()) || self.protected.contains(*node);
            let Some(node) = claim.node().filter(|_| is_new).filter(is_read).and_then(|node| self.nodes.get(node)) else { continue };
            if node.metadata.label(keys::MARKED).is_some() {
                partial.marked.insert(node.metadata.name.clone(), node.clone());
            }
            nodes.insert(node.metadata.name.clone(), node.clone());
        }
        partial.facts.nodes_of_pool.insert(self.name.clone(), Arc::new(nodes));
        partial
    }

    /// Exchanges the NodeClaims and the marked Nodes of the View with those of a partial one.
    pub fn swap_view(&mut self, partial: &mut Partial) {
        std::mem::swap(&mut self.view.claims, &mut partial.claims);
        std::mem::swap(&mut self.view.marked, &mut partial.marked);
        std::mem::swap(&mut self.view.outside.claims, &mut partial.outside);
        std::mem::swap(&mut self.view.outside.is_uncounted, &mut partial.is_uncounted);
        std::mem::swap(&mut self.view.outside.without_turn, &mut partial.without_turn);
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
            self.by_deadline.keys().map(|(.., claim)| claim).take(if may_start && is_open(&self.windows, self.now) { HELD } else { 0 });
        let count = first.clone().position(|claim| pods(claim).all(may_go)).map_or(0, |held| held + 1);
        first
            .take(count)
            .filter(|claim| !(is_told && pods(claim).any(is_refused)))
            .filter_map(|claim| self.view.claims.get(claim))
            .collect()
    }

    fn accepts_for_placeholder(&self, step: &Step, partial: &Partial) -> bool {
        let seen = &step.assessment;
        let is_most_urgent = |start: &Start| {
            let free = partial.first_free.as_ref().filter(|free| retry_count(&free.metadata) == 0);
            free.is_some_and(|free| start.candidate.claim == free.metadata.name)
        };
        // Nodes of one lifetime come due in the order of their deadlines.
        let is_none_due = || {
            let has_first = self.by_deadline.keys().next().is_some_and(|(.., first)| partial.claims.contains_key(first));
            self.is_uniform && has_first && seen.census.keys().all(|bucket| *bucket == Bucket::NotTriggered)
        };
        let is_same = match step.action {
            Action::Idle => is_none_due(),
            Action::AwaitSurge | Action::Drain | Action::AwaitDrain => seen.in_flight.is_some(),
            Action::Complete | Action::Expire | Action::Rollback => seen.in_flight.is_some(),
            Action::Gated => seen.gates.iter().any(|gate| gate.until.is_some()),
            Action::Start => step.start.as_ref().is_some_and(is_most_urgent),
            _ => false,
        };
        // Only the first notice of each reason is kept.
        let is_known = |notice: &Notice| self.conditions.contains_key(notice.reason);
        // A window with a rotation is not missed, whatever else was due.
        let has_rotated = || self.has_rotated_since(self.windows.iter().rfind(|window| window.end <= self.now));
        let needs_no_others = |planned: &Planned| is_about_pods(planned) || (is_about_windows(planned) && has_rotated());
        is_same && step.before.iter().all(needs_no_others) && step.events().all(is_known)
    }

    fn has(&self, key: &str) -> bool {
        self.view.pools.values().any(|pool| pool.metadata.annotation(key).is_some())
    }
}

/// Whether a write only keeps a record, and brings no further step.
pub fn is_final(planned: &Planned) -> bool {
    is_about_pods(planned) || is_about_windows(planned)
}

fn is_about_windows(planned: &Planned) -> bool {
    matches!(planned.effect, Effect::Pool(_, PoolWrite::SettleWindows { .. }))
}

fn is_about_pods(planned: &Planned) -> bool {
    matches!(planned.effect, Effect::Pool(_, PoolWrite::Note { key: keys::MOVED, .. }))
}

/// The place of a claim among the candidates that nobody has asked for.
pub(super) fn place(claim: &NodeClaim) -> (Time, Option<Time>, String) {
    (claim.deadline().unwrap_or(Time::MAX_UTC), claim.metadata.creation_timestamp, claim.metadata.name.clone())
}
