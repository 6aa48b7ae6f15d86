//! Records since when the limits of a pass have postponed a NodePool, so that none waits for good. `decide::queue` orders
//! the reads.

use chrono::{SubsecRound, TimeDelta};

use crate::{
    api::{
        keys,
        meta::Meta,
        time::{Time, to_annotation},
    },
    rotation::{context::PoolContext, step::Planned},
};

/// After this time, a postponed NodePool is read before more urgent ones in every other pass.
const PATIENCE: TimeDelta = TimeDelta::minutes(5);
/// After this time, a postponement needs a user's attention.
pub(crate) const TOO_LONG: TimeDelta = TimeDelta::minutes(15);
/// One pass in so many narrows the search of a NodePool that has been postponed for too long.
pub(super) const CYCLE: usize = 4;

/// Returns for how long passes have postponed the NodePool, or `None` if the last one didn't.
pub(crate) fn length(pool: &Meta, now: Time) -> Option<TimeDelta> {
    let since = pool.stamp(keys::POSTPONED_SINCE).time()?;
    (since <= now).then(|| now - since)
}

/// Returns a number that grows by one with each pass.
pub(super) fn pass_number(now: Time, cadence: TimeDelta) -> usize {
    usize::try_from(now.timestamp() / cadence.num_seconds().max(60)).unwrap_or_default()
}

/// Whether the NodePool is read before those with earlier deadlines in this pass.
pub(super) fn has_precedence(context: &PoolContext<'_>) -> bool {
    length(&context.pool.metadata, context.now) >= Some(PATIENCE) && pass_number(context.now, context.config.cadence).is_multiple_of(2)
}

/// Whether this pass searches only a few candidates. Precedence has not helped, so a full search may exceed the limits
/// by itself.
pub(super) fn is_narrowed(context: &PoolContext<'_>) -> bool {
    let is_its_turn = context.config.history.is_some() && pass_number(context.now, context.config.cadence).is_multiple_of(CYCLE);
    is_its_turn && length(&context.pool.metadata, context.now) >= Some(TOO_LONG)
}

/// Returns for how long the NodePool has been postponed, if this pass postpones it too.
pub(super) fn continued(context: &PoolContext<'_>) -> TimeDelta {
    length(&context.pool.metadata, context.now).unwrap_or_default()
}

/// Returns the write that stores a postponement of this length, or its end. The limits of a command say nothing about
/// those of the passes, so it stores none.
pub(super) fn store(context: &PoolContext<'_>, length: Option<TimeDelta>) -> Option<Planned> {
    context.config.history?;
    let since = length.map(|length| to_annotation((context.now - length).trunc_subsecs(0)));
    Planned::note(context.pool, keys::POSTPONED_SINCE, since)
}
