//! Unless a documented gate is closed, a due node that can be replaced is replaced, whatever is wrong with the others.
//! It may wait for its turn: the judge objects if the pool drains no node for too long.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        karpenter::NodeClaim,
        keys,
        time::{Time, later},
    },
    pods::template::refusal,
    policy::{AgeThreshold, Settings},
};

use super::{
    Ruling,
    gates::closed_gate,
    history::{History, Moment},
    limits::{capacity, fit_limits},
    snapshot::{Pool, Replica, Service, Snapshot, claim_of, command_begun, is_leaving},
};

/// Open gates for this long are enough for a drain that runs into its bound, a cooldown, and a new node.
const PATIENCE: TimeDelta = TimeDelta::hours(2);
/// A free slot is used within this time, also if the canary hangs or the replacement is slow.
const BESIDE_A_DRAIN: TimeDelta = TimeDelta::minutes(45);
/// A healthy Pod is Ready at this age.
const START: TimeDelta = TimeDelta::minutes(1);
const STEP: TimeDelta = TimeDelta::minutes(5);

/// The wait of one pool.
struct Wait {
    /// The time with open gates in which a node was ready to go, and none went.
    length: TimeDelta,
    /// The end of the last excuse. A node that failed before then may still back off.
    excused_until: Time,
}

pub fn a_due_node_that_can_be_replaced_is_replaced(history: &History) -> Ruling {
    if history.is_forged {
        return Ok(());
    }
    history.pool_names().try_for_each(|name| pool_goes_on(history, name))
}

fn pool_goes_on(history: &History, name: &str) -> Ruling {
    let mut wait = Wait { length: TimeDelta::zero(), excused_until: history.moments[0].cluster.now };
    let mut known = Known::default();
    for pair in history.moments.windows(2) {
        let [moment, next] = pair else { continue };
        let Some(pool) = moment.cluster.pool(name) else { continue };
        let is_hindered = moment.cluster.destination(pool).is_hindered || moment.cluster.siblings(pool).any(|sibling| sibling.is_hindered);
        if known.is_safeguarded(history, moment, pool) || moment.watcher.is_none() || is_hindered {
            wait = Wait { length: TimeDelta::zero(), excused_until: next.cluster.now };
            continue;
        }
        let mut at = moment.cluster.now;
        while at < next.cluster.now {
            let step = STEP.min(next.cluster.now - at);
            wait.go_on(history, &moment.cluster, pool, at, step)?;
            at = later(at, step);
        }
        if begins_a_drain(pool, next) {
            wait.length = TimeDelta::zero();
        }
    }
    Ok(())
}

/// What the world has shown about one pool so far.
#[derive(Default)]
struct Known {
    /// The workloads that have had a Pod on its nodes, by their index.
    workloads: BTreeSet<usize>,
    /// Whether one of them, or a DaemonSet, has been unhealthy. A halt outlasts its evidence, but needs some.
    has_had_trouble: bool,
}

impl Known {
    /// Whether a safeguard may hold the pool's nodes: in an incident, for its own workloads or DaemonSets, or for its successor.
    fn is_safeguarded(&mut self, history: &History, moment: &Moment, pool: &Pool) -> bool {
        let cluster = &moment.cluster;
        let runs_here = |service: &Service| service.pods.iter().any(|pod| pod.node().is_some_and(|node| pool.nodes.contains_key(node)));
        self.workloads.extend((0..cluster.services.len()).filter(|index| runs_here(&cluster.services[*index])));
        let destination = cluster.destination(pool);
        let has_failing_daemon_set = cluster.with_siblings(pool).chain([destination]).any(|pool| !pool.failing_daemon_sets.is_empty());
        let has_trouble = has_failing_daemon_set || self.workloads.iter().any(|index| is_ill(cluster, &cluster.services[*index]));
        self.has_had_trouble |= has_trouble;
        let last_pass = history.passes.iter().rfind(|pass| Some(pass.read) == moment.watcher);
        let is_halted = |pool: &Pool| last_pass.is_some_and(|pass| pass.gauges_of(pool.name()).is_halted);
        let is_successor_halted = destination.name() != pool.name() && is_halted(destination);
        cluster.is_incident || has_trouble || (self.has_had_trouble && is_halted(pool)) || is_successor_halted
    }
}

fn is_ill(cluster: &Snapshot, service: &Service) -> bool {
    let is_late =
        |pod: &Replica| !pod.is_serving && pod.object.metadata.creation_timestamp.is_some_and(|created| cluster.now - created > START);
    let deleted = || cluster.pools.iter().flat_map(Pool::claims).filter(|claim| claim.metadata.is_deleting());
    let by_others = || deleted().filter(|claim| !is_our_drain(claim) && command_begun(claim).is_none());
    let is_doomed = |pod: &Replica| pod.is_serving && by_others().any(|claim| claim.node() == pod.node());
    let is_missing = |pod: &Replica| pod.is_on_bad_image || (pod.is_starting && is_late(pod)) || is_doomed(pod);
    service.pods.len() < service.wanted || service.pods.iter().any(is_missing)
}

impl Wait {
    fn go_on(&mut self, history: &History, cluster: &Snapshot, pool: &Pool, at: Time, step: TimeDelta) -> Ruling {
        let Some(settings) = pool.settings().filter(|_| closed_gate(history, cluster, pool, at).is_none()) else { return Ok(()) };
        let staying = || pool.claims().filter(|claim| !claim.metadata.is_deleting());
        let is_full = lacks_headroom(cluster.destination(pool));
        let has_room = |claim: &NodeClaim| !is_full || cluster.siblings_for(pool, claim).any(|sibling| !lacks_headroom(sibling));
        if is_full && !staying().any(has_room) {
            self.excused_until = at;
            return Ok(());
        }
        if have_two_rollouts_failed(history, pool, settings, at) {
            return Ok(());
        }
        if drains_take_all_places(cluster, pool, at) || others_take_all_places(history, cluster, pool) {
            return Ok(());
        }
        let may_go = |claim: &&NodeClaim| has_room(claim) && is_sound(cluster, pool, claim) && !self.may_back_off(claim, settings);
        let Some(waiting) = staying().filter(may_go).find(|claim| is_due(history, pool, settings, claim, at)) else {
            self.length = TimeDelta::zero();
            return Ok(());
        };
        if is_behind_a_last_chance(history, pool, waiting, at) {
            return Ok(());
        }
        self.length += step;
        let unsound = i32::try_from(staying().filter(|claim| !is_sound(cluster, pool, claim)).count()).unwrap();
        let one_attempt = settings.ready_timeout + settings.failure_pause;
        let is_beside_a_drain = pool.anchored().any(is_our_drain);
        if self.length > if is_beside_a_drain { BESIDE_A_DRAIN } else { PATIENCE } + one_attempt * unsound {
            let minutes = self.length.num_minutes();
            return Err(format!("{at}: {} is due, and no node was drained in {minutes} minutes of open gates", waiting.metadata.name));
        }
        Ok(())
    }

    fn may_back_off(&self, claim: &NodeClaim, settings: &Settings) -> bool {
        let last_excused = later(self.excused_until, settings.ready_timeout + STEP);
        claim.metadata.stamp(keys::FAILED_AT).time().is_some_and(|failed| failed <= last_excused)
    }
}

fn begins_a_drain(pool: &Pool, next: &Moment) -> bool {
    let claims = next.cluster.pool(pool.name()).into_iter().flat_map(Pool::claims);
    let was_staying = |claim: &NodeClaim| pool.claim(&claim.metadata.name).is_some_and(|claim| !claim.metadata.is_deleting());
    let is_replaced = |claim: &NodeClaim| {
        let is_ours = next.writer.is_some() && pool.is_anchored(&claim.metadata.name);
        is_ours || command_begun(claim).is_some()
    };
    claims.filter(|claim| claim.metadata.is_deleting()).any(|claim| was_staying(claim) && is_replaced(claim))
}

/// Whether its Node is Ready, neither opted out nor cordoned for another rotation, and its Pods can move with their data.
fn is_sound(cluster: &Snapshot, pool: &Pool, claim: &NodeClaim) -> bool {
    let Some(node) = claim.node().and_then(|node| pool.nodes.get(node)) else { return false };
    let is_protected = node.metadata.annotation(keys::DO_NOT_DISRUPT) == Some("true");
    let is_opted_out = is_protected && node.metadata.annotation(keys::DO_NOT_DISRUPT_OWNED).is_none();
    let has_volume = cluster.local_volumes.values().any(|node| claim.node() == Some(node));
    let is_tied = |pod: &Replica| pod.has_local_volume() || pod.has_volume_and_hard_spread();
    let can_move = pool.movable.contains(&claim.metadata.name) && !has_volume && !cluster.pods_on(claim).any(is_tied);
    let host = &cluster.destination(pool).object;
    let is_accepted = pool.object.successor().is_none() || cluster.pods_on(claim).all(|pod| refusal(&pod.object, host, None).is_none());
    // Another rotation has rejected it as a host, and keeps its own Pods off it until they have all moved.
    let is_rejected = node.metadata.annotation(keys::CORDONED).is_some() && !pool.is_anchored(&claim.metadata.name);
    node.is_ready() && !is_opted_out && !is_rejected && can_move && is_accepted
}

/// By the documented formula, less the time of one rotation. Drift alone is left to Karpenter.
fn is_due(history: &History, pool: &Pool, settings: &Settings, claim: &NodeClaim, at: Time) -> bool {
    let created = claim.metadata.creation_timestamp.unwrap_or(at);
    let is_asked_for = claim.metadata.stamp(keys::ROTATE_REQUESTED).time().is_some_and(|asked| asked <= at);
    let restart = pool.object.metadata.stamp(keys::RESTART_REQUESTED).time();
    let is_restarted = restart.is_some_and(|restart| created < restart && restart <= at);
    let threshold = match settings.age_threshold {
        AgeThreshold::Override(age) => Some(age),
        AgeThreshold::Auto => {
            let schedule = history.schedule(settings, at);
            let wait = schedule.rhythm.wait_for(settings.min_rotation_chances);
            claim.spec.expire_after().zip(wait).map(|(life, wait)| life - wait)
        }
    };
    is_asked_for || is_restarted || threshold.is_some_and(|age| later(created, age) < at)
}

/// Whether this node has a later window, while a held one that has none is cordoned in a slot.
fn is_behind_a_last_chance(history: &History, pool: &Pool, waiting: &NodeClaim, at: Time) -> bool {
    let has_placeholder = |claim: &NodeClaim| pool.placeholders.iter().any(|pod| claim_of(pod) == claim.metadata.name);
    let mut cordoned = pool.in_slots().filter(|claim| !claim.metadata.is_deleting() && !has_placeholder(claim));
    cordoned.any(|claim| history.is_last_chance(pool, claim, at)) && !history.is_last_chance(pool, waiting, at)
}

/// Whether the rollouts of two nodes have failed in this window, since the last success.
fn have_two_rollouts_failed(history: &History, pool: &Pool, settings: &Settings, at: Time) -> bool {
    let failed = pool.claims().filter(|claim| claim.metadata.annotation(keys::ROLLOUTS_FAILED).is_some());
    let mut times = Vec::from_iter(failed.filter_map(|claim| claim.metadata.stamp(keys::FAILED_AT).time()));
    times.sort();
    let [.., earlier, _] = times[..] else { return false };
    let is_same_window = history.schedule(settings, earlier).open_part(earlier).is_some_and(|open| at < open.end);
    is_same_window && pool.object.metadata.stamp(keys::LAST_ROTATION_AT).time() < Some(earlier)
}

/// The gate `headroom`.
fn lacks_headroom(pool: &Pool) -> bool {
    let ours = pool.flights();
    let charged = pool.claims().filter(|claim| !is_leaving(claim) || ours.contains(claim.metadata.name.as_str()));
    let mut nodes: Vec<_> = charged.map(capacity).collect();
    nodes.extend(nodes.first().copied());
    !fit_limits(pool, &nodes)
}

/// Whether drains take each slot, or hold other nodes by Pods that they have not moved yet.
fn drains_take_all_places(cluster: &Snapshot, pool: &Pool, at: Time) -> bool {
    let in_slots = Vec::from_iter(pool.claims().filter(|claim| claim.metadata.is_deleting() && has_slot(pool, claim)));
    let is_orphaned = |claim: &NodeClaim| !pool.is_anchored(&claim.metadata.name);
    let has_unmoved_pods = |claim: &NodeClaim| {
        let is_unmoved =
            |service: &Service| service.serving().count() < service.wanted || service.serving().any(|pod| pod.node() == claim.node());
        cluster.services.iter().any(|service| service.pods.iter().any(|pod| pod.node() == claim.node()) && is_unmoved(service))
    };
    let holds_others = |claim: &&NodeClaim| is_orphaned(claim) || has_unmoved_pods(claim);
    in_slots.len() >= pool.max_surge() || in_slots.into_iter().filter(holds_others).any(|claim| drains_within_bound(claim, at))
}

/// Whether a drain of ours still has its slot.
fn has_slot(pool: &Pool, claim: &NodeClaim) -> bool {
    pool.is_anchored(&claim.metadata.name) || (is_our_drain(claim) && !pool.slow_drains().contains(&claim.metadata.name))
}

fn drains_within_bound(claim: &NodeClaim, at: Time) -> bool {
    let bound = claim.spec.grace().unwrap_or(TimeDelta::hours(1)) + STEP;
    claim.metadata.deletion_timestamp.is_some_and(|deleted| at - deleted <= bound)
}

fn is_our_drain(claim: &NodeClaim) -> bool {
    claim.metadata.is_deleting() && claim.metadata.annotation(keys::STATE) == Some("draining")
}

/// The gate `max-in-flight`. The pool's own attempts are no excuse, but its drains are.
fn others_take_all_places(history: &History, cluster: &Snapshot, pool: &Pool) -> bool {
    let is_own_attempt = |name: &str| pool.claim(name).is_some_and(|claim| !claim.metadata.is_deleting());
    // A drain that has given up its pool's turn keeps its place.
    let drains = cluster.pools.iter().flat_map(Pool::claims).filter(|claim| is_our_drain(claim));
    let mut flights = cluster.flights();
    flights.extend(drains.map(|claim| claim.metadata.name.as_str()));
    history.max_in_flight.is_some_and(|max| flights.into_iter().filter(|name| !is_own_attempt(name)).count() >= max)
}
