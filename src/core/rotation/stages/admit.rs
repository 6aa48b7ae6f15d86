//! The last stage: the limits of the whole cluster. It only drops starts, and openings of the budget for drift.

use std::collections::BTreeMap;

use crate::{
    api::{events::Reason, last_failure::last_counted_at, time::Time},
    candidates::urgency,
    effect::Effect,
    rotation::{
        blockers::{blocker::Blocker, gates::at_most, launches, table::BlockerCode},
        context::Config,
        notice::{Notice, Regarding},
        step::{Awaited, Command, Shares, Start, Step, Wait},
    },
    view::View,
};

type Steps = BTreeMap<String, Step>;

pub fn admit(steps: &mut Steps, view: &View, now: Time, config: &Config, in_flight: usize) {
    circuit_breaker(steps, view, now);
    shared_budgets(steps);
    max_in_flight(steps, now, config, in_flight);
}

/// Gives the free slots to the most urgent starts, and the rest to drift, which has no deadline.
fn max_in_flight(steps: &mut Steps, now: Time, config: &Config, in_flight: usize) {
    let Some(max) = config.max_in_flight else { return };
    let mut free = max.saturating_sub(in_flight);
    let mut take = |slots: usize| free.checked_sub(slots).map(|rest| free = rest).is_some();
    let mut steps = by_urgency(steps);
    for step in &mut steps {
        if let Some(Start { candidate, slots, .. }) = &step.start
            && !take(*slots)
        {
            let claim = &candidate.claim;
            let detail = format!("{}: more urgent nodes in other NodePools take the remaining slots before {claim}", at_most(max));
            drop_start(step, Blocker::new(BlockerCode::MaxInFlight, detail));
        }
    }
    // Pools take turns: one whose drifted nodes can't go would otherwise keep the slot from all others.
    steps.retain(|step| step.opening.is_some());
    let pass = usize::try_from(now.timestamp() / config.cadence.num_seconds().max(1)).unwrap_or_default();
    let first = pass % steps.len().max(1);
    steps.rotate_left(first);
    for step in steps {
        step.opening.take_if(|opening| !take(opening.slots));
    }
}

/// Pools that start in the same pass know nothing of each other's PodDisruptionBudgets and workloads.
fn shared_budgets(steps: &mut Steps) {
    let mut taken = Shares::default();
    for step in by_urgency(steps) {
        let Some(Start { shares, candidate, .. }) = &step.start else { continue };
        let Some(budget) = taken.conflict(shares) else {
            taken.extend(shares.clone());
            continue;
        };
        let detail = format!("NodeClaim {} shares {budget} with a more urgent node in another NodePool", candidate.claim);
        drop_start(step, Blocker::new(BlockerCode::SharedBudget, detail));
    }
}

fn by_urgency(steps: &mut Steps) -> Vec<&mut Step> {
    let mut steps: Vec<&mut Step> = steps.values_mut().collect();
    steps.sort_by_key(|step| step.start.as_ref().map(|start| urgency(&start.candidate)));
    steps
}

/// While Karpenter launches nothing for anybody, one pool tries for all. Each attempt cordons a node, and those nodes
/// may have the only free room.
fn circuit_breaker(steps: &mut Steps, view: &View, now: Time) {
    let Some(failed) = launches::pools_without_launches(view, now) else { return };
    let last_failure = |name: &str| last_counted_at(&view.pools.get(name)?.metadata);
    let mut starts: Vec<_> = steps.iter_mut().filter(|(_, step)| asks_for_a_node(step)).collect();
    // Pools take turns, so that one with a fault of its own doesn't speak for all.
    starts.sort_by_key(|(name, _)| last_failure(name));
    let Some(trying) = launches::pool_that_waits_for_a_node(view).or(starts.first().map(|(name, _)| *name)) else { return };
    let detail = format!("launches failed in {failed} NodePools, so only NodePool {trying} keeps retrying until a launch succeeds");
    for (name, step) in starts.into_iter().filter(|(name, _)| *name != trying) {
        drop_start(step, Blocker::new(BlockerCode::NoLaunches, detail.clone()));
        let Some(pool) = view.pools.get(name) else { continue };
        let message = format!("No rotation can start: {detail}. Check Karpenter's log and your cloud provider's quotas.");
        step.events.push(Notice::new(Reason::NoLaunches, Regarding::pool(&pool.metadata), name, message));
    }
}

/// A start that only cordons a held node asks Karpenter for nothing.
fn asks_for_a_node(step: &Step) -> bool {
    let mut writes = step.start.iter().flat_map(|start| &start.command.effects);
    writes.any(|planned| matches!(planned.effect, Effect::Placeholder(_)))
}

/// A rotation in flight keeps its writes and its action.
fn drop_start(step: &mut Step, gate: Blocker) {
    let has_spoken = step.start.take().is_some_and(|start| start.command.detail == step.detail);
    match step.assessment.in_flight.first() {
        None => {
            let Command { action, detail, .. } = Command::gated(&gate);
            step.action = action;
            step.detail = detail;
            step.wait = Wait::default();
        }
        Some(oldest) if has_spoken => {
            step.action = oldest.next;
            step.detail = oldest.waiting_for.clone();
        }
        Some(_) => {}
    }
    step.wait.on = Awaited::Slot;
    step.assessment.gates.push(gate);
}
