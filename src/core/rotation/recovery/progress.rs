//! Follows each recorded drain until its workloads have recovered or are overdue.

use std::collections::{BTreeMap, BTreeSet};

use chrono::SubsecRound;

use super::{
    baseline, canary,
    losses::{self, Finished},
    recheck, unrecovered,
};
use crate::{
    api::{
        marks::{Marks, Phase},
        time::{Time, later},
    },
    candidates::soonest,
    rotation::{
        context::PoolContext,
        records::{
            Baseline,
            canary::Scope,
            moved::{self, Drained, Moved, Overdue},
        },
        state::{Absence, Change, Recovery, Stage, Transition},
    },
    view::Missing,
};

/// Returns the NodePool's recovery state: the updated record of drains, the workloads that have not recovered, and the
/// state of the canary.
pub fn observe(context: &PoolContext<'_>, marks: &Marks, transitions: &[Transition]) -> Result<Recovery, Missing> {
    if context.settings().settle_timeout.is_zero() {
        return Ok(Recovery { canary: canary::without_checks(context, transitions), ..Recovery::default() });
    }
    let mut recovery = Recovery { canary: canary::stored(context), ..Recovery::default() };
    recovery.moved = record_with_new_counts(context, marks, transitions, !recovery.canary.verdict.covers(Scope::Workloads))?;
    let drains = std::mem::take(&mut recovery.moved.drains);
    let evaluated = drains.into_iter().map(|(claim, drained)| Ok((absences(context, &claim, &drained)?, claim, drained)));
    let mut finished = Vec::new();
    for (absent, claim, before) in Missing::all(evaluated)? {
        let after = update_drain(context, &claim, before.clone(), absent, &mut recovery);
        recheck::remember_recovered(context, &mut recovery.moved, &before, after.as_ref());
        if before.overdue.is_none() && after.as_ref().is_none_or(|after| after.overdue.is_some()) {
            finished.push(Finished { claim: claim.clone(), since: before.since, overdue: after.as_ref().and_then(|after| after.overdue) });
        }
        recovery.moved.drains.extend(after.map(|after| (claim, after)));
    }
    // Only a canary that passes clears the evidence for a halt.
    if recovery.canary.verdict.halt().is_none() {
        losses::end_failure_streak(&mut recovery.moved, &finished);
    }
    trim_overdue_workloads(&mut recovery.moved);
    recheck::recheck_recovered(context, &mut recovery)?;
    canary::advance(context, marks, transitions, &mut recovery)?;
    Ok(recovery)
}

/// Returns the record of moved workloads without the rotations that ended before their drain, and with Ready Pod counts
/// for the replacements that Karpenter has just begun.
fn record_with_new_counts(context: &PoolContext<'_>, marks: &Marks, transitions: &[Transition], is_canary: bool) -> Result<Moved, Missing> {
    let mut moved = Moved::clone(&context.stored.moved);
    let is_in_flight = |name: &str| context.is_anchored(name) || marks.has_in_flight(name);
    moved.drains.retain(|name, _| context.view.has_drain_begun(name) || is_in_flight(name));

    // Count again: Pods can arrive and become Ready on a node while its replacement is launching.
    let begun = marks.claims.iter().filter(|(_, mark)| matches!(mark.phase, Phase::Launching(_)));
    let begun = begun.filter_map(|(name, _)| context.claim(name));
    // Karpenter proceeds regardless, so a count that can't be read must not block the pass's other writes.
    context.view.or_default(baseline::record_counts(context, &mut moved, begun, is_canary))?;

    let started = transitions.iter().filter(|transition| transition.change == Change::Started);
    let unseen: Vec<&str> = started.map(|transition| transition.claim.as_str()).filter(|name| context.view.has_drain_begun(name)).collect();
    for name in unseen {
        if !moved.drains.contains_key(name) {
            context.view.or_default(baseline::record_estimated_counts(context, &mut moved, name, is_canary))?;
        }
    }
    Ok(moved)
}

/// Returns the workloads of this drain that have not recovered. There are none before the drain begins.
fn absences(context: &PoolContext<'_>, claim: &str, drained: &Drained) -> Result<Vec<Absence>, Missing> {
    if !context.view.has_drain_begun(claim) {
        return Ok(Vec::new());
    }
    let absent = Baseline::all_of(claim, drained).map(|baseline| unrecovered::check_workload(context, &baseline));
    Ok(Missing::all(absent)?.into_iter().flatten().collect())
}

/// Updates one drain's entry, marks it overdue after `settleTimeout`, and adds its missing workloads to `recovery`.
/// Returns `None` if the node is gone and all workloads have recovered.
fn update_drain(
    context: &PoolContext<'_>,
    claim: &str,
    mut drained: Drained,
    absent: Vec<Absence>,
    recovery: &mut Recovery,
) -> Option<Drained> {
    let now = context.now.trunc_subsecs(0);
    let deleted = context.claim(claim).and_then(|claim| claim.metadata.deletion_timestamp);
    if context.view.has_drain_begun(claim) && deleted.is_none() {
        drained.ended = drained.ended.filter(|ended| *ended <= context.horizon()).or(Some(now));
    }
    if absent.is_empty() {
        return drained.ended.is_none().then_some(Drained { overdue: None, ..drained });
    }
    // A Pod that has not recovered can block the rest of its own drain, through its PDB.
    let expected_end = deleted.map_or(now, |deleted| later(deleted, context.derivation.drain_estimate));
    // Each Pod gets its own timeout, but Pods that are recreated repeatedly can't keep a finished drain open forever.
    let settle_timeout = context.settings().settle_timeout;
    let latest = drained.ended.map_or(now, |ended| later(ended, settle_timeout));
    let oldest = absent.iter().map(|absence| absence.since).min().flatten().map(|since| since.min(latest));
    let timeout = later(oldest.into_iter().fold(drained.ended.unwrap_or(expected_end), Time::max), settle_timeout);
    if drained.overdue.is_none() && now < timeout {
        if drained.ended.is_some() {
            recovery.settling += 1;
            recovery.settles_at = soonest(recovery.settles_at, Some(timeout));
        } else if absent.iter().any(|absence| absence.stage != Stage::Starting) {
            recovery.late += 1;
        }
        recovery.absent.extend(absent);
        return Some(drained);
    }
    let mut overdue = drained.overdue.unwrap_or(Overdue { at: now, moved: drained.workloads.len(), in_a_row: true, is_losing: true });
    overdue.at = overdue.at.min(now);
    overdue.in_a_row &= absent.len() * 2 > overdue.moved;
    overdue.is_losing &= absent.iter().any(|absence| !drained.ill.contains(&absence.workload));
    drained.overdue = Some(overdue);
    if drained.ended.is_some() {
        drained.retain(|workload| absent.iter().any(|absence| absence.workload == *workload));
    }
    recovery.absent.extend(absent.into_iter().map(|absence| Absence { stage: Stage::Overdue, ..absence }));
    Some(drained)
}

/// Trims the overdue workloads of finished drains to half of the record's size limit, because they may never recover.
/// It removes duplicates first, and then the namespaces that take the most space.
fn trim_overdue_workloads(moved: &mut Moved) {
    let is_left_behind = |drained: &Drained| drained.overdue.is_some() && drained.ended.is_some();
    let mut known = BTreeSet::new();
    let mut left: Vec<&mut Drained> = moved.drains.values_mut().filter(|drained| is_left_behind(drained)).collect();
    left.sort_by_key(|drained| drained.since);
    for drained in &mut left {
        let is_needed = drained.overdue.is_some_and(|overdue| overdue.is_evidence());
        drained.retain(|workload| known.insert(workload.clone()) || is_needed);
    }
    let mut bytes: BTreeMap<String, usize> = BTreeMap::new();
    for (workload, _) in left.iter().flat_map(|drained| drained.workloads.iter()) {
        *bytes.entry(workload.namespace().into()).or_default() += workload.bytes();
    }
    while bytes.values().sum::<usize>() > moved::BYTES / 2
        && let Some(largest) = bytes.iter().max_by_key(|(_, bytes)| **bytes).map(|(namespace, _)| namespace.clone())
    {
        bytes.remove(&largest);
        left.iter_mut().for_each(|drained| drained.retain(|workload| workload.namespace() != largest));
    }
    moved.drains.retain(|_, drained| !drained.workloads.is_empty());
}
