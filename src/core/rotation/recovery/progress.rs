//! Applies the verdicts on moved workloads to a NodePool's record and slots. A workload stays in its drain's entry until
//! it is Ready on other nodes or broken, and is then watched, because a Pod can crash minutes later.

use std::collections::BTreeSet;

use chrono::SubsecRound;

use super::{
    baseline, canary, expiring_nodes, failing_nodes,
    verdict::{self, Verdict},
    workload_status::REMEMBERED,
};
use crate::{
    api::time::{Time, later},
    candidates::soonest,
    pods::workload::Workload,
    rotation::{
        context::PoolContext,
        drain,
        state::{Absence, Recovery},
    },
    stored::{
        canary::Verdict::{Halted, Retrying},
        moved::{Drained, Earlier, Moved},
        watch::{Health, Watch},
    },
    view::Missing,
};

/// Returns the NodePool's recovery state: the updated record of drains, the workloads that have not recovered, and the
/// state of the canary. `has_just_succeeded` says that a slow drain has finished since the last pass.
pub(crate) fn observe(context: &PoolContext<'_>, has_just_succeeded: bool) -> Result<Recovery, Missing> {
    if context.settings().settle_timeout.is_zero() {
        return Ok(Recovery { canary: canary::without_checks(context, has_just_succeeded), ..Recovery::default() });
    }
    let mut recovery = Recovery { canary: canary::stored(context), moved: Moved::clone(&context.stored.moved), ..Recovery::default() };
    let watches = std::mem::take(&mut recovery.moved.watches).into_iter().map(|watch| {
        let watch = with_end(context, watch);
        Ok((Missing::all(watch.workloads.iter().map(|moved| verdict::of(context, &watch, moved)))?, watch))
    });
    let drains = std::mem::take(&mut recovery.moved.drains).into_iter().map(|(claim, drained)| {
        let entry = with_end(context, drained.watch(&claim));
        Ok((verdicts_of_drain(context, &entry)?, entry, drained))
    });
    let (watches, drains) = Missing::both(Missing::all(watches), Missing::all(drains))?;
    watches.into_iter().for_each(|(verdicts, watch)| update_watch(context, &watch, verdicts, &mut recovery));
    drains.into_iter().for_each(|(verdicts, entry, drained)| update_drain(context, entry, drained, verdicts, &mut recovery));
    context.absent_here.get_or_init(|| recovery.absent.clone());
    recovery.absent_in_siblings = context.view.or_default_if_failed(broken_by_siblings(context))?;
    keep_slots(context, &mut recovery)?;
    forget_old_counts(context, &mut recovery);
    recovery.unwatched.extend(recovery.moved.make_room());
    recovery.next_look = recovery.moved.watches.iter().map(|watch| next_look(context, watch)).fold(recovery.next_look, soonest);
    canary::advance(context, &mut recovery)?;
    recovery.canary.failing = failing_nodes::find(context, &recovery);
    context.passage.get_or_init(|| expiring_nodes::passage(context, &recovery));
    recovery.moved.canary = recovery.canary.clone();
    Ok(recovery)
}

/// Returns the recovery state from the workloads that the pass has read. The others stay as they are, and so does a halt.
/// Storing these verdicts lets recovered workloads leave the record, so that the next pass has less to read.
pub(crate) fn observe_partly(context: &PoolContext<'_>) -> Recovery {
    let mut recovery = Recovery { canary: canary::stored(context), moved: Moved::clone(&context.stored.moved), ..Recovery::default() };
    let verdicts = |entry: &Watch| {
        let verdict = |moved| verdict::of(context, entry, moved).unwrap_or_else(|_| verdict::unchanged(entry, &moved.0));
        Vec::from_iter(entry.workloads.iter().map(verdict))
    };
    for watch in std::mem::take(&mut recovery.moved.watches) {
        let watch = with_end(context, watch);
        update_watch(context, &watch, verdicts(&watch), &mut recovery);
    }
    for (claim, drained) in Vec::from_iter(recovery.moved.drains.extract_if(.., |claim, _| context.view.has_drain_begun(claim))) {
        let entry = with_end(context, drained.watch(&claim));
        let verdicts = verdicts(&entry).into_iter().map(Some).collect();
        update_drain(context, entry, drained, verdicts, &mut recovery);
    }
    recovery.unwatched.extend(recovery.moved.make_room());
    context.passage.get_or_init(|| expiring_nodes::passage(context, &recovery));
    recovery.moved.canary = recovery.canary.clone();
    recovery
}

/// Returns the recovery state for a command, from the facts that its decision has read.
pub(crate) fn observe_again(context: &PoolContext<'_>) -> Recovery {
    observe(context, false).unwrap_or_else(|_| observe_partly(context))
}

/// Returns the wanted workloads that lack Pods or are broken after a drain in any NodePool. It reads no others, so that
/// one drain doesn't depend on all watches of the cluster.
pub(crate) fn absent_in_all_pools(context: &PoolContext<'_>, is_wanted: impl Fn(&Workload) -> bool) -> Result<Vec<Absence>, Missing> {
    let others = context.records.pools.iter().filter(|(name, _)| *name != context.name()).map(|(_, stored)| &stored.moved);
    let drains = others.clone().flat_map(|moved| &moved.drains).filter(|(claim, _)| context.view.has_drain_begun(claim));
    let drains = Vec::from_iter(drains.map(|(claim, drained)| drained.watch(claim)));
    let mut verdicts = Vec::new();
    for entry in drains.iter().chain(others.flat_map(|moved| &moved.watches)) {
        let wanted = entry.workloads.iter().filter(|(workload, _)| is_wanted(workload));
        verdicts.extend(wanted.map(|moved| verdict::of(context, entry, moved)));
    }
    let here = context.absent_here.get().into_iter().flatten().filter(|absence| is_wanted(&absence.workload));
    Ok(here.cloned().chain(Missing::all(verdicts)?.into_iter().filter_map(|verdict| verdict.absence)).collect())
}

/// Returns the workloads that are broken after a drain in a sibling of this NodePool.
fn broken_by_siblings(context: &PoolContext<'_>) -> Result<Vec<Absence>, Missing> {
    let watches = context.destination.siblings().flat_map(|pool| &context.records.pools[&pool.metadata.name].moved.watches);
    let verdicts =
        watches.filter(|watch| watch.is_broken()).flat_map(|watch| watch.workloads.iter().map(|moved| verdict::of(context, watch, moved)));
    Ok(Missing::all(verdicts)?.into_iter().filter_map(|verdict| verdict.absence).collect())
}

/// Returns the entry with the time at which a pass first found its NodeClaim gone, or its rotation canceled.
fn with_end(context: &PoolContext<'_>, mut entry: Watch) -> Watch {
    let now = context.now.trunc_subsecs(0);
    let is_in_flight = context.replacing().any(|claim| claim.metadata.name == entry.claim);
    if context.view.claims.get(&entry.claim).is_none_or(|old| !old.metadata.is_deleting() && !is_in_flight) {
        entry.ended.get_or_insert(now);
    }
    // A time from a wrong clock would prolong the watch.
    let Health { ready_at, broken_at, down_at, .. } = &mut entry.health;
    let times = [&mut entry.ended, ready_at, broken_at, down_at].into_iter().flatten();
    times.filter(|time| **time > context.horizon()).for_each(|time| *time = now);
    entry
}

/// Returns the verdict on each workload of a drain's entry, or `None` for one that is still on the node. Before the
/// drain, a rollout or another tool can move Pods off the cordoned node.
fn verdicts_of_drain(context: &PoolContext<'_>, entry: &Watch) -> Result<Vec<Option<Verdict>>, Missing> {
    let staying = match context.view.claims.get(&entry.claim).filter(|old| !old.metadata.is_deleting()) {
        None => Some(Default::default()),
        // The entry of a canceled rotation ends now. If its Pods can't be read, any of them may have left.
        Some(old) if entry.ended.is_some() => Some(context.view.or_default_if_failed(context.view.pods_of_claim(old))?),
        Some(old) => context.view.or_default_if_failed(context.view.pods_of_claim(old).map(Some))?,
    };
    let staying = staying.map(|pods| baseline::watched_workloads(context, pods));
    Missing::all(entry.workloads.iter().map(|moved| match &staying {
        Some(workloads) if !workloads.contains(&moved.0) => verdict::of(context, entry, moved).map(Some),
        Some(_) | None => Ok(None),
    }))
}

/// Stores the next state of each watched workload, and notes if one of a halt was only moved back.
fn update_watch(context: &PoolContext<'_>, watch: &Watch, verdicts: Vec<Verdict>, recovery: &mut Recovery) {
    let next = watch.split(&Vec::from_iter(verdicts.iter().map(|verdict| verdict.health)));
    if let Halted(halt) | Retrying(halt) = &mut recovery.canary.verdict {
        let mut released = watch.counted().filter(|workload| !next.iter().flat_map(Watch::counted).any(|own| own == *workload));
        halt.is_moved_back |= released.any(|workload| verdict::is_moved_back(context, watch, workload));
    }
    for ((workload, _), _) in watch.workloads.iter().zip(&verdicts).filter(|(_, verdict)| verdict.is_too_large) {
        unwatch(watch, workload, recovery);
    }
    recovery.moved.watches.extend(next);
    recovery.absent.extend(verdicts.into_iter().filter_map(|verdict| verdict.absence));
}

/// Reports a workload that has become too large to watch. It can then neither end a halt, nor let a canary pass.
fn unwatch(watch: &Watch, workload: &Workload, recovery: &mut Recovery) {
    recovery.unwatched.push(workload.clone());
    recovery.canary.run.take_if(|run| run.claim == watch.claim);
    if let Halted(halt) | Retrying(halt) = &mut recovery.canary.verdict {
        halt.is_unwatched |= watch.counted().any(|counted| counted == workload);
    }
}

/// Hands the workloads that are Ready elsewhere or broken over to the watch, and keeps the others in the drain's entry.
fn update_drain(context: &PoolContext<'_>, entry: Watch, mut drained: Drained, verdicts: Vec<Option<Verdict>>, recovery: &mut Recovery) {
    let has_begun = context.view.has_drain_begun(&entry.claim);
    let is_canceled = !has_begun && entry.ended.is_some();
    let mut handed_over = vec![None; verdicts.len()];
    let mut left = Vec::new();
    for (index, verdict) in verdicts.into_iter().enumerate() {
        let Some(Verdict { health, absence, is_too_large }) = verdict else { continue };
        let (workload, pods) = &entry.workloads[index];
        if is_too_large {
            unwatch(&entry, workload, recovery);
        }
        if is_canceled || !health.is_some_and(Health::is_moving) {
            remember_count(context, &mut recovery.moved, workload, *pods);
            handed_over[index] = health;
            left.push(workload);
        }
        recovery.absent.extend(absence.filter(|absence| has_begun || absence.is_overdue()));
    }
    if !left.is_empty() {
        recovery.moved.watches.extend(entry.split(&handed_over));
        drained.retain(|workload| !left.contains(&workload));
    }
    if !is_canceled && !drained.workloads.is_empty() {
        recovery.moved.drains.insert(entry.claim, Drained { ended: entry.ended, ..drained });
    }
}

/// Lets each workload that lacks a Pod, and isn't broken, keep the slot of its latest drain. While a large NodePool
/// drains, a workload with many replicas always has a starting Pod, and would otherwise keep all slots.
fn keep_slots(context: &PoolContext<'_>, recovery: &mut Recovery) -> Result<(), Missing> {
    let deleted = |absence: &Absence| context.view.claims.get(&absence.claim)?.metadata.deletion_timestamp;
    let is_draining = |absence: &Absence| deleted(absence).is_some() && !drain::is_hanging(context, deleted(absence));
    let lacking = recovery.absent.iter().filter(|absence| !absence.is_overdue());
    let workloads = BTreeSet::from_iter(lacking.clone().map(|absence| &absence.workload));
    let in_all_pools = absent_in_all_pools(context, |workload| workloads.contains(workload))?;
    for absence in lacking {
        let mut alike = in_all_pools.iter().filter(|other| other.workload == absence.workload);
        let is_latest = alike.all(|other| !is_draining(other) && (other.since, &other.claim) <= (absence.since, &absence.claim));
        if is_latest && !context.view.claims.contains_key(&absence.claim) {
            recovery.settling.insert(absence.claim.clone(), absence.clone());
        }
    }
    Ok(())
}

/// Returns when the workloads of this entry may have recovered, or `None` if they are failing.
fn next_look(context: &PoolContext<'_>, watch: &Watch) -> Option<Time> {
    if watch.health.is_moving() {
        return Some(context.now);
    }
    watch.health.recovers_at(context.settings().settle_timeout)
}

/// Remembers a moved workload if no controller states its desired replicas, or if it has `minReadySeconds`.
fn remember_count(context: &PoolContext<'_>, moved: &mut Moved, workload: &Workload, pods: usize) {
    let is_scale_known = context.view.scale(workload).is_ok_and(|scale| scale.is_some());
    let has_min_ready = context.view.min_ready(workload).is_ok_and(|seconds| seconds > 0);
    if is_scale_known && !has_min_ready {
        return;
    }
    let last = moved.earlier.extract_if(.., |earlier| earlier.workload == *workload).next();
    let pods = last.filter(|last| context.now - last.at < REMEMBERED).map_or(pods, |last| last.pods.max(pods));
    moved.earlier.push(Earlier { workload: workload.clone(), pods, at: context.now.trunc_subsecs(0) });
}

/// Removes the remembered workloads after a day.
fn forget_old_counts(context: &PoolContext<'_>, recovery: &mut Recovery) {
    let earlier = &mut recovery.moved.earlier;
    earlier.iter_mut().for_each(|earlier| earlier.at = earlier.at.min(context.horizon()));
    earlier.retain(|earlier| context.now - earlier.at < REMEMBERED);
    recovery.next_look = soonest(recovery.next_look, earlier.iter().map(|earlier| later(earlier.at, REMEMBERED)).min());
}
