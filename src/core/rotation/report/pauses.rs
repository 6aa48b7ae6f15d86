//! Finds the blackouts and freezes that let nodes expire, from what every pass reads anyway.

use std::cell::LazyCell;

use chrono::TimeDelta;

use super::{
    estimate::{self, Estimate, Fate, HeldNodes, NodeEstimate, Obstacle},
    preview,
    problems::is_long_freeze,
};
use crate::{
    api::time::{Time, later},
    rotation::{context::PoolContext, step::Assessment},
    schedule::window::Closure,
};

/// How long before a blackout its expirations are reported.
const NOTICE: TimeDelta = TimeDelta::days(7);

/// Whether a node expires before the end of a freeze, or because of a blackout that begins soon.
pub(crate) fn lets_nodes_expire(context: &PoolContext<'_>, assessment: &Assessment) -> bool {
    let Some(first) = context.census.as_ref().and_then(|census| census.next_deadline) else { return false };
    // A freeze that nobody waits for is a problem of its own.
    if context.freeze().time().is_some_and(|until| first < until && context.now < until && !is_long_freeze(until, context.now)) {
        return true;
    }
    // Forecasts have no metrics.
    let is_reported = context.config.history.is_some() || preview::is_requested(context);
    let coming = context.schedule.blackouts.ahead(context.now).filter(|blackout| context.now < blackout.start);
    let mut soon = coming.take_while(|blackout| is_reported && blackout.start <= later(context.now, NOTICE));
    let forecast = LazyCell::new(|| estimate::of_pool(context, assessment, &HeldNodes::new()));
    soon.any(|blackout| outlasts_new_nodes(context, blackout) || outlasts_a_node(context, &forecast, blackout))
}

/// Whether even a node from the last window before the blackout expires in it.
fn outlasts_new_nodes(context: &PoolContext<'_>, blackout: &Closure) -> bool {
    let life = context.derivation.expire_after.map(|lifetime| lifetime - context.derivation.t_rot);
    life.is_some_and(|life| context.schedule.outlasts(blackout, context.now, life))
}

/// Whether a node expires between the start of the blackout and the next window, because no earlier window has time for it.
fn outlasts_a_node(context: &PoolContext<'_>, forecast: &Estimate, blackout: &Closure) -> bool {
    let closed = blackout.start..context.schedule.open_from(blackout.start).next().map_or(Time::MAX_UTC, |open| open.start);
    let is_lost = |node: &NodeEstimate| match (node.fate, &node.obstacle) {
        (Fate::Expires(at), Some(Obstacle::NoWindow | Obstacle::NoPlace)) => closed.contains(&at),
        _ => false,
    };
    forecast.nodes.iter().any(is_lost)
}
