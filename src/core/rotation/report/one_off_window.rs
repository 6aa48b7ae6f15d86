//! Reports a one-off window, and removes its annotation when it is over.

use crate::{
    api::{events::Reason, keys, time::to_annotation},
    rotation::{
        context::PoolContext,
        step::{Bookkeeping, Planned, Wait},
    },
    schedule::window::Occurrence,
};

/// Returns the Event, the wait or the cleanup write for the NodePool's one-off window, depending on whether it is
/// invalid, upcoming, open or over.
pub(crate) fn bookkeeping(context: &PoolContext<'_>) -> Bookkeeping {
    let mut bookkeeping = Bookkeeping::default();
    let Some(text) = context.pool.metadata.annotation(keys::OPEN) else { return bookkeeping };
    match context.once {
        None => {
            let message =
                format!("{}: {text:.80?} must be FROM/UNTIL in RFC 3339, at most 24 hours apart. The annotation is ignored.", keys::OPEN);
            bookkeeping.events.push(context.notice(Reason::StateUnreadable, message).on(keys::OPEN));
        }
        Some(once) if context.now < once.start => bookkeeping.wait = Wait::until(once.start),
        Some(once) if context.now < once.end => {
            let (end, pool) = (to_annotation(once.end), context.name());
            let message = format!("A one-off window is open until {end}. To close it early, run `noderotation close {pool}`.");
            bookkeeping.events.push(context.notice(Reason::WindowOpened, message).on(end));
            bookkeeping.wait = Wait::until(once.end);
        }
        Some(once) if is_awaited_by_history(context, once) => bookkeeping.wait = Wait::poll(context.horizon()),
        Some(_) => bookkeeping.writes.extend(Planned::note(context.pool, keys::OPEN, None).map(Planned::gone_is_fine)),
    }
    bookkeeping
}

/// Whether the history has yet to record this finished one-off window, so that its annotation must stay.
fn is_awaited_by_history(context: &PoolContext<'_>, once: Occurrence) -> bool {
    let schedule = context.schedule;
    let enters_it = context.policy.is_some() && !schedule.always_open && !schedule.blackouts.left_of(once).is_empty();
    enters_it
        && context.config.history.is_some()
        && context.records.history_of(context.pool).is_some_and(|history| history.since < once.end)
}
