//! A ledger of all writes, kept without the engine's help. It checks the invariants of a rotation after each write.
//! The promises over time are those of [`crate::judges`].

use std::collections::{BTreeMap, BTreeSet};

use noderotation::{
    pass::PassReport,
    world::{history::Event, models::World},
};
use noderotation_core::{
    api::{
        events::Reason,
        karpenter::{NodeClaim, NodePool},
        keys,
        state::State,
        time::to_annotation,
    },
    effect::{ClaimWrite, Effect, End, Fresh, PlaceholderWrite, PoolWrite},
    pods::node_of,
    rotation::{
        notice::Notice,
        surge::pod::{PlaceholderState, claim_of, placeholder_name},
    },
    stored::{anchors::Anchor, slow_drains::SlowDrains, totals::Totals},
};

use crate::judges::snapshot::awaits_jobs;

/// A rotation in flight.
#[derive(Debug, Default)]
struct Rotation {
    /// Its surge was Ready, or it needs none.
    draining: bool,
    /// A failed attempt that no total has yet.
    failed: bool,
}

fn outcomes(Totals { outcomes, .. }: &Totals) -> [u64; 3] {
    [outcomes.success, outcomes.failure, outcomes.expired]
}

const SUCCESS: [u64; 3] = [1, 0, 0];
const FAILURE: [u64; 3] = [0, 1, 0];
const EXPIRED: [u64; 3] = [0, 0, 1];

/// The ledger.
#[derive(Default)]
pub struct Ledger {
    /// Violated invariants; later ones may follow from the first.
    pub wrong: Vec<String>,
    /// Every write.
    pub log: Vec<String>,
    /// Whether the operator spoils our annotations: then counters can be wrong.
    pub vandal: bool,
    pub calm: bool,
    /// The operator's do-not-disrupt and cordon on each Node.
    pub operator: BTreeMap<String, (Option<String>, bool)>,
    nodes: BTreeMap<String, usize>,
    /// Whether a pool has ever named a successor.
    has_moves: bool,
    /// The drains that have ever released their slots. The record may lose them.
    released: BTreeSet<String>,
    /// Whether the pass under way met a refusal.
    refusal: bool,
    /// By claim.
    current: BTreeMap<String, Rotation>,
    /// Claims whose success was told.
    completed: BTreeSet<String>,
    deleted: BTreeSet<String>,
    /// By reason and claim: how often a transition landed, less how often it was told.
    landed: BTreeMap<(String, String), i64>,
    leftovers: BTreeSet<String>,
    /// Whether a quota or a LimitRange refused every placeholder when the pass, which rehearses, began.
    is_refused: bool,
    /// Claims that this pass has anchored all the same. That is right for a held node, which is only cordoned.
    unrehearsed: BTreeSet<String>,
    /// Claims whose surge was Ready when the pass read the cluster.
    ready: BTreeSet<String>,
    pub rotations: u64,
}

pub fn anchor<'a>(world: &'a World, pool: &str) -> Option<&'a str> {
    world.view.pools[pool].metadata.annotation(keys::ACTIVE_ROTATION)
}

fn anchored(world: &World, pool: &str) -> Vec<String> {
    Anchor::all(&world.view.pools[pool].metadata).into_iter().map(|anchor| anchor.claim).collect()
}

/// The most rotations that a policy allows a pool of so many nodes.
fn max_surge(world: &World, nodes: usize) -> usize {
    world.view.policies.values().map(|policy| policy.settings.max_surge.count_in(nodes)).fold(1, usize::max)
}

/// The claims whose drains have released their slots.
fn slow_drains(world: &World) -> BTreeSet<String> {
    world.view.pools.values().flat_map(|pool| SlowDrains::read(&pool.metadata).claims.clone().into_keys()).collect()
}

impl Ledger {
    pub fn of(world: &World, vandal: bool, calm: bool) -> Self {
        let nodes = world.view.pools.keys().map(|name| (name.clone(), world.view.claims_of(name).count())).collect();
        Self { vandal, calm, nodes, ..Self::default() }
    }

    fn demand(&mut self, holds: bool, words: impl FnOnce() -> String) {
        if !holds {
            let words = words();
            self.log.push(format!("WRONG: {words}"));
            self.wrong.push(words);
        }
    }

    pub fn refused(&mut self, effect: &Effect) {
        self.refusal = true;
        if let Effect::Placeholder(PlaceholderWrite::Create { pod, .. }) = effect {
            let claim = claim_of(pod).unwrap_or_default();
            self.demand(!self.unrehearsed.contains(claim), || format!("(4) {claim} started although its rehearsal was refused"));
        }
    }

    /// A pass begins.
    pub fn begin(&mut self, world: &World, is_refused: bool) {
        self.refusal = false;
        self.leftovers = leftovers(world);
        self.is_refused = is_refused;
        self.unrehearsed.clear();
        self.ready.clear();
        self.may_read(world);
    }

    /// The pass under way may read the cluster as it is now.
    pub fn may_read(&mut self, world: &World) {
        self.ready.extend(world.view.claims.keys().filter(|claim| surge_runs(world, claim)).cloned());
    }

    /// A pass has ended: what was left over before it, and could be removed, is gone (2).
    pub fn end(&mut self, report: &PassReport, world: &World) {
        if !report.failed() && !self.refusal {
            let still: Vec<String> = leftovers(world).intersection(&self.leftovers).cloned().collect();
            self.demand(still.is_empty(), || format!("(2) a whole pass left over: {}", still.join(", ")));
        }
        // Once a NodePool has named a successor, only their sum says something.
        self.has_moves |= world.view.pools.values().any(|pool| pool.successor().is_some());
        let names = Vec::from_iter(world.view.pools.keys());
        for group in names.chunks(if self.has_moves { names.len() } else { 1 }) {
            let claims: usize = group.iter().map(|name| world.view.claims_of(name).count()).sum();
            let most: usize = group.iter().map(|name| self.most_claims(world, name)).sum();
            self.demand(!self.calm || claims <= most, || format!("(3) {group:?} have {claims} claims, and may have {most}"));
        }
    }

    /// Returns the NodeClaims that a pool had at first, with one more for each slot and each that Karpenter replaces.
    fn most_claims(&self, world: &World, name: &str) -> usize {
        let (had, anchored) = (self.nodes[name], anchored(world, name));
        let leaving = world.view.claims_of(name).filter(|claim| claim.metadata.is_deleting() && !anchored.contains(&claim.metadata.name));
        had + max_surge(world, had).max(anchored.len()) + leaving.count()
    }

    /// A write landed.
    pub fn landed(&mut self, effect: &Effect, before: Option<&NodePool>, after: Option<&Fresh>, world: &World) {
        self.log.push(format!("{} {effect}", to_annotation(world.now)));
        let pool = match effect {
            Effect::Pool(pool, _) => pool.as_str(),
            _ => world.pool_of(&effect.target().name).map_or("", |pool| &world.pools[pool].name),
        };
        match effect {
            Effect::Pool(_, PoolWrite::Anchor { claim, is_fallback, .. }) => self.started(claim, *is_fallback, before, world),
            Effect::Pool(_, PoolWrite::MirrorDraining { claim, surge, .. }) => {
                let ready = surge.is_none() || self.ready.contains(claim) || surge_runs(world, claim);
                self.demand(ready || self.vandal, || format!("(5) {claim} is to drain without a Ready surge"));
                if let Some(rotation) = self.current.get_mut(claim) {
                    rotation.draining = true;
                }
            }
            Effect::Claim(claim, ClaimWrite::SetFailed { .. }) => {
                self.note(Reason::RotationFailed, claim);
                if let Some(rotation) = self.current.get_mut(claim) {
                    rotation.failed = true;
                }
            }
            Effect::Claim(claim, ClaimWrite::SetExpired { .. }) => self.note(Reason::RotationExpired, claim),
            Effect::Claim(claim, ClaimWrite::Delete { uid }) => self.claim_deleted(claim, uid, world, pool),
            Effect::Unprotect { .. } => {
                let node = after.and_then(|after| if let Fresh::Pod(pod) = after { node_of(pod) } else { None });
                let drains = node.and_then(|node| world.node(node)).is_some_and(|node| node.metadata.is_deleting());
                self.demand(drains, || format!("(5) {effect}, and its node stays"));
            }
            _ => {}
        }
        self.totals(effect, before, after, world, pool);
        self.released.extend(slow_drains(world));
        for wrong in violations(world, &self.operator, &self.released) {
            self.demand(self.vandal, || wrong);
        }
    }

    fn note(&mut self, reason: Reason, claim: &str) {
        *self.landed.entry((reason.about().name.to_owned(), claim.to_owned())).or_default() += 1;
    }

    /// (1): a slot was free.
    fn started(&mut self, claim: &str, fallback: bool, before: Option<&NodePool>, world: &World) {
        self.rotations += 1;
        let mut there = before.map(|pool| Anchor::all(&pool.metadata)).unwrap_or_default();
        there.retain(|anchor| !world.view.claims.get(&anchor.claim).is_some_and(|claim| awaits_jobs(claim)));
        self.demand(there.len() < max_surge(world, world.view.claims.len()), || format!("(1) {claim} is anchored over {there:?}"));
        self.note(if fallback { Reason::ForcefulFallback } else { Reason::RotationStarted }, claim);
        self.unrehearsed.extend(self.is_refused.then(|| claim.to_owned()));
        self.current.insert(claim.into(), Rotation { draining: fallback, failed: false });
    }

    /// (5): only with a Ready surge, or as an announced fallback, and once.
    fn claim_deleted(&mut self, claim: &str, uid: &str, world: &World, pool: &str) {
        let once = self.deleted.insert(uid.to_owned());
        self.demand(once, || format!("(5) {claim} is deleted twice"));
        if self.vandal {
            return;
        }
        let anchor = Anchor::of(&world.view.pools[pool].metadata, claim);
        self.demand(anchor.is_some(), || format!("(5) {claim} is deleted without an anchor"));
        let fallback = anchor.is_some_and(|anchor| anchor.mode.is_some());
        let noted = self.current.get(claim).is_some_and(|rotation| rotation.draining);
        self.demand(fallback || noted, || format!("(5) {claim} is deleted without a Ready surge"));
    }

    /// (6): totals move in the writes that decide an outcome, by exactly that outcome.
    fn totals(&mut self, effect: &Effect, before: Option<&NodePool>, after: Option<&Fresh>, world: &World, pool: &str) {
        let (Some(was), Some(Fresh::NodePool(is))) = (before, after) else { return };
        let read = |totals: Result<Totals, String>| totals.unwrap_or_default();
        let (was_totals, is_totals) = (read(Totals::of(&was.metadata)), read(Totals::of(&is.metadata)));
        let mut expected = was_totals.clone();
        match effect {
            Effect::Pool(_, PoolWrite::Anchor { is_fallback: true, .. }) => expected.outcomes.fallback += 1,
            Effect::Pool(_, PoolWrite::SettleWindows { missed, .. }) => expected.window_missed += missed,
            Effect::Pool(_, PoolWrite::History { expired, forced, .. }) => {
                expected.drains_forced += u64::from(*forced);
                expected.nodes_expired += u64::from(*expired);
                let truth = world.history.iter().filter(|entry| entry.pool == pool && entry.event == Event::Expired).count() as u64;
                self.demand(self.vandal || expected.nodes_expired <= truth, || format!("(6) {effect}, but only {truth} have expired"));
            }
            Effect::Pool(_, PoolWrite::Release { claim, end, .. }) => {
                return self.released(claim, *end, &was_totals, &is_totals, world);
            }
            Effect::Pool(_, PoolWrite::SlowDrains { finished, .. }) if !finished.is_empty() => {
                finished.iter().for_each(|(claim, _)| self.note(Reason::RotationCompleted, claim));
                // It also adds their durations.
                expected = Totals { outcomes: expected.outcomes, ..is_totals.clone() };
                expected.outcomes.success += finished.len() as u64;
            }
            _ => {}
        }
        self.demand(self.vandal || expected == is_totals, || format!("(6) {effect} moved totals from {was_totals:?} to {is_totals:?}"));
    }

    fn released(&mut self, claim: &str, end: End, was: &Totals, is: &Totals, world: &World) {
        let counted = [0, 1, 2].map(|index| outcomes(is)[index].saturating_sub(outcomes(was)[index]));
        let rotation = self.current.remove(claim).unwrap_or_default();
        match counted {
            SUCCESS => self.note(Reason::RotationCompleted, claim),
            // Told by the write that marked it, or here if there was none.
            EXPIRED => self.note(Reason::RotationExpired, claim),
            _ => {}
        }
        if self.vandal {
            return;
        }
        let gone = !world.view.claims.contains_key(claim);
        let ungoverned = world.view.policies.is_empty();
        let state = world.view.claims.get(claim).map(|claim| State::of(&claim.metadata));
        let ours = world.view.claims.get(claim).is_some_and(|claim| self.deleted.contains(&claim.metadata.uid));
        let is_deleting = world.view.claims.get(claim).is_some_and(|claim| claim.metadata.is_deleting());
        // The API server may refuse the note on the claim.
        let is_expired = state == Some(State::Expired) || (is_deleting && self.refusal);
        let words = || format!("(6) the release of {claim} ({end:?}; {rotation:?}; {state:?}) counted {counted:?}");
        let right = match counted {
            // Governance that is lost ends a rotation without outcome, wherever it stands.
            [0, 0, 0] => {
                matches!(end, End::WithoutOutcome | End::NoRetry)
                    && (ungoverned || !(rotation.draining && gone) || slow_drains(world).contains(claim))
            }
            FAILURE => rotation.failed,
            SUCCESS => rotation.draining && gone && !rotation.failed,
            // A claim that somebody else deleted first is expired, even if we had marked it as draining.
            EXPIRED => (gone && !rotation.draining) || (is_expired && !ours),
            _ => false,
        };
        self.demand(right, words);
    }

    /// (7): told only what landed, and once.
    pub fn told(&mut self, notices: &[Notice], twice: bool) {
        let transitions =
            [Reason::RotationStarted, Reason::RotationCompleted, Reason::RotationFailed, Reason::RotationExpired, Reason::ForcefulFallback];
        for notice in notices.iter().chain(notices.iter().filter(|_| twice)) {
            if !transitions.iter().any(|reason| notice.is(*reason)) {
                continue;
            }
            let claim = notice.claim();
            let is_repeated = notice.is(Reason::RotationCompleted) && !self.completed.insert(claim.to_owned());
            self.demand(!is_repeated || self.vandal, || format!("(7) the success of {claim} was told before"));
            let left = self.landed.entry((notice.reason.to_owned(), claim.to_owned())).or_default();
            *left -= 1;
            let told = *left >= 0;
            let reason = notice.reason;
            self.demand(told || self.vandal, || format!("(7) {reason} of {claim} is told and did not land, or was told before"));
        }
    }

    /// Checks the end, after a long rest: nothing is in flight (8) or left over (2).
    pub fn rest(&mut self, world: &World) {
        let still = leftovers(world);
        self.demand(still.is_empty(), || format!("(2) left over at rest: {still:?}"));
        for name in world.view.pools.keys() {
            let anchor = anchor(world, name);
            self.demand(anchor.is_none(), || format!("(8) {anchor:?} is still in flight in pool {name} after a long rest"));
        }
    }
}

/// Violations of (1) and (3), which hold after every write. `operator` and `released` are as in [`Ledger`].
pub fn violations(world: &World, operator: &BTreeMap<String, (Option<String>, bool)>, released: &BTreeSet<String>) -> Vec<String> {
    // Without a policy, nothing starts, and nothing says any longer how many slots the rotations in flight had.
    let crowded = world.view.pools.keys().filter(|_| !world.view.policies.is_empty()).filter_map(|pool| {
        let in_flight = world.view.claims_of(pool).filter(|claim| matches!(State::of(&claim.metadata), State::Pending | State::Draining));
        // A NodeClaim that somebody else deleted stays `pending` if the API server rejects our last write to it.
        let is_over = |claim: &NodeClaim| claim.metadata.is_deleting() && State::of(&claim.metadata) == State::Pending;
        let count = in_flight.filter(|claim| !released.contains(&claim.metadata.name) && !is_over(claim) && !awaits_jobs(claim)).count();
        (count > max_surge(world, world.view.claims.len()).max(anchored(world, pool).len()))
            .then(|| format!("(1) {count} rotations are in flight in pool {pool}"))
    });
    let touched = world.pools.iter().flat_map(|pool| pool.nodes.iter()).filter(|(name, node)| {
        let is = (node.metadata.annotation(keys::DO_NOT_DISRUPT).map(str::to_owned), node.spec.unschedulable);
        node.metadata.label(keys::MARKED) != Some("true") && is != operator.get(*name).cloned().unwrap_or_default()
    });
    let touched = touched.map(|(name, _)| format!("(3) Node {name} is not as the operator left it"));
    touched.chain(crowded).collect()
}

/// The events of the models, as lines of a log.
pub fn history(world: &World) -> Vec<String> {
    world
        .history
        .iter()
        .map(|entry| format!("{} the world: {} {} {}", to_annotation(entry.at), entry.event, entry.claim, entry.detail))
        .collect()
}

/// Whether the placeholder of a claim really runs, on a Node that is Ready. Or it did, and has made room for rollouts.
pub fn surge_runs(world: &World, claim: &str) -> bool {
    match PlaceholderState::of(world.view.placeholders.get(&placeholder_name(claim)).map(|pod| &**pod)) {
        PlaceholderState::Running { node } => world.node(&node).is_some_and(|node| node.is_ready()),
        _ => {
            let record = world.view.claims.get(claim).and_then(|claim| claim.metadata.annotation(keys::ROLLOUTS));
            let record = record.and_then(|record| serde_json::from_str::<noderotation_core::stored::rollouts::Record>(record).ok());
            record.is_some_and(|record| world.node(&record.node).is_some_and(|node| node.is_ready()))
        }
    }
}

/// Placeholders and marks that belong to no rotation in flight.
pub fn leftovers(world: &World) -> BTreeSet<String> {
    let mut in_flight = slow_drains(world);
    in_flight.extend(world.view.pools.keys().flat_map(|pool| anchored(world, pool)));
    let is_left = |of: Option<&str>| of.is_none_or(|claim| !in_flight.contains(claim));
    let placeholders = world.view.placeholders.iter().filter(|(_, pod)| is_left(claim_of(pod)));
    let marked = world.pools.iter().flat_map(|pool| pool.nodes.values()).filter(|node| node.metadata.label(keys::MARKED) == Some("true"));
    let marked = marked.filter(|node| is_left(node.metadata.annotation(keys::SURGE_FOR)));
    placeholders.map(|(pod, _)| format!("Pod {pod}")).chain(marked.map(|node| format!("Node {}", node.metadata.name))).collect()
}
