//! Detects stalled drift: nodes stay drifted through whole windows, and none of them is replaced. A large NodePool that
//! needs many windows for a new AMI is not stalled.

use chrono::{SubsecRound, TimeDelta};

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        quantity::Resources,
        safe_text::one_line,
        state::retry_count,
        time::{Time, later, to_annotation},
    },
    candidates::is_opted_out,
    headroom::headroom,
    policy::drift::{is_stopped, keeps_node, remedy},
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind, Ends},
        blockers::Holds,
        context::PoolContext,
        notice::Notice,
        state::PoolState,
        step::{Bookkeeping, Planned},
    },
    schedule::allowance::blocking_a_window,
    stored::drift::DriftProgress,
    view::Missing,
};

/// The maximum number of nodes that get their own Event. Each costs a pass a few requests.
const NAMED: usize = 3;

/// The result of checking a NodePool for stalled drift.
#[derive(Default)]
pub(crate) struct Stalled {
    pub drifted: usize,
    /// The number of drifted nodes that have not been replaced for two windows.
    pub nodes: usize,
    /// The write of the record, and Events about nodes that have stayed through one window.
    pub bookkeeping: Bookkeeping,
}

/// Counts the NodePool's drifted and stalled nodes, and plans the write of its progress and the `DriftStalled` Events.
/// What is needed to explain a stall is added to `deferred`.
pub(crate) fn watch(context: &PoolContext<'_>, state: &PoolState, deferred: &mut Missing) -> Stalled {
    let staying = context.claims.iter().filter(|claim| context.policy.is_some() && !claim.metadata.is_deleting());
    let mut drifted: Vec<(Time, &NodeClaim)> = staying.filter_map(|claim| Some((claim.drifted_at()?, *claim))).collect();
    drifted.sort_by_key(|(since, _)| *since);

    let mut next = Stalled { drifted: drifted.len(), ..Stalled::default() };
    drifted.retain(|(_, claim)| !keeps_node(context.pool, context.settings(), claim));
    let from = context.pool.metadata.annotation(keys::DRIFT_PROGRESS);
    let progress =
        (context.settings().replace_drifted && !drifted.is_empty()).then(|| DriftProgress::updated(context, from, drifted.len()));
    let to = progress.and_then(|progress| serde_json::to_string(&progress).ok());
    next.bookkeeping.writes.extend(Planned::note(context.pool, keys::DRIFT_PROGRESS, to));
    if drifted.is_empty() {
        return next;
    }

    let moved_at = progress.and_then(|progress| progress.moved_at);
    let stayed_through = |windows| {
        let start = start_of_last(context, windows);
        if moved_at > Some(start) { 0 } else { drifted.partition_point(|(since, _)| *since <= start) }
    };
    next.nodes = stayed_through(2);
    let stalled = &drifted[..stayed_through(1)];
    let causes = Missing::all(stalled.iter().take(NAMED).map(|(_, claim)| explain_stall(context, state, claim)));
    for ((since, claim), StallCause { detail: cause, gate }) in stalled.iter().zip(deferred.defer(causes).unwrap_or_default()) {
        if next.nodes == 0 && is_on_its_way(context, claim) {
            continue;
        }
        let name = &claim.metadata.name;
        let message = format!(
            "NodeClaim {name} on Node {} has been drifted since {}, but has not been replaced: {cause}. Stalled drifted nodes: {}",
            claim.node().unwrap_or("none"),
            to_annotation(*since),
            stalled.len()
        );
        next.bookkeeping.events.push(Notice { explains: gate.map(Into::into), ..context.notice(Reason::DriftStalled, message).on(name) });
    }
    next
}

impl DriftProgress {
    /// Returns the stored progress with the current number of drifted nodes. Its time is reset if that number has
    /// fallen.
    fn updated(context: &PoolContext<'_>, stored: Option<&str>, drifted: usize) -> Self {
        let moved_at = match stored.and_then(Self::parse) {
            Some(before) if drifted < before.drifted => Some(context.now.trunc_subsecs(0)),
            // A time from a wrong clock must not hide a stall.
            Some(before) => before.moved_at.filter(|at| *at <= context.horizon()),
            None => Some(context.now.trunc_subsecs(0)),
        };
        Self { drifted, moved_at }
    }
}

/// Returns the start of the earliest of the last `windows` closed windows. If windows never close, a day counts as one.
fn start_of_last(context: &PoolContext<'_>, windows: u8) -> Time {
    let days_ago = later(context.now, -TimeDelta::days(windows.into()));
    let all = &context.schedule.occurrences;
    let closed = &all[..all.partition_point(|window| window.end <= context.now)];
    let start = match (closed.iter().nth_back(usize::from(windows) - 1), closed.last()) {
        (Some(window), _) => window.start,
        // The schedule reaches back eight days, and repeats each week.
        (None, Some(last)) => later(last.start, -TimeDelta::weeks(1)),
        (None, None) => days_ago,
    };
    // Nothing records the progress of drift that Karpenter handles alone, and it can take longer than a short window.
    if context.settings().replace_drifted { start } else { start.min(days_ago) }
}

/// Whether the node is being rotated, or only waits for its Jobs or its switchover. That is expected to outlast its first window.
fn is_on_its_way(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    let awaits_cordon = |holds: Holds| holds.only_jobs().is_some_and(|jobs| jobs.is_in_time) || holds.awaits_switchover();
    context.is_anchored(&claim.metadata.name) || Holds::of(context, claim, Act::Start).is_ok_and(awaits_cordon)
}

/// Why a drifted node is not replaced.
struct StallCause {
    detail: String,
    /// The gate from which the detail comes, if any.
    gate: Option<BlockerKind>,
}

/// Explains why this drifted node is not replaced. Causes in the NodePool and its gates come before those on the node.
fn explain_stall(context: &PoolContext<'_>, state: &PoolState, claim: &NodeClaim) -> Result<StallCause, Missing> {
    if let Some(detail) = cause_in_pool(context, state) {
        return Ok(StallCause { detail, gate: None });
    }
    match gate_against_drift(context, state) {
        Some(gate) => Ok(StallCause { detail: gate.detail.clone(), gate: Some(gate.kind) }),
        None => Ok(StallCause { detail: cause_on_node(context, claim)?, gate: None }),
    }
}

/// Explains the stall from the node itself, or else from Karpenter's Events, or else with a guess.
fn cause_on_node(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<String, Missing> {
    if let Some(cause) = context.view.or_default_if_failed(node_obstacle(context, claim))? {
        return Ok(cause);
    }
    // A PDB may allow no eviction only at night, when its workload is scaled down.
    if context.records.history_of(context.pool).is_some_and(|history| history.held.contains(&claim.metadata.name)) {
        return Ok("it was held in the last window, but isn't now. The Event NodeHeld and the log of that window say why".into());
    }
    // With `replaceDrifted`, Karpenter's Event is only about the budget that is meant to block it.
    if !context.settings().replace_drifted {
        let event_message = context.view.blocked_claims().map(|event_message| event_message.get(&claim.metadata.uid));
        if let Some(event_message) = context.view.or_default_if_failed(event_message)? {
            return Ok(format!("Karpenter reports: {event_message}"));
        }
    }
    Ok(guess_cause(context, claim))
}

/// Describes a cause other than a gate that keeps all drifted nodes of the NodePool from being replaced, if there is
/// one.
fn cause_in_pool(context: &PoolContext<'_>, state: &PoolState) -> Option<String> {
    let settings = context.settings();
    if state.drift_watch.is_endless {
        return Some("replacement nodes also drift (see the EndlessDrift Event)".into());
    }
    let entry = (!settings.replace_drifted).then(|| blocking_a_window(context.schedule, context.pool))??;
    let remedy = remedy(context.pool, settings).filter(|_| is_stopped(context.pool)).unwrap_or("change it".into());
    Some(format!("the NodePool disruption budget {} blocks drift; {remedy}", one_line(&entry.to_string())))
}

/// Returns the first gate that keeps drifted nodes from being replaced, other than routine ones like a closed window.
fn gate_against_drift<'a>(context: &PoolContext<'_>, state: &'a PoolState) -> Option<&'a Blocker> {
    let is_replacing = context.settings().replace_drifted;
    let stops = |gate: &&Blocker| gate.stops(Act::Launch) || (is_replacing && gate.kind.row().ends != Ends::Routinely);
    state.blockers.gates().find(stops)
}

/// Returns the cause that keeps this drifted node from being replaced: an unready or protected Node, or a hold.
fn node_obstacle(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<String>, Missing> {
    let object = context.view.node(claim.node().unwrap_or_default());
    let Some(object) = object?.filter(|node| node.is_ready()) else { return Ok(Some("its Node is missing or not Ready".into())) };
    if is_opted_out(object) {
        return Ok(Some(format!("its Node has the annotation {}", keys::DO_NOT_DISRUPT)));
    }
    Ok(Holds::of(context, claim, Act::Start)?.decisive().map(|hold| hold.blocker.detail.clone()))
}

/// Returns the most likely cause of a stall when no certain one was found.
fn guess_cause(context: &PoolContext<'_>, claim: &NodeClaim) -> String {
    let failures = retry_count(&claim.metadata);
    let short = Resources::from_raw(&claim.status.allocatable)
        .and_then(|size| headroom(context.destination.pool, &size, context.destination.claims.len()));
    let leaving = context.claims.iter().find(|other| other.metadata.is_deleting());
    if failures > 0 {
        format!("{failures} attempts have failed (see the RotationFailed Events)")
    } else if let Some(short) = short.unwrap_or_default().first() {
        format!("spec.limits may have no headroom for its replacement node ({short})")
    } else if let Some(leaving) = leaving {
        format!("it may be waiting for the drain of NodeClaim {}", leaving.metadata.name)
    } else {
        "the cause is unknown. Check that the CronJob runs during the windows, and read its logs and Karpenter's".into()
    }
}
