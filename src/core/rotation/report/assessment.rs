//! Builds the report about a NodePool from its state and from what planning has found.

use std::collections::BTreeMap;

use crate::{
    api::{keys, state::State, time::Time},
    candidates::{Bucket, Census},
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, Shown},
        blockers::{canary::halt_gate, pool},
        context::PoolContext,
        recovery::canary::{is_undecided, next_retry},
        state::{Absence, PoolState, Recovery},
        step::{Assessment, Command, Drift, InFlight},
    },
    stored::canary::Verdict,
};

/// Builds the NodePool's [`Assessment`], the report that commands and metrics show. The caller fills in the census, the
/// findings, and the counts of drifted and held nodes.
pub(crate) fn build(context: &PoolContext<'_>, state: &PoolState, running: &[Command], slow_drains: Vec<InFlight>) -> Assessment {
    let with_gate = |flight: &InFlight| InFlight { gate: gate_of(context, state, flight), ..flight.clone() };
    let anchored = state.anchored.iter().map(with_gate);
    let problems = super::problems::undescribed(context, &state.unsolved);
    let describe = |(flight, command): (InFlight, &Command)| InFlight {
        waiting_for: command.waiting_for.clone(),
        wait_kind: command.wait_kind,
        next: command.action,
        drain: command.drain,
        ..flight
    };
    let in_flight = Vec::from_iter(anchored.zip(running).map(describe));
    let limited = |nodes| context.derivation.limited_to(nodes, context.settings(), context.schedule);
    let [down_by_force, down_for_now] = without_ready_pods(context, &state.recovery);
    Assessment {
        pool: context.name().into(),
        policy: context.policy.map(|policy| policy.name.clone()),
        conflict: context.tied.iter().map(|policy| policy.name.clone()).collect(),
        governed: context.policy.is_some(),
        derivation: context.policy.map(|_| state.pace_limit.map_or(context.derivation, limited)),
        gates: state.blockers.gates().cloned().collect(),
        window: state.window,
        next_window: state.next_window,
        freeze_until: context.pool.metadata.stamp(keys::FREEZE).time(),
        drain: in_flight.iter().chain(&slow_drains).map(|flight| flight.drain).max().unwrap_or_default(),
        in_flight,
        slow_drains,
        not_back: state.recovery.overdue().count(),
        down: state.recovery.overdue().filter(|absence| absence.is_down).count(),
        are_nodes_bad: state.recovery.canary.verdict.halt().is_some(),
        retry_from: retry_from(context, &state.recovery),
        broken_nodes: state
            .recovery
            .absent_here_or_in_siblings()
            .flat_map(|absence| &absence.unready_nodes)
            .filter(|node| state.recovery.is_broken(node))
            .cloned()
            .collect(),
        down_by_force,
        down_for_now,
        problems,
        drift: drift_state(context, state),
        oldest_age: context.census.as_ref().and_then(|census| census.oldest).map(|created| context.now - created),
        totals: context.stored.totals.clone().unwrap_or_default(),
        ..Assessment::default()
    }
}

/// Returns the gate that keeps a rotation in flight from beginning its drain.
fn gate_of(context: &PoolContext<'_>, state: &PoolState, flight: &InFlight) -> Option<Blocker> {
    let claim = context.claim(&flight.claim).filter(|claim| !claim.is_leaving() && flight.state != State::Draining)?;
    let gates = state.stopping(Act::Drain).filter(|blocker| blocker.kind.row().shown == Shown::Gate);
    pool::first_blocking(context, claim, gates).ok()?.cloned()
}

fn drift_state(context: &PoolContext<'_>, state: &PoolState) -> Drift {
    match context.settings().replace_drifted {
        _ if state.drift_watch.is_endless => Drift::Endless,
        true => Drift::ByPlaceholder,
        false => Drift::Off,
    }
}

/// Adds the census to an assessment, with the nodes that the search has `skipped` in their buckets.
pub(crate) fn with_census(assessment: Assessment, mut census: Census, skipped: &[Blocker]) -> Assessment {
    reclassify_skipped(&mut census, skipped);
    let Census { buckets, candidates, short_lead, next_deadline, retry_count, next_change, reasons, .. } = census;
    Assessment {
        census: buckets,
        candidates,
        short_lead: short_lead.len(),
        next_deadline,
        retry_count,
        next_change,
        due: reasons,
        ..assessment
    }
}

/// Returns from when a halted NodePool can try a canary, unless the Pods of the last one are still moving.
fn retry_from(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Time> {
    let is_retrying = matches!(recovery.canary.verdict, Verdict::Retrying(_));
    if is_retrying && (context.taken_slots() > 0 || recovery.canary.run.is_some() || halt_gate(context, recovery).is_some()) {
        // The next node follows a retry that passes, and also one that shows nothing.
        return end_of_watches(context, recovery);
    }
    next_retry(context, &recovery.canary.verdict)
}

/// Returns when the moved workloads that aren't broken have recovered, or `None` unless they only have to stay Ready.
fn end_of_watches(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Time> {
    if context.taken_slots() > 0 || !recovery.moved.drains.is_empty() || !recovery.absent.iter().all(Absence::is_overdue) {
        return None;
    }
    let undecided = recovery.moved.watches.iter().filter(|watch| is_undecided(context, watch));
    let ends: Vec<Time> = undecided.map(|watch| watch.health.recovers_at(context.settings().settle_timeout)).collect::<Option<_>>()?;
    ends.into_iter().max().filter(|end| context.now < *end)
}

/// Returns a message for each moved workload that has no Ready Pod, and is not broken yet: first those of forced drains,
/// and then the others.
fn without_ready_pods(context: &PoolContext<'_>, recovery: &Recovery) -> [Vec<String>; 2] {
    let is_down = |absence: &&Absence| absence.is_down && absence.ready_nodes.is_empty() && !absence.is_overdue();
    let was_forced =
        |absence: &&Absence| context.records.history_of(context.pool).is_some_and(|history| history.was_forced(&absence.claim));
    let (forced, others): (Vec<_>, Vec<_>) = recovery.absent.iter().filter(is_down).partition(was_forced);
    [forced, others].map(|absent| absent.into_iter().map(|absence| absence.message.clone()).collect())
}

/// Removes held and rejected nodes from the census's candidates, and counts them in their own buckets instead.
fn reclassify_skipped(census: &mut Census, skipped: &[Blocker]) {
    let moved: BTreeMap<&str, Bucket> = skipped.iter().filter_map(Blocker::bucket).collect();
    census.candidates.retain(|candidate| !moved.contains_key(candidate.claim.as_str()));
    for (claim, bucket) in moved {
        *census.buckets.entry(bucket).or_default() += 1;
        let before = if census.anchored.contains_key(claim) { Bucket::InFlight } else { Bucket::Eligible };
        census.buckets.entry(before).and_modify(|count| *count = count.saturating_sub(1));
    }
    census.buckets.retain(|_, count| *count > 0);
}
