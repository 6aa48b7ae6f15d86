//! Reasons why Karpenter would replace no marked node in time. The placeholder takes over in most of them.

use chrono::TimeDelta;

use super::{blocker::Blocker, table::BlockerCode};
use crate::{
    api::{
        events::Reason,
        line::first_of,
        marks::{Mark, Marks, Phase},
        time::{Time, later},
    },
    rotation::{context::PoolContext, drain, slots::nodepool_budget},
    view::Missing,
};

/// After a mark was ignored, the placeholder takes over for this long. Karpenter may only have been down.
pub const BY_PLACEHOLDER: TimeDelta = TimeDelta::hours(1);
/// Nodes that one Event names.
const NAMED: usize = 5;

pub fn ignored(context: &PoolContext<'_>, marks: &Marks) -> Option<Blocker> {
    let recently = later(context.now, -BY_PLACEHOLDER)..=context.horizon();
    let is_ignored = marks.ignored_at.is_some_and(|at| recently.contains(&at));
    is_ignored.then(|| Blocker::new(BlockerCode::MarksIgnored, "Karpenter is not replacing marked nodes"))
}

pub fn by_nodepool_budget(context: &PoolContext<'_>, marks: &Marks) -> Result<Option<Blocker>, Missing> {
    if nodepool_budget::of_others(context) == 0 {
        return Ok(Some(Blocker::new(BlockerCode::DriftForbidden, "the NodePool disruption budgets currently block drift")));
    }
    let is_advancing = |mark: &Mark| mark.phase.attempt().is_some() && !drain::is_hanging(context, mark.phase.deleted());
    let has_work = !context.candidates().is_empty() || marks.claims.values().any(|mark| mark.phase == Phase::Marked);
    if !has_work || marks.claims.values().any(|mark| is_advancing(mark)) {
        return Ok(None);
    }
    let users = nodepool_budget::lasting_users(context)?;
    if users.len() < nodepool_budget::for_first_mark(context) {
        return Ok(None);
    }
    let message = format!(
        "Nodes are replaced with a placeholder, one at a time, because the NodePool disruption budgets are exhausted: {}. Fix or \
         delete these nodes, or raise spec.disruption.budgets.",
        first_of(users, NAMED, [", "; 2])
    );
    let event = context.notice(Reason::DisruptionBlocked, message).on("budgets");
    Ok(Some(Blocker::new(BlockerCode::BudgetUsedUp, "other nodes exhaust the NodePool disruption budgets").with_event(event)))
}

pub fn window_closes(context: &PoolContext<'_>) -> Option<Blocker> {
    let is_over = last_mark(context).is_none_or(|last| last <= context.now);
    is_over.then(|| Blocker::new(BlockerCode::WindowCloses, "the maintenance window is about to close"))
}

/// The drain of a later mark would begin outside the window.
pub fn last_mark(context: &PoolContext<'_>) -> Option<Time> {
    let open = context.open_part()?;
    let lead = context.derivation.provisioning_estimate() + context.config.cadence;
    Some(later(open.end, -lead.min((open.end - open.start) / 2)))
}
