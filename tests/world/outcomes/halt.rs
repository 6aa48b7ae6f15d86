//! Once a second workload has broken, no drain or rollout of a healthy Pod begins until a retry has succeeded, except at
//! a node's last chance. One broken workload keeps its other Ready Pods. This judge reads the Pods and our writes, and none
//! of our records.

use std::collections::BTreeSet;

use noderotation_core::api::{
    keys,
    time::{Time, later},
};

use super::{
    Case, Exception, drains,
    drains::Drain,
    first,
    moves::Move,
    stranding::names_node,
    warnings::{TRIAL, is_in_same_window},
};
use crate::judges::{history::History, snapshot::Pool};

pub fn no_healthy_pod_moves_while_workloads_are_broken(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let rollouts = drains::rollouts(history);
    let mut moves = Move::all(history, drains, &rollouts);
    moves.sort_by_key(|moved| moved.drain.decided);
    let mut retries: Vec<&Drain<'_>> = Vec::new();
    let mut passed = BTreeSet::new();
    let mut cases = Vec::new();
    for together in moves.chunk_by(|one, other| std::ptr::eq(one.drain, other.drain)) {
        let drain = together[0].drain;
        let broken = Vec::from_iter(moves.iter().filter(|moved| moved.has_broken_before(history, drain)));
        let counting = causes_of_halt(history, &moves, &broken, &passed, drain);
        let mut unrecovered = broken.iter().filter(|broken| !broken.has_ended_by(drain.now()));
        let harmed = unrecovered.find(|broken| together.iter().any(|moved| moved.service == broken.service));
        let names = BTreeSet::from_iter(counting.iter().map(|moved| moved.name()));
        let why = match harmed {
            Some(harmed) => format!("its workload {} is broken", harmed.name()),
            None if names.len() >= 2 => format!("{names:?} are broken"),
            None => continue,
        };
        let exception = first([
            (Exception::AskedFor, drain.is_asked_for()),
            (Exception::OutOfTime, harmed.is_some() && drain.is_out_of_time(history)),
            (Exception::Retry, harmed.is_none() && (is_retry(history, &counting, &retries, drain) || is_repair(history, &broken, drain))),
            (Exception::LastChanceInHalt, harmed.is_none() && may_pass_halt(history, &moves, drain)),
            (Exception::SettleTimeoutZero, drain.is_unguarded()),
        ]);
        if exception == Some(Exception::Retry) {
            retries.push(drain);
        }
        if exception == Some(Exception::LastChanceInHalt) {
            passed.insert(drain.name());
        }
        cases.push(Case { words: format!("{}: Pods leave {}, although {why}", drain.now(), drain.name()), exception });
    }
    cases
}

/// Returns the workloads that were healthy before their move in this NodePool, and are broken at the same time. One that
/// was only moved back still counts in that window. There are none once a node has succeeded after the last has broken,
/// unless it has only `passed` the halt.
fn causes_of_halt<'a>(
    history: &History,
    moves: &[Move<'_>],
    broken: &[&'a Move<'a>],
    passed: &BTreeSet<&str>,
    drain: &Drain<'_>,
) -> Vec<&'a Move<'a>> {
    let is_here = |moved: &Move<'_>| moved.drain.pool.name() == drain.pool.name();
    let lasts =
        |moved: &Move<'_>| !moved.has_ended_by(drain.now()) || (moved.is_moved_back && is_in_same_window(history, moved.drain, drain));
    // A pinned Pod fails whatever the new nodes are like.
    let is_pinned = |moved: &Move<'_>| moved.drain.cluster.services[moved.service].pods.iter().any(|pod| names_node(&pod.object));
    let counts = |moved: &&Move<'_>| moved.was_healthy && !is_pinned(moved) && is_here(moved) && lasts(moved);
    let mut causes = Vec::from_iter(broken.iter().copied().filter(counts));
    let Some(last_break) = causes.iter().filter_map(|moved| moved.broken_since).max() else { return causes };
    causes.retain(|moved| !moved.has_ended_by(history.moments[last_break].cluster.now));
    let too_early = causes.iter().map(|moved| moved.drain.now() + drain.settings().settle_timeout).max();
    let tests_ami = |moved: &&Move<'_>| is_here(moved) && Some(moved.drain.now()) >= too_early && !passed.contains(moved.drain.name());
    let later = Vec::from_iter(moves.iter().filter(tests_ami));
    let has_succeeded = |moved: &&Move<'_>| !moved.was_healthy || (moved.broken_since.is_none() && moved.has_ended_by(drain.now()));
    let mut nodes = later.chunk_by(|one, other| std::ptr::eq(one.drain, other.drain));
    if nodes.any(|node| node[0].drain.begun <= drain.decided && node.iter().all(has_succeeded)) { Vec::new() } else { causes }
}

/// Whether a broken workload has a Pod on this node, which is from before a break that was due in an earlier window.
fn is_repair(history: &History, broken: &[&Move<'_>], drain: &Drain<'_>) -> bool {
    let runs_here = |moved: &&Move<'_>| drain.cluster.services[moved.service].pods.iter().any(|pod| pod.node() == Some(drain.node()));
    let is_blamed_earlier = |moved: &&Move<'_>| {
        let Some(at) = moved.broken_since.map(|since| history.moments[since].cluster.now) else { return false };
        // Passes count from the drain, and this judge from the new Pod.
        let earliest = at.min(moved.drain.now() + drain.settings().settle_timeout);
        drain.claim.metadata.creation_timestamp < Some(at) && earliest < start_of_trial(history, drain)
    };
    broken.iter().any(runs_here) && broken.iter().any(is_blamed_earlier)
}

/// Whether this node is at its last chance, and each healthy workload that has left another node in its window is back.
fn may_pass_halt(history: &History, moves: &[Move<'_>], drain: &Drain<'_>) -> bool {
    let started = drain.claim.metadata.stamp(keys::STARTED_AT).time().unwrap_or(drain.now());
    let window = start_of_trial_at(history, drain, started);
    let is_earlier =
        |other: &Drain<'_>| other.pool.name() == drain.pool.name() && other.name() != drain.name() && other.decided < drain.decided;
    let mut earlier = moves.iter().filter(|moved| moved.was_healthy && is_earlier(moved.drain) && moved.drain.now() >= window);
    drain.is_last_chance(history) && earlier.all(|moved| moved.has_ended_by(drain.now()))
}

/// Returns the opening of the drain's window, but at most 6 hours ago.
fn start_of_trial(history: &History, drain: &Drain<'_>) -> Time {
    start_of_trial_at(history, drain, drain.now())
}

/// The same for another time of its rotation.
fn start_of_trial_at(history: &History, drain: &Drain<'_>, now: Time) -> Time {
    history.schedule(drain.settings(), now).open_at(now).map_or(now, |window| window.start.max(later(now, -TRIAL)))
}

/// Whether this is the one node that a halted NodePool tries: with another AMI or, if fewer than two workloads are still
/// broken, in a later window or after 6 hours.
fn is_retry(history: &History, counting: &[&Move<'_>], retries: &[&Drain<'_>], drain: &Drain<'_>) -> bool {
    let now = drain.now();
    let mut breaks = Vec::from_iter(counting.iter().filter_map(|moved| moved.broken_since));
    breaks.sort_unstable();
    let halted = &history.moments[breaks[1]].cluster;
    let window = start_of_trial(history, drain);
    let source = drain.cluster.destination(drain.pool);
    let has_template_changed =
        halted.pool(drain.pool.name()).is_some_and(|then| halted.destination(then).note(keys::HASH) != source.note(keys::HASH));
    let has_drifted =
        drain.cluster.siblings(drain.pool).chain([source]).flat_map(Pool::claims).any(|claim| claim.drifted_at() > Some(halted.now));
    let has_failed = |retry: &Drain<'_>| counting.iter().any(|moved| moved.drain.name() == retry.name());
    let is_taken = |retry: &&Drain<'_>| {
        let is_same_turn = retry.now() >= window && retry.cluster.destination(retry.pool).note(keys::HASH) == source.note(keys::HASH);
        let is_other_node = retry.pool.name() == drain.pool.name() && retry.name() != drain.name();
        is_same_turn && is_other_node && (has_failed(retry) || now - retry.now() < drain.settings().settle_timeout)
    };
    let unrecovered = BTreeSet::from_iter(counting.iter().filter(|moved| !moved.has_ended_by(now)).map(|moved| moved.name()));
    let has_time_ended_it = halted.now < window && unrecovered.len() < 2;
    (has_time_ended_it || has_template_changed || has_drifted) && !retries.iter().any(is_taken)
}
