//! Whether the new nodes of a pool are good, for every method.
//!
//! ```text
//!             the window's first node goes           its Pods and DaemonSets run
//!  Untried ─────────────────────────────► OnTrial ─────────────────────────────► Good
//!     ▲                                      │ a DaemonSet fails, or two drains    │
//!     └──────── the next window ─── Bad ◄────┴───── in a row lose workloads ───────┘
//! ```

use std::collections::BTreeSet;

use chrono::{SubsecRound, TimeDelta};

use super::{
    baseline,
    proof::{self, Proof},
};
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        line::first_of,
        state::{Due, State},
        time::{Time, later},
    },
    effect::Ended,
    pods::{node_of, workload::Workload},
    rotation::{
        blockers::yielding,
        context::PoolContext,
        records::moved::{Drained, Moved, Trial},
        state::{Change, NewNodes, Recovery, Transition},
        surge::pod::placeholder_of,
    },
    view::Missing,
};

/// In a long window, an older drain says nothing about the present machine image.
const PROVEN: TimeDelta = TimeDelta::hours(6);
/// After so many bad drains in a row, the pool stops.
const IN_A_ROW: usize = 2;

/// `recovery` has followed all drains.
pub fn judge(context: &PoolContext<'_>, recovery: &mut Recovery, transitions: &[Transition]) -> Result<NewNodes, Missing> {
    context.view.or_default(begin_for_drift(context, &mut recovery.moved, transitions))?;
    context.view.or_default(fail_with_attempt(context, &mut recovery.moved))?;
    let proof = follow_trial(context, &mut recovery.moved.trial)?;
    let drains = || recovery.moved.drains.values();
    let row = || drains().filter_map(|drained| drained.overdue).filter(|overdue| overdue.in_a_row || overdue.is_losing);
    let has_lost_in_this_window = row().any(|overdue| overdue.at >= recent(context));
    let has_succeeded = has_succeeded(context, transitions);
    let has_time = recovery.settling > 0 || proof == Proof::Starting;

    let trial = recovery.moved.trial.as_ref();
    let failure = trial.and_then(|trial| trial.failure.clone());
    let is_tried = trial.is_some_and(|trial| is_recent(context, trial)) || (has_succeeded && !has_time);
    let losses = losses(recovery);
    if let Some(why) = failure.clone().filter(|_| is_tried).or(losses.clone().filter(|_| has_lost_in_this_window)) {
        return Ok(NewNodes::Bad(why));
    }
    // A second trial would cost these nodes their last window.
    if has_lost_in_this_window && yielding::is_any_out_of_time(context)? {
        return Ok(NewNodes::Bad("moved workloads aren't back after the last drain".into()));
    }
    let is_first_settling = drains().any(|drained| drained.is_canary && drained.ended.is_some() && drained.overdue.is_none());
    Ok(if has_succeeded && proof == Proof::Given && row().next().is_none() && !is_first_settling {
        NewNodes::Good
    } else if has_time {
        NewNodes::OnTrial { doubt: failure.or(losses) }
    } else {
        NewNodes::Untried { doubt: failure.or(losses) }
    })
}

/// The beginning of the time in which a drain says something about the present nodes.
pub fn recent(context: &PoolContext<'_>) -> Time {
    let window = context.window();
    window.map_or(context.now, |window| window.start.max(later(context.now, -PROVEN)))
}

fn is_recent(context: &PoolContext<'_>, trial: &Trial) -> bool {
    (recent(context)..=context.horizon()).contains(&trial.since)
}

/// Whether a rotation has succeeded in this window, and none has failed since.
pub fn has_succeeded(context: &PoolContext<'_>, transitions: &[Transition]) -> bool {
    let stamp = |key| context.pool.metadata.stamp(key).time().filter(|at| *at <= context.horizon());
    let has_just_succeeded = transitions.iter().any(|transition| transition.change == Change::Ended(Ended::Success));
    has_just_succeeded || stamp(keys::LAST_ROTATION_AT) > stamp(keys::LAST_FAILURE_AT).max(Some(recent(context)))
}

fn losses(recovery: &Recovery) -> Option<String> {
    let drains = || recovery.moved.drains.values();
    let is_lost = |workload: &&Workload| recovery.absent.iter().any(|absence| absence.is_overdue() && absence.workload == **workload);
    let losing = || drains().filter(|drained| drained.overdue.is_some_and(|overdue| overdue.is_losing));
    let lost: BTreeSet<&Workload> = losing().flat_map(Drained::whole_before).filter(is_lost).collect();
    if drains().filter(|drained| drained.overdue.is_some_and(|overdue| overdue.in_a_row)).count() >= IN_A_ROW {
        Some("most moved workloads aren't back after two drains in a row".to_owned())
    } else if losing().count() >= IN_A_ROW && lost.len() >= IN_A_ROW {
        Some(format!("two drains in a row have lost workloads that were whole before: {}", first_of(lost, IN_A_ROW, [", "; 2])))
    } else {
        None
    }
}

/// Begins the trial with a mark, or with a placeholder.
pub fn begin_for_start(context: &PoolContext<'_>, state: &NewNodes, moved: &mut Moved, old: &NodeClaim) -> Result<(), Missing> {
    begin(context, moved, old, context.now.trunc_subsecs(0), *state == NewNodes::Good)
}

/// Karpenter may have launched the replacement some passes ago, and the old node may be gone.
fn begin_for_drift(context: &PoolContext<'_>, moved: &mut Moved, transitions: &[Transition]) -> Result<(), Missing> {
    let Some(started) = transitions.iter().find(|transition| transition.change == Change::Started && transition.mark.due == Due::Drift)
    else {
        return Ok(());
    };
    let Some(old) = context.claim(&started.claim).into_iter().chain(context.drifted()).find(|claim| !claim.metadata.is_deleting()) else {
        return Ok(());
    };
    let is_good = has_succeeded(context, &[]) && moved.trial.as_ref().is_none_or(|trial| trial.is_passed);
    begin(context, moved, old, baseline::earliest_unseen(context).max(recent(context)), is_good)
}

/// Each first node has a trial of its own. A failure stays until a new node passes.
fn begin(context: &PoolContext<'_>, moved: &mut Moved, old: &NodeClaim, since: Time, is_good: bool) -> Result<(), Missing> {
    if moved.trial.as_ref().is_none_or(|trial| !is_good && trial.failure.is_none()) {
        moved.trial = Some(Trial { is_passed: is_good, ..proof::trial(context, old, since)? });
    }
    Ok(())
}

/// A placeholder's node is proved before the drain. It goes with the attempt, so its failure is noted at the timeout.
fn fail_with_attempt<'a>(context: &PoolContext<'a>, moved: &mut Moved) -> Result<(), Missing> {
    let timeout = context.settings().ready_timeout;
    let attempt = |old: &'a NodeClaim| {
        let started = old.metadata.stamp(keys::STARTED_AT).time().filter(|started| context.now - *started > timeout)?;
        let node = node_of(placeholder_of(context.view, &old.metadata.name)?)?;
        let new = context.claim_on(node).filter(|new| new.metadata.creation_timestamp >= Some(started))?;
        // A node that came late is no bad one.
        proof::is_ready_for(context, node, context.settings().settle_timeout.min(timeout / 3)).then_some((old, new, node))
    };
    let mut pending = context.anchored().filter(|old| State::of(&old.metadata) == State::Pending);
    let Some((old, new, node)) = pending.find_map(attempt) else { return Ok(()) };
    let mut trial = Trial { has_workload: false, ..proof::trial(context, old, context.now)? };
    if let Some(daemon_set) = proof::unready(context, &trial, node)?.cloned() {
        proof::fail(&mut trial, &daemon_set, new);
        moved.trial = Some(trial);
    }
    Ok(())
}

fn follow_trial(context: &PoolContext<'_>, stored: &mut Option<Trial>) -> Result<Proof, Missing> {
    let has_work = context.census.as_ref().is_some_and(|census| census.due > 0);
    let is_over = |trial: &mut Trial| trial.is_passed && !(has_work && is_recent(context, trial));
    stored.take_if(is_over);
    let Some(trial) = stored else { return Ok(Proof::Given) };
    // The image may be corrected.
    if context.drifted().any(|claim| claim.drifted_at() > Some(trial.since)) {
        trial.failure = None;
    }
    let proof = proof::look(context, trial)?;
    let has_lapsed = proof == Proof::Lacking && trial.failure.is_none() && !is_recent(context, trial);
    Ok(if stored.take_if(|trial| has_lapsed || is_over(trial)).is_some() { Proof::Given } else { proof })
}
