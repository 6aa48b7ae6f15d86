//! Applies the limits of the whole cluster, as the last stage. It only drops starts.

use std::collections::BTreeMap;

use crate::{
    api::{events::Reason, time::Time},
    candidates::urgency,
    rotation::{
        blocker::Blocker,
        blocker_table::BlockerKind,
        blockers::{gates::describe_max_in_flight, launches},
        context::Config,
        notice::{Notice, Regarding},
        step::{Awaited, Command, Intent, Shares, Start, Step, Wait},
    },
    stored::last_failure::last_counted_at,
    view::View,
};

/// The step of each NodePool, by name, with the intent of its start.
type Steps = BTreeMap<String, (Step, Intent)>;

/// Removes the starts from `steps` that the limits of the whole cluster don't allow.
pub(crate) fn admit(steps: &mut Steps, view: &View, now: Time, config: &Config, in_flight: usize) {
    circuit_breaker(steps, view, now);
    enforce_shared_pdbs(steps);
    enforce_max_in_flight(steps, config, in_flight);
}

/// Enforces `--max-in-flight`: the free slots go to the most urgent starts.
fn enforce_max_in_flight(steps: &mut Steps, config: &Config, in_flight: usize) {
    let Some(max) = config.max_in_flight else { return };
    for step in by_urgency(steps).into_iter().filter(|step| step.start.is_some()).skip(max.saturating_sub(in_flight)) {
        let Some(Start { candidate, .. }) = &step.start else { continue };
        let limit = describe_max_in_flight(max);
        let detail = format!("{limit}: more urgent nodes in other NodePools take the remaining slots before {}", candidate.claim);
        drop_start(step, Blocker::new(BlockerKind::MaxInFlight, detail));
    }
}

/// Drops each start that would exceed a PDB or a workload's allowance together with a more urgent start. NodePools that
/// start in the same pass know nothing of each other.
fn enforce_shared_pdbs(steps: &mut Steps) {
    let mut taken = Shares::default();
    for step in by_urgency(steps) {
        let Some(Start { shares, candidate, .. }) = &step.start else { continue };
        let Some(budget) = taken.conflict(shares) else {
            taken.extend(shares.clone());
            continue;
        };
        let detail = format!("NodeClaim {} shares {budget} with a more urgent node in another NodePool", candidate.claim);
        drop_start(step, Blocker::new(BlockerKind::SharedBudget, detail));
    }
}

/// Returns the steps sorted by the urgency of their starts. Steps without a start come first, and then the nodes that
/// have waited for their Jobs.
fn by_urgency(steps: &mut Steps) -> Vec<&mut Step> {
    let mut steps = Vec::from_iter(steps.values_mut());
    steps.sort_by_key(|(step, _)| {
        let Start { candidate, .. } = step.start.as_ref()?;
        Some((step.assessment.in_flight.iter().all(|flight| flight.claim != candidate.claim), urgency(candidate)))
    });
    steps.into_iter().map(|(step, _)| step).collect()
}

/// Lets only one NodePool start a surge while launches are failing in several NodePools. Each attempt cordons a node,
/// and those nodes may have the only free room.
fn circuit_breaker(steps: &mut Steps, view: &View, now: Time) {
    let Some(failed) = launches::pools_without_launches(view, now) else { return };
    let last_failure = |name: &str| last_counted_at(&view.pools.get(name)?.metadata);
    let mut starts: Vec<_> = steps.iter_mut().filter(|(_, (_, intent))| *intent == Intent::Launch).collect();
    // NodePools take turns, so that one with a fault of its own doesn't block all others.
    starts.sort_by_key(|(name, _)| last_failure(name));
    let Some(trying) = launches::pool_that_waits_for_a_node(view).or(starts.first().map(|(name, _)| *name)) else { return };
    let detail = format!("launches failed in {failed} NodePools, so only NodePool {trying} keeps retrying until a launch succeeds");
    for (name, (step, _)) in starts.into_iter().filter(|(name, _)| *name != trying) {
        drop_start(step, Blocker::new(BlockerKind::NoLaunches, detail.clone()));
        let Some(pool) = view.pools.get(name) else { continue };
        let message = format!("No rotation can start: {detail}. Check Karpenter's log and your cloud provider's quotas.");
        step.events.push(Notice::new(Reason::NoLaunches, Regarding::pool(&pool.metadata), name, message));
    }
}

/// Removes the start from a step, and reports `gate` as the reason. Rotations in flight keep their writes and actions.
fn drop_start(step: &mut Step, gate: Blocker) {
    let shows_start = step.start.take().is_some_and(|start| start.command.action == step.action);
    match step.assessment.in_flight.first() {
        None => {
            let Command { action, detail, .. } = Command::gated(&gate);
            step.action = action;
            step.detail = detail;
            step.wait = Wait::default();
        }
        Some(oldest) if shows_start => {
            step.action = oldest.next;
            step.detail = oldest.waiting_for.clone();
        }
        Some(_) => {}
    }
    step.wait.on = Awaited::Slot;
    step.assessment.gates.push(gate);
}
