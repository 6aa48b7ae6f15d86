//! Follows the workloads of each rotation until they have left its node and are Ready, or are broken. That frees the
//! slot, and `watch` takes over.

use chrono::SubsecRound;

use super::{
    baseline, canary,
    unrecovered::{self, Progress},
    watch,
    workload_status::REMEMBERED,
};
use crate::{
    api::{
        marks::{Marks, Phase},
        time::later,
    },
    candidates::soonest,
    pods::workload::Workload,
    rotation::{
        context::PoolContext,
        records::{
            Baseline,
            canary::Scope,
            moved::{Drained, Earlier, Moved},
            watch::Health,
        },
        state::{Change, Recovery, Stage, Transition},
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
    let evaluated = drains.into_iter().map(|(claim, drained)| {
        let drained = with_end(context, &claim, drained);
        Ok((progress_of_all(context, marks, &claim, &drained)?, claim, drained))
    });
    let (evaluated, ()) = Missing::both(Missing::all(evaluated), watch::update(context, &mut recovery))?;
    for (progress, claim, drained) in evaluated {
        update_drain(context, marks, claim, drained, progress, &mut recovery);
    }
    forget_old_counts(context, &mut recovery);
    recovery.moved.fit();
    canary::advance(context, marks, transitions, &mut recovery)?;
    Ok(recovery)
}

/// Returns the record of moved workloads with Ready Pod counts for the replacements that Karpenter has just begun.
fn record_with_new_counts(context: &PoolContext<'_>, marks: &Marks, transitions: &[Transition], is_canary: bool) -> Result<Moved, Missing> {
    let mut moved = Moved::clone(&context.stored.moved);

    // Count again: Pods can arrive and become Ready on a node while its replacement is launching.
    let begun = marks.claims.iter().filter(|(_, mark)| matches!(mark.phase, Phase::Launching(_)));
    let begun = begun.filter_map(|(name, _)| context.claim(name));
    // Karpenter proceeds regardless, so a count that can't be read must not block the pass's other writes.
    context.view.or_default(baseline::record_counts(context, &mut moved, begun, is_canary))?;

    let started = transitions.iter().filter(|transition| transition.change == Change::Started);
    let unseen: Vec<&str> = started.map(|transition| transition.claim.as_str()).filter(|name| context.view.has_drain_begun(name)).collect();
    for name in unseen {
        if !moved.has_workloads_of(name) {
            context.view.or_default(baseline::record_estimated_counts(context, &mut moved, name, is_canary))?;
        }
    }
    Ok(moved)
}

/// Returns the entry with the time at which a pass first found its NodeClaim gone.
fn with_end(context: &PoolContext<'_>, claim: &str, drained: Drained) -> Drained {
    if context.view.claims.contains_key(claim) {
        return drained;
    }
    let ended = drained.ended.filter(|ended| *ended <= context.horizon()).unwrap_or(context.now.trunc_subsecs(0));
    Drained { ended: Some(ended), ..drained }
}

/// Returns the progress of each workload of this entry. Before the drain, a rollout or another tool can move Pods off
/// the cordoned node.
fn progress_of_all(context: &PoolContext<'_>, marks: &Marks, claim: &str, drained: &Drained) -> Result<Vec<Progress>, Missing> {
    let staying = match context.view.claims.get(claim).filter(|old| !old.metadata.is_deleting()) {
        None => Some(Default::default()),
        Some(_) if marks.has_in_flight(claim) => None,
        Some(old) => context.view.or_default(context.view.pods_of_claim(old).map(Some))?,
    };
    Missing::all(Baseline::all_of(claim, drained).map(|baseline| match staying {
        Some(pods) if !pods.ready_workloads().contains(&baseline.workload) => unrecovered::progress(context, &baseline),
        Some(_) | None => Ok(Progress::Staying),
    }))
}

/// Hands the workloads that are Ready elsewhere or broken over to the watch, and keeps the others in the drain's entry.
fn update_drain(
    context: &PoolContext<'_>,
    marks: &Marks,
    claim: String,
    mut drained: Drained,
    progress: Vec<Progress>,
    recovery: &mut Recovery,
) {
    let now = context.now.trunc_subsecs(0);
    let has_begun = context.view.has_drain_begun(&claim);
    let is_canceled = !has_begun && !context.is_anchored(&claim) && !marks.has_in_flight(&claim);
    let handed_over = Vec::from_iter(progress.iter().map(|progress| match progress {
        Progress::Moved => Some(Health { ready_at: Some(now), ..Health::default() }),
        Progress::Absent(absence) if absence.is_overdue() => Some(Health { broken_at: Some(now), ..Health::default() }),
        Progress::Absent(_) if is_canceled => Some(Health::default()),
        Progress::Absent(_) | Progress::Staying => None,
    }));
    if handed_over.iter().any(Option::is_some) {
        let watches = drained.watch(&claim).split(&handed_over);
        for (workload, pods) in watches.iter().flat_map(|watch| watch.workloads.iter()) {
            remember_count(context, &mut recovery.moved, workload, *pods);
        }
        drained.retain(|workload| watches.iter().all(|watch| watch.pods_of(workload).is_none()));
        recovery.moved.watches.extend(watches);
        recovery.next_look = soonest(recovery.next_look, Some(later(now, context.settings().settle_timeout)));
    }

    let absent = progress.into_iter().filter_map(Progress::into_absence);
    let (broken, awaited): (Vec<_>, Vec<_>) = absent.partition(|absence| absence.is_overdue());
    recovery.absent.extend(broken);
    if has_begun {
        if drained.ended.is_some() && !awaited.is_empty() {
            recovery.settling += 1;
            recovery.settles_at = soonest(recovery.settles_at, awaited.iter().filter_map(|absence| absence.until).max());
        } else if awaited.iter().any(|absence| absence.stage != Stage::Starting) {
            recovery.late += 1;
        }
        recovery.absent.extend(awaited);
    }
    if !is_canceled && !drained.workloads.is_empty() {
        recovery.moved.drains.insert(claim, drained);
    }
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
    moved.earlier.push(Earlier { workload: workload.clone(), pods, at: context.now.trunc_subsecs(0), in_doubt: false });
}

/// Removes the remembered workloads after a day.
fn forget_old_counts(context: &PoolContext<'_>, recovery: &mut Recovery) {
    let earlier = &mut recovery.moved.earlier;
    earlier.iter_mut().for_each(|earlier| earlier.at = earlier.at.min(context.horizon()));
    earlier.retain(|earlier| context.now - earlier.at < REMEMBERED);
    recovery.next_look = soonest(recovery.next_look, earlier.iter().map(|earlier| later(earlier.at, REMEMBERED)).min());
}
