//! While two workloads are broken, no drain or rollout of a healthy Pod begins. One broken workload keeps its other
//! Ready Pods. This judge reads the Pods and our writes, and none of our records.

use std::collections::BTreeSet;

use noderotation::api::{keys, time::later};

use super::{
    Case, Exception,
    drains::{self, By, Drain},
    first,
    moves::Move,
    warnings::TRIAL,
};
use crate::judges::history::History;

pub fn no_healthy_pod_moves_while_workloads_are_broken(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let rollouts = drains::rollouts(history);
    let mut moves = Move::all(history, drains, &rollouts);
    moves.sort_by_key(|moved| moved.drain.decided);
    let mut retries: Vec<&Drain<'_>> = Vec::new();
    let mut cases = Vec::new();
    for together in moves.chunk_by(|one, other| std::ptr::eq(one.drain, other.drain)) {
        let drain = together[0].drain;
        let broken = Vec::from_iter(moves.iter().filter(|moved| moved.is_broken_at(history, drain)));
        let counting = Vec::from_iter(broken.iter().copied().filter(|moved| counts_toward_halt(&moves, moved, drain)));
        let harmed = broken.iter().find(|broken| together.iter().any(|moved| moved.service == broken.service));
        let names = BTreeSet::from_iter(counting.iter().map(|moved| moved.name()));
        let why = match harmed {
            Some(harmed) => format!("its workload {} is broken", harmed.name()),
            None if names.len() >= 2 => format!("{names:?} are broken"),
            None => continue,
        };
        let exception = first([
            (Exception::AskedFor, drain.is_asked_for()),
            (Exception::OutOfTime, drain.is_out_of_time(history)),
            (Exception::KarpentersDrift, drain.by == By::UnwatchedDrift || takes_freed_place(&retries, drain)),
            (Exception::Retry, harmed.is_none() && is_retry(history, &counting, &retries, drain)),
            (Exception::SettleTimeoutZero, drain.is_unguarded()),
        ]);
        if exception == Some(Exception::Retry) {
            retries.push(drain);
        }
        cases.push(Case { words: format!("{}: Pods leave {} ({:?}), although {why}", drain.now(), drain.name(), drain.by), exception });
    }
    cases
}

/// Whether Karpenter has started this drift beside a retry, in the place of a drain that ended between two passes.
fn takes_freed_place(retries: &[&Drain<'_>], drain: &Drain<'_>) -> bool {
    let is_beside_retry = retries.iter().any(|retry| retry.decided == drain.decided && retry.pool.name() == drain.pool.name());
    drain.by == By::Drift && is_beside_retry && drain.pool.claims().any(|claim| claim.metadata.is_deleting())
}

/// Whether a broken workload was healthy before its move in this NodePool, and no later node has recovered since.
fn counts_toward_halt(moves: &[Move<'_>], broken: &Move<'_>, drain: &Drain<'_>) -> bool {
    let earlier = || moves.iter().filter(|moved| moved.drain.begun <= drain.decided && moved.drain.pool.name() == drain.pool.name());
    let has_recovered = |node: &str| earlier().filter(|moved| moved.drain.name() == node).all(|moved| moved.has_passed_by(drain.now()));
    let is_cleared = earlier().any(|later| later.drain.begun > broken.drain.begun && has_recovered(later.drain.name()));
    broken.was_healthy && broken.drain.pool.name() == drain.pool.name() && !is_cleared
}

/// Whether this is the one node that a halted NodePool tries: in a later window, after 6 hours, or with another AMI.
fn is_retry(history: &History, counting: &[&Move<'_>], retries: &[&Drain<'_>], drain: &Drain<'_>) -> bool {
    let now = drain.now();
    let mut breaks = Vec::from_iter(counting.iter().filter_map(|moved| moved.broken_since));
    breaks.sort_unstable();
    let halted = &history.moments[breaks[1]].cluster;
    let window = history.schedule(drain.settings(), now).open_at(now).map_or(now, |window| window.start.max(later(now, -TRIAL)));
    let has_template_changed = halted.pool(drain.pool.name()).is_some_and(|then| then.note(keys::HASH) != drain.pool.note(keys::HASH));
    let has_drifted = drain.pool.claims().any(|claim| claim.drifted_at() > Some(halted.now));
    let has_failed = |retry: &Drain<'_>| counting.iter().any(|moved| moved.drain.name() == retry.name());
    let is_taken = |retry: &&Drain<'_>| {
        let is_same_turn = retry.now() >= window && retry.pool.note(keys::HASH) == drain.pool.note(keys::HASH);
        let is_other_node = retry.pool.name() == drain.pool.name() && retry.name() != drain.name();
        is_same_turn && is_other_node && (has_failed(retry) || now - retry.now() < drain.settings().settle_timeout)
    };
    (halted.now < window || has_template_changed || has_drifted) && !retries.iter().any(is_taken)
}
