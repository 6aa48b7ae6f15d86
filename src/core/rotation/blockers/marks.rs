//! Finds the reasons why Karpenter would not replace a marked node in time. In most of these cases a placeholder is
//! used instead.

use chrono::TimeDelta;

use crate::{
    api::{
        events::Reason,
        safe_text::{NAMED, list_first},
        time::{Time, later},
    },
    rotation::{blocker::Blocker, blocker_table::BlockerKind, context::PoolContext, drain, slots::nodepool_budget},
    stored::marks::{Mark, Marks, Phase},
    view::Missing,
};

/// How long placeholders are used after Karpenter has ignored a mark. Karpenter may only have been down.
pub(crate) const PLACEHOLDER_FALLBACK_PERIOD: TimeDelta = TimeDelta::hours(1);

/// Returns a blocker if Karpenter has failed to replace a marked node within the last hour. It should treat such a node
/// as drifted.
pub(crate) fn ignored(context: &PoolContext<'_>, marks: &Marks) -> Option<Blocker> {
    let recently = later(context.now, -PLACEHOLDER_FALLBACK_PERIOD)..=context.horizon();
    let is_ignored = marks.ignored_at.is_some_and(|at| recently.contains(&at));
    is_ignored.then(|| Blocker::new(BlockerKind::MarksIgnored, "Karpenter is not replacing marked nodes"))
}

/// Returns a blocker if the NodePool disruption budgets forbid drift, or are exhausted by unready nodes and stuck
/// drains.
pub(crate) fn by_nodepool_budget(context: &PoolContext<'_>, marks: &Marks) -> Result<Option<Blocker>, Missing> {
    if nodepool_budget::allowed_by_user_entries(context) == 0 {
        return Ok(Some(Blocker::new(BlockerKind::DriftForbidden, "the NodePool disruption budgets currently block drift")));
    }
    let is_advancing = |mark: &Mark| mark.phase.attempt().is_some() && !drain::is_hanging(context, mark.phase.deleted());
    let has_work = !context.candidates().is_empty() || marks.claims.values().any(|mark| mark.phase == Phase::Marked);
    if !has_work || marks.claims.values().any(|mark| is_advancing(mark)) {
        return Ok(None);
    }
    let users = nodepool_budget::lasting_consumers(context)?;
    if users.len() < nodepool_budget::allowed_for_first_mark(context) {
        return Ok(None);
    }
    let message = format!(
        "Nodes are replaced with a placeholder, one at a time, because the NodePool disruption budgets are exhausted: {}. Fix or \
         delete these nodes, or raise spec.disruption.budgets.",
        list_first(users, NAMED)
    );
    let event = context.notice(Reason::DisruptionBlocked, message).on("budgets");
    Ok(Some(Blocker::new(BlockerKind::BudgetUsedUp, "other nodes exhaust the NodePool disruption budgets").with_event(event)))
}

/// Returns a blocker if it is too late in the window to mark a node, or no window is open.
pub(crate) fn window_closes(context: &PoolContext<'_>) -> Option<Blocker> {
    let is_over = latest_mark_time(context).is_none_or(|last| last <= context.now);
    is_over.then(|| Blocker::new(BlockerKind::WindowCloses, "the maintenance window is about to close"))
}

/// Returns the latest time at which a node can be marked so that its drain still begins inside the open window.
pub(crate) fn latest_mark_time(context: &PoolContext<'_>) -> Option<Time> {
    let open = context.open_part()?;
    let lead = context.derivation.provisioning_estimate() + context.config.cadence;
    Some(later(open.end, -lead.min((open.end - open.start) / 2)))
}
