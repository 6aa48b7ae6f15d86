//! Estimates when and how each node of a NodePool will be replaced, from the current state.
//!
//! The estimate ignores future failures, later changes to Pods or PDBs, and cluster-wide limits. A node that is held,
//! protected or behind a gate only gets the latest time at which it is replaced or expires.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;

use super::{
    failed_rollouts::{self, FailedRollouts},
    repairs, successor,
};
use crate::{
    api::{
        karpenter::NodeClaim,
        state::Due,
        time::{Time, later},
    },
    candidates::{Candidate, Rules, is_opted_out},
    policy::{
        Settings,
        drift::{self, keeps_node},
    },
    rotation::{
        blocker::Blocker,
        blocker_table::{BlockerKind, Urgency},
        blockers::{gates, overrides, replacement, rollout_stop},
        context::{Config, PoolContext, Schedules},
        deadline::last_chance,
        records::Records,
        recovery::{progress, repair},
        step::{Assessment, Drift, InFlight},
        turn::Turn,
    },
    schedule::derive::Derivation,
    stored::canary::Verdict,
    view::{Missing, Need, View},
};

mod hanging;
mod holds;
mod queue;
mod retry;

use holds::check_hold;
use queue::{Queued, assign_starts};

pub use retry::DespiteHalt;

pub use crate::rotation::blockers::last_resort::LastResort;

/// The holds of the nodes whose Pods were read, by NodeClaim.
pub type HeldNodes = BTreeMap<String, Option<Held>>;

/// Why a node is held, and what happens if the hold remains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub why: String,
    pub last_resort: LastResort,
    /// Whether a request destroys local volumes, even if another hold delays that.
    pub loses_data: bool,
    /// What a drain would lose, each with the change that ends its hold.
    pub losses: Vec<String>,
    /// Its turns now, at its last chance and at its last moment. Commands drop the Pods of a large cluster, so they are kept.
    turns: [Turn; 3],
}

/// What is expected to happen to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is being replaced or deleted.
    Leaving,
    /// Its rotation starts at this time.
    Replaced(Time),
    /// Its rotation starts at this time despite a hold, or earlier if the hold ends.
    LastChance(Time),
    /// Karpenter replaces it for drift, at any hour.
    Drifts,
    /// It expires at this time, without a rotation.
    Expires(Time),
    /// It waits for a gate that may open by itself, or for its Jobs, for an unknown time.
    Waits,
    /// It is not replaced, and never expires.
    Stays,
}

/// The reason why a node is not replaced normally.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    NoPolicy,
    /// Its Node has `do-not-disrupt`.
    Protected,
    Held(Held),
    Gate(Blocker),
    /// Its NodePool can't be evaluated, because of this error.
    NotEvaluated(String),
    /// The API server rejects its rotation, or its attempts keep failing.
    NeedsRepair(String),
    NotReady,
    /// No window opens between its due time and its deadline.
    NoWindow,
    /// The windows before its deadline are filled by other nodes.
    NoPlace,
    /// It has drifted, but never expires, and a NodePool disruption budget forbids every disruption.
    KeptByBudget,
}

/// The estimate for one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEstimate {
    pub claim: String,
    pub node: Option<String>,
    pub created: Time,
    pub deadline: Option<Time>,
    /// Why the node is due, and from when. It is `None` if the node never becomes due.
    pub due: Option<(Due, Time)>,
    /// When its backoff after a failed attempt ends.
    pub backoff_until: Option<Time>,
    pub fate: Fate,
    pub obstacle: Option<Obstacle>,
    /// Why it gets its start although its NodePool is halted.
    pub despite_halt: Option<DespiteHalt>,
    /// Whether its Pods and its Node were read. Otherwise it may be held or protected.
    pub is_checked: bool,
}

/// The estimate for all nodes of a NodePool.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Estimate {
    /// The nodes, in the order in which they are replaced or expire.
    pub nodes: Vec<NodeEstimate>,
    /// The expected length of one rotation.
    pub rotation: TimeDelta,
    /// The progress of the NodePool's move to its successor, as sentences.
    pub moving: Option<String>,
}

/// The inputs of a decision, from which estimates are computed.
#[derive(Clone, Copy)]
pub struct Basis<'a> {
    pub view: &'a View,
    pub now: Time,
    pub config: &'a Config,
    pub schedules: &'a Schedules,
    pub records: &'a Records,
}

impl Fate {
    /// Returns when the node's rotation starts or the node expires, if that is known.
    pub fn at(self) -> Option<Time> {
        match self {
            Self::Replaced(at) | Self::LastChance(at) | Self::Expires(at) => Some(at),
            Self::Leaving | Self::Drifts | Self::Waits | Self::Stays => None,
        }
    }

    /// Returns when the node's rotation starts, or `None` if none is expected.
    pub fn start(self) -> Option<Time> {
        self.at().filter(|_| !matches!(self, Self::Expires(_)))
    }
}

impl Estimate {
    /// Returns the due node whose rotation starts next and its time, apart from those that wait for their last chance.
    pub fn next_start(&self, now: Time) -> Option<(&NodeEstimate, Time)> {
        self.nodes
            .iter()
            .filter(|node| node.is_due(now))
            .find_map(|node| if let Fate::Replaced(at) = node.fate { Some((node, at)) } else { None })
    }
}

impl NodeEstimate {
    pub fn is_due(&self, now: Time) -> bool {
        self.due.is_some_and(|(_, since)| since <= now)
    }

    /// Returns what blocks the node's drain, if the drain is stuck.
    pub fn hangs_on(&self) -> Option<&str> {
        match (self.fate, &self.obstacle) {
            (Fate::Leaving, Some(Obstacle::Held(held))) => Some(&held.why),
            _ => None,
        }
    }

    /// Returns how long its drain waits for the Pods that hold it, until Karpenter deletes them, if it does.
    pub fn forced_after(&self) -> Option<TimeDelta> {
        self.last_resort().and_then(LastResort::forced_after)
    }

    /// Returns what happens to it if it is held, and that remains.
    pub fn last_resort(&self) -> Option<LastResort> {
        if let Some(Obstacle::Held(held)) = &self.obstacle { Some(held.last_resort) } else { None }
    }

    /// Returns what keeps it from being drained because that would be lost, if it is due.
    pub fn losses(&self, now: Time) -> &[String] {
        match &self.obstacle {
            Some(Obstacle::Held(held)) if self.is_due(now) => &held.losses,
            _ => &[],
        }
    }

    /// Whether a halted NodePool tries its AMI with this node.
    pub fn is_retry_of_halt(&self) -> bool {
        self.despite_halt.is_some() && matches!(self.fate, Fate::Replaced(_))
    }

    /// Whether it starts as soon as moved workloads are Ready, so that its time is only an upper bound.
    pub fn awaits_settling(&self) -> bool {
        matches!((self.fate, &self.obstacle), (Fate::Replaced(_), Some(Obstacle::Gate(gate))) if gate.kind == BlockerKind::Settling)
    }

    /// Whether it waits because two rollouts have failed.
    pub fn awaits_end_of_stop(&self) -> bool {
        matches!(&self.obstacle, Some(Obstacle::Gate(gate)) if gate.kind == BlockerKind::TwoFailedRollouts)
    }

    /// Returns a sort key: nodes that are being replaced come first, then the others by time, and those without a time
    /// last.
    pub fn order(&self) -> impl Ord + use<> {
        (self.fate != Fate::Leaving, self.fate.at().unwrap_or(Time::MAX_UTC), self.created)
    }
}

impl Basis<'_> {
    /// Checks these NodeClaims for lasting holds, and stores the results in `holds`. Returns the cluster data that must
    /// still be read to check the remaining ones.
    pub fn add_holds(self, pool: &str, claims: &[String], holds: &mut HeldNodes) -> BTreeSet<Need> {
        let mut needs = BTreeSet::new();
        self.in_pool(pool, |context| {
            for claim in claims.iter().filter_map(|name| context.claim(name)) {
                match check_hold(context, claim) {
                    Ok(held) => drop(holds.insert(claim.metadata.name.clone(), held)),
                    Err(Missing(missing)) => needs.extend(missing.into_iter().filter(|need| !self.view.facts.failed.contains_key(need))),
                }
            }
        });
        needs
    }

    /// Estimates when and how each node of the assessed NodePool will be replaced.
    pub fn estimate(self, assessment: &Assessment, holds: &HeldNodes) -> Estimate {
        self.in_pool(&assessment.pool, |context| of_pool(context, assessment, holds)).unwrap_or_default()
    }

    /// Returns the rollouts of this NodePool that need attention, as far as their Pods have been read.
    pub fn failed_rollouts(self, pool: &str) -> FailedRollouts {
        self.in_pool(pool, failed_rollouts::find).and_then(Result::ok).unwrap_or_default()
    }

    /// Calls `answer` with the context of this NodePool. Returns `None` if the NodePool doesn't exist.
    pub(super) fn in_pool<T>(self, name: &str, answer: impl FnOnce(&PoolContext<'_>) -> T) -> Option<T> {
        let claims: Vec<&NodeClaim> = self.view.claims_of(name).collect();
        let pool = self.view.pools.get(name)?;
        Some(answer(&PoolContext::new((self.view, self.now, self.config), (pool, &claims), self.records, self.schedules, 0)))
    }
}

/// Estimates what happens to each node: first without any rotation, and then with starts assigned to the coming
/// windows.
pub(super) fn of_pool(context: &PoolContext<'_>, assessment: &Assessment, holds: &HeldNodes) -> Estimate {
    let mut settings = context.settings().clone();
    settings.replace_drifted &= assessment.drift == Drift::ByPlaceholder;
    let rules = Rules::new(context.pool, &settings, context.schedule, context.config.cadence, context.now)
        .with_repairs(&context.stored.moved.canary);
    let upcoming = if context.policy.is_some() { rules.upcoming(context.claims) } else { Vec::new() };
    let mut upcoming: BTreeMap<String, Candidate> = upcoming.into_iter().map(|candidate| (candidate.claim.clone(), candidate)).collect();
    let halt_end = if assessment.are_nodes_bad { repair::end(context, &progress::observe_again(context)) } else { None };
    let gate = open_ended_gate(context, assessment, halt_end);
    let is_stuck = assessment.gates.iter().any(|gate| gate.kind == BlockerKind::StuckDrains);
    let slot_is_free = if is_stuck { hanging::first_release(context) } else { Some(context.now) };

    let stop = rollout_stop::blocker(context);
    let stop_of = |claim: &NodeClaim| stop.as_ref().filter(|stop| overrides::reason_for(context, claim, stop.kind) == Ok(None));

    let falls_back = gate.as_ref().is_some_and(|gate| gate.kind == BlockerKind::Headroom) && context.falls_back_when_full();

    let mut queue = Vec::new();
    let mut nodes = Vec::new();
    for (index, claim) in context.claims.iter().enumerate() {
        let candidate = upcoming.remove(&claim.metadata.name);
        let gate = gate.as_ref().filter(|gate| gate.closes_pool() || !rules.is_asked_for(claim));
        let node = estimate_without_rotation(context, assessment, claim, candidate.as_ref(), holds, gate);
        let may_start = falls_back || node.despite_halt.is_some() || gate.is_none_or(is_overridden_before_expiration);
        queue.extend(candidate.filter(|_| may_start).and_then(|candidate| {
            let from = earliest_start(context, claim, &node)?.max(slot_is_free?);
            let from = if node.despite_halt.is_some() { from.max(assessment.retry_from?) } else { from };
            let from = if candidate.due == Due::Asked { from } else { halt_end.into_iter().fold(from, Time::max) };
            let from = stop_of(claim).and_then(|stop| stop.until).into_iter().fold(from, Time::max);
            Some(Queued::new(context, assessment, (index, &node), claim, candidate, from))
        }));
        nodes.push(node);
    }
    let (settings, derivation) = pace(context, assessment, settings.clone(), nodes.iter().any(|node| node.despite_halt.is_some()));
    let from = first_start(context, assessment, derivation.t_rot_est + settings.cooldown_after);
    let mut starts = assign_starts(context, &settings, &derivation, from, &queue);
    retry::keep_first_canary(&nodes, &mut starts);
    for queued in &queue {
        let node = &mut nodes[queued.index];
        match starts.get(&queued.index) {
            Some(at) if node.obstacle.is_some() => node.fate = Fate::LastChance(*at),
            Some(at) => node.fate = Fate::Replaced(*at),
            None if node.obstacle.is_some() => {}
            None => node.obstacle = Some(why_too_late(context, assessment, queued, from)),
        }
    }
    name_gates_of_flights(assessment, &mut nodes);
    retry::name_reasons(&mut nodes);
    name_stop(context, stop_of, &mut nodes);
    name_settling(context, assessment, halt_end, &mut nodes);
    nodes.sort_by_key(NodeEstimate::order);
    Estimate { moving: successor::describe_progress(context), nodes, rotation: derivation.t_rot_est }
}

/// Returns the settings and the derivation at whose pace nodes start. In a halt, each waits for the outcome of the last.
fn pace(context: &PoolContext<'_>, assessment: &Assessment, mut settings: Settings, is_halted: bool) -> (Settings, Derivation) {
    let derivation = Derivation::of_pool(&settings, context.schedule, context.pool, context.size, context.config.cadence);
    let mut limit = assessment.derivation.filter(|current| current.is_pace_limited).and_then(|current| current.at_once.try_into().ok());
    if is_halted {
        (limit, settings.cooldown_after) = (Some(1), settings.cooldown_after.max(settings.settle_timeout));
    }
    let derivation = limit.map_or(derivation, |nodes| derivation.limited_to(nodes, &settings, context.schedule));
    (settings, derivation)
}

/// Sets the obstacle of each due node that waits for the end of a stop after failed rollouts.
fn name_stop<'a>(context: &PoolContext<'_>, stop_of: impl Fn(&NodeClaim) -> Option<&'a Blocker>, nodes: &mut [NodeEstimate]) {
    for node in nodes.iter_mut().filter(|node| matches!(node.fate, Fate::Replaced(_)) && context.is_due(&node.claim)) {
        if let Some(stop) = context.claim(&node.claim).and_then(&stop_of) {
            node.obstacle.get_or_insert_with(|| Obstacle::Gate(stop.clone()));
        }
    }
}

/// Sets the obstacle of each due node that waits for the workloads of the last drain, in an open window. That includes
/// a halt that ends by their recovery, because a retry can start before its end.
fn name_settling(context: &PoolContext<'_>, assessment: &Assessment, halt_end: Option<Time>, nodes: &mut [NodeEstimate]) {
    let of_halt = halt_end.map(|_| Blocker::new(BlockerKind::Settling, "the workloads of the halt are recovering"));
    let gate = assessment.gates.iter().find(|gate| gate.kind == BlockerKind::Settling).or(of_halt.as_ref());
    let Some((gate, window)) = gate.zip(context.window()) else { return };
    for node in nodes {
        if matches!(node.fate, Fate::Replaced(_)) && node.due.is_some_and(|(_, from)| from < window.end) {
            node.obstacle.get_or_insert_with(|| Obstacle::Gate(gate.clone()));
        }
    }
}

/// Sets the obstacle of each node whose rotation is in flight and stopped by a gate, even if that gate opens in time.
fn name_gates_of_flights(assessment: &Assessment, nodes: &mut [NodeEstimate]) {
    for flight in assessment.flights() {
        if let Some(gate) = &flight.gate
            && let Some(node) = nodes.iter_mut().find(|node| node.claim == flight.claim)
        {
            node.obstacle.get_or_insert_with(|| Obstacle::Gate(gate.clone()));
        }
    }
}

/// Returns the gate that blocks the NodePool for an unknown time, preferring one that needs a user's action.
fn open_ended_gate(context: &PoolContext<'_>, assessment: &Assessment, halt_end: Option<Time>) -> Option<Blocker> {
    // Passes list a halt as a gate only when it stops a start.
    let of_successor = gates::halted_successor(context);
    let halt =
        assessment.are_nodes_bad.then(|| Blocker::new(BlockerKind::NewNodesBad, "the NodePool is halted, because its new nodes are bad"));
    let closed = assessment
        .gates
        .iter()
        .chain(&halt)
        .chain(&of_successor)
        .filter(|gate| gate.is_open_ended())
        .filter(|gate| gate.kind != BlockerKind::NewNodesBad || halt_end.is_none())
        .min_by_key(|gate| (!gate.is_lasting(), is_overridden_before_expiration(gate)))
        .cloned();
    // Passes find this gate only while a window is open. A node whose Pods were not read is no spare one.
    let has_room = || context.taken_slots() > 0 || replacement::has_spare_node(context) == Ok(true);
    let is_full = || context.destination.full().filter(|_| !has_room());
    closed.or_else(|| {
        Some(Blocker::new(BlockerKind::Headroom, format!("spec.limits has no headroom for a replacement node ({})", is_full()?)))
    })
}

/// Whether a gate that doesn't open by itself is overridden before the nodes expire.
fn is_overridden_before_expiration(gate: &Blocker) -> bool {
    gate.kind == BlockerKind::StuckDrains || (gate.is_lasting() && gate.kind.overridden_by().contains(&Urgency::LastMoment))
}

/// Estimates what happens to a node if no new rotation replaces it, and finds any obstacle to a rotation.
fn estimate_without_rotation(
    context: &PoolContext<'_>,
    assessment: &Assessment,
    claim: &NodeClaim,
    candidate: Option<&Candidate>,
    holds: &HeldNodes,
    gate: Option<&Blocker>,
) -> NodeEstimate {
    let name = &claim.metadata.name;
    let of_pool = context.view.nodes_of_pool(context.name()).ok();
    let is_protected = claim.node().and_then(|node| of_pool?.get(node)).is_some_and(|node| is_opted_out(node));
    let held = holds.get(name).cloned().flatten();
    let flight = assessment.flights().find(|flight| flight.claim == *name);
    let repair = repairs::from_stored_state(context, claim);
    let awaits_jobs = held.as_ref().is_some_and(|held| matches!(held.last_resort, LastResort::AfterJobs(_)));
    let spares_jobs = held.as_ref().is_some_and(|held| held.last_resort.spares_jobs_until().is_some());
    let is_stopped = |flight: &InFlight| flight.gate.is_some() || repair.is_some() || (held.is_some() && context.is_anchored(name));
    let is_leaving = flight.is_some_and(|flight| !flight.awaits_jobs && !is_stopped(flight)) || claim.is_leaving();
    let is_stopped_by_budget = drift::is_stopped(context.pool);
    let drifts = claim.drifted_at().is_some() && !is_stopped_by_budget && !is_protected && held.is_none();
    let is_kept = candidate.is_none() && claim.drifted_at().is_some() && keeps_node(context.pool, context.settings(), claim);
    let obstacle = match held {
        _ if is_leaving || drifts => None,
        _ if context.policy.is_none() => Some(Obstacle::NoPolicy),
        _ if is_kept => Some(Obstacle::KeptByBudget),
        _ if is_protected => Some(Obstacle::Protected),
        _ if let Some(repair) = repair => Some(Obstacle::NeedsRepair(repair.why)),
        Some(held) => Some(Obstacle::Held(held)),
        None if gate.is_some() => gate.cloned().map(Obstacle::Gate),
        None if context.is_due(name) && !claim.is("Ready") => Some(Obstacle::NotReady),
        None => None,
    };
    let may_open = matches!(obstacle, None | Some(Obstacle::Gate(_) | Obstacle::Held(_))) && gate.is_some_and(|gate| !gate.is_lasting());
    let fate = match claim.deadline() {
        _ if is_leaving => Fate::Leaving,
        _ if drifts => Fate::Drifts,
        _ if may_open && candidate.is_some() => Fate::Waits,
        _ if spares_jobs && gate.is_none() && matches!(obstacle, Some(Obstacle::Held(_))) => Fate::Waits,
        Some(deadline) => Fate::Expires(deadline),
        None if awaits_jobs && gate.is_none() => Fate::Waits,
        None => Fate::Stays,
    };
    let in_flight = flight.and_then(|flight| Some((flight.due?, context.now)));
    NodeEstimate {
        claim: name.clone(),
        node: claim.node().map(str::to_owned),
        created: claim.metadata.creation_timestamp.unwrap_or(context.now),
        deadline: claim.deadline(),
        due: in_flight.or(candidate.map(|candidate| (candidate.due, candidate.triggered_at))),
        backoff_until: context.rules().backoff_until(claim),
        fate,
        obstacle,
        despite_halt: gate.filter(|gate| gate.kind == BlockerKind::NewNodesBad).map(|_| DespiteHalt::of(context, claim)),
        is_checked: holds.contains_key(name) && of_pool.is_some(),
    }
}

/// Returns the earliest time at which this node's rotation can start, regardless of windows and slots. Returns `None`
/// if no rotation will replace it.
fn earliest_start(context: &PoolContext<'_>, claim: &NodeClaim, node: &NodeEstimate) -> Option<Time> {
    let (due, due_at) = node.due.filter(|_| !matches!(node.fate, Fate::Leaving | Fate::Drifts))?;
    let from = due_at.max(node.backoff_until.unwrap_or(due_at));
    let by_deadline = || Some(from.max(overrides::from_last_chance(context, claim)?));
    let from = if node.despite_halt == Some(DespiteHalt::LastChance) { by_deadline()? } else { from };
    let held = match &node.obstacle {
        None => return Some(from),
        Some(Obstacle::Held(_)) if node.despite_halt == Some(DespiteHalt::Canary) => return None,
        Some(Obstacle::Held(held)) => held,
        Some(Obstacle::Gate(gate)) if matches!(gate.kind, BlockerKind::StuckDrains | BlockerKind::NewNodesBad) => return Some(from),
        Some(Obstacle::Gate(gate)) if gate.kind == BlockerKind::Headroom => return Some(from.max(last_chance(context, claim)?)),
        Some(Obstacle::Gate(gate)) if is_overridden_before_expiration(gate) => return by_deadline(),
        Some(_) => return None,
    };
    match held.last_resort {
        LastResort::AfterJobs(None) | LastResort::OnlyBeforeExpiration => Some(from.max(last_chance(context, claim)?)),
        LastResort::AfterJobs(Some(until)) => Some(from.max(until)),
        resort if due == Due::Asked && resort.can_drain() => Some(from),
        resort if resort.lets_expire() => None,
        resort => resort.spares_jobs_until().map(|until| from.max(until)).or_else(by_deadline),
    }
}

/// Returns the earliest time at which the NodePool can start a rotation: its timed gates have ended, and a slot is
/// free. Until a canary has passed, there is one slot, but a rotation that finds no capacity doesn't keep it.
/// `slot_time` is how long a rotation occupies its slot.
fn first_start(context: &PoolContext<'_>, assessment: &Assessment, slot_time: TimeDelta) -> Time {
    let has_passed = matches!(context.stored.moved.canary.verdict, Verdict::Passed(_));
    let slots = if has_passed || context.settings().settle_timeout.is_zero() { context.max_surge() } else { 1 };
    let oldest = assessment.in_slots().next().filter(|_| context.taken_slots() >= slots && !assessment.can_start);
    let after_flight = oldest.map(|flight| later(flight.begun.unwrap_or(context.now), slot_time).max(context.horizon()));
    // The first slot is free sooner unless all have a held node.
    let after_hold = oldest.and_then(|_| assessment.in_slots().map(|flight| hanging::release_of_held(context, &flight.claim)).min()?);
    assessment.gates.iter().filter_map(|gate| gate.until).chain(after_flight).chain(after_hold).fold(context.now, Time::max)
}

/// Returns why a queued node got no start before its deadline: no window opens in time, a gate lasts too long, or the
/// windows are full.
fn why_too_late(context: &PoolContext<'_>, assessment: &Assessment, queued: &Queued, from: Time) -> Obstacle {
    let deadline = queued.candidate.deadline.unwrap_or(Time::MAX_UTC);
    let opens_in_time = |from: Time| context.open_from(from.max(queued.from)).next().is_some_and(|open| open.start < deadline);
    let last_gate =
        assessment.gates.iter().filter(|gate| gate.until.is_some() && gate.kind != BlockerKind::WindowClosed).max_by_key(|gate| gate.until);
    match last_gate {
        _ if !opens_in_time(context.now) => Obstacle::NoWindow,
        Some(gate) if gate.kind == BlockerKind::Frozen || !opens_in_time(from) => Obstacle::Gate(gate.clone()),
        Some(_) | None => Obstacle::NoPlace,
    }
}
