//! Gives whoever is paged time to act: once in a window, nothing starts for a while after a workload has gone down.

use chrono::{SubsecRound, TimeDelta};

use super::canary;
use crate::{
    api::{
        keys,
        time::{Time, later},
    },
    rotation::{
        context::PoolContext,
        state::{Absence, Recovery},
    },
};

/// Returns until when nothing starts, or `None` if nothing waits. A halted NodePool has its own rules, and a pinned AMI
/// shows that someone has acted.
pub(crate) fn end(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Time> {
    let end = later(alerted_at(context, recovery)?, length(context));
    if end <= context.now || recovery.canary.verdict.halt().is_some() {
        return None;
    }
    let is_drifted = |node: &String| context.destination.claim_on(node).is_some_and(|claim| claim.drifted_at().is_some());
    let is_unready = |absence: &&Absence| absence.is_down || !absence.unready_nodes.is_empty();
    let is_pinned = |absence: &Absence| absence.unready_nodes.iter().any(is_drifted);
    newly_broken(context, recovery).filter(is_unready).any(|absence| !is_pinned(absence)).then_some(end)
}

/// Returns when a previously healthy workload first raised the critical alert in this window, or shortly before it.
pub(crate) fn alerted_at(context: &PoolContext<'_>, recovery: &Recovery) -> Option<Time> {
    let stored = context.pool.metadata.stamp(keys::ALERTED_AT).time();
    let stored = stored.filter(|at| (earliest(context)..=context.horizon()).contains(at));
    stored.or_else(|| newly_broken(context, recovery).any(|absence| absence.is_down).then(|| context.now.trunc_subsecs(0)))
}

/// Returns the previously healthy workloads that have broken in this window or shortly before it, unless a retry has
/// since shown that the AMI works.
fn newly_broken<'a>(context: &PoolContext<'_>, recovery: &'a Recovery) -> impl Iterator<Item = &'a Absence> {
    recovery.overdue().filter(move |absence| {
        let mut watches = recovery.moved.watches.iter().filter(|watch| watch.counted().any(|workload| *workload == absence.workload));
        watches.any(|watch| !watch.health.is_cleared && watch.health.broken_at >= Some(earliest(context)))
    })
}

fn earliest(context: &PoolContext<'_>) -> Time {
    canary::valid_since(context).min(later(context.now, -length(context)))
}

fn length(context: &PoolContext<'_>) -> TimeDelta {
    context.settings().settle_timeout * 2
}
